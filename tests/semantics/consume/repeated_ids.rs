//! A lease holds no two messages of a partition with the same transaction id, so that an ack names its message without
//! doubt.

use crate::support::Db;

const POP: &str = "'q', batch => 10";

async fn queue(parallel: &str, dedup_seconds: i32) -> Db {
    let db = Db::new().await;
    let options =
        format!(r#"{{"parallel": "{parallel}", "dedupWindowSeconds": {dedup_seconds}, "retryBackoff": "none"}}"#);
    db.configure("q", &options).await;
    db
}

/// Pops until nothing is left. Checks that each batch has `k` at most once, fails it for good, and checks that this has
/// hit the delivered message. Returns the sorted payloads of the messages `k`.
async fn fail_each_k(db: &Db) -> String {
    let mut payloads = Vec::new();
    loop {
        let batch = db.rows(&format!("SELECT transaction_id, payload, lease_id FROM queen.pop({POP})")).await;
        let batch: Vec<Vec<&str>> = batch.lines().map(|line| line.split('|').collect()).collect();
        let Some(lease) = batch.first().map(|message| message[2]) else { break };
        let repeated: Vec<&str> = batch.iter().filter(|message| message[0] == "k").map(|message| message[1]).collect();
        assert!(repeated.len() <= 1, "{batch:?}");
        for payload in repeated {
            assert_eq!(db.rows(&format!("SELECT dlq FROM queen.nack('{lease}', 'k', status => 'dlq')")).await, "t");
            payloads.push(payload.to_owned());
            payloads.sort();
            assert_eq!(db.rows("SELECT payload FROM queen.dlq() ORDER BY 1").await, payloads.join("\n"));
        }
        db.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
    }
    assert_eq!(db.rows("SELECT pending, processing FROM queen.consumer_groups").await, "0|0");
    payloads.join(" ")
}

#[tokio::test]
async fn a_batch_ends_before_a_repeated_transaction_id() {
    for parallel in ["all", "none"] {
        let db = queue(parallel, 0).await;
        for ids in ["a b", "c a d", "d"] {
            db.push("q", ids).await;
        }
        for ids in ["a b c", "a d", "d"] {
            let batch = db.pop(POP).await;
            assert_eq!(batch.ids, ids, "{parallel}");
            let acks: Vec<_> = ids.split(' ').map(|id| (id, "completed")).collect();
            let verdicts = db.ack_all(&batch, &acks).await;
            assert!(verdicts.lines().all(|verdict| ["ok", "ok released"].contains(&verdict)), "{parallel}: {verdicts}");
        }
        assert_eq!(db.pop(POP).await.ids, "", "{parallel}");
        assert_eq!(db.rows("SELECT DISTINCT status FROM queen.messages('q')").await, "completed", "{parallel}");
    }
}

#[tokio::test]
async fn a_retry_and_a_new_message_with_its_unique_key_come_in_different_leases() {
    for parallel in ["all", "none"] {
        let db = queue(parallel, 3600).await;
        let push = |n| format!("SELECT status FROM queen.push('q', '{n}', 'Default', 'k', unique_until => 'started')");
        assert_eq!(db.rows(&push(1)).await, "queued");
        let old = db.pop(POP).await;
        assert_eq!(db.rows(&push(2)).await, "queued");
        assert_eq!(db.ack(&old, "k", "failed").await, "ok released");
        assert_eq!(fail_each_k(&db).await, "1 2", "{parallel}");
    }
}

#[tokio::test]
async fn retries_with_the_same_transaction_id_come_in_different_leases() {
    let db = queue("all", 0).await;
    let mut leases = Vec::new();
    for (n, id) in ["k", "x", "k", "y", "k"].into_iter().enumerate() {
        db.run(&format!("SELECT queen.push('q', '{n}', transaction_id => '{id}')")).await;
        leases.push((db.pop(POP).await, id));
    }
    for (batch, id) in &leases {
        assert_eq!(db.ack(batch, id, "failed").await, "ok released");
    }
    assert_eq!(fail_each_k(&db).await, "0 2 4");
}

/// `cancel` lists the messages that it passes in ranges, and here each range has the id twice.
#[tokio::test]
async fn messages_that_a_cancel_has_passed_come_in_different_leases_if_their_ids_repeat() {
    let db = queue("all", 0).await;
    for n in 0..3 {
        db.run(&format!("SELECT queen.push('q', '{n}', transaction_id => 'k')")).await;
    }
    db.run("SELECT queen.push('q', '9') FROM generate_series(1, 200)").await;
    let last = "SELECT queen.cancel('q', message_id) FROM queen.messages('q', max_rows => 1)";
    assert_eq!(db.rows(last).await, "cancelled");
    assert_eq!(fail_each_k(&db).await, "0 1 2");
}
