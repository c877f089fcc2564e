//! What readers make of a committed message behind an open append, and of the hole that the append leaves if it fails.

use crate::overlap::{Scene, push};
use queen_tests::session::Session;
use queen_tests::shared_cluster;
use queen_tests::stopped_commit::commit_behind;

const ALL: &str = "subscription_mode => 'all'";

#[queen_tests::on_both_engines]
async fn seeks_and_lists_by_time_pass_holes() {
    let scene = Scene::new().await;
    for (size, key) in [(40, "a"), (1, "b"), (2000, "c")] {
        scene.hole_before(size, key).await;
    }
    let keys = ["first", "a", "b", "c"];
    for (n, key) in keys.iter().enumerate() {
        let time = format!("(SELECT created_at FROM queen.messages('q') WHERE transaction_id = '{key}')");
        scene.observer.run(&format!("SELECT queen.seek('q', 'g', to_timestamp => {time})")).await;
        scene.observer.run("BEGIN; SELECT queen.pop('q', 'g', 10), queen.pop('q', 'g', 10); ROLLBACK").await;
        assert_eq!(scene.drain("g").await, keys[n..]);
        let group = format!("since {key}");
        let pop = format!(
            "SELECT transaction_id FROM queen.pop('q', '{group}', subscription_from => {time}::text, auto_ack => true)"
        );
        assert_eq!(scene.observer.one(&pop).await, *key);
        let before = format!(
            "SELECT queen.offset_before(pid, -1, 2044, {time}) < queen.offset_before(pid, -1, 2045, {time} + '1 us')"
        );
        assert_eq!(scene.observer.one(&format!("{before} FROM queen.partition")).await, "t");
    }
    let read = "SELECT string_agg(r.transaction_id, ' ') FROM queen.partition p, queen.read(p.partition_id, 1, 2) r";
    assert_eq!(scene.observer.one(read).await, "a b");
}

#[queen_tests::on_both_engines]
async fn no_position_moves_past_an_open_append() {
    for commits in [true, false] {
        let scene = Scene::new().await;
        scene.observer.pop(&format!("'q', 'newest', conflation => true, {ALL}")).await;
        scene.observer.run("SELECT queen.ack_lease(lease_id) FROM queen.cursor WHERE lease_id IS NOT NULL").await;
        let predecessor = scene.stop(&push("p")).await;
        commit_behind(&scene.successor, &push("s")).await;
        scene
            .observer
            .run("SELECT queen.seek('q', 'g', to_end => true), queen.seek('q', 'moved', to_timestamp => now())")
            .await;
        for group in ["g", "moved", "newest"] {
            assert_eq!(scene.observer.pop(&format!("'q', '{group}'")).await, [], "{group}");
        }
        if commits {
            predecessor.succeed().await
        } else {
            predecessor.fail().await
        }
        for group in ["g", "moved"] {
            assert_eq!(scene.drain(group).await, ["p", "s"][usize::from(!commits)..], "{group}");
        }
        let newest = &scene.observer.pop("'q', 'newest', 10").await[0];
        let lease = newest.lease.as_deref().unwrap();
        let ack = format!("SELECT success FROM queen.ack('{}', 's', lease_id => '{lease}')", newest.partition_id);
        assert_eq!((newest.offset, scene.observer.one(&ack).await.as_str()), (2, "t"));
    }
}

#[queen_tests::on_ordered_engine]
async fn a_conflating_lease_covers_a_hole() {
    let scene = Scene::new().await;
    scene.hole_before(3, "s").await;
    let newest = &scene.observer.pop(&format!("'q', 'newest', conflation => true, {ALL}")).await[0];
    let nack = format!("SELECT success FROM queen.nack('{}', 's', 'no')", newest.lease.as_deref().unwrap());
    assert_eq!(scene.observer.one(&nack).await, "t");
}

#[queen_tests::on_parallel_engine]
async fn a_message_behind_an_open_append_can_be_found_and_cancelled() {
    for commits in [true, false] {
        let scene = Scene::new().await;
        let predecessor =
            scene.stop("SELECT queen.push('q', '0', transaction_id => 'p' || n) FROM generate_series(1, 2) n").await;
        let id = commit_behind(&scene.successor, "SELECT message_id FROM queen.push('q', '1')")
            .await
            .remove(0)
            .remove(0)
            .unwrap();
        commit_behind(&scene.successor, &push("t")).await;
        let call =
            async |function: &str| scene.observer.one(&format!("SELECT queen.{function}('q', '{id}', 'g')")).await;
        assert_eq!([call("job_state").await, call("cancel").await], ["waiting", "cancelled"]);
        scene.observer.run("BEGIN; SELECT queen.pop('q', 'g', 10); ROLLBACK").await;
        assert_eq!(scene.drain("g").await, ["t"]);
        if commits {
            predecessor.succeed().await
        } else {
            predecessor.fail().await
        }
        let mut got = Vec::new();
        while scene.observer.number("SELECT count(*) FROM queen.delivery").await > 0 {
            got.extend(scene.drain("g").await);
        }
        got.sort();
        assert_eq!(got, ["p1", "p2"][..if commits { 2 } else { 0 }]);
    }
}

#[queen_tests::on_both_engines]
async fn retention_stops_before_an_open_append() {
    let scene = Scene::new().await;
    let expire = "UPDATE queen.segment SET created_at = created_at - interval '2 hours'";
    let maintain = format!("{expire}; SELECT queen.maintain(); COMMIT; CALL queen.run_maintenance()");
    scene.observer.run(r#"SELECT queen.configure('q', '{"retentionSeconds": 3600}')"#).await;
    let predecessor = scene.stop(&push("p")).await;
    for statement in maintain.split("; ").chain(maintain.split("; ")) {
        scene.observer.run(statement).await;
    }
    assert_eq!(scene.stored().await, "");
    commit_behind(&scene.successor, &push("s")).await;
    scene.observer.run(&format!("{expire}; SELECT queen.maintain()")).await;
    predecessor.succeed().await;
    assert_eq!(scene.stored().await, "1 p, 2 s");
}

#[queen_tests::on_both_engines]
async fn a_dump_with_a_hole_is_whole() {
    let (scene, cluster) = (Scene::new().await, shared_cluster());
    let predecessor = scene.stop(&push("p")).await;
    commit_behind(&scene.successor, &push("s")).await;
    let dump = cluster.pg_dump(&scene.observer.one("SELECT current_database()").await, &[]);
    predecessor.succeed().await;
    let database = cluster.empty_database();
    cluster.pg_restore(&dump, &database, &[]);
    let restored = Scene { observer: Session::open(cluster, &database).await, ..scene };
    assert_eq!(restored.drain("g").await, ["s"]);
}

#[queen_tests::on_both_engines]
async fn verify_excuses_only_the_offsets_that_were_open() {
    let scene = Scene::new().await;
    for key in ["a", "b", "c"] {
        scene.observer.run(&push(key)).await;
    }
    scene.hole_before(2, "s").await;
    scene.observer.run("DELETE FROM queen.segment WHERE base = 2").await;
    assert_eq!(
        scene.observer.one("SELECT string_agg(problem, '; ') FROM queen.verify()").await,
        "offsets 2 to 2 are missing"
    );
}

/// Returns the new offsets, newest first, and moves `position` behind them.
async fn follow(scene: &Scene, position: &mut String, max_rows: u32) -> String {
    let sql = format!("SELECT to_json(queen.tail_messages('q', NULL, nullif('{position}', ''), {max_rows}))");
    let answer: serde_json::Value = serde_json::from_str(&scene.observer.one(&sql).await).unwrap();
    assert_eq!(answer["skipped"], 0);
    answer["next"].as_str().unwrap().clone_into(position);
    answer["offsets"].to_string()
}

#[queen_tests::on_both_engines]
async fn following_a_queue_shows_a_message_that_commits_after_a_later_one() {
    for (commits, expected) in [(true, "[3,2,1]"), (false, "[3,2]")] {
        let scene = Scene::new().await;
        let [mut early, mut late, mut only_new] = [const { String::new() }; 3];
        assert_eq!(follow(&scene, &mut early, 10).await, "[0]");
        let predecessor = scene.stop(&push("p")).await;
        for key in ["s", "t"] {
            commit_behind(&scene.successor, &push(key)).await;
            assert_eq!(follow(&scene, &mut early, 10).await, "[]");
        }
        assert_eq!(follow(&scene, &mut late, 1).await, "[0]");
        assert_eq!(follow(&scene, &mut only_new, 0).await, "[]");
        scene.observer.append("q", "other", &["o"]).await;
        let mut positions = [early, late, only_new];
        for position in &mut positions {
            assert_eq!(follow(&scene, position, 10).await, "[0]", "other partitions do not wait");
        }
        if commits {
            predecessor.succeed().await;
        } else {
            predecessor.fail().await;
        }
        for position in &mut positions {
            assert_eq!(follow(&scene, position, 10).await, expected);
            assert_eq!(follow(&scene, position, 10).await, "[]");
        }
    }
}

/// Beside more than 64 subtransactions, only older transactions are known to have ended.
#[tokio::test]
async fn following_a_queue_misses_nothing_before_the_push_of_an_older_transaction() {
    let scene = Scene::new().await;
    let mut position = String::new();
    follow(&scene, &mut position, 10).await;
    scene.successor.run("BEGIN; SELECT pg_current_xact_id()").await;
    scene.others[0].run(&format!("BEGIN; {} CREATE TEMP TABLE t ()", "SAVEPOINT s;".repeat(80))).await;
    scene.observer.run(&push("p")).await;
    scene.successor.run(&format!("{}; COMMIT", push("s"))).await;
    assert_eq!(follow(&scene, &mut position, 10).await, "[]");
    scene.others[0].run("COMMIT").await;
    assert_eq!(follow(&scene, &mut position, 10).await, "[2,1]");
}

#[queen_tests::on_both_engines]
async fn hints_do_not_pile_up_while_an_append_is_always_open() {
    for auto_ack in [true, false] {
        let scene = Scene::new().await;
        let stop = async |n: usize| {
            let (session, keeper) = (&scene.others[n % 2 * 2], &scene.others[n % 2 * 2 + 1]);
            queen_tests::stopped_commit::StoppedCommit::of(
                session,
                keeper,
                "SET LOCAL lock_timeout = 0; SELECT queen.push('q', '1')",
            )
            .await
        };
        let mut open = stop(0).await;
        for n in 1..12 {
            for m in 0..3 {
                commit_behind(&scene.successor, &push(&format!("{n} {m}"))).await;
            }
            std::mem::replace(&mut open, stop(n).await).succeed().await;
            let pop = format!(
                "SELECT count(*), queen.ack_lease(lease_id) FROM queen.pop('q', 'g', 4, auto_ack => {auto_ack}) GROUP BY lease_id"
            );
            assert_eq!(
                scene
                    .observer
                    .number(&pop.replace("ack_lease(lease_id)", "ack_lease(coalesce(lease_id, gen_random_uuid()))"))
                    .await,
                4
            );
        }
        let due = scene.observer.number("SELECT count(*) FROM queen.ready WHERE due_at <= now()").await;
        assert!(due <= 3, "{due} hints");
        open.succeed().await;
        assert_eq!(scene.drain("g").await.len(), 1);
    }
}

#[queen_tests::on_both_engines]
async fn a_group_behind_a_gap_is_as_late_as_the_next_message_and_is_told_to_look_again() {
    let scene = Scene::new().await;
    scene.observer.run("UPDATE queen.segment SET created_at = created_at - interval '1 day'").await;
    let predecessor = scene.stop(&push("p")).await;
    commit_behind(&scene.successor, &push("s")).await;
    let due = scene.observer.one(r#"SELECT queen.due_json('[["q", "g"], ["q", "g", "Default"]]')"#).await;
    assert!(!due.contains("null"), "{due}");
    predecessor.fail().await;
    let times = "SELECT oldest_pending_at FROM queen.depths() WHERE consumer_group = 'g'
                 UNION ALL SELECT oldest_pending_at FROM queen.group_partitions
                 UNION ALL SELECT oldest_unsettled_at FROM queen.group_partitions";
    let recent = format!("SELECT count(*) FROM ({times}) t WHERE oldest_pending_at > now() - interval '1 hour'");
    assert_eq!(scene.observer.number(&recent).await, 3);
}

#[queen_tests::on_parallel_engine]
async fn a_seek_to_the_end_does_not_bring_a_cancelled_message_back() {
    let scene = Scene::new().await;
    let predecessor = scene.stop(&push("p")).await;
    let id = commit_behind(&scene.successor, &push("s")).await.remove(0).remove(0).unwrap();
    scene.observer.run(&format!("SELECT queen.cancel('q', '{id}', 'g')")).await;
    let (seek, waits) = scene.successor.start_and_watch(&scene.observer, "SELECT queen.seek('q', 'g', true)").await;
    assert!(waits);
    predecessor.succeed().await;
    seek.result().await;
    assert!(scene.drain("g").await.is_empty());
}

#[queen_tests::on_parallel_engine]
async fn a_hole_before_a_cancelled_message_does_not_hold_retention_back() {
    let scene = Scene::new().await;
    let options = r#"{"retentionEnabled": true, "completedRetentionSeconds": 60}"#;
    scene.observer.run(&format!("SELECT queen.configure('q', '{options}')")).await;
    for key in ["a", "b"] {
        scene.hole_before(2, key).await;
        let cancel = "SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q')";
        assert_eq!(scene.observer.one(&format!("{cancel} WHERE transaction_id = '{key}'")).await, "cancelled");
        scene.observer.run("UPDATE queen.segment SET created_at = created_at - interval '1 h'").await;
        scene.observer.run("SELECT queen.maintain()").await;
        assert_eq!(scene.stored().await, "");
    }
    scene.successor.run(&push("c")).await;
    assert_eq!(scene.drain("g").await, ["c"]);
}

#[queen_tests::on_ordered_engine]
async fn a_hole_counts_as_settled_only_if_the_ack_moves_the_group_past_it() {
    for (has_popped, settled) in [(false, "4"), (true, "1")] {
        let scene = Scene::new().await;
        scene.hole_before(3, "s").await;
        if has_popped {
            scene.observer.pop("'q', 'g'").await;
        }
        let ack = r#"SELECT queen.transaction_json(format(
                         '[{"type": "ack", "partitionId": "%s", "transactionId": "s", "consumerGroup": "g"}]', partition_id
                     ))::json #>> '{results,0,settled}' FROM queen.partition"#;
        assert_eq!(scene.observer.one(ack).await, settled, "popped: {has_popped}");
        assert!(scene.drain("g").await.is_empty());
    }
}
