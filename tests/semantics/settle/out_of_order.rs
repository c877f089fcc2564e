//! In SQL, a call settles only the messages that it names.

use crate::support::{Batch, Db, PRESETS, ack_items, quote};
use serde_json::json;

const POP: &str = "'q', 'g', batch => 10";

async fn leased(db: &Db) -> Batch {
    db.push_to("q", "key", "a b c d e").await;
    db.pop(POP).await
}

async fn outcomes(db: &Db, batch: &Batch) -> String {
    db.rows(&format!(
        "SELECT string_agg(coalesce(m.outcome, '-'), ' ' ORDER BY o)
           FROM generate_series(0, 4) o LEFT JOIN queen.message_outcomes('{}', o) m ON true",
        batch.partition_id
    ))
    .await
}

#[tokio::test]
async fn a_completion_behind_an_unsettled_message_is_an_error() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    let (partition, lease) = (&batch.partition_id, &batch.lease);
    for call in [
        format!("ack('{partition}', 'b', lease_id => '{lease}')"),
        format!("ack_with_result('{lease}', 'b', '1')"),
        format!("nack('{lease}', 'b', status => 'completed')"),
        format!("ack_batch({})", quote(&ack_items(&batch, &[("b", "completed"), ("c", "failed")]))),
    ] {
        let (code, message) = db.error(&format!("SELECT * FROM queen.{call}")).await;
        assert!(code == "22023" && message.contains("earlier message \"a\""), "{call}: {code} {message}");
    }
    assert_eq!(db.ack(&batch, "a", "dlq").await, "ok released dlq", "the failure still counts");
    assert_eq!(db.pop(POP).await.ids, "b c d e");
}

#[tokio::test]
async fn completions_may_come_one_by_one_or_together_in_any_order() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok");
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok noop");
    assert_eq!(db.ack_all(&batch, &[("c", "completed"), ("b", "completed")]).await, "ok\nok");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "2");
    assert_eq!(outcomes(&db, &batch).await, "completed completed completed completed completed");
}

#[tokio::test]
async fn a_completion_may_pass_events_that_its_subscriber_ignores() {
    let db = Db::new().await;
    db.run(
        r#"SELECT count(queen.push('q', jsonb_build_object('type', t), 'key', n::text))
             FROM unnest('{wanted,other,wanted}'::text[]) WITH ORDINALITY e (t, n)"#,
    )
    .await;
    let settings = json!({"handlers": [{"types": ["wanted"], "batch": 10}], "ignore": ["other"]});
    db.run(&format!("SELECT queen.declare_events('q', 'g', '{settings}')")).await;
    let acks = "json_agg(json_build_object('partitionId', partition_id, 'transactionId', wanted, 'leaseId', lease_id))";
    let pop = format!("queen.pop_events('q', 'g', '{settings}')");
    let items = db.rows(&format!("SELECT {acks} FROM {pop}, unnest('{{1,3}}'::text[]) wanted")).await;
    let settled = format!("SELECT string_agg(settled::text, ' ') FROM queen.ack_batch({})", quote(&items));
    assert_eq!(db.rows(&settled).await, "1 2");
}

#[tokio::test]
async fn an_acknowledgment_without_a_lease_id_is_an_error() {
    let db = Db::new().await;
    db.push_to("q", "key", "a b c").await;
    db.run("SELECT queen.release(lease_id) FROM queen.pop('q')").await;
    let batch = db.pop(POP).await;
    let item = json!({"type": "ack", "partitionId": batch.partition_id, "transactionId": "c"});
    for call in [format!("ack('{}', 'c')", batch.partition_id), format!("transaction('[{item}]')")] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{call}")).await, "22023", "{call}");
    }
    let item = json!({"partitionId": batch.partition_id, "transactionId": "c"});
    assert_eq!(db.sqlstate(&format!("SELECT queen.ack_batch('[{item}]')")).await, "22023");
    assert_eq!(db.pop("'q', batch => 10").await.ids, "a b c", "the default group has not moved");
}

#[tokio::test]
async fn an_error_text_needs_a_status() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    let ack = |more| {
        format!("SELECT success FROM queen.ack('{}', 'a', lease_id => '{}', {more})", batch.partition_id, batch.lease)
    };
    assert_eq!(db.sqlstate(&ack("error => 'the bank is down'")).await, "22023");
    let item =
        json!({"partitionId": batch.partition_id, "transactionId": "a", "leaseId": batch.lease, "error": "down"});
    assert_eq!(db.sqlstate(&format!("SELECT queen.ack_batch('[{item}]')")).await, "22023");
    assert_eq!(outcomes(&db, &batch).await, "- - - - -");
    assert_eq!(db.rows(&ack("error => ''")).await, "t");
    assert_eq!(db.rows(&ack("error => 'slow, but done', status => 'completed'")).await, "t");
}

#[tokio::test]
async fn the_messages_before_a_final_failure_come_again_without_it() {
    for preset in PRESETS {
        for (options, status, verdict) in [
            ("{}", "dlq", "ok released dlq"),
            (r#"{"retryLimit": 0}"#, "failed", "ok released dlq"),
            (
                r#"{"retryLimit": 0, "deadLetterQueue": false, "dlqAfterMaxRetries": false}"#,
                "failed",
                "ok released dropped",
            ),
        ] {
            let db = Db::new().await;
            db.create("q", preset).await;
            db.configure("q", options).await;
            let batch = leased(&db).await;
            db.ack(&batch, "a", "completed").await;
            assert_eq!(db.ack(&batch, "d", status).await, verdict);
            assert_eq!(outcomes(&db, &batch).await, "completed - - dead -");
            assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups").await, "3");
            for expected in ["b c", "e"] {
                let again = db.pop(POP).await;
                assert_eq!((again.ids.as_str(), again.attempt), (expected, 1), "{preset:?} {options}");
                db.run(&format!("SELECT queen.ack_lease('{}')", again.lease)).await;
            }
            assert_eq!(outcomes(&db, &batch).await, "completed completed completed dead completed");
            db.verify().await;
        }
    }
}

#[tokio::test]
async fn a_dead_letter_behind_unsettled_messages_blocks_its_key_after_them() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    assert_eq!(db.ack(&batch, "c", "dlq").await, "ok released dlq");
    let next = format!("SELECT string_agg(payload::text, ' ') FROM queen.pop({POP}) p, queen.ack_lease(p.lease_id)");
    assert_eq!([db.rows(&next).await, db.rows(&next).await], ["0 1", "~"]);
    db.run("SELECT queen.dlq_move_v1(id, 'q', 'key') FROM queen.dlq()").await;
    assert_eq!([db.rows(&next).await, db.rows(&next).await], ["2", "3 4"]);
}

#[tokio::test]
async fn only_the_bad_message_dies_in_a_group_that_a_subscriber_has_read() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.run(
        r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["*"]}]}');
           SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": false}')"#,
    )
    .await;
    db.push_to("q", "key", "1 2 3 4 5 6 7 bad 9 10").await;
    for _ in 0..30 {
        let batch = db.pop(POP).await;
        let status = if batch.ids.contains("bad") { "failed" } else { "completed" };
        let item = |id| json!({"partitionId": batch.partition_id, "transactionId": id, "leaseId": batch.lease, "status": status, "class": "permanent"});
        let items = serde_json::Value::from_iter(batch.ids.split_whitespace().map(item));
        db.run(&format!("SELECT count(*) FROM queen.ack_batch('{items}')")).await;
    }
    assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq()").await, "bad");
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups").await, "0");
}
