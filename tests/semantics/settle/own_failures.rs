//! The limits of the rule that an ordered partition counts for each message. `http/retry_law.rs` has the rule itself.

use crate::support::{Batch, Db, Preset};

/// Returns a queue `q` without pauses, whose key `k` has the messages from 1 to `count`. Its preset decides only how it counts.
async fn queue_with(preset: Preset, count: i32) -> Db {
    let db = Db::new().await;
    db.create("q", preset).await;
    db.configure("q", r#"{"retryBackoff": "none", "retryLimit": 12, "maxDeliveries": 20}"#).await;
    db.run(&format!("SELECT queen.push('q', '1', 'k', n::text) FROM generate_series(1, {count}) n")).await;
    db
}

async fn next_batch(db: &Db) -> Option<Batch> {
    Some(db.pop("'q', batch => 200, lease_seconds => 5").await).filter(|batch| !batch.ids.is_empty())
}

async fn report(db: &Db, statuses: &[(&str, &str)]) -> String {
    db.ack_all(&next_batch(db).await.expect("a batch"), statuses).await
}

async fn dead_letters(db: &Db) -> String {
    db.rows("SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id::int) FROM queen.dlq('q')").await
}

#[tokio::test]
async fn a_consumer_that_fails_whole_batches_gets_no_more_dead_letters_than_with_counts_for_each_batch() {
    for (preset, dead) in [(Preset::QueenMq, "1 20"), (Preset::Recommended, "20")] {
        let db = queue_with(preset, 30).await;
        while let Some(batch) = next_batch(&db).await {
            let status = if batch.ids.split(' ').any(|id| id == "20") { "failed" } else { "completed" };
            db.ack_all(&batch, &batch.ids.split(' ').map(|id| (id, status)).collect::<Vec<_>>()).await;
        }
        assert_eq!(dead_letters(&db).await, dead, "{preset:?}");
    }
}

#[tokio::test]
async fn a_key_that_is_retried_for_ever_starves_no_other() {
    for backlog in [1, 300] {
        let db = queue_with(Preset::Recommended, backlog).await;
        let mut turns = String::new();
        for round in 0..30 {
            if round == 25 {
                db.push_to("q", "o", "a b").await;
            }
            db.run("SELECT pg_sleep(0.001)").await;
            let batch = db.pop("'q'").await;
            db.run("SELECT pg_sleep(0.001)").await;
            db.ack(&batch, &batch.ids, if batch.partitions == "k" { "retry" } else { "completed" }).await;
            turns += &batch.ids;
        }
        assert_eq!(turns, "1".repeat(25) + "1a1b1", "{backlog}");
        assert_eq!(dead_letters(&db).await, "~");
        db.verify().await;
    }
}

#[tokio::test]
async fn a_message_that_crashes_its_consumers_is_found_among_failing_neighbours() {
    let db = queue_with(Preset::Recommended, 9).await;
    let mut runs = [0; 10];
    while let Some(batch) = next_batch(&db).await {
        for id in batch.ids.split(' ') {
            let n: usize = id.parse().expect("a number");
            runs[n] += 1;
            if n == 5 {
                db.run("SELECT pg_sleep(6)").await;
                break;
            }
            let status = if [2, 7].contains(&n) && runs[n] <= 12 { "failed" } else { "completed" };
            if db.ack(&batch, id, status).await == "ok released" {
                break;
            }
        }
    }
    assert_eq!(runs[1..], [1, 13, 1, 1, 20, 1, 13, 1, 1]);
    assert_eq!(dead_letters(&db).await, "5");
}

#[tokio::test]
async fn the_time_limit_of_retries_begins_anew_with_each_message() {
    for (preset, verdicts) in
        [(Preset::QueenMq, "ok released\nok released dlq"), (Preset::Recommended, "ok released\nok released")]
    {
        let db = queue_with(preset, 3).await;
        report(&db, &[("1", "failed")]).await;
        db.run("SELECT pg_sleep(61)").await;
        // With this option, the message that has failed would come alone.
        let batch = next_batch(&db).await.expect("a batch");
        db.configure("q", r#"{"maxElapsedSeconds": 60}"#).await;
        assert_eq!(db.ack_all(&batch, &[("1", "completed"), ("2", "failed")]).await, verdicts);
        if preset == Preset::Recommended {
            assert_eq!(report(&db, &[("2", "failed")]).await, "ok released");
            db.run("SELECT pg_sleep(61)").await;
            assert_eq!(report(&db, &[("2", "failed")]).await, "ok released dlq");
        }
    }
}

#[tokio::test]
async fn the_rule_follows_the_database_in_a_queue_that_is_failing() {
    let db = queue_with(Preset::QueenMq, 4).await;
    report(&db, &[("1", "failed")]).await;
    for (choice, done, failed, cursor) in
        [("NULL", "1", "2", "0|2|f"), ("", "2", "3", "1|1|f"), ("NULL", "3", "4", "2|2|f")]
    {
        let batch = next_batch(&db).await.expect("a batch");
        db.session().await.run(&format!("SELECT queen.use_defaults({choice})")).await;
        db.ack_all(&batch, &[(done, "completed"), (failed, "failed")]).await;
        assert_eq!(db.cursor("q", "__QUEUE_MODE__").await, cursor);
    }
}

#[tokio::test]
async fn a_completion_that_is_always_undone_ends_as_a_dead_letter() {
    for (reason, dead) in [("undone", "1"), ("busy", "~")] {
        let db = queue_with(Preset::Recommended, 1).await;
        for _ in 0..21 {
            db.run(&format!(
                "SELECT queen.nack(lease_id, '1', status => 'retry', reason => '{reason}') FROM queen.pop('q')"
            ))
            .await;
        }
        assert_eq!(dead_letters(&db).await, dead);
    }
}

#[tokio::test]
async fn a_failure_behind_unacknowledged_messages_ends_after_its_retries() {
    // Without conflation, two failures count for the first message, which then comes alone.
    for (conflates, pops, attempt) in [(false, 2 + 1 + 13, 1), (true, 13, 14)] {
        let db = queue_with(Preset::Recommended, 3).await;
        let pop = format!("'q', 'g', 3, conflation => {conflates}");
        for _ in 0..pops {
            assert_eq!(dead_letters(&db).await, "~");
            let batch = db.pop(&pop).await;
            let (id, status) = if batch.ids == "1" { ("1", "completed") } else { ("2", "failed") };
            db.ack(&batch, id, status).await;
        }
        assert_eq!(dead_letters(&db).await, "2");
        let next = db.pop(&pop).await;
        assert_eq!((next.ids.as_str(), next.attempt), ("3", attempt));
    }
}

#[tokio::test]
async fn next_completes_no_message_that_was_released_behind_a_failure() {
    let db = queue_with(Preset::Recommended, 3).await;
    db.push_to("q", "o", "a b").await;
    db.push("q", "x").await;
    let call =
        |lease: &str| format!("CALL queen.next('q', lease_id => {lease}, batch => 9, timeout_ms => 0, gather_ms => 0)");
    let lease = format!("'{}'", &db.rows(&call("NULL")).await[..36]);
    db.run(&format!("SELECT queen.ack('{}', '1', lease_id => {lease})", db.partition_id("q", "k").await)).await;
    db.run(&format!("SELECT queen.nack({lease}, '2', 'timeout')")).await;
    db.run(&format!("SELECT queen.nack({lease}, id, status => 'release') FROM unnest('{{3,a,b,x}}'::text[]) id")).await;
    let again = db.rows(&call(&lease)).await;
    assert!(again.ends_with("|0") && again.matches("transaction_id").count() == 5, "{again}");
}
