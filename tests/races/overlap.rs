//! Appends that overlap, as their producers see them. The predecessor's commit is stopped after it has passed its turn on.

use crate::first_contact::{drain, sessions};
use queen_tests::Cluster;
use queen_tests::session::{BackgroundCall, Session, batch, sqlstate};
use queen_tests::stopped_commit::{StoppedCommit, commit_behind};

/// The queue `q`, whose group `g` has settled offset 0.
pub struct Scene {
    pub observer: Session,
    pub successor: Session,
    pub others: Vec<Session>,
}

pub fn push(key: &str) -> String {
    format!("SELECT message_id FROM queen.push('q', '1', transaction_id => '{key}')")
}

impl Scene {
    pub async fn new() -> Self {
        let mut others = sessions(6).await;
        let (observer, successor) = (others.remove(0), others.remove(0));
        observer.run(r#"SELECT queen.configure('q', '{"overlappingPushes": "all"}')"#).await;
        observer.append("q", "Default", &["first"]).await;
        observer.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
        Self { observer, successor, others }
    }

    pub async fn stop(&self, sql: &str) -> StoppedCommit {
        StoppedCommit::of(&self.others[0], &self.others[1], sql).await
    }

    /// Starts the successor's push, and returns when it has committed and waits for its predecessor.
    pub async fn follow(&self, key: &str) -> BackgroundCall {
        let call = self.successor.start(&push(key));
        let waits = "SELECT wait_event = 'Extension' FROM pg_stat_activity";
        self.observer.wait_for(&format!("{waits} WHERE pid = {}", self.successor.pid)).await;
        call
    }

    /// Leaves a hole of `size` offsets, and a message with this key behind it.
    pub async fn hole_before(&self, size: usize, key: &str) {
        let pushes = format!("SELECT queen.push('q', '0') FROM generate_series(1, {size})");
        let predecessor = self.stop(&pushes).await;
        commit_behind(&self.successor, &push(key)).await;
        predecessor.fail().await;
    }

    /// Returns the offset and the key of each stored message.
    pub async fn stored(&self) -> String {
        let sql = r#"SELECT string_agg("offset" || ' ' || transaction_id, ', ' ORDER BY "offset") FROM queen.messages('q', 'Default')"#;
        self.observer.one(sql).await
    }

    /// Returns the keys of all messages that the group gets now.
    pub async fn drain(&self, group: &str) -> Vec<String> {
        assert_eq!(self.observer.one("SELECT string_agg(problem, '; ') FROM queen.verify()").await, "");
        drain(&self.observer, "q", group).await
    }
}

#[queen_tests::on_both_engines]
async fn a_commit_returns_when_its_message_can_be_popped() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let successor = scene.follow("s").await;
    assert_eq!(scene.stored().await, "0 first, 2 s");
    assert!(scene.drain("g").await.is_empty());
    assert!(!successor.is_finished());
    predecessor.succeed().await;
    successor.result().await;
    assert_eq!(scene.drain("g").await, ["p", "s"]);
}

#[queen_tests::on_both_engines]
async fn a_waiting_consumer_gets_the_message_behind_a_failed_push() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let successor = scene.follow("s").await;
    let waiting = scene.others[2].start("CALL queen.wait('q', 'g', 15000)");
    let sleeps = format!("SELECT wait_event = 'Extension' FROM pg_stat_activity WHERE pid = {}", scene.others[2].pid);
    scene.observer.wait_for(&sleeps).await;
    predecessor.fail().await;
    successor.result().await;
    assert_eq!(waiting.result().await[0][0].as_deref(), Some("t"));
    assert_eq!(scene.drain("g").await, ["s"]);
    assert_eq!(scene.observer.one("SELECT pending FROM queen.consumer_groups").await, "0");
    scene.successor.run(&push("next")).await;
    assert_eq!(scene.drain("g").await, ["next"]);
}

#[queen_tests::on_both_engines]
async fn pushes_that_all_fail_leave_no_hole() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let successor = StoppedCommit::of(&scene.others[2], &scene.others[3], &push("s")).await;
    predecessor.fail().await;
    successor.fail().await;
    scene.successor.run(&push("next")).await;
    assert_eq!(scene.stored().await, "0 first, 1 next");
    assert_eq!(scene.drain("g").await, ["next"]);
}

#[queen_tests::on_both_engines]
async fn a_hole_can_be_left_by_pushes_that_were_not_open_at_the_same_time() {
    let scene = Scene::new().await;
    let first = scene.stop(&push("p1")).await;
    let second = StoppedCommit::of(&scene.others[2], &scene.others[3], &push("p2")).await;
    first.fail().await;
    commit_behind(&scene.successor, &push("s")).await;
    second.fail().await;
    assert_eq!(scene.stored().await, "0 first, 3 s");
    assert_eq!(scene.drain("g").await, ["s"]);
}

#[queen_tests::on_both_engines]
async fn a_repeated_key_waits_for_the_open_original() {
    let scene = Scene::new().await;
    for (key, commits) in [("a", true), ("b", false)] {
        let original = scene.stop(&push(key)).await;
        let (repeated, waits) = scene.successor.start_and_watch(&scene.observer, &push(key)).await;
        assert!(waits);
        if commits {
            original.succeed().await
        } else {
            original.fail().await
        }
        repeated.result().await;
    }
    assert_eq!(scene.stored().await, "0 first, 1 a, 2 b");
}

#[queen_tests::on_both_engines]
async fn a_key_that_is_the_id_of_an_open_message_is_a_duplicate() {
    let scene = Scene::new().await;
    for (count, payload) in [(2, "'1'"), (3, "(SELECT jsonb_agg(md5(n::text)) FROM generate_series(1, 1000) n)")] {
        let tell_id =
            format!("SELECT set_config('application_name', message_id::text, true) FROM queen.push('q', {payload})");
        let original = scene.stop(&tell_id).await;
        let id = format!("SELECT application_name FROM pg_stat_activity WHERE pid = {}", scene.others[0].pid);
        let id = scene.observer.one(&id).await;
        let (repeated, waits) = scene.successor.start_and_watch(&scene.observer, &push(&id)).await;
        assert!(waits);
        original.succeed().await;
        repeated.result().await;
        assert_eq!(scene.observer.number("SELECT count(*) FROM queen.messages('q')").await, count);
    }
}

#[queen_tests::on_both_engines]
async fn a_push_that_may_still_roll_back_keeps_its_turn() {
    let scene = Scene::new().await;
    let holder = &scene.others[0];
    let many_partitions = "SELECT queen.push('q', '1', 'A' || n) FROM generate_series(1, 10) n";
    scene.observer.run(many_partitions).await;
    // From its ninth partition on, the second successor locks rows.
    for (key, more) in [("a", "SELECT"), ("b", many_partitions)] {
        holder.run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "Default", &["undone"]))).await;
        let sql = format!("BEGIN; {more}; {}; COMMIT", push(key));
        let (successor, waits) = scene.successor.start_and_watch(&scene.observer, &sql).await;
        assert!(waits);
        holder.run("ROLLBACK").await;
        successor.result().await;
    }
    assert_eq!(scene.stored().await, "0 first, 1 a, 2 b");
}

#[queen_tests::on_both_engines]
async fn a_savepoint_gives_the_turn_back_only_if_it_has_taken_it() {
    let scene = Scene::new().await;
    let holder = &scene.others[0];
    holder.run(&format!("BEGIN; SAVEPOINT s; {}; SELECT queen.flush(); ROLLBACK TO s", push("undone"))).await;
    scene.successor.run(&push("a")).await;
    holder
        .run(&format!("SAVEPOINT t; {}; SELECT queen.flush(); RELEASE t; SAVEPOINT u; ROLLBACK TO u", push("b")))
        .await;
    let (successor, waits) = scene.successor.start_and_watch(&scene.observer, &push("d")).await;
    assert!(waits);
    holder.run(&format!("{}; COMMIT", push("c"))).await;
    successor.result().await;
    assert_eq!(scene.stored().await, "0 first, 1 a, 2 b, 3 c, 4 d");
}

#[queen_tests::on_both_engines]
async fn a_push_that_does_not_overlap_waits_for_those_that_do() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    scene.observer.run(r#"SELECT queen.configure('q', '{"overlappingPushes": "none"}')"#).await;
    let (successor, waits) = scene.successor.start_and_watch(&scene.observer, &push("s")).await;
    assert!(waits);
    predecessor.fail().await;
    successor.result().await;
    assert_eq!(scene.stored().await, "0 first, 1 s");
}

#[tokio::test]
async fn a_queue_can_let_only_its_parallel_partitions_overlap() {
    let s = sessions(4).await;
    s[0].run(r#"SELECT queen.configure('q', '{"overlappingPushes": "parallel"}')"#).await;
    for (partition, overlaps) in [("Default", true), ("customer", false)] {
        let push = format!("SELECT queen.push('q', '1', '{partition}')");
        s[0].run(&push).await;
        let predecessor = StoppedCommit::of(&s[0], &s[1], &push).await;
        let sql = format!("BEGIN; {push}; SELECT queen.flush()");
        let (successor, waits) = s[2].start_and_watch(&s[3], &sql).await;
        assert_eq!(waits, !overlaps, "{partition}");
        predecessor.succeed().await;
        successor.result().await;
        s[2].run("COMMIT").await;
    }
}

#[queen_tests::on_both_engines]
async fn a_drop_waits_for_an_open_append() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let (drop, waits) = scene.successor.start_and_watch(&scene.observer, "SELECT queen.drop_queue('q')").await;
    assert!(waits);
    predecessor.succeed().await;
    drop.result().await;
    assert_eq!(scene.observer.number("SELECT count(*) FROM queen.segment").await, 0);
}

#[queen_tests::on_both_engines]
async fn a_cancel_ends_the_wait_behind_a_predecessor_without_an_error() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let successor = scene.follow("s").await;
    scene.observer.run(&format!("SELECT pg_cancel_backend({})", scene.successor.pid)).await;
    successor.result().await;
    let terminated = scene.follow("t").await;
    scene.observer.terminate(scene.successor.pid).await;
    _ = terminated.try_result().await;
    predecessor.succeed().await;
    assert_eq!(scene.drain("g").await, ["p", "s", "t"]);
}

#[queen_tests::on_both_engines]
async fn a_transaction_can_pop_what_it_has_appended_behind_a_predecessor() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    scene.successor.run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "Default", &["s"]))).await;
    let pop = "SELECT transaction_id FROM queen.pop('q', 'g', 10)";
    let (popped, waits) = scene.successor.start_and_watch(&scene.observer, pop).await;
    assert!(waits);
    predecessor.fail().await;
    assert_eq!(popped.result().await, [[Some("s".to_owned())]]);
    scene.successor.run("ROLLBACK").await;
    scene.successor.run(&push("next")).await;
    assert_eq!(scene.stored().await, "0 first, 1 next");
    assert_eq!(scene.drain("g").await, ["next"]);
}

#[queen_tests::on_parallel_engine]
async fn duplicates_until_started_commit_together_and_hold_pops_back() {
    let scene = Scene::new().await;
    let push = "SELECT status FROM queen.push('q', '1', transaction_id => 'a', unique_until => 'started')";
    scene.observer.run(push).await;
    let first = scene.stop(push).await;
    assert_eq!(scene.successor.one(push).await, "duplicate");
    let (pop, waits) = scene.successor.start_and_watch(&scene.observer, "SELECT * FROM queen.pop('q', 'g', 10)").await;
    assert!(waits);
    first.succeed().await;
    assert_eq!(pop.result().await.len(), 0, "its snapshot lacks the commit of the duplicate");
    assert_eq!(scene.successor.pop("'q', 'g', 10").await.len(), 1);
}

#[queen_tests::on_parallel_engine]
async fn dead_letters_commit_together_until_they_near_the_count_that_pauses() {
    let scene = Scene::new().await;
    scene.observer.run(r#"SELECT queen.configure('q', '{"retryLimit": 0, "autoPauseCount": 3}')"#).await;
    scene.observer.append("q", "Default", &["a", "b", "c"]).await;
    let fail = "SELECT queen.nack(lease_id, transaction_id, 'down') FROM queen.pop('q', 'g')";
    let first = scene.stop(fail).await;
    scene.successor.run(fail).await;
    let (third, waits) = scene.successor.start_and_watch(&scene.observer, fail).await;
    assert!(waits);
    first.succeed().await;
    third.result().await;
    assert_eq!(scene.observer.one("SELECT paused_at IS NOT NULL FROM queen.subscription").await, "t");
}

#[queen_tests::on_parallel_engine]
async fn a_cancel_behind_a_predecessor_ends_a_procedure() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let procedure =
        scene.successor.start("DO $$ BEGIN PERFORM queen.push('q', '1'); COMMIT; PERFORM pg_sleep(0); END $$");
    let waits = "SELECT wait_event = 'Extension' FROM pg_stat_activity";
    scene.observer.wait_for(&format!("{waits} WHERE pid = {}", scene.successor.pid)).await;
    scene.observer.run(&format!("SELECT pg_cancel_backend({})", scene.successor.pid)).await;
    assert_eq!(sqlstate(&procedure.try_result().await.expect_err("a cancelled procedure")), "57014");
    predecessor.succeed().await;
    assert_eq!(scene.drain("g").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_push_becomes_a_timer_only_if_workers_run_and_is_cancelled_for_one_group() {
    for has_workers in [false, true] {
        let workers = ("queen.background_worker", if has_workers { "on" } else { "off" });
        let cluster = Cluster::start_with(&[("max_prepared_transactions", "10"), workers]);
        let database = cluster.fresh_database().await;
        let [first, second] = [Session::open(&cluster, &database).await, Session::open(&cluster, &database).await];
        first.run(&push("first")).await;
        for group in ["g", "h"] {
            first.pop(&format!("'q', '{group}', auto_ack => true, subscription_mode => 'all'")).await;
        }
        first.run(&format!("BEGIN; {}; PREPARE TRANSACTION 'a'", push("a"))).await;
        second.run("SET lock_timeout = '200ms'; BEGIN").await;
        let id = second.one(&push("b")).await;
        assert_eq!(second.try_rows("PREPARE TRANSACTION 'b'").await.is_ok(), has_workers);
        if has_workers {
            // The workers must not store the timer before the cancel.
            second.run("ALTER SYSTEM SET queen.fire_timers = off").await;
            second.run("SELECT pg_reload_conf()").await;
            first.run("COMMIT PREPARED 'b'").await;
            first.run("COMMIT PREPARED 'a'").await;
            assert_eq!(first.one(&format!("SELECT queen.cancel('q', '{id}', 'g')")).await, "cancelled");
            assert_eq!([drain(&first, "q", "g").await.concat(), drain(&first, "q", "h").await.concat()], ["a", "ab"]);
        }
    }
}

#[queen_tests::on_both_engines]
async fn the_views_find_the_start_of_a_group_behind_a_hole_that_retention_has_reached() {
    let scene = Scene::new().await;
    scene.hole_before(20, "earlier").await;
    let retention = r#"SELECT queen.configure('q', '{"retentionEnabled": true, "retentionSeconds": 3600}');
                       UPDATE queen.segment SET created_at = created_at - interval '1 day' WHERE base = 0"#;
    for sql in [retention, "SELECT queen.maintain()", "SELECT queen.pop('q', 'late', subscription_mode => 'new')"] {
        scene.observer.run(sql).await;
    }
    scene.observer.run(&push("later")).await;
    assert_eq!(scene.stored().await, "21 earlier, 22 later");
    let pending = "SELECT pending FROM queen.group_partitions WHERE consumer_group = 'late'";
    assert_eq!(scene.observer.one(pending).await, "1");
}
