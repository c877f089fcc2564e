//! What subscribers have only in Rust. The layer workers has the rest.

use crate::support::{DRIVERS, Database, log_job};
use queen_jobs::AttemptResult::{Dead, Done, Retried};
use queen_jobs::{JobError, Subscriber, declare, publish, testing::run_all};
use serde_json::{Value, json};
use std::time::Duration;

fn subscriber(group: &str) -> Subscriber {
    Subscriber::new("shop", group).type_at(&["meta", "kind"]).on_batch(["a", "b"], 9, async |events: Vec<Value>| {
        if events.iter().any(|event| event["meta"]["kind"] == "b") { Err(JobError::fatal("no b")) } else { Ok(()) }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_runs_alike_in_a_transaction_and_with_both_drivers() {
    let database = Database::new().await;
    let mut client = database.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for kind in ["x", "a", "b", "a"] {
        publish(&transaction, "shop", &json!({"meta": {"kind": kind}}), "7").await.unwrap();
    }
    let attempts = run_all(&transaction, subscriber("test").block_on_dead_letter(false).worker()).await.unwrap();
    assert_eq!(Vec::from_iter(attempts.iter().map(|attempt| attempt.result)), [Retried, Done, Dead, Done]);
    transaction.commit().await.unwrap();
    for (n, driver) in DRIVERS.into_iter().enumerate() {
        let limited = subscriber(&n.to_string()).unordered().key_concurrency(5).rate_limit(99, Duration::from_secs(1));
        let worker = limited.worker().until_empty();
        let stats = worker.stats();
        worker.run_until(driver.connect(&database.url).await, std::future::pending::<()>()).await.unwrap();
        assert_eq!([Retried, Done, Dead].map(|result| stats.ended(result)), [1, 2, 1]);
    }
    let with_jobs = subscriber("g").worker().state(crate::support::Log::default()).handle(log_job);
    assert!(declare(database.pool.clone(), &with_jobs).await.unwrap_err().to_string().contains("has no jobs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn run_all_leaves_a_blocked_key_until_its_dead_letter_is_repaired() {
    let database = Database::new().await;
    let mut client = database.pool.get().await.unwrap();
    let transaction = client.transaction().await.unwrap();
    for kind in ["a", "b", "a"] {
        publish(&transaction, "shop", &json!({"meta": {"kind": kind}}), "7").await.unwrap();
    }
    let run = async || {
        let attempts = run_all(&transaction, subscriber("test").block_on_dead_letter(true).worker()).await.unwrap();
        Vec::from_iter(attempts.iter().map(|attempt| attempt.result))
    };
    assert_eq!(run().await, [Retried, Done, Dead]);
    let repair = r#"SELECT queen.dlq_repair(id, '{"meta": {"kind": "a"}}', 'test') FROM queen.dlq('shop')"#;
    transaction.batch_execute(repair).await.unwrap();
    assert_eq!(run().await, [Done, Done]);
}

#[tokio::test]
async fn a_second_handler_for_the_events_of_a_group_is_refused_only_in_the_same_database() {
    let (db, other) = (Database::new().await, Database::new().await);
    let rivals = || Subscriber::new("shop", "rivals");
    let first = rivals().on("a", async |_: serde_json::Value| Ok(())).worker();
    let first = crate::support::Running::start(first, db.pool.clone());
    db.session.wait_for("SELECT EXISTS (SELECT FROM queen.workers)").await;
    for (url, is_refused) in [(&db.url, true), (&other.url, false)] {
        let second = rivals().on("a", async |_: u8| Ok(())).worker().until_empty();
        let result = second.run_until(crate::sqlx::pool(url).await, std::future::pending::<()>()).await;
        assert_eq!(result.is_err_and(|error| error.to_string().contains("a group of its own")), is_refused);
    }
    first.stop().await;
}
