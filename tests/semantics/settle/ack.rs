//! The effect of each acknowledgment on cursor, lease and retry count.

use crate::support::{ALREADY_COMMITTED, Batch, Db, INVALID_LEASE, NO_LEASE, UNRESOLVABLE};
use queen_tests::by_engine;
use queen_tests::sidecar_sql::acknowledge;

const QUEUE_MODE: &str = "__QUEUE_MODE__";

/// Pushes the messages a b c d to queue `q`, and leases them all.
async fn leased(db: &Db) -> Batch {
    db.push("q", "a b c d").await;
    let batch = db.pop("'q', batch => 4").await;
    assert_eq!(batch.ids, "a b c d");
    batch
}

#[queen_tests::on_both_engines]
async fn an_ack_with_another_lease_id_changes_nothing() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    let foreign = "0190aaaa-0000-7000-8000-00000000000f";
    for status in ["completed", "failed", "retry", "dlq"] {
        let verdict = db.ack_with(&batch, "d", status, foreign, "NULL").await;
        assert_eq!(verdict, INVALID_LEASE, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t");
    assert_eq!(db.ack_through(&batch, "d", "completed").await, "ok released", "the lease is still valid");
    // Repeating an ack is a noop only while its lease exists.
    assert_eq!(db.ack(&batch, "d", "completed").await, format!("{INVALID_LEASE} noop"));
}

#[queen_tests::on_both_engines]
async fn an_expired_lease_is_refused_even_before_the_next_pop() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.expire_leases().await;
    for status in ["completed", "failed", "retry", "dlq"] {
        assert_eq!(db.ack(&batch, "a", status).await, INVALID_LEASE, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t");
}

#[queen_tests::on_both_engines]
async fn without_a_lease_id_a_leased_message_can_only_be_completed() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    let batch = leased(&db).await;
    for status in ["failed", "retry", "dlq"] {
        assert_eq!(db.ack_without_lease(&batch, "b", status).await, INVALID_LEASE, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.ack_without_lease(&batch, "b", "completed").await, "ok");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, by_engine("1|0|t", "-1|0|t"), "the lease still exists");
    assert_eq!(db.ack_through(&batch, "d", "completed").await, "ok released");
}

#[queen_tests::on_ordered_engine]
async fn without_a_lease_id_a_completion_never_skips_a_failure_of_the_same_call() {
    let db = Db::new().await;
    let mut batch = leased(&db).await;
    batch.lease = String::new();
    let verdicts = db.ack_all_as_queen_mq(&batch, &[("b", "failed"), ("a", "completed"), ("d", "completed")]).await;
    assert_eq!(verdicts, format!("{INVALID_LEASE}\nok\nok"));
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "0|0|t");
}

#[queen_tests::on_ordered_engine]
async fn a_failure_without_a_lease_id_does_not_change_an_expired_lease() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.expire_leases().await;
    for status in ["failed", "retry", "dlq"] {
        assert_eq!(db.ack_without_lease(&batch, "b", status).await, NO_LEASE, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0");
    assert_eq!(db.ack_without_lease(&batch, "a", "completed").await, "ok");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "b c d");
}

#[queen_tests::on_ordered_engine]
async fn without_a_lease_failures_are_refused_and_any_stored_message_can_be_completed() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.push("q", "e f g").await;
    db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    for status in ["failed", "retry", "dlq"] {
        assert_eq!(db.ack_without_lease(&batch, "a", status).await, NO_LEASE, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|f");
    assert_eq!(db.ack_without_lease(&batch, "f", "completed").await, INVALID_LEASE, "a to d were given back");
    for id in batch.ids.split(' ') {
        assert_eq!(db.ack_without_lease(&batch, id, "completed").await, "ok", "{id}");
    }
    assert_eq!(db.ack_without_lease(&batch, "f", "completed").await, "ok", "e and f were never leased");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "g");
}

#[queen_tests::on_both_engines]
async fn below_the_cursor_a_completion_is_a_noop_and_a_failure_an_error() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    assert_eq!(db.ack_through(&batch, "b", "completed").await, "ok");
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok noop");
    assert_eq!(db.ack_without_lease(&batch, "b", "success").await, "ok noop");
    for status in ["failed", "retry", "dlq"] {
        assert_eq!(db.ack(&batch, "a", status).await, ALREADY_COMMITTED, "{status}");
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "1|0|t");
}

#[queen_tests::on_both_engines]
async fn an_ack_of_a_message_outside_the_lease_is_unresolvable() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    db.push("q", "beyond").await;
    for id in ["never pushed", "beyond", "", "0190aaaa-0000-7000-8000-00000000000f"] {
        for status in ["completed", "failed", "retry", "dlq"] {
            assert_eq!(db.ack(&batch, id, status).await, UNRESOLVABLE, "{id} {status}");
        }
    }
    assert_eq!(db.ack_without_lease(&batch, "beyond", "completed").await, UNRESOLVABLE);
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t");
}

#[queen_tests::on_both_engines]
async fn acks_for_unknown_groups_and_partitions_are_refused() {
    let db = Db::with_groups_starting_at_the_end().await;
    let batch = leased(&db).await;
    let unknown_group = Batch { group: "nobody".to_owned(), ..batch.clone() };
    for status in ["completed", "failed"] {
        assert_eq!(db.ack_without_lease(&unknown_group, "a", status).await, "no: consumer not found");
        let unknown_partition =
            Batch { partition_id: "0190aaaa-0000-7000-8000-00000000000f".to_owned(), ..batch.clone() };
        assert_eq!(db.ack(&unknown_partition, "a", status).await, "no: partition not found");
    }
    // A group that is subscribed, but has not received a message of this partition.
    db.pop("'q', 'subscribed'").await;
    let subscribed = Batch { group: "subscribed".to_owned(), ..batch };
    assert_eq!(db.ack_without_lease(&subscribed, "a", "completed").await, "no: consumer not found");
}

#[queen_tests::on_ordered_engine]
async fn a_repeated_transaction_id_means_its_message_in_the_lease() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    for ids in ["a", "b", "a", "c", "a"] {
        db.push("q", ids).await;
    }
    let first = db.pop("'q', batch => 2").await;
    assert_eq!(db.ack_through(&first, "b", "completed").await, "ok released");
    // Message a exists below the cursor, in the lease and after it. The ack means the one in the lease.
    let batch = db.pop("'q', batch => 3").await;
    assert_eq!(batch.ids, "a c");
    assert_eq!(db.ack(&batch, "a", "completed").await, "ok");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "2|0|t");
    assert_eq!(db.ack(&batch, "c", "completed").await, "ok released");
    let last = db.pop("'q', batch => 3").await;
    assert_eq!(db.ack(&last, "a", "completed").await, "ok released");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "4|0|f");
}

#[queen_tests::on_ordered_engine]
async fn completing_a_message_completes_those_before_it() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    assert_eq!(db.ack_as_queen_mq(&batch, "c", "completed").await, "ok");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "2|0|t");
    assert_eq!(db.ack_as_queen_mq(&batch, "d", "completed").await, "ok released");
}

#[queen_tests::on_ordered_engine]
async fn the_first_failure_decides_and_later_messages_are_redelivered() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    let verdicts = db.ack_all(&batch, &[("d", "completed"), ("c", "dlq"), ("a", "completed"), ("b", "retry")]).await;
    assert_eq!(verdicts, "ok released\nok released\nok released\nok released");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "0|0|f");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq()").await, "0", "c comes after the failed b");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "b c d");
}

#[queen_tests::on_both_engines]
async fn the_worst_of_several_statuses_for_one_message_counts() {
    for (statuses, cursor) in [
        (["retry", "failed"], "-1|1|f"),
        (["failed", "retry"], "-1|1|f"),
        (["retry", "dlq"], "0|0|f"),
        (["dlq", "failed"], "0|0|f"),
        (["completed", "retry"], "-1|0|f"),
        (["failed", "completed"], "-1|1|f"),
    ] {
        let db = Db::new().await;
        // In a parallel partition, other messages would keep the lease.
        db.push("q", by_engine("a b c d", "a")).await;
        let batch = db.pop("'q', batch => 4").await;
        let items: Vec<(&str, &str)> = statuses.iter().map(|s| ("a", *s)).collect();
        let verdicts = db.ack_all(&batch, &items).await;
        let verdict = if cursor.starts_with('0') { "ok released dlq" } else { "ok released" };
        assert_eq!(verdicts, format!("{verdict}\n{verdict}"), "both items return the same verdict: {statuses:?}");
        assert_eq!(db.cursor("q", QUEUE_MODE).await, cursor, "{statuses:?}");
    }
}

#[queen_tests::on_both_engines]
async fn groups_have_their_own_cursors_leases_and_retry_counts() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push("q", "a b").await;
    let one = db.pop("'q', 'one', batch => 2, subscription_mode => 'all'").await;
    let two = db.pop("'q', 'two', batch => 2, subscription_mode => 'all'").await;
    assert_eq!((one.ids.as_str(), two.ids.as_str()), ("a b", "a b"));
    assert_eq!(db.ack(&one, "a", "failed").await, by_engine("ok released", "ok"));
    assert_eq!(db.cursor("q", "two").await, "-1|0|t");
    assert_eq!(db.ack_through(&two, "b", "completed").await, "ok released");
    assert_eq!(db.cursor("q", "one").await, by_engine("-1|1|f", "-1|1|t"));
    // A group cannot use the lease of another group.
    let one = db.pop("'q', 'one', batch => 2").await;
    let mixed = Batch { group: "two".to_owned(), ..one };
    assert_eq!(db.ack(&mixed, "a", "completed").await, INVALID_LEASE);
}

#[queen_tests::on_ordered_engine]
async fn a_failure_in_one_partition_does_not_release_the_others_of_the_lease() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    db.push_to("q", "p1", "a b").await;
    db.push_to("q", "p2", "c d").await;
    let batch = db.pop("'q', batch => 9, max_partitions => 0").await;
    let p2 = Batch { partition_id: db.partition_id("q", "p2").await, ..batch.clone() };
    let p1 = Batch { partition_id: db.partition_id("q", "p1").await, ..batch };
    assert_eq!(db.ack(&p2, "c", "failed").await, "ok released");
    assert_eq!(db.ack(&p1, "a", "completed").await, "ok");
    assert_eq!(db.ack(&p1, "b", "completed").await, "ok released");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "c d");
}

#[queen_tests::on_both_engines]
async fn an_unknown_status_is_refused_in_sql_and_counts_as_a_failure_over_http() {
    let db = Db::new().await;
    let batch = leased(&db).await;
    let item = |status: &str| {
        serde_json::json!([{"type": "ack", "transactionId": "a", "partitionId": batch.partition_id, "leaseId": batch.lease,
                            "status": status}])
    };
    for status in ["complete", "Complete", "done", ""] {
        for call in [
            format!("queen.ack('{}', 'a', '{status}', lease_id => '{}')", batch.partition_id, batch.lease),
            format!("queen.nack('{}', 'a', 'no', '{status}')", batch.lease),
            format!("queen.ack_batch('{}')", item(status)),
            format!("queen.transaction('{}')", item(status)),
        ] {
            let (state, message) = db.error(&format!("SELECT * FROM {call}")).await;
            let expected =
                format!("unknown status \"{status}\"; use completed, failed, retry, release, pause_key or dlq");
            assert_eq!((state.as_str(), message), ("22023", expected), "{call}");
        }
    }
    assert_eq!(db.cursor("q", QUEUE_MODE).await, "-1|0|t", "no failure was counted");
    let response = db.rows(&format!("SELECT {}", acknowledge(item("complete"), QUEUE_MODE))).await;
    assert!(response.contains(r#""success":true"#), "{response}");
    assert_eq!(db.cursor("q", QUEUE_MODE).await, by_engine("-1|1|f", "-1|1|t"));
}

#[queen_tests::on_ordered_engine]
async fn an_ack_returns_how_many_messages_it_settled() {
    let db = Db::new().await;
    db.push("q", "a b c d e").await;
    let batch = db.pop("'q', batch => 5").await;
    let ack = |id: &str| {
        format!("SELECT settled FROM queen.ack('{}', '{id}', lease_id => '{}')", batch.partition_id, batch.lease)
    };
    assert_eq!(db.rows(&ack("a")).await, "1");
    let cursor_commit = serde_json::json!([
        {"type": "ack", "transactionId": "c", "partitionId": batch.partition_id, "leaseId": batch.lease},
    ]);
    let as_queen_mq = format!("SELECT queen.transaction_json('{cursor_commit}')::json #>> '{{results,0,settled}}'");
    assert_eq!(db.rows(&as_queen_mq).await, "2");
    assert_eq!(db.rows(&ack("a")).await, "0", "it was settled before");
    let items = crate::support::ack_items(&batch, &[("e", "completed"), ("d", "completed")]);
    assert_eq!(db.rows(&format!("SELECT settled FROM queen.ack_batch('{items}')")).await, "1\n1");
    db.push("q", "f g").await;
    let batch = db.pop("'q', batch => 2").await;
    let nack =
        |id: &str, status: &str| format!("SELECT settled FROM queen.nack('{}', '{id}', 'no', '{status}')", batch.lease);
    assert_eq!(db.rows(&nack("g", "dlq")).await, "1", "f comes again");
}

#[queen_tests::on_both_engines]
async fn an_ack_without_a_group_applies_to_the_group_that_holds_the_lease() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    let batch = db.pop("'q', 'g', batch => 3, subscription_mode => 'all'").await;
    let verdict = crate::support::verdict_columns("a");
    let ack = |id: &str| {
        let lease = &batch.lease;
        format!("SELECT {verdict} FROM queen.ack('{}', '{id}', lease_id => '{lease}') a", batch.partition_id)
    };
    assert_eq!(db.rows(&ack("a")).await, "ok");
    let items = crate::support::ack_items(&batch, &[("b", "completed")]);
    assert_eq!(db.rows(&format!("SELECT {verdict} FROM queen.ack_batch('{items}') a")).await, "ok");
    assert_eq!(db.rows(&ack("c")).await, "ok released");
    assert_eq!(db.rows(&ack("c")).await, format!("{INVALID_LEASE} noop"));
    assert_eq!(
        db.rows(&format!("SELECT {verdict} FROM queen.ack_batch('{items}') a")).await,
        format!("{INVALID_LEASE} noop")
    );
    // Without a lease id, as Queen MQ's routes allow, it applies to queue mode.
    let unleased = serde_json::json!([{"transactionId": "c", "partitionId": batch.partition_id}]);
    let response = db.rows(&format!("SELECT {} #>> '{{0,error}}'", acknowledge(unleased, ""))).await;
    assert_eq!(response, "consumer not found");
}

#[queen_tests::on_ordered_engine]
async fn the_delay_of_a_refused_failure_does_not_pause_the_partition() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', batch => 2").await;
    db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    let items = serde_json::json!([
        {"transactionId": "a", "partitionId": batch.partition_id},
        {"transactionId": "b", "partitionId": batch.partition_id, "status": "failed", "delay": 3600},
    ]);
    assert_eq!(db.verdicts_as_queen_mq(&items.to_string(), QUEUE_MODE).await, format!("ok\n{NO_LEASE}"));
    assert_eq!(db.pop("'q'").await.ids, "b");
}
