//! What a consumer's statement sees.

use crate::twin::{Twin, differs, same};
use queen_tests::shared_cluster;
use queen_tests::stopped_commit::StoppedCommit;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];

#[tokio::test]
async fn a_job_comes_with_the_data_of_its_transaction() {
    same(shared_cluster(), ["1 then 2", "3 then 4", "5 then 6"], async |twin| {
        let (consumer, mut seen) = (twin.session().await, Vec::new());
        for (order, level) in (1..).step_by(2).zip(LEVELS) {
            twin.admin.run(&twin.order_and_push(order)).await;
            twin.admin.run("SELECT pg_advisory_lock(1)").await;
            consumer.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
            // The statement has its snapshot, and waits before it takes a job.
            let take = twin.take_with_orders("(SELECT 10 FROM pg_advisory_xact_lock(1))");
            let (taking, waits) = consumer.start_and_watch(&twin.admin, &take).await;
            assert!(waits);
            twin.admin.run(&twin.order_and_push(order + 1)).await;
            twin.admin.run("SELECT pg_advisory_unlock(1)").await;
            let first = taking.result().await.remove(0).remove(0).unwrap_or_default();
            consumer.run("COMMIT").await;
            seen.push(format!("{first} then {}", consumer.one(&twin.take_with_orders("10")).await));
        }
        seen
    })
    .await;
}

#[tokio::test]
async fn an_open_or_failed_transaction_shows_no_job() {
    same(shared_cluster(), ["", "", "2"], async |twin| {
        let (producer, keeper, take) = (twin.session().await, twin.session().await, twin.take_with_orders("10"));
        let failing = StoppedCommit::of(&producer, &keeper, &twin.order_and_push(1)).await;
        let while_open = twin.admin.one(&take).await;
        failing.fail().await;
        let after_the_failure = twin.admin.one(&take).await;
        producer
            .run(&format!("BEGIN; {}; SAVEPOINT s; {}; ROLLBACK TO s; COMMIT", twin.order_and_push(2), twin.push(3)))
            .await;
        [while_open, after_the_failure, twin.admin.one(&take).await]
    })
    .await;
}

#[tokio::test]
async fn a_snapshot_of_an_earlier_statement_gets_no_newer_messages() {
    for level in &LEVELS[1..] {
        same(shared_cluster(), " then 1", async |twin| {
            let consumer = twin.session().await;
            consumer.run(&format!("BEGIN ISOLATION LEVEL {level}; SELECT count(*) FROM orders")).await;
            twin.admin.run(&twin.order_and_push(1)).await;
            let first = consumer.one(&twin.take_with_orders("10")).await;
            consumer.run("COMMIT").await;
            format!("{first} then {}", consumer.one(&twin.take_with_orders("10")).await)
        })
        .await;
    }
}

#[tokio::test]
async fn a_commit_that_hangs_holds_up_later_ones_of_its_partition() {
    let expected = ["ok, takes 2", "ok, takes ", "ok, takes "];
    differs(shared_cluster(), expected, "A commit that hangs", async |twin| {
        let [first, keeper, second] = [twin.session().await, twin.session().await, twin.session().await];
        let hanging = StoppedCommit::of(&first, &keeper, &twin.order_and_push(1)).await;
        second.run("SET lock_timeout = '200ms'").await;
        let outcome = crate::twin::outcome(second.start(&twin.order_and_push(2))).await;
        let taken = twin.admin.one(&twin.take_with_orders("10")).await;
        hanging.succeed().await;
        format!("{outcome}, takes {taken}")
    })
    .await;
}

/// Commits order 1 and `enabling` after a consumer's statement has begun. Returns what that and the next statement take.
async fn take_around(twin: &Twin<'_>, level: &str, enabling: &str) -> String {
    let consumer = twin.session().await;
    let take = |limit| twin.take_with_orders(limit).replace(", auto_ack => true", "");
    twin.admin.run("SELECT pg_advisory_lock(1)").await;
    consumer.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
    let (taking, waits) =
        consumer.start_and_watch(&twin.admin, &take("(SELECT 1 FROM pg_advisory_xact_lock(1))")).await;
    assert!(waits);
    twin.admin.run(&format!("INSERT INTO orders VALUES (1); {enabling}")).await;
    twin.admin.run("SELECT pg_advisory_unlock(1)").await;
    // The table's consumer may fail to serialize instead.
    let first = taking.try_result().await.ok().and_then(|mut rows| rows.remove(0).remove(0)).unwrap_or_default();
    consumer.run("COMMIT").await;
    format!("{first} then {}", consumer.one(&take("1")).await)
}

#[tokio::test]
async fn a_job_comes_with_the_data_of_the_commit_that_has_let_it_run() {
    const LEASE: &str = "CREATE TABLE held AS SELECT * FROM queen.pop('q')";
    let limit = r#"SELECT queen.configure('q', '{"partitionConcurrency": 1}'), queen.push('q', '1'), queen.flush()"#;
    // A retry, the end of the job before it, the end of a pause, and a seek.
    let cases = [
        (LEASE.to_owned(), "SELECT queen.nack(lease_id, transaction_id, 'no', 'retry') FROM held"),
        (format!("{limit}; {LEASE}"), "SELECT queen.ack_lease(lease_id) FROM held"),
        (
            "SELECT queen.pause_group('q', '__QUEUE_MODE__')".to_owned(),
            "SELECT queen.resume_group('q', '__QUEUE_MODE__')",
        ),
        (
            format!("{LEASE}; SELECT queen.ack_lease(lease_id) FROM held"),
            "SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => created_at) FROM held",
        ),
    ];
    for (level, (block, free)) in LEVELS.iter().flat_map(|level| cases.iter().map(move |case| (level, case))) {
        same(shared_cluster(), format!("{free}: then 1"), async |twin| {
            twin.admin.run(&twin.push(1)).await;
            twin.admin.run(&twin.choose("UPDATE job SET state = 'blocked'", block)).await;
            format!(
                "{free}:{}",
                take_around(&twin, level, &twin.choose("UPDATE job SET state = 'waiting'", *free)).await
            )
        })
        .await;
    }
}

#[tokio::test]
async fn a_job_comes_with_the_data_of_its_dropped_duplicate() {
    for level in LEVELS {
        same(shared_cluster(), " then 1", async |twin| {
            let push = twin.choose(
                "DELETE FROM job WHERE state = 'waiting'; INSERT INTO job (payload) VALUES ('1')",
                "SELECT queen.push('q', '1', transaction_id => 'k', unique_until => 'started')",
            );
            twin.admin.run(&push).await;
            let seen = take_around(&twin, level, &push).await;
            assert_eq!(twin.stored(&twin.admin).await, "1");
            seen
        })
        .await;
    }
}
