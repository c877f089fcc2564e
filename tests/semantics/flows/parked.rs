//! Beside many flows, one that waits is rarely checked, but ends promptly.

use crate::outcomes::results::POP;
use crate::support::Db;
use queen_tests::session::Session;
use queen_tests::shared_cluster;

const CROWD: &str = "SELECT queen.push_to_flow(f, 'later', '1', delay => '1 day'), queen.seal_flow(f)
                       FROM (SELECT queen.open_flow('crowd', '1') f FROM generate_series(1, 101)) flows";
const ERASE: &str = "queen.erase('q', 'Default', 'asked for')";
const DROP: &str = "queen.drop_queue('q')";

impl Db {
    async fn with_crowd() -> Self {
        let db = Db::new().await;
        db.run(CROWD).await;
        db
    }

    async fn park(&self, flow: &str) -> String {
        self.seal(flow).await;
        self.pause_of(flow).await
    }

    /// Checks all flows as after a quiet hour, at second 20 of a minute. Returns the seconds until its next check.
    async fn pause_of(&self, flow: &str) -> String {
        self.run("SELECT pg_sleep(80 - extract(second FROM clock_timestamp()))").await;
        self.run("UPDATE queen.flow SET changed_at = now() - interval '1 hour'").await;
        self.last_jobs().await;
        let pause = "round(extract(epoch FROM check_at - clock_timestamp()))";
        self.rows(&format!("SELECT {pause} FROM queen.flow WHERE flow_id = {flow}")).await
    }

    async fn add_retrying_member(&self, flow: &str, more: &str) {
        self.add_member(flow, more).await;
        self.run(&format!("SELECT queen.nack(lease_id, transaction_id, delay => '1 day') FROM queen.pop({POP})")).await;
    }

    async fn ends_soon(&self, flow: &str) -> bool {
        self.run("SELECT pg_sleep(0.5)").await;
        self.run("CALL queen.run_timers()").await;
        self.rows(&format!("SELECT ended_at IS NOT NULL FROM queen.flow WHERE flow_id = {flow}")).await == "t"
    }
}

#[tokio::test]
async fn a_flow_is_checked_at_every_second_full_minute_if_all_that_can_end_it_wakes_it() {
    let db = Db::new().await;
    let alone = db.open_flow("").await;
    db.add_member(&alone, ", delay => '1 day'").await;
    assert_eq!(db.park(&alone).await, "10");
    db.run(CROWD).await;
    for (partition, pause) in [("Default", "100"), ("ordered", "10")] {
        let flow = db.open_flow("").await;
        db.add_retrying_member(&flow, &format!(", '{partition}'")).await;
        assert_eq!(db.park(&flow).await, pause);
    }
    let several = db.open_flow("").await;
    for _ in 0..2 {
        db.add_member(&several, ", delay => '1 day'").await;
    }
    assert_eq!(db.park(&several).await, "100");
    let stopped = db.open_flow("").await;
    db.run(&format!("SELECT queen.configure_flow({stopped}, stop_on_failure => true)")).await;
    db.add_member(&stopped, "").await;
    db.settle_next("dlq").await;
    db.last_jobs().await;
    assert_eq!(db.park(&stopped).await, "10");
    for more in [", delay => '1 day'", ""] {
        let flow = db.open_flow("").await;
        db.run(&format!("SELECT queen.configure_flow({flow}, stop_on_failure => true)")).await;
        assert_eq!(db.pause_of(&flow).await, "10");
        db.add_member(&flow, more).await;
        assert_eq!(db.pause_of(&flow).await, "10");
        assert_eq!(db.park(&flow).await, "100");
        db.add_member(&flow, more).await;
        assert_eq!(db.pause_of(&flow).await, "10");
    }
}

#[tokio::test]
async fn a_flow_ends_promptly_however_its_scheduled_member_ends() {
    let (db, mut late) = (Db::with_crowd().await, Vec::new());
    for (call, is_last_job) in [(ERASE, false), (DROP, false), (ERASE, true), (DROP, true)] {
        let flow = db.open_flow("").await;
        if is_last_job {
            db.run(&format!("SELECT queen.open_flow('q', '1', parent => {flow})")).await;
        } else {
            db.add_member(&flow, ", delay => '1 day'").await;
        }
        db.park(&flow).await;
        db.run(&format!("SELECT {call}")).await;
        if !db.ends_soon(&flow).await {
            late.push((call, is_last_job));
        }
    }
    assert!(late.is_empty(), "{late:#?}");
}

#[tokio::test]
async fn a_flow_ends_promptly_however_its_retrying_member_ends() {
    let (db, mut late) = (Db::with_crowd().await, Vec::new());
    for call in [
        ERASE,
        DROP,
        r#"queen.cancel_jobs('{"queue": "q"}')"#,
        r#"queen.fail_jobs('{"queue": "q"}')"#,
        r#"queen.run_jobs_now('{"queue": "q"}')"#,
        "queen.seek('q', 'g', to_end => true)",
        "queen.seek('q', 'g', to_timestamp => '-infinity')",
        "queen.drop_consumer_group('g')",
        r#"queen.configure('q', '{"maxWaitTimeSeconds": 1}'), pg_sleep(2); SELECT queen.maintain()"#,
    ] {
        db.run(&format!("SELECT {DROP}")).await;
        let flow = db.open_tolerant_flow("").await;
        db.add_retrying_member(&flow, "").await;
        db.park(&flow).await;
        db.run(&format!("SELECT {call}")).await;
        db.run(&format!("SELECT queen.ack_lease(lease_id) FROM queen.pop({POP})")).await;
        if !db.ends_soon(&flow).await {
            late.push(call);
        }
    }
    assert!(late.is_empty(), "{late:#?}");
}

#[tokio::test]
async fn a_flow_keeps_its_frequent_checks_while_it_waits_for_a_replay_whose_original_has_no_group() {
    let db = Db::with_crowd().await;
    let flow = db.open_flow("").await;
    db.run(&format!("SELECT queen.configure_flow({flow}, stop_on_failure => true)")).await;
    db.add_member(&flow, "").await;
    db.settle_next("dlq").await;
    db.last_jobs().await;
    db.run("SELECT queen.dlq_move_v1(id, 'other') FROM queen.dlq('q')").await;
    db.last_jobs().await;
    db.run("SELECT queen.drop_consumer_group('g', 'q')").await;
    assert_eq!(db.park(&flow).await, "10");
    db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('other', 'g', subscription_mode => 'all')").await;
    db.run("SELECT pg_sleep(10)").await;
    assert!(db.ends_soon(&flow).await);
}

#[tokio::test]
async fn a_flow_notices_a_cancel_that_was_open_while_it_added_a_duplicate() {
    let db = Db::with_crowd().await;
    let job = "transaction_id => 'a', delay => '30 min'";
    let original = db.rows(&format!("SELECT message_id FROM queen.push('q', '1', {job})")).await;
    let canceller = db.session().await;
    canceller.run(&format!("BEGIN; SELECT queen.cancel('q', '{original}')")).await;
    let flow = db.open_flow("").await;
    db.add_member(&flow, &format!(", {job}")).await;
    db.park(&flow).await;
    canceller.run("COMMIT").await;
    db.run("SELECT pg_sleep(10)").await;
    assert!(db.ends_soon(&flow).await);
}

#[tokio::test]
async fn a_restored_flow_that_has_waited_in_a_backlog_ends_promptly() {
    let (db, restored) = (Db::with_crowd().await, Db::new().await);
    db.pop(POP).await;
    let flow = db.open_flow("").await;
    db.add_member(&flow, "").await;
    db.park(&flow).await;
    let dump = shared_cluster().pg_dump(&db.name, &[]);
    shared_cluster().pg_restore(&dump, &restored.name, &["--data-only"]);
    restored.settle_next("completed").await;
    let observer = Session::open(shared_cluster(), &restored.name).await;
    observer.wait_for("SELECT NOT EXISTS (SELECT FROM queen.hold_reason())").await;
    assert!(restored.ends_soon(&flow).await);
}
