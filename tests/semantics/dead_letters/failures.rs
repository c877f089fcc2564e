//! Failures that dead letters have in common.

use crate::support::{Db, quote};

/// Pushes and files a message for each error.
async fn file(db: &Db, queue: &str, errors: &[&str]) {
    for error in errors {
        db.run(&format!("SELECT queen.push('{queue}', '1')")).await;
        let batch = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all'")).await;
        assert_eq!(db.ack_with(&batch, &batch.ids, "dlq", &batch.lease, &quote(error)).await, "ok released dlq");
    }
}

async fn db_with_failures() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"owner": "shop", "runbook": "https://r"}"#).await;
    file(&db, "q", &["order 1 has no sku", "order 2 has no sku", "order 3 has no sku", "timeout"]).await;
    file(&db, "r", &["timeout"]).await;
    db
}

#[queen_tests::on_both_engines]
async fn dead_letters_with_the_same_failure_are_one_row_and_the_largest_is_first() {
    let db = db_with_failures().await;
    let columns = "queue, consumer_group, error, pending, owner, runbook, total_failures, total_messages";
    let first = db.rows(&format!("SELECT {columns} FROM queen.dlq_failures_v2() LIMIT 1")).await;
    assert_eq!(first, "q|g|order 3 has no sku|3|shop|https://r|3|5");
    let times = "SELECT f.first_failed_at = min(r.failed_at), f.last_failed_at = max(r.failed_at), cardinality(last_hour),
                        (SELECT sum(n) FROM unnest(last_hour) n), f.newest_id = (SELECT id FROM queen.dlq_list_v2('q', fingerprint => f.fingerprint) LIMIT 1)
                   FROM queen.dlq_failures_v2() f JOIN queen.dead_letter_record r USING (queue, fingerprint) WHERE f.pending = 3
                  GROUP BY f.first_failed_at, f.last_failed_at, f.last_hour, f.newest_id, f.fingerprint";
    assert_eq!(db.rows(times).await, "t|t|60|3|t");
}

#[queen_tests::on_both_engines]
async fn dlq_failures_counts_the_same_dead_letters_as_dlq_list() {
    let db = db_with_failures().await;
    db.run("UPDATE queen.dead_letter_record SET status = 'discarded' WHERE error LIKE 'order 1%'").await;
    let fingerprint = db.rows("SELECT fingerprint FROM queen.dlq_failures_v2() WHERE pending = 2").await;
    let middle = db.rows("SELECT failed_at FROM queen.dead_letter_record WHERE error LIKE 'order 3%'").await;
    for filter in [
        "",
        "'q'",
        "'q', 'h'",
        "status => 'all'",
        "status => 'discarded'",
        "status => 'replayed'",
        &format!("fingerprint => '{fingerprint}'"),
        &format!("status => 'all', \"from\" => '{middle}'"),
        &format!("status => 'all', \"to\" => '{middle}'"),
    ] {
        let counted = format!("SELECT coalesce(max(total_messages), 0) FROM queen.dlq_failures_v2({filter})");
        let listed = format!("SELECT count(*) FROM queen.dlq_list_v2({filter})");
        assert_eq!(db.rows(&counted).await, db.rows(&listed).await, "{filter}");
    }
    let both = "SELECT pending, discarded FROM queen.dlq_failures_v2(status => 'discarded')";
    assert_eq!(db.rows(both).await, "2|1", "the columns count every status");
}

#[queen_tests::on_both_engines]
async fn pages_of_failures_are_complete_and_invalid_arguments_are_refused() {
    let db = db_with_failures().await;
    let all = db.rows("SELECT queue, error FROM queen.dlq_failures_v2()").await;
    let (mut after, mut paged) = (String::new(), Vec::new());
    loop {
        let page =
            format!("SELECT page_cursor, queue, error FROM queen.dlq_failures_v2(after => '{after}', max_rows => 1)");
        let row = db.rows(&page).await;
        let Some((cursor, failure)) = row.split_once('|') else { break };
        (after, _) = (cursor.to_owned(), paged.push(failure.to_owned()));
    }
    assert_eq!(paged.join("\n"), all);
    for bad in ["after => 'x'", "max_rows => -1", "status => 'x'", "failure_class => 'x'"] {
        assert_eq!(db.sqlstate(&format!("SELECT * FROM queen.dlq_failures_v2({bad})")).await, "22023", "{bad}");
    }
}

#[queen_tests::on_both_engines]
async fn a_failure_shows_its_newest_note() {
    let db = db_with_failures().await;
    let note = async |text: &str| {
        db.run(&format!(
            "SELECT queen.dlq_note(queue, consumer_group, fingerprint, '{text}') FROM queen.dlq_failures_v2('r')"
        ))
        .await;
        db.rows("SELECT queue, note, noted_by, noted_at IS NOT NULL FROM queen.dlq_failures_v2() WHERE error = 'timeout' ORDER BY queue").await
    };
    assert_eq!(note("looking into it").await, "q|~|~|f\nr|looking into it|postgres|t");
    assert_eq!(note("fixed").await, "q|~|~|f\nr|fixed|postgres|t");
    assert_eq!(note(" ").await, "q|~|~|f\nr|~|~|f", "an empty note removes the last one");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_events(action => 'failure_noted')").await, "3");
    for (arguments, state) in [
        ("'r', 'g', 'unknown', 'x'", "QN027"),
        ("'r', 'g', '', NULL", "22023"),
        ("'r', 'g', '', repeat('x', 2001)", "22023"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_note({arguments})")).await, state, "{arguments}");
    }
}
