//! `due_json` returns the time at which a waiting pop should try again.

use crate::support::{Db, quote};

/// Returns `now`, `later` or `-` (no time is known) for each watch.
async fn due_words(db: &Db, watches: &str) -> String {
    let words: Vec<&str> = due_in_ms(db, watches)
        .await
        .into_iter()
        .map(|due| match due {
            None => "-",
            Some(0) => "now",
            Some(_) => "later",
        })
        .collect();
    words.join(" ")
}

/// Returns the milliseconds until the next delivery for each watch, or `None` if no time is known.
async fn due_in_ms(db: &Db, watches: &str) -> Vec<Option<i64>> {
    let text = db.rows(&format!("SELECT queen.due_json({})", quote(watches))).await;
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e} in {text}"))
}

/// Returns by how much the end of a lease may be rounded up.
fn rounding_ms() -> i64 {
    queen_tests::by_engine(0, 100)
}

/// Watches for group `g`: one for all partitions of queue `q`, and one for its partition `Default`.
const QUEUE_AND_PARTITION: &str = r#"[["q", "g"], ["q", "g", "Default"]]"#;

/// Returns a database in which group `g` has read all messages of queue `q`.
async fn db_with_group() -> Db {
    let db = Db::new().await;
    db.push("q", "first").await;
    db.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    db
}

#[queen_tests::on_both_engines]
async fn a_message_is_due_until_it_is_acknowledged() {
    let db = db_with_group().await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "- -");
    db.push("q", "a").await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
    db.pop("'q', 'g', auto_ack => true").await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "- -");
}

#[queen_tests::on_both_engines]
async fn leased_messages_are_due_when_their_lease_ends_or_is_released() {
    let db = db_with_group().await;
    db.push("q", "a").await;
    let batch = db.pop("'q', 'g', lease_seconds => 1000").await;
    for due in due_in_ms(&db, QUEUE_AND_PARTITION).await {
        assert!((1..=1_000_000 + rounding_ms()).contains(&due.expect("a time")), "{due:?}");
    }
    db.run(&format!("SELECT queen.renew_lease('{}', 5000)", batch.lease)).await;
    for (n, due) in due_in_ms(&db, QUEUE_AND_PARTITION).await.into_iter().enumerate() {
        // Leases of a parallel partition share their hints, so the queue is still due at the former end.
        let earliest = if n == 0 && rounding_ms() > 0 { 1 } else { 1_000_001 };
        assert!((earliest..=5_000_000 + rounding_ms()).contains(&due.expect("a time")), "{due:?}");
    }
    db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
    db.pop("'q', 'g', lease_seconds => 1000").await;
    db.expire_leases().await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
}

#[queen_tests::on_both_engines]
async fn a_group_is_due_when_its_earliest_lease_ends() {
    let db = db_with_group().await;
    for (partition, seconds) in [("long", 9000), ("short", 1000), ("longer", 9500)] {
        db.push_to("q", partition, "a").await;
        db.pop(&format!("'q', 'g', lease_seconds => {seconds}")).await;
    }
    let due = due_in_ms(&db, r#"[["q", "g"], ["q", "g", "long"]]"#).await;
    assert!((1..=1_000_000 + rounding_ms()).contains(&due[0].expect("a time")), "{due:?}");
    assert!((8_000_000..=9_000_000 + rounding_ms()).contains(&due[1].expect("a time")), "{due:?}");
}

#[queen_tests::on_both_engines]
async fn a_delayed_message_is_due_at_the_end_of_its_delay() {
    let db = db_with_group().await;
    db.configure("q", r#"{"delayedProcessing": 1000}"#).await;
    db.push("q", "a").await;
    for due in due_in_ms(&db, QUEUE_AND_PARTITION).await {
        assert!((1..=1_000_000).contains(&due.expect("a time")), "{due:?}");
    }
    db.configure("q", r#"{"delayedProcessing": 0}"#).await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
}

#[queen_tests::on_both_engines]
async fn messages_in_a_buffer_window_are_due_when_it_ends_or_is_full() {
    let db = db_with_group().await;
    db.configure("q", r#"{"windowBuffer": 1000}"#).await;
    db.push("q", "a").await;
    for due in due_in_ms(&db, QUEUE_AND_PARTITION).await {
        assert!((1..=1_000_000).contains(&due.expect("a time")), "{due:?}");
    }
    let more: Vec<String> = (0..99).map(|n| format!("m{n}")).collect();
    db.push("q", &more.join(" ")).await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
    assert_eq!(db.pop("'q', 'g', 100").await.ids.split(' ').count(), 100, "pop delivers the full window");
}

// The first pop of a group subscribes it, and only later messages are delivered. So that pop must not wait.
#[queen_tests::on_both_engines]
async fn an_unsubscribed_group_is_due_at_once() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.configure("q", "{}").await;
    let watches = r#"[["q", "new"], ["q", "new", "p"], ["q", null], ["q", null, "p"], ["q", "new", null]]"#;
    assert_eq!(due_words(&db, watches).await, "now - now - now");
    db.push_to("q", "p", "a").await;
    assert_eq!(due_words(&db, watches).await, "now now now now now");
    // The first pop subscribes the group after the existing message.
    assert_eq!(db.pop("'q', 'new', partition => 'p'").await.ids, "");
    assert_eq!(due_words(&db, r#"[["q", "new", "p"], ["q", null, "p"]]"#).await, "- now");
    assert_eq!(db.pop("'q', 'new'").await.ids, "");
    assert_eq!(due_words(&db, watches).await, "- - now now -");
}

#[queen_tests::on_both_engines]
async fn an_unknown_queue_is_due_at_once_because_a_pop_creates_it() {
    let db = Db::new().await;
    assert_eq!(due_words(&db, r#"[["q", "g"], ["q", "g", "p"]]"#).await, "now -");
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    assert_eq!(due_words(&db, r#"[["q", "g"], ["q", "g", "p"]]"#).await, "- -");
}

#[queen_tests::on_both_engines]
async fn messages_removed_by_retention_are_not_due() {
    let db = db_with_group().await;
    db.push("q", "a").await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 1}"#).await;
    db.age("q", 100).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(due_words(&db, r#"[["q", "g", "Default"]]"#).await, "-");
}

#[queen_tests::on_both_engines]
async fn times_are_returned_in_the_order_of_the_watches() {
    let db = db_with_group().await;
    db.push("q", "a").await;
    let watches = r#"[["q", "g", "nowhere"], ["q", "g"], ["nowhere", "g"], ["", ""], ["q", "g"],
                      ["nowhere", "g", "Default"], ["'; --", "\"", "\u00e9"]]"#;
    assert_eq!(due_words(&db, watches).await, "- now now - now - -");
    assert_eq!(due_in_ms(&db, "[]").await, []);
}

#[queen_tests::on_both_engines]
async fn queues_of_another_tenant_are_treated_as_unknown() {
    let db = db_with_group().await;
    db.push("q", "a").await;
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now -");
}

#[queen_tests::on_both_engines]
async fn due_json_works_in_a_read_only_transaction_and_leases_nothing() {
    let db = db_with_group().await;
    db.push("q", "a").await;
    db.run("BEGIN READ ONLY").await;
    assert_eq!(due_words(&db, QUEUE_AND_PARTITION).await, "now now");
    db.run("COMMIT").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn malformed_watches_are_refused() {
    let db = Db::new().await;
    for bad in [
        "",
        "null",
        "{}",
        "1",
        "[1]",
        "[[]]",
        r#"[["q"]]"#,
        r#"[["q","g","p","x"]]"#,
        r#"[[null,"g"]]"#,
        r#"[["q",1]]"#,
        r#"["q","g"]"#,
        r#"[["q","g"]"#,
    ] {
        let (state, message) = db.error(&format!("SELECT queen.due_json({})", quote(bad))).await;
        assert_eq!(state, "22023", "{bad}");
        assert!(message.starts_with("watches must be a JSON array"), "{message}");
    }
    assert_eq!(db.sqlstate("SELECT queen.due_json(NULL)").await, "22023");
}
