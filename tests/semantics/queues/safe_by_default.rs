//! After `CREATE EXTENSION queen` and nothing else, plain SQL loses no message, repeats no work and breaks no order.

use crate::support::Db;

const DAY_SECONDS: i32 = 86_400;

/// Completes all that a group can get from a queue, and returns the transaction ids.
async fn drain(db: &Db, queue: &str, group: &str) -> String {
    db.pop(&format!("'{queue}', '{group}', 100, max_partitions => 0, subscription_mode => 'all', auto_ack => true"))
        .await
        .ids
}

/// Makes a dead letter of the group's next message.
async fn reject(db: &Db, queue: &str, group: &str) {
    let batch = db.pop(&format!("'{queue}', '{group}', subscription_mode => 'all'")).await;
    assert_eq!(db.ack(&batch, &batch.ids, "dlq").await, "ok released dlq");
}

async fn maintain_after(db: &Db, seconds: i32) {
    db.run(&format!("SET statement_timeout = 0; SELECT pg_sleep({seconds})")).await;
    db.run("SELECT queen.maintain()").await;
}

#[queen_tests::on_both_engines]
async fn a_replay_reaches_only_the_group_that_has_failed() {
    let db = Db::new().await;
    db.push("orders", "order").await;
    assert_eq!(drain(&db, "orders", "billing").await, "order");
    reject(&db, "orders", "mailer").await;
    db.run("SELECT queen.dlq_move_all('orders')").await;
    assert_eq!(drain(&db, "orders", "billing").await, "");
    assert!(drain(&db, "orders", "mailer").await.starts_with("dlq:"));
}

#[queen_tests::on_both_engines]
async fn a_new_group_gets_the_stored_messages() {
    let db = Db::new().await;
    db.push("orders", "a b c").await;
    assert_eq!(db.pop("'orders', 'billing', 9").await.ids, "a b c");
    assert_eq!(db.pop("'orders', 'mailer', 9, subscription_mode => 'new'").await.ids, "");
}

#[tokio::test]
async fn the_failures_of_different_messages_do_not_add_up_to_a_dead_letter() {
    let db = Db::new().await;
    // With the recommended 12 retries, eight failures could not show that they add up.
    db.configure("orders", r#"{"retryLimit": 3}"#).await;
    db.push_to("orders", "ada", "1 2 3 4 5 6 7 8").await;
    let (mut failed, mut completed) = (Vec::new(), Vec::new());
    for _ in 0..20 {
        let batch = db.pop("'orders', batch => 8").await;
        for id in batch.ids.split_whitespace().map(str::to_owned) {
            if !failed.contains(&id) {
                db.ack(&batch, &id, "failed").await;
                failed.push(id);
                break;
            }
            db.ack(&batch, &id, "completed").await;
            completed.push(id);
        }
        db.run("SELECT pg_sleep(10)").await;
    }
    assert_eq!(db.rows("SELECT queen.dlq_count('orders')").await, "0");
    assert_eq!(completed.join(" "), "1 2 3 4 5 6 7 8");
}

#[queen_tests::on_both_engines]
async fn retention_keeps_the_other_partitions_for_a_group_that_pops_by_name() {
    let db = Db::new().await;
    db.configure("orders", r#"{"completedRetentionSeconds": 60}"#).await;
    db.push_to("orders", "eu", "a").await;
    db.push_to("orders", "us", "b c").await;
    let by_name = |key| format!("'orders', 'audit', 9, '{key}', subscription_mode => 'all', auto_ack => true");
    drain(&db, "orders", "billing").await;
    assert_eq!(db.pop(&by_name("eu")).await.ids, "a");
    maintain_after(&db, 100).await;
    assert_eq!(db.stored_ids("orders").await, "b c");
    assert_eq!(db.pop(&by_name("us")).await.ids, "b c");
    maintain_after(&db, 100).await;
    assert_eq!(db.stored_ids("orders").await, "");
}

#[tokio::test]
async fn a_worker_does_not_shorten_the_retention_that_an_administrator_has_chosen() {
    for (choice, kept) in [(r#"{"completedRetentionSeconds": 31536000}"#, "a b c"), ("{}", "")] {
        let db = Db::new().await;
        db.configure("mails", choice).await;
        db.run(r#"SELECT queen.declare_jobs('mails', 'sender', '{"setKeepSeconds": 1}')"#).await;
        db.push("mails", "a b c").await;
        assert_eq!(drain(&db, "mails", "sender").await, "a b c");
        maintain_after(&db, 100).await;
        assert_eq!(db.stored_ids("mails").await, kept, "{choice}");
    }
}

#[queen_tests::on_both_engines]
async fn a_pop_without_the_key_fails_and_settles_nothing() {
    let db = Db::new().await;
    let set_key = format!("SET queen.encryption_keys = 'k:{}'", "01".repeat(32));
    db.run(&set_key).await;
    db.configure("cards", r#"{"encryptionEnabled": true}"#).await;
    db.run(r#"SELECT queen.push('cards', '"secret"')"#).await;
    let pop = "SELECT payload FROM queen.pop('cards', auto_ack => true)";
    db.run("RESET queen.encryption_keys").await;
    assert_eq!(db.sqlstate(pop).await, "QN010");
    assert_eq!(db.sqlstate("CALL queen.next('cards', timeout_ms => 0)").await, "QN010");
    db.run(&set_key).await;
    assert_eq!(db.rows(pop).await, r#""secret""#);
}

#[queen_tests::on_both_engines]
async fn the_copy_of_a_dead_letter_is_no_new_work_for_the_readers_of_a_namespace() {
    let db = Db::new().await;
    db.push("shop.orders", "order").await;
    db.configure("shop.orders", r#"{"deadLetterTo": ".dead"}"#).await;
    reject(&db, "shop.orders", "mailer").await;
    let pop =
        "SELECT queue FROM queen.pop_matching('shop', NULL, 'audit', subscription_mode => 'all', auto_ack => true)";
    assert_eq!([db.rows(pop).await, db.rows(pop).await], ["shop.orders", ""]);
    assert!(drain(&db, "shop.orders.dead", "triage").await.starts_with("dead:"));
}

#[tokio::test]
async fn the_dead_letter_of_a_subscriber_holds_back_the_later_events_of_its_key() {
    let db = Db::new().await;
    let subscriber = r#"'accounts', 'ledger', '{"handlers": [{"types": ["*"]}]}'"#;
    let handle = async |status: &str| {
        let ack = format!("queen.ack(m.partition_id, m.transaction_id, '{status}', 'ledger', m.lease_id)");
        db.rows(&format!("SELECT m.transaction_id FROM queen.pop_events({subscriber}) m, {ack} a WHERE a.success"))
            .await
    };
    let publish = async |key: &str, name: &str| {
        db.run(&format!(r#"SELECT queen.push('accounts', '{{"type": "{name}"}}', '{key}', '{key} {name}')"#)).await;
    };
    db.run(&format!("SELECT queen.declare_events({subscriber})")).await;
    publish("ada", "Opened").await;
    publish("ada", "Withdrawn").await;
    assert_eq!([handle("dlq").await, handle("completed").await], ["ada Opened", ""]);
    publish("bob", "Opened").await;
    assert_eq!(handle("completed").await, "bob Opened");
}

#[tokio::test]
async fn process_once_remembers_a_message_as_long_as_its_queue_keeps_it() {
    let db = Db::new().await;
    db.configure("payments", r#"{"completedRetentionSeconds": 31536000}"#).await;
    db.push("payments", "a").await;
    let book = "SELECT queen.process_once('booking', message_id, 'ledger')
                  FROM queen.pop('payments', 'ledger', subscription_mode => 'all', auto_ack => true)";
    assert_eq!(db.rows(book).await, "t");
    maintain_after(&db, 40 * DAY_SECONDS).await;
    db.run("SELECT queen.seek('payments', 'ledger', to_timestamp => '-infinity')").await;
    assert_eq!(db.rows(book).await, "f");
}

#[tokio::test]
async fn a_job_of_an_unknown_type_waits_fifteen_minutes_for_a_newer_worker() {
    let db = Db::new().await;
    db.run("SELECT queen.declare_jobs('mails', 'sender')").await;
    db.run(r#"SELECT queen.push('mails', '{"job_type": "fax", "payload": {}}')"#).await;
    let may_wait = "SELECT pause IS NOT NULL
                      FROM queen.pop_jobs('mails', 'sender') m,
                           queen.refuse_job(m.lease_id, m.transaction_id, 'old worker', 'fax') pause,
                           queen.nack(m.lease_id, m.transaction_id, status => 'release', delay => 0 * pause * interval '1 s')";
    for (seconds, expected) in [(0, "t"), (890, "t"), (20, "f")] {
        db.run(&format!("SELECT pg_sleep({seconds})")).await;
        assert_eq!(db.rows(may_wait).await, expected, "after {seconds} more seconds");
    }
}

#[tokio::test]
async fn two_transactions_debounce_one_key_without_waiting_and_the_last_commit_wins() {
    let first = Db::with_real_clock().await;
    let second = first.session().await;
    let debounce =
        |payload: i32| format!("SELECT queen.push('index', '{payload}', delay => '1 h', timer_key => 'doc')");
    first.run(&debounce(0)).await;
    first.run(&format!("BEGIN; {}", debounce(1))).await;
    second.run("SET lock_timeout = '2 s'").await;
    second.run(&debounce(2)).await;
    first.run("COMMIT").await;
    assert_eq!(second.rows("SELECT payload FROM queen.timer('index', 'doc')").await, "1");
}
