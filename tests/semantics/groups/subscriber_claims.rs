//! Whose order and limits a group has. `deployments.rs` of the layer model plays random deployments.

use crate::support::Db;
use serde_json::{Value, json};

/// A subscriber that declares its settings, and then reports that it is alive.
struct Process {
    db: Db,
    name: &'static str,
    settings: Value,
    answer: String,
}

impl Process {
    async fn start(db: &Db, name: &'static str, settings: Value) -> Self {
        Self::start_as(db, name, &format!("queen-jobs {name}"), settings).await
    }

    async fn start_as(db: &Db, name: &'static str, application: &str, mut settings: Value) -> Self {
        settings["handlers"] = json!([{"types": ["a"]}]);
        let db = db.session().await;
        db.run(&format!("SET application_name = '{application}'; SET ROLE queen_consumer; SELECT pg_sleep(0.1)")).await;
        let answer = db.rows(&format!("SELECT queen.declare_events('q', 'g', '{settings}')")).await;
        let process = Self { db, name, settings, answer };
        process.report(json!({})).await;
        process
    }

    async fn report(&self, mut details: Value) {
        details["jobTypes"] = json!(["a"]);
        details["subscriber"] = self.settings.clone();
        self.db.run(&format!("SELECT queen.report_worker('{}', 'g', '{{q}}', '{details}')", self.name)).await;
    }

    async fn stop(self) {
        self.report(json!({"stopped": true})).await;
    }

    fn pop(&self) -> String {
        format!("queen.pop_events('q', 'g', '{}', 100, 600)", self.settings)
    }
}

/// Lets time pass in which these processes report, but do not pop.
async fn run_for(seconds: usize, processes: &[&Process]) {
    for _ in 0..seconds / 10 {
        processes[0].db.run("SELECT pg_sleep(10)").await;
        for process in processes {
            process.report(json!({})).await;
        }
    }
}

async fn order_and_rate(db: &Db) -> String {
    db.rows("SELECT options ->> 'parallel', options -> 'rateLimit' FROM queen.consumer_groups").await
}

async fn publish(db: &Db, keys: usize) {
    db.run(&format!(r#"SELECT queen.push('q', '{{"type": "a"}}', n::text) FROM generate_series(1, {keys}) n"#)).await;
}

#[tokio::test]
async fn a_visitor_leaves_no_trace_but_in_the_logs() {
    for applications in [["queen-jobs production", "queen-jobs visitor"], ["shop", "shop"]] {
        let db = Db::new().await;
        let production = Process::start_as(&db, "production", applications[0], json!({"rate": [2, 1]})).await;
        run_for(300, &[&production]).await;
        let visitor =
            Process::start_as(&db, "visitor", applications[1], json!({"ordered": false, "rate": [50, 1]})).await;
        assert!(visitor.answer.contains("keeps its order") && visitor.answer.contains("rateLimit from 2 to 50"));
        run_for(60, &[&production, &visitor]).await;
        assert_eq!(order_and_rate(&db).await, "none|50");
        visitor.stop().await;
        assert_eq!(order_and_rate(&db).await, "none|2");
        let audited = "SELECT detail #> '{changes,rateLimit,to}' FROM queen.dlq_event WHERE action = 'subscription_changed' ORDER BY seq";
        assert_eq!(db.rows(audited).await, "50\n2");
        assert!(queen_tests::shared_cluster().log().contains("of the queue `q`: rateLimit from 50 to 2"));
    }
}

#[tokio::test]
async fn an_outage_ends_no_claim_and_revives_none() {
    let db = Db::new().await;
    let old = Process::start(&db, "old", json!({"ordered": false, "rate": [1, 1]})).await;
    let new = Process::start(&db, "new", json!({"rate": [2, 1]})).await;
    Process::start(&db, "killed", json!({"rate": [3, 1]})).await;
    run_for(40, &[&old, &new]).await;
    db.run("SELECT pg_sleep(300)").await;
    run_for(20, &[&old]).await;
    assert_eq!(order_and_rate(&db).await, "none|2");
    run_for(30, &[&old]).await;
    assert_eq!(order_and_rate(&db).await, "all|1");
    run_for(10, &[&new]).await;
    assert_eq!(order_and_rate(&db).await, "none|2");
}

#[tokio::test]
async fn a_container_that_comes_back_with_other_code_does_not_keep_its_old_claim() {
    let db = Db::new().await;
    Process::start(&db, "host 1", json!({"rate": [1, 1]})).await;
    let again = Process::start(&db, "host 1", json!({"ordered": false})).await;
    run_for(40, &[&again]).await;
    assert_eq!(order_and_rate(&db).await, "all|0");
}

#[tokio::test]
async fn a_lost_claim_comes_back_with_a_pop_and_a_report() {
    let db = Db::new().await;
    let production = Process::start(&db, "production", json!({})).await;
    db.run("DELETE FROM queen.subscriber_claim").await;
    production.db.run(&format!("SELECT {}", production.pop())).await;
    run_for(60, &[&production]).await;
    Process::start(&db, "visitor", json!({"ordered": false})).await;
    assert_eq!(order_and_rate(&db).await, "none|0");
}

#[tokio::test]
async fn a_script_gets_what_it_has_declared_last_and_its_pops_keep_that_alive() {
    let db = Db::new().await;
    let ordered = json!({"handlers": [{"types": ["a"]}]});
    let unordered = json!({"handlers": [{"types": ["a"]}], "ordered": false, "rate": [5, 1]});
    for (settings, expected) in [(&ordered, "none|0"), (&unordered, "all|5"), (&ordered, "none|0")] {
        db.run(&format!("SELECT queen.declare_events('q', 'g', '{settings}')")).await;
        assert_eq!(order_and_rate(&db).await, expected);
    }
    db.run(&format!("SELECT pg_sleep(60); SELECT queen.pop_events('q', 'g', '{unordered}')")).await;
    assert_eq!(order_and_rate(&db).await, "none|0");
    db.run(&format!("SELECT queen.pop_events('q', 'g', '{ordered}')")).await;
    Process::start(&db, "visitor", unordered).await;
    assert_eq!(order_and_rate(&db).await, "none|5");
}

#[tokio::test]
async fn a_report_leaves_a_change_to_the_next_one_instead_of_waiting() {
    let db = Db::new().await;
    let old = Process::start(&db, "old", json!({})).await;
    let new = Process::start(&db, "new", json!({"rate": [2, 1]})).await;
    db.run("BEGIN; SELECT queen.configure_group('q', 'g')").await;
    new.stop().await;
    db.run("COMMIT").await;
    assert_eq!(order_and_rate(&db).await, "none|2");
    run_for(10, &[&old]).await;
    assert_eq!(order_and_rate(&db).await, "none|0");
}

#[tokio::test]
async fn a_key_returns_to_order_by_itself_and_an_idle_one_is_not_touched() {
    let db = Db::new().await;
    let old = Process::start(&db, "old", json!({"ordered": false})).await;
    publish(&db, 50).await;
    old.db.run(&format!("SELECT queen.ack_lease(lease_id) FROM {}", old.pop())).await;
    publish(&db, 1).await;
    let running = old.db.rows(&format!("SELECT lease_id FROM {}", old.pop())).await;
    let new = Process::start(&db, "new", json!({})).await;
    publish(&db, 2).await;
    publish(&db, 2).await;
    let keys = format!("SELECT event ->> 'key' FROM {}", new.pop());
    assert_eq!(new.db.rows(&keys).await, "2");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
    db.run(&format!("SELECT queen.ack_lease('{running}')")).await;
    assert_eq!(new.db.rows(&keys).await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.cursor").await, "2");
    db.verify().await;
}

#[tokio::test]
async fn the_deferrals_of_a_subscriber_without_order_use_no_delivery_beside_an_ordered_one() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxDeliveries": 2}"#).await;
    Process::start(&db, "ordered", json!({})).await;
    let unordered = Process::start(&db, "unordered", json!({"ordered": false})).await;
    publish(&db, 1).await;
    let defer = format!(
        "SELECT delivery_attempt FROM {}, queen.nack(lease_id, transaction_id, 'later', 'retry', delay => '1 s')",
        unordered.pop()
    );
    for _ in 0..4 {
        assert_eq!(unordered.db.rows(&defer).await, "1");
        db.run("SELECT pg_sleep(2)").await;
    }
}

#[tokio::test]
async fn an_older_ignore_gives_way_to_a_newer_handler_unless_it_protects_a_handler_for_all() {
    for (handled, ignored) in [("b", "0"), ("*", "1")] {
        let db = Db::new().await;
        let old = json!({"handlers": [{"types": [handled]}], "ignore": ["a"]});
        db.run(&format!("SELECT queen.declare_events('q', 'g', '{old}')")).await;
        Process::start(&db, "new", json!({})).await;
        publish(&db, 1).await;
        db.run(&format!("SELECT queen.pop_events('q', 'g', '{old}')")).await;
        assert_eq!(db.rows("SELECT passed FROM queen.consumer_groups").await, ignored);
    }
}

#[tokio::test]
async fn a_drop_warns_of_running_workers_and_of_remembered_events() {
    let db = Db::new().await;
    let warnings = || {
        let text = db.notices("SELECT queen.drop_consumer_group('g', force => true)");
        (text.contains("has running workers"), text.contains("first_time"))
    };
    Process::start(&db, "mailer", json!({})).await;
    assert_eq!(warnings(), (true, true));
    Process::start(&db, "mailer", json!({})).await.stop().await;
    assert_eq!(warnings(), (false, true));
    db.run("SELECT queen.pop('q', 'g')").await;
    assert_eq!(warnings(), (false, false));
}
