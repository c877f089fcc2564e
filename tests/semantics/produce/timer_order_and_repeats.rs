//! Scheduled messages keep their order, and a repeated push schedules one message.

use crate::support::Db;

async fn queue(options: &str) -> Db {
    let db = Db::new().await;
    db.configure("q", &format!(r#"{{"parallel": {options}}}"#)).await;
    db
}

/// Schedules a message with the transaction id `t`, and returns its id and status.
async fn schedule(db: &Db, arguments: &str) -> (String, String) {
    let row =
        db.rows(&format!("SELECT message_id, status FROM queen.push('q', transaction_id => 't', {arguments})")).await;
    (row[..36].to_owned(), row[37..].to_owned())
}

#[tokio::test]
async fn times_in_the_past_decide_the_order_across_batches() {
    let db = queue(r#""none""#).await;
    db.run(
        "SELECT queen.push('q', '1', transaction_id => n::text, deliver_at => now() - interval '1 day' + n * interval '1 s')
           FROM generate_series(2500, 1, -1) n",
    )
    .await;
    assert_eq!(db.rows("SELECT bool_and(deliver_at >= created_at) FROM queen.timers").await, "t", "none is overdue");
    db.run("CALL queen.run_timers(60000)").await;
    let expected: Vec<String> = (1..=2500).map(|n| n.to_string()).collect();
    assert!(db.stored_ids("q").await == expected.join(" "));
}

#[tokio::test]
async fn a_postponed_message_is_not_overtaken() {
    let db = Db::with_real_clock().await;
    db.configure("q", r#"{"parallel": "none"}"#).await;
    db.push("q", "first").await;
    let producer = db.session().await;
    producer.run(r#"BEGIN; SELECT queen.push_batch('[{"queue": "q", "payload": 1, "transactionId": "open"}]')"#).await;
    let schedule_and_run = async |id: &str| {
        db.run(&format!("SELECT queen.push('q', '1', transaction_id => '{id}', delay => '0')")).await;
        db.run("CALL queen.run_timers(60000)").await;
    };
    for id in ["1", "2", "3"] {
        schedule_and_run(id).await;
    }
    assert_eq!(db.rows("SELECT count(last_error) FROM queen.timers").await, "3");
    producer.run("COMMIT").await;
    db.run("UPDATE queen.timer SET due_at = now() + interval '1 hour'").await;
    schedule_and_run("4").await;
    assert_eq!(db.stored_ids("q").await, "first open 1 2 3 4");
}

#[tokio::test]
async fn a_batch_of_large_messages_is_cut_in_order() {
    let db = queue(r#""none""#).await;
    db.run(
        "SELECT queen.push('q', to_jsonb(repeat('x', 900000)), transaction_id => n::text, delay => -n * interval '1 hour')
           FROM generate_series(1, 7) n",
    )
    .await;
    db.run("CALL queen.run_timers(0)").await;
    assert_eq!(db.stored_ids("q").await, "7 6 5 4 3");
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q') WHERE payload_bytes = 900002").await, "7");
}

#[tokio::test]
async fn a_repeated_push_returns_the_id_of_the_first() {
    // The queue does not exist yet.
    let db = Db::new().await;
    db.run("BEGIN").await;
    let (id, status) = schedule(&db, "payload => '1', delay => '1 day'").await;
    assert_eq!(status, "scheduled");
    let duplicate = (id.clone(), "duplicate".to_owned());
    assert_eq!(schedule(&db, "payload => '2', delay => '1 day'").await, duplicate);
    db.run("COMMIT").await;
    assert_eq!(schedule(&db.session().await, "payload => '3', delay => '1 day'").await, duplicate);
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "0");
    assert_eq!(schedule(&db, "payload => '4', delay => '1 day'").await.1, "scheduled");
}

#[tokio::test]
async fn a_repeated_push_for_an_earlier_time_comes_first_and_is_found_after_it_is_stored() {
    let db = queue(r#""all""#).await;
    schedule(&db, "payload => '1', delay => '30 min'").await;
    let (id, status) = schedule(&db, "payload => '2', delay => '0'").await;
    assert_eq!(status, "scheduled");
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.rows("SELECT message_id, payload FROM queen.messages('q')").await, format!("{id}|2"));
    assert_eq!(schedule(&db, "payload => '3', delay => '1 min'").await, (id.clone(), "duplicate".to_owned()));
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "1");
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
}

#[tokio::test]
async fn messages_that_would_both_be_stored_are_no_repetition() {
    let db = queue(r#""all""#).await;
    for arguments in [
        "delay => '1 day'",
        "delay => '2 days'",
        "delay => '1 min'",
        "delay => '1 day', partition => 'other'",
        "delay => '1 day', timer_key => 'k'",
    ] {
        assert_eq!(schedule(&db, &format!("payload => '1', {arguments}")).await.1, "scheduled", "{arguments}");
    }
    db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    assert_eq!(schedule(&db, "payload => '1', delay => '1 day'").await.1, "scheduled");
}

/// As with a plain push, neither waits for the other, and one message is stored.
#[tokio::test]
async fn open_transactions_that_schedule_the_same_message_store_it_once() {
    let db = queue(r#""all""#).await;
    let other = db.session().await;
    for session in [&db, &other] {
        session.run("BEGIN").await;
        assert_eq!(schedule(session, "payload => '1', delay => '0'").await.1, "scheduled");
    }
    for session in [&db, &other] {
        session.run("COMMIT").await;
    }
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.stored_ids("q").await, "t");
}
