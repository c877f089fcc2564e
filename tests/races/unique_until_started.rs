//! `unique_until => 'started'`: whether or not a push is dropped, a consumer gets the key after the push has committed.

use crate::one_queue::*;
use queen_tests::session::{Session, batch};
use serde_json::json;

const POP: &str = "SELECT transaction_id FROM queen.pop('q', 'g', auto_ack => true)";

/// Creates the queue with a waiting message `k`.
async fn key_waits(session: &Session, parallel: &str) {
    create(session, json!({"parallel": parallel})).await;
    push(session, "before").await;
    assert_eq!(drain(session).await, "before");
    assert_eq!(session.one(&push_unique("k", "started")).await, "queued");
}

/// A consumer pops between the statements `store` and `commit` of a transaction that pushes the waiting key.
async fn key_is_delivered_after_the_commit(store: &str, commit: &str) {
    let [session, producer, observer] = sessions().await;
    for parallel in ENGINES {
        key_waits(&session, parallel).await;
        producer.run(&format!("BEGIN; {}; {store}", push_unique("k", "started"))).await;
        assert_eq!(without_waiting(&session, &observer, POP).await, "k", "{parallel}");
        producer.run(commit).await;
        assert_eq!(drain(&session).await, "k", "{parallel}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flushed_push_is_kept_if_the_original_starts_before_the_commit() {
    key_is_delivered_after_the_commit("SELECT queen.flush()", "COMMIT").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_push_is_kept_if_the_original_starts_before_the_commit() {
    key_is_delivered_after_the_commit("PREPARE TRANSACTION 'until_started'", "COMMIT PREPARED 'until_started'").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_waits_for_another_partition_does_not_hold_up_pops() {
    let [session, producer, blocker, observer] = sessions().await;
    for parallel in ENGINES {
        key_waits(&session, parallel).await;
        // A commit locks partitions in the order of their queues' names, so this one comes second.
        let other = format!("z-{parallel}");
        session.append(&other, "Default", &["x"]).await;
        blocker.run(&format!("BEGIN; SELECT queen.push_batch({})", batch(&other, "Default", &["y"]))).await;
        let push_other = format!("SELECT queen.push('{other}', '1', transaction_id => 'z')");
        producer.run(&format!("BEGIN; {}; {push_other}", push_unique("k", "started"))).await;
        let (commit, waits) = producer.start_and_watch(&observer, "COMMIT").await;
        assert!(waits);
        assert_eq!(without_waiting(&session, &observer, POP).await, "k", "{parallel}");
        blocker.run("COMMIT").await;
        commit.result().await;
        assert_eq!(drain(&session).await, "k", "{parallel}");
    }
}
