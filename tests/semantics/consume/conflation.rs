//! Conflation: a group gets only the newest message of each partition. Acknowledging it settles all messages before it.

use crate::support::{Batch, Db, UNRESOLVABLE, ack_items, messages, quote};
use queen_tests::by_engine;
use queen_tests::sidecar_sql::acknowledge;
use serde_json::{Value, json};

const POP: &str = "'q', 'g', conflation => true, subscription_mode => 'all'";

/// Calls a function that returns JSON, such as `pop_json`.
async fn call_json(db: &Db, call: &str) -> Value {
    serde_json::from_str(&db.rows(&format!("SELECT queen.{call}")).await).unwrap()
}

/// Pops and returns the values of `conflation` and `conflationConflict`, or `-` for a missing one.
async fn conflation_flags(db: &Db, call: &str) -> String {
    let response = call_json(db, call).await;
    let shown = |key: &str| response.get(key).map_or("-".to_owned(), Value::to_string);
    format!("{} {}", shown("conflation"), shown("conflationConflict"))
}

/// Acknowledges messages of a batch and returns the results as JSON.
async fn ack_json(db: &Db, batch: &Batch, items: &[(&str, &str)]) -> Vec<Value> {
    let call = format!("SELECT {}", acknowledge(ack_items(batch, items), &batch.group));
    serde_json::from_str(&db.rows(&call).await).unwrap()
}

/// Pushes each message in its own call, so that each is stored in its own segment.
async fn push_each(db: &Db, queue: &str, ids: &str) {
    for id in ids.split_whitespace() {
        db.push(queue, id).await;
    }
}

/// Pushes these messages, and leases the newest to a conflating group.
async fn leased(ids: &str) -> (Db, Batch) {
    let db = Db::new().await;
    push_each(&db, "q", ids).await;
    let batch = db.pop(POP).await;
    (db, batch)
}

#[queen_tests::on_both_engines]
async fn only_the_newest_message_is_delivered_and_its_ack_settles_the_older_ones() {
    let (db, batch) = leased("a b c").await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("c", 1));
    assert_eq!(db.pop(POP).await.ids, "", "the lease covers all messages");
    let response = ack_json(&db, &batch, &[("c", "completed")]).await;
    assert_eq!(
        response[0],
        json!({"index": 0, "transactionId": "c", "success": true, "error": null, "leaseReleased": true, "dlq": false,
               "noop": false, "conflated": 2})
    );
    assert_eq!(db.cursor("q", "g").await, "2|0|f");
    assert_eq!(db.pop(POP).await.ids, "", "the others are never delivered");
    db.push("q", "d").await;
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, "d");
    assert_eq!(ack_json(&db, &batch, &[("d", "completed")]).await[0]["conflated"], 0);
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn the_newest_message_of_a_batch_is_its_last() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    let batch = db.pop(&format!("{POP}, batch => 9")).await;
    assert_eq!(batch.ids, "c");
    let message =
        messages(&db.rows("SELECT queen.pop_json('q', 'h', 9, conflation => true, subscription_mode => 'all')").await);
    assert_eq!((message.len(), &message[0]["offset"], &message[0]["data"]), (1, &json!(2), &json!(2)));
    assert_eq!(ack_json(&db, &batch, &[("c", "completed")]).await[0]["conflated"], 2);
}

#[queen_tests::on_both_engines]
async fn each_partition_delivers_its_newest_message_and_counts_its_conflated_ones() {
    let db = Db::new().await;
    for (partition, ids) in [("x", "x1 x2 x3"), ("y", "y1"), ("z", "z1 z2")] {
        db.push_to("q", partition, ids).await;
    }
    let response = call_json(&db, &format!("pop_json({POP}, batch => 2, max_partitions => 0)")).await;
    assert_eq!(response["batches"].as_array().unwrap().len(), 2, "the batch size counts only delivered messages");
    let rest = db.pop(&format!("{POP}, batch => 9, max_partitions => 0")).await;
    assert_eq!(rest.ids.split_whitespace().count(), 1);
    db.expire_leases().await;
    let batch = db.pop(&format!("{POP}, batch => 9, max_partitions => 0")).await;
    let mut ids: Vec<_> = batch.ids.split_whitespace().collect();
    ids.sort_unstable();
    assert_eq!(ids, ["x3", "y1", "z2"]);
    let mut counts = Vec::new();
    for (partition, id) in [("x", "x3"), ("y", "y1"), ("z", "z2")] {
        let one = Batch { partition_id: db.partition_id("q", partition).await, ..batch.clone() };
        counts.push(ack_json(&db, &one, &[(id, "completed")]).await[0]["conflated"].as_i64().unwrap());
    }
    assert_eq!(counts, [2, 0, 1]);
}

#[queen_tests::on_both_engines]
async fn after_a_lease_expires_the_newest_message_is_delivered() {
    let (db, batch) = leased("a b").await;
    assert_eq!(batch.ids, "b");
    db.expire_leases().await;
    let again = db.pop(POP).await;
    assert_eq!((again.ids.as_str(), again.attempt), ("b", 2));
    db.push("q", "c").await;
    db.expire_leases().await;
    let newer = db.pop(POP).await;
    assert_eq!((newer.ids.as_str(), newer.attempt), ("c", 1), "a new message has its own attempts");
    assert_eq!(ack_json(&db, &newer, &[("c", "completed")]).await[0]["conflated"], 2);
    assert_eq!(db.pop(POP).await.ids, "");
}

#[queen_tests::on_both_engines]
async fn messages_pushed_during_a_lease_are_conflated_after_it() {
    let (db, batch) = leased("a b").await;
    push_each(&db, "q", "c d").await;
    assert_eq!(db.pop(POP).await.ids, "");
    assert_eq!(ack_json(&db, &batch, &[("b", "completed")]).await[0]["conflated"], 1);
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, "d");
    assert_eq!(ack_json(&db, &batch, &[("d", "completed")]).await[0]["conflated"], 1);
}

#[queen_tests::on_both_engines]
async fn a_failure_settles_nothing_and_redelivers_the_newest_message() {
    let (db, batch) = leased("a b").await;
    db.retry_at_once("q").await;
    for (n, status) in ["failed", "retry"].into_iter().enumerate() {
        let batch = if n == 0 { batch.clone() } else { db.pop(POP).await };
        let response = ack_json(&db, &batch, &[(batch.ids.as_str(), status)]).await;
        assert_eq!((&response[0]["success"], &response[0]["leaseReleased"]), (&json!(true), &json!(true)), "{status}");
        assert_eq!(response[0].get("conflated"), None, "{status}");
        assert_eq!(db.cursor("q", "g").await, "-1|1|f", "only the status failed uses up a retry: {status}");
    }
    assert_eq!(db.pop(POP).await.ids, "b");
    db.expire_leases().await;
    db.push("q", "c").await;
    assert_eq!(db.pop(POP).await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn filing_the_newest_message_settles_the_older_ones() {
    for (status, limit) in [("dlq", 3), ("failed", 0)] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"retryLimit": {limit}}}"#)).await;
        push_each(&db, "q", "a b c").await;
        let batch = db.pop(POP).await;
        let response = ack_json(&db, &batch, &[("c", status)]).await;
        assert_eq!((&response[0]["dlq"], &response[0]["conflated"]), (&json!(true), &json!(2)), "{status}");
        assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq()").await, "c");
        assert_eq!(db.cursor("q", "g").await, "2|0|f");
        assert_eq!(db.pop(POP).await.ids, "");
    }
}

// The lease covers the superseded messages too, so they can be acknowledged.
#[queen_tests::on_both_engines]
async fn superseded_messages_can_be_acknowledged() {
    let (db, batch) = leased("a b c d").await;
    let response = ack_json(&db, &batch, &[("b", "completed"), ("nope", "completed")]).await;
    assert_eq!((&response[0]["success"], &response[0]["leaseReleased"]), (&json!(true), &json!(false)));
    assert_eq!(response[0].get("conflated"), None, "the lease still exists");
    assert_eq!(format!("no: {}", response[1]["error"].as_str().unwrap()), UNRESOLVABLE);
    assert_eq!(db.cursor("q", "g").await, "1|0|t");
    let response = ack_json(&db, &batch, &[("a", "completed"), ("c", "completed"), ("d", "completed")]).await;
    assert_eq!(response[0]["noop"], true);
    assert_eq!(response[1].get("conflated"), None, "only the delivered message returns the count");
    assert_eq!(response[2]["conflated"], 1, "settled messages are not counted again");
    let (db, batch) = leased("a b c").await;
    assert_eq!(ack_json(&db, &batch, &[("b", "failed"), ("c", "completed")]).await[1].get("conflated"), None);
    assert_eq!(db.cursor("q", "g").await, "-1|1|f", "a failure is never skipped by a later success");
}

#[queen_tests::on_both_engines]
async fn every_ack_function_accepts_a_conflating_lease() {
    let (db, batch) = leased("a b c").await;
    assert_eq!(db.ack(&batch, "c", "completed").await, "ok released");
    let (db, batch) = leased("a b c").await;
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "3");
    for (id, cursor) in [("c", "-1|1|f"), ("a", "-1|1|f")] {
        let (db, batch) = leased("a b c").await;
        let verdict =
            db.rows(&format!("SELECT success, lease_released FROM queen.nack('{}', '{id}')", batch.lease)).await;
        assert_eq!((verdict.as_str(), db.cursor("q", "g").await.as_str()), ("t|t", cursor), "{id}");
    }
    let (db, batch) = leased("a b c").await;
    assert_eq!(
        db.rows(&format!("SELECT success, error LIKE 'unresolvable%' FROM queen.nack('{}', 'nope')", batch.lease))
            .await,
        "f|t"
    );
    let (db, batch) = leased("a b c").await;
    let ack = json!([{"type": "ack", "transactionId": "c", "partitionId": batch.partition_id, "leaseId": batch.lease, "consumerGroup": "g"}]);
    assert_eq!(db.rows(&format!("SELECT queen.transaction({}) ->> 'success'", quote(&ack.to_string()))).await, "true");
    assert_eq!(db.cursor("q", "g").await, "2|0|f");
    let many =
        json!([{"consumerGroup": "g", "acknowledgments": [{"transactionId": "c", "partitionId": batch.partition_id}]}]);
    assert_eq!(call_json(&db, &format!("ack_many_json({})", quote(&many.to_string()))).await[0][0]["noop"], true);
}

// Without deduplication, producers may reuse an id for each new value, such as the price of an article.
#[queen_tests::on_both_engines]
async fn a_repeated_transaction_id_means_the_delivered_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    push_each(&db, "q", "x y x x").await;
    let batch = db.pop(POP).await;
    assert_eq!(ack_json(&db, &batch, &[("x", "completed")]).await[0]["conflated"], 3);
    assert_eq!(db.cursor("q", "g").await, "3|0|f");
}

#[queen_tests::on_both_engines]
async fn messages_with_default_ids_can_be_acknowledged() {
    let db = Db::new().await;
    for _ in 0..3 {
        db.run("SELECT queen.push('q', '1')").await;
    }
    let ids = db.stored_ids("q").await;
    let ids: Vec<&str> = ids.split_whitespace().collect();
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, ids[2]);
    assert_eq!(ack_json(&db, &batch, &[(ids[0], "completed")]).await[0]["leaseReleased"], false);
    assert_eq!(ack_json(&db, &batch, &[(ids[2], "completed")]).await[0]["conflated"], 1);
}

#[queen_tests::on_both_engines]
async fn delayed_messages_do_not_supersede_older_ones() {
    let db = Db::new().await;
    db.configure("q", r#"{"delayedProcessing": 60}"#).await;
    assert_eq!(db.pop(POP).await.ids, "");
    push_each(&db, "q", "a b").await;
    let named = format!("{POP}, partition => 'Default'");
    assert_eq!(db.pop(&named).await.ids, "", "both messages are still delayed");
    db.age("q", 61).await;
    push_each(&db, "q", "c d").await;
    let batch = db.pop(&named).await;
    assert_eq!(batch.ids, "b");
    assert_eq!(ack_json(&db, &batch, &[("b", "completed")]).await[0]["conflated"], 1);
    assert_eq!(db.pop(POP).await.ids, "", "the delivery hint is due too early");
    let hint = "SELECT count(*) FROM queen.ready r JOIN queen.segment s USING (pid)
                 WHERE s.base = 2 AND r.due_at = s.created_at + interval '60 seconds'";
    assert_eq!(db.rows(hint).await, "1", "the hint is postponed until c can be delivered");
    db.age("q", 61).await;
    assert_eq!(db.pop(&named).await.ids, "d");
}

#[queen_tests::on_both_engines]
async fn the_buffer_window_delays_the_newest_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"windowBuffer": 60}"#).await;
    push_each(&db, "q", "a b").await;
    let named = format!("{POP}, partition => 'Default'");
    assert_eq!(db.pop(&named).await.ids, "");
    db.age("q", 61).await;
    db.push("q", "c").await;
    assert_eq!(db.pop(&named).await.ids, "c", "the window of the oldest message has ended");
}

#[queen_tests::on_both_engines]
async fn after_a_seek_back_only_the_newest_message_is_delivered() {
    let (db, batch) = leased("a b c").await;
    ack_json(&db, &batch, &[("c", "completed")]).await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    let batch = db.pop(POP).await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("c", 1));
    assert_eq!(ack_json(&db, &batch, &[("c", "completed")]).await[0]["conflated"], 2);
    db.push("q", "d").await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    assert_eq!(db.pop(POP).await.ids, "");
    db.push("q", "e").await;
    assert_eq!(db.pop(POP).await.ids, "e");
}

#[queen_tests::on_both_engines]
async fn another_group_without_conflation_gets_every_message() {
    let (db, batch) = leased("a b c").await;
    let other = db.pop("'q', 'h', 9, subscription_mode => 'all'").await;
    assert_eq!((batch.ids.as_str(), other.ids.as_str()), ("c", "a b c"));
    let response = ack_json(&db, &other, &[("a", "completed"), ("c", "completed")]).await;
    assert!(response.iter().all(|a| a.get("conflated").is_none()), "{response:?}");
    assert_eq!(
        db.rows("SELECT consumer_group, conflation, pending, processing FROM queen.consumer_groups ORDER BY 1").await,
        by_engine("g|t|0|3\nh|f|0|0", "g|t|0|3\nh|f|0|1")
    );
}

#[queen_tests::on_ordered_engine]
async fn the_first_pop_of_a_group_decides_whether_it_conflates() {
    let db = Db::new().await;
    push_each(&db, "q", "a b").await;
    assert_eq!(
        conflation_flags(&db, "pop_json('q', 'g', conflation => true)").await,
        "true -",
        "returned even without messages"
    );
    push_each(&db, "q", "c d").await;
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g', conflation => false)").await, "true true");
    db.expire_leases().await;
    let response = call_json(&db, "pop_json('q', 'g', 9)").await;
    assert_eq!(messages(&response.to_string()).len(), 1, "{response}");
    assert_eq!((&response["conflation"], response.get("conflationConflict")), (&json!(true), None));

    assert_eq!(conflation_flags(&db, "pop_json('q', 'h', subscription_mode => 'all')").await, "- -");
    assert_eq!(conflation_flags(&db, "pop_json('q', 'h', conflation => false)").await, "- -");
    db.expire_leases().await;
    let response = call_json(&db, "pop_json('q', 'h', 9, conflation => true)").await;
    assert_eq!(messages(&response.to_string()).len(), 4, "{response}");
    assert_eq!((response.get("conflation"), &response["conflationConflict"]), (None, &json!(true)));

    db.run("SELECT queen.drop_consumer_group('g', delete_metadata => false)").await;
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g')").await, "true -", "the subscription is still there");
    db.run("SELECT queen.drop_consumer_group('g')").await;
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g', conflation => false)").await, "- -");
}

#[queen_tests::on_ordered_engine]
async fn a_pop_of_a_named_partition_registers_only_if_it_conflates() {
    let db = Db::new().await;
    let registered = async || {
        db.rows("SELECT consumer_group, conflation, subscription_mode FROM queen.consumer_groups ORDER BY 1").await
    };
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g', partition => 'p', conflation => true)").await, "true -");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0", "the pop does not create the queue");
    push_each(&db, "q", "a b").await;
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g', partition => 'p', conflation => true)").await, "true -");
    assert_eq!(registered().await, "");

    let named = "partition => 'Default', subscription_mode => 'all'";
    assert_eq!(db.pop(&format!("'q', 'g', conflation => true, {named}")).await.ids, "b");
    assert_eq!(db.pop(&format!("'q', 'h', {named}")).await.ids, "a");
    assert_eq!(registered().await, "g|t|all\nh|f|~");
    assert_eq!(conflation_flags(&db, "pop_json('q', 'g', partition => 'p', conflation => false)").await, "true true");
    db.push_to("q", "p", "c d").await;
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "d", "the group can also pop without naming a partition");

    db.expire_leases().await;
    assert_eq!(
        db.pop(&format!("'q', 'h', conflation => true, {named}")).await.ids,
        "b",
        "h was not registered, so it may still choose conflation"
    );
    assert_eq!(registered().await, "g|t|all\nh|t|all", "h keeps its subscription mode");
}

#[queen_tests::on_both_engines]
async fn a_pop_over_several_queues_conflates_as_the_group_does_in_each_queue() {
    let db = Db::new().await;
    for queue in ["ns.a", "ns.b"] {
        push_each(&db, queue, "1 2").await;
    }
    assert_eq!(conflation_flags(&db, "pop_json('ns.a', 'g', conflation => true)").await, "true -");
    assert_eq!(conflation_flags(&db, "pop_json('ns.b', 'g')").await, "- -");
    for queue in ["ns.a", "ns.b"] {
        db.run(&format!("SELECT queen.seek('{queue}', 'g', to_timestamp => '-infinity')")).await;
    }
    let response = call_json(&db, "pop_matching_json('ns', NULL, 'g', 9, 9)").await;
    assert_eq!((&response["conflation"], response.get("conflationConflict")), (&json!(true), None));
    let mut got: Vec<String> = messages(&response.to_string())
        .iter()
        .map(|m| format!("{}:{}", m["queue"].as_str().unwrap(), m["transactionId"].as_str().unwrap()))
        .collect();
    got.sort_unstable();
    assert_eq!(got, ["ns.a:2", "ns.b:1", "ns.b:2"]);
    assert_eq!(conflation_flags(&db, "pop_matching_json('ns', NULL, 'g', conflation => true)").await, "true true");
    assert_eq!(conflation_flags(&db, "pop_matching_json('ns', NULL, 'h', conflation => true)").await, "true -");
    assert_eq!(conflation_flags(&db, "pop_matching_json('none', NULL, 'h', conflation => true)").await, "true -");
}

#[queen_tests::on_both_engines]
async fn conflation_needs_a_named_group_and_a_lease() {
    let (db, _) = leased("a").await;
    let together = ("22023".to_owned(), "conflation cannot be combined with auto_ack".to_owned());
    for call in [
        "pop('q', 'n', conflation => true, auto_ack => true)",
        "pop('q', 'g', auto_ack => true)",
        "pop('q', 'g', auto_ack => true, conflation => false)",
        "pop_json('q', 'g', partition => 'Default', auto_ack => true)",
        "pop_matching('', '', 'g', auto_ack => true)",
    ] {
        assert_eq!(db.error(&format!("SELECT queen.{call}")).await, together, "{call}");
    }
    let group = ("22023".to_owned(), "conflation requires a consumer group".to_owned());
    for call in [
        "pop('q', conflation => true)",
        "pop_json('q', NULL, conflation => true, auto_ack => true)",
        "pop_matching('x', conflation => true)",
    ] {
        assert_eq!(db.error(&format!("SELECT queen.{call}")).await, group, "{call}");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "1", "refused pops subscribe no group");
    assert_eq!(db.pop("'q', conflation => false").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn messages_removed_by_retention_are_not_counted_as_conflated() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 3600}"#).await;
    db.push("q", "a").await;
    db.age("q", 7200).await;
    push_each(&db, "q", "b c").await;
    db.run("SELECT queen.maintain()").await;
    let batch = db.pop(POP).await;
    assert_eq!(ack_json(&db, &batch, &[("c", "completed")]).await[0]["conflated"], 1);
    db.age("q", 7200).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.pop(POP).await.ids, "", "no message is left");
    db.push("q", "d").await;
    assert_eq!(db.pop(POP).await.ids, "d");
}

#[queen_tests::on_both_engines]
async fn damaged_older_messages_do_not_prevent_delivery_of_the_newest() {
    let db = Db::new().await;
    push_each(&db, "q", "a b c").await;
    let damage = |offset: i64| {
        format!("UPDATE queen.segment SET data = set_byte(data, 60, get_byte(data, 60) # 1) WHERE base = {offset}")
    };
    db.run(&damage(1)).await;
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, "c");
    assert_eq!(ack_json(&db, &batch, &[("c", "completed")]).await[0]["conflated"], 2);

    db.push("q", "d").await;
    db.run(&damage(3)).await;
    let named = format!("{POP}, partition => 'Default'");
    assert_eq!(db.sqlstate(&format!("SELECT queen.pop({named})")).await, "QN011");
    db.push_to("q", "other", "x").await;
    assert_eq!(
        db.pop(&format!("{POP}, max_partitions => 0, batch => 9")).await.ids,
        "x",
        "other partitions are delivered"
    );
    db.push("q", "e").await;
    assert_eq!(db.pop(&named).await.ids, "e", "a newer message supersedes the damaged one");
}

#[queen_tests::on_both_engines]
async fn an_encrypted_message_is_decrypted() {
    let db = Db::new().await;
    db.run("SET queen.encryption_keys = '1:000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f'").await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    db.run(r#"SELECT queen.push('q', '{"n": 1}'); SELECT queen.push('q', '{"n": 2}')"#).await;
    assert_eq!(db.rows(&format!("SELECT payload FROM queen.pop({POP})")).await, r#"{"n": 2}"#);
}
