//! No role can forge or hide dead letters, read redacted values from them, or change the audit log.

use crate::{database, rows, try_rows};
use queen_tests::shared_cluster;

#[queen_tests::on_ordered_engine]
async fn a_consumer_without_the_lease_cannot_file_dead_letters_of_another_group() {
    let (db, admin) = database().await;
    rows(&admin, "SELECT queen.push('shop', to_jsonb(n), transaction_id => 'm' || n) FROM generate_series(1, 5) n")
        .await;
    rows(&admin, "SELECT queen.pop('shop', 'billing', batch => 5, subscription_mode => 'all')").await;
    let partition = rows(&admin, "SELECT partition_id FROM queen.partitions WHERE queue = 'shop'").await;
    shared_cluster().create_login("of_group_shipping", &["queen_consumer"]);
    let forger = shared_cluster().client_as(&db, "of_group_shipping").await;
    for expired in [false, true] {
        if expired {
            rows(&admin, "UPDATE queen.ready SET due_at = clock_timestamp() WHERE due_at > clock_timestamp()").await;
            rows(&admin, "UPDATE queen.cursor SET expires_at = clock_timestamp() WHERE expires_at > clock_timestamp()")
                .await;
        }
        for status in ["dlq", "failed", "retry"] {
            let forged = format!(
                "SELECT success, dlq FROM queen.ack('{partition}', 'm5', '{status}', 'billing', gen_random_uuid(), 'billing gave up')"
            );
            assert_eq!(rows(&forger, &forged).await, "f|f", "{status}, expired: {expired}");
            let without_lease = format!(
                r#"SELECT a #> '{{0,0,success}}', a #> '{{0,0,dlq}}' FROM CAST(queen.ack_many_json('[{{"consumerGroup": "billing",
                       "acknowledgments": [{{"partitionId": "{partition}", "transactionId": "m5", "status": "{status}"}}]}}]') AS json) a"#
            );
            assert_eq!(rows(&admin, &without_lease).await, "false|false", "{status}, expired: {expired}");
        }
    }
    assert_eq!(rows(&admin, "SELECT count(*) FROM queen.dlq('shop')").await, "0");
    let remaining = "SELECT count(*) FROM queen.pop('shop', 'billing', batch => 9)";
    assert_eq!(rows(&admin, remaining).await, "5", "billing still gets all messages");
}

#[tokio::test]
async fn forged_headers_and_ids_neither_hide_a_dead_letter_nor_count_as_replays() {
    let (db, admin) = database().await;
    rows(&admin, "SELECT queen.configure('shop', '{\"deadLetterTo\": \".dead\"}')").await;
    shared_cluster().create_login("imitates_the_broker", &["queen_producer"]);
    let producer = shared_cluster().client_as(&db, "imitates_the_broker").await;
    let headers = r#"{"x-death-reason": "fatal", "x-replay-hops": "7", "x-causation-id": "other", "x-original-transaction-id": "t"}"#;
    for prefix in ["", "dead:", "dlq:", "repair:"] {
        let id = format!("{prefix}0190aaaa-0000-7000-8000-00000000000f");
        rows(&producer, &format!("SELECT queen.push('shop', '1', transaction_id => '{id}', headers => '{headers}')"))
            .await;
    }
    let file = "SELECT count(*) FILTER (WHERE a.dlq) FROM queen.pop('shop', 'g', subscription_mode => 'all') m
                 CROSS JOIN queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq') a";
    for _ in 0..4 {
        assert_eq!(rows(&admin, file).await, "1");
    }
    assert_eq!(rows(&admin, "SELECT count(*), max(hops) FROM queen.dlq('shop')").await, "4|0");
    assert_eq!(rows(&admin, "SELECT count(*) FROM queen.messages('shop.dead')").await, "4");
    // The broker replaces the forged headers: this is the first replay, and the header names the original message.
    rows(&admin, "SELECT queen.dlq_move_v1(id, 'again') FROM queen.dlq('shop')").await;
    let correct_headers = "SELECT count(*) FROM queen.messages('again') WHERE headers ->> 'x-replay-hops' = '1' AND headers ->> 'x-causation-id' <> 'other'";
    assert_eq!(rows(&admin, correct_headers).await, "4");
}

#[tokio::test]
async fn a_redacted_value_cannot_be_guessed_from_the_payload_hash() {
    let (db, admin) = database().await;
    shared_cluster().create_login("guesses_cards", &["queen_viewer"]);
    let viewer = shared_cluster().client_as(&db, "guesses_cards").await;
    rows(
        &admin,
        "SELECT queen.configure('shop', '{\"deadLetterPayload\": \"redact\", \"redactionAllow\": [\"$.item\"]}')",
    )
    .await;
    for keys in ["", "k1:00000000000000000000000000000000000000000000000000000000000000aa"] {
        rows(&admin, &format!("SET queen.encryption_keys = '{keys}'")).await;
        rows(&admin, "SELECT queen.push('shop', '{\"pin\": 4711, \"item\": \"lamp\"}')").await;
        rows(&admin, "SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('shop')").await;
        let guess = "SELECT count(*) FROM queen.dlq('shop') d CROSS JOIN generate_series(0, 9999) pin
                      WHERE d.payload_hash = encode(sha256(convert_to(jsonb_build_object('pin', pin, 'item', 'lamp')::text, 'UTF8')), 'hex')";
        assert_eq!(rows(&viewer, guess).await, "0", "keys: {keys}");
    }
}

#[tokio::test]
async fn credentials_in_errors_are_masked_even_if_payloads_are_not_redacted() {
    let (db, admin) = database().await;
    shared_cluster().create_login("reads_errors", &["queen_viewer"]);
    let viewer = shared_cluster().client_as(&db, "reads_errors").await;
    let error = "connect postgresql://app:hunter2@db/shop failed";
    rows(
        &admin,
        &format!("SELECT queen.nack(lease_id, transaction_id, '{error}', 'dlq', '{error}') FROM queen.pop('q', 'h', subscription_mode => 'all')"),
    )
    .await;
    let shown = rows(&viewer, "SELECT d::text FROM queen.dlq('q', 'h') d").await;
    assert!(shown.contains("connect postgresql://") && !shown.contains("hunter2"), "{shown}");
}

#[tokio::test]
async fn the_audit_log_records_who_moved_or_dropped_a_group() {
    let (db, admin) = database().await;
    shared_cluster().create_login("skips_messages", &["queen_admin"]);
    let login = shared_cluster().client_as(&db, "skips_messages").await;
    rows(&login, "SELECT queen.seek('q', 'g', to_end => true)").await;
    rows(&login, "SELECT queen.seek('q', 'g', to_timestamp => '-infinity', partition => 'Default')").await;
    rows(&login, "SELECT queen.set_subscription('g', '2026-01-01 00:00:00Z')").await;
    rows(&login, "SELECT queen.drop_consumer_group('g')").await;
    // A login that may set queen.actor can act for others. The audit log also contains the login.
    rows(&admin, "SET queen.actor = 'ada'; SELECT queen.seek('q', 'h', to_end => true)").await;
    let events = "SELECT actor, login, action, queue, consumer_group, detail - 'consumerGroup' FROM queen.dlq_events() ORDER BY seq";
    assert_eq!(
        rows(&login, events).await,
        r#"skips_messages|skips_messages|group_repositioned|q|g|{"to": "end", "partition": null, "partitions": 1}
skips_messages|skips_messages|group_repositioned|q|g|{"to": "-infinity", "partition": "Default", "partitions": 1}
skips_messages|skips_messages|subscription_changed|q|g|{"startAt": "2026-01-01T00:00:00.000000Z"}
skips_messages|skips_messages|group_dropped|q|g|{"subscriptionDeleted": true}
ada|postgres|group_repositioned|q|h|{"to": "end", "partition": null, "partitions": 1}"#
    );
    // Calls that change nothing are not recorded.
    rows(&login, "SELECT queen.drop_consumer_group('nobody'), queen.set_subscription('nobody', now())").await;
    assert_eq!(rows(&login, "SELECT count(*) FROM queen.dlq_events()").await, "5");
    assert_eq!(try_rows(&login, "UPDATE queen.dlq_event SET login = 'alice'").await, Err("42501".to_owned()));
}
