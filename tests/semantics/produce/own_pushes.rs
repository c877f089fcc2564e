//! A call that changes messages also changes those that its transaction has pushed. `api/one_transaction.rs` has random calls.

use crate::support::{Db, quote};

const UNIQUE: [&str; 2] = ["settled", "started"];

/// Returns a database whose queue `q` has these groups.
async fn queue_with(groups: &[&str]) -> Db {
    let db = Db::new().await;
    reset(&db, groups).await;
    db
}

async fn reset(db: &Db, groups: &[&str]) {
    db.run("SELECT queen.drop_queue('q')").await;
    for group in groups {
        db.run(&format!("SELECT queen.configure_group('q', '{group}')")).await;
    }
}

/// Pushes the key `k`, and returns the status and the quoted id. An empty `until` makes it a plain deduplication key.
async fn push(db: &Db, until: &str, payload: u32) -> (String, String) {
    let call = format!("queen.push('q', '{payload}', transaction_id => 'k', unique_until => nullif('{until}', ''))");
    let row = db.rows(&format!("SELECT status, message_id FROM {call}")).await;
    let (status, id) = row.split_once('|').unwrap();
    (status.to_owned(), quote(id))
}

async fn cancel(db: &Db, id: &str) -> String {
    db.rows(&format!("SELECT queen.cancel('q', {id}, 'g')")).await
}

/// Returns the payloads that the group gets until nothing is left. A new group starts with the oldest message.
async fn delivered(db: &Db, group: &str) -> String {
    let pop = format!("SELECT payload FROM queen.pop('q', '{group}', auto_ack => true, subscription_mode => 'all')");
    let mut all = Vec::new();
    loop {
        match db.rows(&pop).await {
            none if none.is_empty() => return all.join(" "),
            payload => all.push(payload),
        }
    }
}

#[queen_tests::on_parallel_engine]
async fn a_unique_key_is_free_after_its_transaction_has_cancelled_the_job() {
    let db = Db::new().await;
    for until in UNIQUE {
        reset(&db, &["g"]).await;
        db.run("BEGIN").await;
        let (_, first) = push(&db, until, 1).await;
        assert_eq!(cancel(&db, &first).await, "cancelled");
        let (status, second) = push(&db, until, 2).await;
        assert_eq!(status, "queued", "{until}");
        assert_eq!(push(&db, until, 3).await, ("duplicate".into(), second));
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "2", "{until}");
    }
    db.verify().await;
}

#[queen_tests::on_parallel_engine]
async fn a_rollback_to_a_savepoint_gives_a_unique_key_back_to_its_job() {
    let db = queue_with(&["g"]).await;
    db.run("BEGIN").await;
    let (_, first) = push(&db, "settled", 1).await;
    db.run("SAVEPOINT s").await;
    cancel(&db, &first).await;
    assert_eq!(push(&db, "settled", 2).await.0, "queued");
    db.run("ROLLBACK TO s").await;
    assert_eq!(push(&db, "settled", 3).await, ("duplicate".into(), first));
    db.run("COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "1");
}

#[queen_tests::on_parallel_engine]
async fn a_plain_deduplication_key_outlasts_a_cancel() {
    let db = Db::new().await;
    for window in [3600, 0] {
        reset(&db, &["g"]).await;
        db.configure("q", &format!(r#"{{"dedupWindowSeconds": {window}}}"#)).await;
        db.run("BEGIN").await;
        let (_, first) = push(&db, "", 1).await;
        cancel(&db, &first).await;
        assert_eq!(push(&db, "", 2).await, ("duplicate".into(), first), "{window}");
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "", "{window}");
    }
}

#[queen_tests::on_both_engines]
async fn a_plain_deduplication_key_is_free_after_its_message_is_erased() {
    let db = Db::new().await;
    for window in [3600, 0] {
        reset(&db, &["g"]).await;
        db.configure("q", &format!(r#"{{"dedupWindowSeconds": {window}}}"#)).await;
        db.run("BEGIN").await;
        push(&db, "", 1).await;
        db.run("SELECT queen.erase('q', 'Default', 'test')").await;
        assert_eq!(push(&db, "", 2).await.0, "queued", "{window}");
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "2", "{window}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_duplicate_does_not_bring_back_a_job_that_its_transaction_has_ended() {
    let db = Db::new().await;
    for ending in [
        "cancel('q', $id, 'g')",
        r#"cancel_jobs('{"queue": "q"}')"#,
        r#"fail_jobs('{"queue": "q", "state": "waiting"}')"#,
        "seek('q', 'g', to_end => true)",
        "erase('q', 'Default', 'test')",
        "drop_queue('q')",
    ] {
        for (again, expected) in [(false, ""), (true, "3")] {
            reset(&db, &["g"]).await;
            push(&db, "started", 1).await;
            db.run("BEGIN").await;
            let (status, id) = push(&db, "started", 2).await;
            assert_eq!(status, "duplicate");
            db.run(&format!("SELECT queen.{}", ending.replace("$id", &id))).await;
            if again {
                assert_eq!(push(&db, "started", 3).await.0, "queued", "{ending}");
            }
            db.run("COMMIT").await;
            assert_eq!(delivered(&db, "g").await, expected, "{ending}");
        }
    }
}

#[queen_tests::on_parallel_engine]
async fn a_cancel_ends_a_duplicate_whose_original_has_started_meanwhile() {
    let db = Db::new().await;
    let worker = db.session().await;
    for (auto_ack, answer) in [(false, "running"), (true, "cancelled")] {
        reset(&db, &["g"]).await;
        push(&db, "started", 1).await;
        db.run("BEGIN").await;
        let (_, id) = push(&db, "started", 2).await;
        assert_eq!(worker.pop(&format!("'q', 'g', auto_ack => {auto_ack}")).await.ids, "k");
        assert_eq!(cancel(&db, &id).await, answer);
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_cancel_ends_the_original_that_was_committed_after_the_push() {
    let db = queue_with(&["g"]).await;
    db.run("BEGIN").await;
    let (_, id) = push(&db, "started", 1).await;
    push(&db.session().await, "started", 2).await;
    assert_eq!(cancel(&db, &id).await, "cancelled");
    db.run("COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "");
}

#[queen_tests::on_parallel_engine]
async fn a_cancel_for_one_group_leaves_the_others_a_message_after_the_commit() {
    let db = Db::new().await;
    let worker = db.session().await;
    for (starts_early, expected) in [(false, "1"), (true, "2")] {
        reset(&db, &["g", "other"]).await;
        push(&db, "started", 1).await;
        db.run("BEGIN").await;
        let (_, id) = push(&db, "started", 2).await;
        cancel(&db, &id).await;
        if starts_early {
            assert_eq!(delivered(&worker, "other").await, "1");
        }
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "other").await, expected);
        assert_eq!(delivered(&db, "g").await, if starts_early { "2" } else { "" });
    }
}

#[queen_tests::on_parallel_engine]
async fn the_commit_stores_a_duplicate_whose_original_another_transaction_has_cancelled() {
    let db = queue_with(&["g"]).await;
    let (_, id) = push(&db, "started", 1).await;
    db.run("BEGIN").await;
    push(&db, "started", 2).await;
    cancel(&db.session().await, &id).await;
    db.run("COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "2");
}

#[queen_tests::on_parallel_engine]
async fn cancel_jobs_and_fail_jobs_find_the_pushes_of_their_transaction() {
    let db = queue_with(&["g"]).await;
    for action in ["cancel_jobs", "fail_jobs"] {
        db.run("BEGIN; SELECT queen.push('q', '1'), queen.push('q', '2')").await;
        let call =
            format!(r#"SELECT queen.{action}('{{"queue": "q", "state": "waiting", "text": "1"}}') ->> 'changed'"#);
        assert_eq!(db.rows(&call).await, "1", "{action}");
        db.run("COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "2", "{action}");
    }
}

#[queen_tests::on_both_engines]
async fn a_dropped_queue_does_not_return_with_the_pushes_of_its_transaction() {
    let db = Db::new().await;
    db.configure("q", "{}").await;
    for queue in ["q", "new"] {
        db.run(&format!("BEGIN; SELECT queen.push('{queue}', '1'), queen.push('kept', '1')")).await;
        assert_eq!(db.rows(&format!("SELECT queen.drop_queue('{queue}')")).await, "t");
        db.run("COMMIT").await;
    }
    assert_eq!(db.rows("SELECT queue FROM queen.queues").await, "kept");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('kept')").await, "2");
}

#[queen_tests::on_both_engines]
async fn a_seek_to_the_end_skips_only_the_flushed_pushes_of_its_transaction() {
    let db = queue_with(&["g"]).await;
    db.run("BEGIN; SELECT queen.push('q', '1'), queen.flush(), queen.push('q', '2')").await;
    db.run("SELECT queen.seek('q', 'g', to_end => true); SELECT queen.push('q', '3'); COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "2 3");
}

#[queen_tests::on_both_engines]
async fn a_rewind_does_not_make_an_earlier_push_a_duplicate() {
    let db = Db::new().await;
    for rewind in ["seek('q', 'g', to_timestamp => '-infinity')", "drop_consumer_group('g', 'q')"] {
        reset(&db, &["g"]).await;
        push(&db, "settled", 1).await;
        assert_eq!(delivered(&db, "g").await, "1");
        db.run("BEGIN").await;
        assert_eq!(push(&db, "settled", 2).await.0, "queued");
        db.run(&format!("SELECT queen.{rewind}; COMMIT")).await;
        assert_eq!(delivered(&db, "g").await, "1 2", "{rewind}");
    }
}

#[tokio::test]
async fn run_now_knows_the_pushes_of_its_transaction() {
    let db = Db::new().await;
    let timer = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'k', delay => '1 day')").await;
    db.run("BEGIN").await;
    let (_, id) = push(&db, "", 2).await;
    assert_eq!(db.rows(&format!("SELECT queen.run_now('q', {id})")).await, "waiting");
    assert_eq!(db.sqlstate(&format!("SELECT queen.run_now('q', '{timer}')")).await, "22023", "it would be a duplicate");
}

#[queen_tests::on_parallel_engine]
async fn a_call_that_does_not_concern_a_push_leaves_it_to_the_commit() {
    let db = queue_with(&["g"]).await;
    db.run("SELECT queen.configure_group('other', 'g'), queen.configure_group('q', 'second')").await;
    let (_, original) = push(&db, "started", 1).await;
    db.run("BEGIN; SELECT queen.push('q', '7')").await;
    push(&db, "started", 2).await;
    for call in [
        &format!("cancel('q', {original}, 'g')"),
        r#"cancel_jobs('{"queue": "other"}')"#,
        r#"cancel_jobs('{"queue": "q", "text": "8"}')"#,
        r#"cancel_jobs('{"queue": "q", "partition": "other"}')"#,
        r#"cancel_jobs('{"queue": "q", "state": "scheduled"}')"#,
        r#"cancel_jobs('{"queue": "q", "to": "2020-01-01T00:00:00Z"}')"#,
        r#"fail_jobs('{"queue": "q", "consumerGroup": "g"}')"#,
        r#"run_jobs_now('{"queue": "q"}')"#,
        r#"configure('q', '{"leaseTime": 7}')"#,
        "seek('other', 'g', to_end => true)",
        "drop_queue('other')",
    ] {
        db.run(&format!("SELECT queen.{call}")).await;
        assert_eq!(db.stored_ids("q").await, "k", "{call}");
    }
    db.run("COMMIT; BEGIN; SELECT queen.push('q', '8')").await;
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity'), queen.drop_consumer_group('second', 'q')").await;
    assert_eq!(db.rows("SELECT queen.flush()").await, "1");
}

#[queen_tests::on_parallel_engine]
async fn a_call_that_changes_no_push_does_not_expose_it_to_a_later_seek() {
    let db = Db::new().await;
    for call in [r#"cancel_jobs('{"queue": "q"}', dry_run => true)"#, "seek('q', 'other', to_timestamp => '-infinity')"]
    {
        reset(&db, &["g", "other"]).await;
        db.run(&format!("BEGIN; SELECT queen.push('q', '1'); SELECT queen.{call}")).await;
        db.run("SELECT queen.seek('q', 'g', to_end => true); COMMIT").await;
        assert_eq!(delivered(&db, "g").await, "1", "{call}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_rollback_to_a_savepoint_does_not_undo_an_earlier_cancel() {
    let db = queue_with(&["g"]).await;
    push(&db, "started", 0).await;
    db.run("BEGIN").await;
    assert_eq!(cancel(&db, &push(&db, "started", 1).await.1).await, "cancelled");
    db.run("SAVEPOINT outer_one; SAVEPOINT inner_one").await;
    push(&db, "started", 2).await;
    db.run("SELECT queen.flush(); RELEASE inner_one").await;
    push(&db, "started", 3).await;
    db.run("ROLLBACK TO outer_one; COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "");
}

#[queen_tests::on_parallel_engine]
async fn a_duplicate_is_stored_once_its_only_reader_has_skipped_the_original() {
    let db = queue_with(&[]).await;
    push(&db, "settled", 1).await;
    db.run("SELECT queen.pop('q', 'g', partition => 'other', subscription_mode => 'new'); BEGIN").await;
    let (status, id) = push(&db, "started", 2).await;
    assert_eq!(status, "duplicate");
    assert_eq!(cancel(&db, &id).await, "cancelled");
    db.run("COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "");
    assert_eq!(delivered(&db, "later").await, "1 2");
}
