//! Work goes on after the server's clock was set.

use crate::support::Db;
use queen_tests::Cluster;
use queen_tests::clock::Clock;
use queen_tests::session::Session;

const HOURS_BACK: i64 = -7200;
const TAKE: &str = "'q', 'g', 9, max_partitions => 0, auto_ack => true";

async fn queue(options: &str) -> (Db, Clock) {
    let (db, clock) = Db::with_clock().await;
    db.configure("q", options).await;
    db.pop(TAKE).await;
    db.run("SET queen.automatic_maintenance = on").await;
    housekeeping_after(&db, 0).await;
    (db, clock)
}

async fn housekeeping_after(db: &Db, seconds: i32) {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("CALL queen.run_maintenance(60000)").await;
}

#[queen_tests::on_both_engines]
async fn the_next_push_or_housekeeping_brings_a_waiting_message_back() {
    for seconds in [-20, HOURS_BACK] {
        let (db, clock) = queue("{}").await;
        db.push("q", "read").await;
        db.pop(TAKE).await;
        db.push("q", "a").await;
        db.push_to("q", "other", "c").await;
        clock.step(seconds);
        db.push("q", "b").await;
        assert_eq!(db.pop(TAKE).await.ids, "a b");
        housekeeping_after(&db, 0).await;
        assert_eq!(db.pop(TAKE).await.ids, "c");
    }
}

#[queen_tests::on_both_engines]
async fn a_group_that_has_just_subscribed_gets_the_next_messages() {
    let (db, clock) = Db::with_clock().await;
    db.push("q", "old").await;
    db.pop(TAKE).await;
    db.pop_from("queen.pop_matching('shop', NULL, 'g')").await;
    clock.step(HOURS_BACK);
    db.push("q", "a").await;
    db.push_to("q", "new", "b").await;
    db.push("shop.q", "c").await;
    assert_eq!([db.pop(TAKE).await.ids, db.pop_from("queen.pop_matching('shop', NULL, 'g')").await.ids], ["a b", "c"]);
}

#[queen_tests::on_both_engines]
async fn a_pause_and_a_lease_keep_their_length() {
    let (db, clock) = queue(r#"{"leaseTime": 20}"#).await;
    db.push_to("q", "a", "failed").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', delay => '10 s') FROM queen.pop('q', 'g')").await;
    db.push_to("q", "b", "abandoned").await;
    db.pop("'q', 'g'").await;
    clock.step(HOURS_BACK);
    for (seconds, expected) in [(0, ""), (9, ""), (2, "failed"), (8, ""), (2, "abandoned")] {
        housekeeping_after(&db, seconds).await;
        assert_eq!(db.pop(TAKE).await.ids, expected);
    }
}

#[queen_tests::on_both_engines]
async fn delays_keep_their_length_in_a_partition_that_is_dated_ahead() {
    for option in ["delayedProcessing", "windowBuffer"] {
        let (db, clock) = queue(&format!(r#"{{"{option}": 10}}"#)).await;
        let newest = "SELECT transaction_id FROM queen.pop('q', 'newest', conflation => true) WHERE queen.ack_lease(lease_id) > 0";
        db.run(newest).await;
        for id in ["before", "after"] {
            db.push("q", id).await;
            clock.step(if id == "before" { HOURS_BACK } else { 0 });
            for (seconds, expected) in [(0, ""), (9, ""), (2, id)] {
                housekeeping_after(&db, seconds).await;
                assert_eq!([db.pop(TAKE).await.ids, db.rows(newest).await], [expected; 2], "{option}");
            }
        }
        let problems = "SELECT severity, kind, queue, count, details ->> 'partition' FROM queen.problems()";
        assert_eq!(db.rows(problems).await, "info|dated_ahead|q|1|Default");
        housekeeping_after(&db, 7200).await;
        assert_eq!([db.rows(problems).await, db.rows("SELECT count(*) FROM queen.stored_time").await], ["", "0"]);
    }
}

#[queen_tests::on_both_engines]
async fn retention_and_the_window_for_duplicates_end_in_time() {
    let (db, clock) = queue(r#"{"retentionSeconds": 100, "dedupWindowSeconds": 50}"#).await;
    db.push("q", "a").await;
    clock.step(HOURS_BACK);
    housekeeping_after(&db, 0).await;
    let push = "SELECT status FROM queen.push('q', '1', transaction_id => 'a')";
    for (seconds, status, stored) in [(40, "duplicate", "a"), (40, "queued", "a a"), (40, "duplicate", "a")] {
        housekeeping_after(&db, seconds).await;
        assert_eq!([db.rows(push).await, db.stored_ids("q").await], [status, stored]);
    }
}

#[tokio::test]
async fn a_step_forward_makes_no_group_idle() {
    let (db, clock) = queue(r#"{"groupIdleSeconds": 600}"#).await;
    db.push("q", "a").await;
    clock.step(7200);
    housekeeping_after(&db, 0).await;
    assert_eq!(db.pop(TAKE).await.ids, "a");
}

#[tokio::test]
async fn background_workers_and_waits_go_on_after_each_step_of_a_running_clock() {
    let cluster = Cluster::start_with(&[("queen.background_worker", "on"), ("queen.automatic_maintenance", "on")]);
    let (db, clock) = (cluster.fresh_database().await, Clock::of_server(&cluster));
    cluster.stop_fast();
    cluster.restart();
    for (step, restarts) in [(HOURS_BACK, false), (3600, false), (HOURS_BACK, true)] {
        let (mut session, waiter) = (Session::open(&cluster, &db).await, Session::open(&cluster, &db).await);
        session.wait_for("SELECT ended_at BETWEEN now() - interval '10 min' AND now() FROM queen.maintenance").await;
        session.run("SELECT queen.pop('q'), queen.pop('last'), queen.pop('idle')").await;
        session
            .run("SELECT queen.push_to_flow(f, 'q', '1'), queen.seal_flow(f) FROM queen.open_flow('last', '1') f")
            .await;
        if restarts {
            cluster.stop_fast();
            clock.step(step);
            cluster.restart();
            session = Session::open(&cluster, &db).await;
        } else {
            waiter.run("SET statement_timeout = 0").await;
            session.run("SET statement_timeout = 0").await;
            let waiting = waiter.start("CALL queen.wait('idle', NULL, 500)");
            session.wait_for("SELECT count(*) > 0 FROM pg_stat_activity WHERE query LIKE 'CALL queen.wait%'").await;
            clock.step(step);
            tokio::time::timeout(std::time::Duration::from_secs(60), waiting.result())
                .await
                .expect("the end of the wait");
        }
        for queue in ["q", "last"] {
            session.wait_for(&format!("SELECT count(*) = 1 FROM queen.pop('{queue}', auto_ack => true)")).await;
        }
    }
}

#[tokio::test]
async fn a_group_that_has_only_waited_gets_the_next_messages() {
    for is_noticed in [false, true] {
        let (db, clock) = queue("{}").await;
        db.run("CALL queen.wait('q', 'waiting', 1)").await;
        clock.step(-100);
        db.push("q", "a").await;
        db.run("SELECT pg_sleep(10)").await;
        if is_noticed {
            housekeeping_after(&db, 0).await;
            housekeeping_after(&db, 200).await;
        }
        assert_eq!(db.pop("'q', 'waiting'").await.ids, "a");
    }
}

#[queen_tests::on_both_engines]
async fn a_lease_that_begins_after_the_step_keeps_its_length() {
    let (db, clock) = queue(r#"{"leaseTime": 2}"#).await;
    db.push("q", "a").await;
    clock.step(HOURS_BACK);
    for (expected, seconds) in [("a", 1), ("", 10), ("", 600), ("a", 0)] {
        assert_eq!(db.pop("'q', 'g', partition => 'Default', lease_seconds => 600").await.ids, expected);
        housekeeping_after(&db, seconds).await;
    }
}

#[queen_tests::on_both_engines]
async fn a_late_ack_of_a_reused_key_is_not_taken_for_a_repeat() {
    let (db, clock) = queue(r#"{"leaseTime": 2}"#).await;
    let push = "SELECT queen.push('q', '1', transaction_id => 'k', unique_until => 'started')";
    db.run(push).await;
    db.pop(TAKE).await;
    clock.step(HOURS_BACK);
    db.run(push).await;
    let batch = db.pop("'q', 'g', partition => 'Default'").await;
    db.run("SELECT pg_sleep(3)").await;
    for verdict in [db.ack(&batch, "k", "completed").await, db.ack_without_lease(&batch, "k", "completed").await] {
        assert!(!verdict.contains("noop"), "{verdict}");
    }
}

#[tokio::test]
async fn schedules_go_on_after_a_clock_that_was_far_ahead_and_repeat_no_time_after_a_small_step() {
    for (seconds, due_soon) in [(30 * 86_400, "2"), (7200, "0")] {
        let (db, clock) = queue("{}").await;
        db.run("SELECT queen.schedule('q', 'before', '* * * * *', '1')").await;
        clock.step(seconds);
        housekeeping_after(&db, 60).await;
        db.run("CALL queen.run_timers(0)").await;
        db.run("SELECT queen.schedule('q', 'meanwhile', '* * * * *', '2')").await;
        clock.step(-seconds);
        db.run("CALL queen.run_timers(0)").await;
        db.run("SELECT pg_sleep(60)").await;
        db.run("CALL queen.run_timers(0)").await;
        db.pop_all(TAKE).await;
        assert_eq!(
            db.rows("SELECT count(*) FROM queen.schedules WHERE next_run_at <= now() + '1 min'").await,
            due_soon
        );
        db.run("SELECT pg_sleep(60)").await;
        db.run("CALL queen.run_timers(0)").await;
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.pop({TAKE})")).await, due_soon);
        assert_eq!(db.rows("SELECT count(*) FROM queen.schedule_run WHERE run_at > now()").await, "0");
    }
}

#[tokio::test]
async fn only_a_living_worker_keeps_its_claims_after_a_step_back() {
    for (living, expected) in [(1, "all|1|changed"), (2, "none|0|superseded")] {
        let (db, clock) = queue("{}").await;
        let workers = [
            ("old", 1, r#"{"handlers": [{"types": ["a"]}], "ordered": false}"#, r#"["a"]"#),
            ("new", 2, r#"{"handlers": [{"types": ["b"]}]}"#, r#"["b"]"#),
        ];
        let reports = workers.map(|(name, _, settings, types)| {
            format!(r#"SELECT queen.report_worker('{name}', 'g', '{{events}}', '{{"subscriber": {settings}, "jobTypes": {types}}}')"#)
        });
        for ((name, rate, settings, _), report) in workers.iter().zip(&reports) {
            db.run(&format!("SELECT queen.declare_events('events', 'g', '{settings}'); {report}")).await;
            db.run(&format!("SELECT queen.keep_rate('{name}', true, 'q', {rate}, 1), pg_sleep(1)")).await;
        }
        clock.step(HOURS_BACK);
        for _ in 0..10 {
            db.run(&reports[..living].join(";")).await;
            housekeeping_after(&db, 10).await;
        }
        db.run(r#"SELECT queen.push('events', '{"type": "b"}')"#).await;
        let for_old = format!(
            "SELECT options ->> 'parallel', (SELECT count(*) FROM queen.pop_events('events', 'g', '{}')),
                    (SELECT status FROM queen.keep_rate('old', false, 'q', 1, 1))
               FROM queen.consumer_groups WHERE queue = 'events'",
            workers[0].2
        );
        assert_eq!(db.rows(&for_old).await, expected);
    }
}
