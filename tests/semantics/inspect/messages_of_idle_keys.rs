//! Lists and searches of messages give the same answers with and without summaries of idle partitions.

use crate::support::Db;
use std::time::Duration;

async fn summarize(db: &Db) {
    db.run("SET queen.summary_min_partitions = 1; SELECT pg_sleep(0.01)").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) > 0 FROM queen.partition_summary").await, "t");
}

/// Asks about each stored message, and for the pages and time ranges that begin or end at it.
async fn assert_same_as_scan(db: &Db) {
    let list = |arguments: &str| format!("ARRAY(SELECT (page_cursor, status) FROM queen.messages({arguments}))");
    let mut questions = vec![
        list("after => m.page_cursor"),
        list("m.queue, after => m.page_cursor, skip => 1, max_rows => 3"),
        list(r#""from" => m.created_at"#),
        list(r#""to" => m.created_at"#),
        "queen.search_messages('$', after => m.page_cursor, max_rows => 2, max_ms => 60000)".to_owned(),
        "queen.find_messages(m.message_id::text, max_ms => 60000)".to_owned(),
        "queen.find_messages(m.transaction_id, m.queue, 2, 60000)".to_owned(),
        "(SELECT (partition_ids, offsets) FROM queen.tail_messages(m.queue, max_rows => m.ordinality::int - 1))"
            .to_owned(),
        "ARRAY(SELECT messages FROM queen.rate(m.queue, m.created_at - interval '3 hours', '1 hour', m.created_at))"
            .to_owned(),
    ];
    for status in ["pending", "processing", "completed", "dead_letter"] {
        questions.push(list(&format!("status => '{status}', after => m.page_cursor")));
    }
    for question in questions {
        let sql = format!("SELECT {question} FROM queen.messages() WITH ORDINALITY m");
        let answer = db.rows(&sql).await;
        db.run("BEGIN; DELETE FROM queen.queue_summary; DELETE FROM queen.partition_summary").await;
        assert_eq!(answer, db.rows(&sql).await, "{question}");
        db.run("ROLLBACK").await;
    }
}

#[queen_tests::on_both_engines]
async fn summaries_change_no_list_and_no_search() {
    let (db, clock) = Db::with_clock().await;
    for n in 0..12 {
        db.push_to("q", &format!("p{}", n % 8), &format!("a{n} b{n}")).await;
        db.push_to("r", &format!("p{}", n / 2), &format!("a{}", n % 2)).await;
        clock.advance(Duration::from_secs(25 * 60));
    }
    for status in ["completed", "dlq", "completed"] {
        let pop = "queen.pop('q', 'g', subscription_mode => 'all')";
        db.run(&format!("SELECT queen.ack(partition_id, transaction_id, lease_id => lease_id, status => '{status}', consumer_group => 'g') FROM {pop}")).await;
    }
    db.pop("'q', 'g'").await;
    db.push_to("q", "p7", "last").await;
    assert_eq!(db.rows("SELECT count(DISTINCT status) FROM queen.messages('q')").await, "4");
    summarize(&db).await;
    assert_same_as_scan(&db).await;

    db.push_to("q", "p5", "again").await;
    db.push_to("q", "new", "a1").await;
    db.run("SELECT queen.erase('q', 'p6', reason => 'asked for')").await;
    db.pop("'r', 'by name', partition => 'p1', subscription_mode => 'all'").await;
    assert_same_as_scan(&db).await;

    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 12000}"#).await;
    summarize(&db).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q') WHERE transaction_id = 'a0'").await, "0");
    assert_same_as_scan(&db).await;
}

#[tokio::test]
async fn messages_of_idle_keys_are_pending_for_a_group_that_is_being_created() {
    let db = Db::new().await;
    db.push_to("q", "one", "a").await;
    db.push_to("q", "two", "b").await;
    summarize(&db).await;
    let other = db.session().await;
    other.run("BEGIN; SELECT queen.pop('q', 'g', subscription_mode => 'all')").await;
    let pending = "SELECT count(*) FROM queen.messages('q', status => 'pending') WHERE transaction_id = 'b'";
    assert_eq!(db.rows(pending).await, "1");
}

#[tokio::test]
async fn a_message_id_is_also_found_as_the_transaction_id_of_an_idle_key() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', partition => 'original')").await;
    // The gaps spread the partitions over several steps of the scan of the index.
    for n in 0..8 {
        db.run("SELECT setval('queen.partition_pid_seq', nextval('queen.partition_pid_seq') + 510)").await;
        db.push_to("q", &format!("p{n}"), &id).await;
    }
    db.push("other", &id).await;
    let find = format!(
        "SELECT cardinality(f.offsets), f.* FROM unnest('{{20, 3}}'::int[]) n, queen.find_messages('{id}', 'q', n, 60000) f"
    );
    let scanned = db.rows(&find).await;
    assert!(scanned.starts_with("9|"), "{scanned}");
    summarize(&db).await;
    assert_eq!(db.rows(&find).await, scanned, "with a small index");
    db.run("SELECT count(queen.push('other', '1', transaction_id => n::text)) FROM generate_series(1, 2000) n").await;
    assert_eq!(db.rows(&find).await, scanned, "with a large index");
}

#[tokio::test]
async fn a_tail_returns_the_messages_of_keys_that_became_idle_since_its_last_call() {
    let (db, clock) = Db::with_clock().await;
    db.push_to("q", "old", "a").await;
    summarize(&db).await;
    let mut position = db.rows("SELECT next FROM queen.tail_messages('q')").await;
    let mut new_messages = async || {
        summarize(&db).await;
        let ids = "ARRAY(SELECT transaction_id FROM queen.messages_at(partition_ids, offsets))";
        let row = db.rows(&format!("SELECT {ids}, next FROM queen.tail_messages('q', after => '{position}')")).await;
        let (ids, next) = row.split_once('|').unwrap();
        position = next.to_owned();
        ids.to_owned()
    };
    let late = db.session().await;
    late.run(r#"BEGIN; SELECT queen.push_batch('[{"queue": "q", "partition": "old", "transactionId": "late", "payload": 1}]')"#).await;
    clock.advance(Duration::from_secs(3600));
    db.push_to("q", "new", "b").await;
    assert_eq!(new_messages().await, "{b}");
    late.run("COMMIT").await;
    assert_eq!(new_messages().await, "{late}");
    clock.step(-7200);
    db.push_to("q", "after the step", "c").await;
    assert_eq!(new_messages().await, "{c}");
    assert_eq!(new_messages().await, "{}");
}
