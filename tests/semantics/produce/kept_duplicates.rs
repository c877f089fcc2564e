//! A duplicate that the commit stores after all does not take the place of a later push of its transaction.

use crate::support::Db;

const UNIQUE: &str = ", transaction_id => 'k', unique_until => 'started'";
const FLUSH: &str = "SELECT queen.flush()";
/// An append takes 8 MB in several parts, so the first one stores a duplicate that comes before these.
const FILLER: &str = "SELECT count(queen.push('q', to_jsonb(repeat('x', 500000)))) FROM generate_series(1, 16)";

/// Returns the status, and the id as a literal.
async fn push(db: &Db, payload: u8) -> (String, String) {
    let row = db.rows(&format!("SELECT status || ' ' || message_id FROM queen.push('q', '{payload}'{UNIQUE})")).await;
    let (status, id) = row.split_once(' ').unwrap();
    (status.to_owned(), format!("'{id}'"))
}

async fn cancel(db: &Db, id: &str) {
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', {id}, 'g')")).await, "cancelled");
}

/// Completes what waits for the group, and returns the payloads that are numbers.
async fn drain(db: &Db, group: &str) -> String {
    let pop = format!("queen.pop('q', '{group}', batch => 100, auto_ack => true)");
    let query = format!(
        "SELECT count(*), string_agg(payload::text, '') FILTER (WHERE jsonb_typeof(payload) = 'number') FROM {pop}"
    );
    let mut payloads = String::new();
    loop {
        let row = db.rows(&query).await;
        if row.starts_with('0') {
            return payloads;
        }
        payloads.extend(row.split_once('|').unwrap().1.matches(char::is_numeric));
    }
}

/// Begins a transaction whose message 1 duplicates the message 0. Returns the id of that, and another session.
async fn begin_with_duplicate(db: &Db, groups: &str) -> (String, Db) {
    db.run(&format!("SELECT queen.configure_group('q', name) FROM unnest('{{{groups}}}'::text[]) name")).await;
    let (_, original) = push(db, 0).await;
    db.run("BEGIN").await;
    assert_eq!(push(db, 1).await.0, "duplicate");
    (original, db.session().await)
}

#[queen_tests::on_parallel_engine]
async fn a_job_that_replaces_a_later_original_is_stored() {
    for ending in ["", FLUSH] {
        let db = Db::new().await;
        let (_, other) = begin_with_duplicate(&db, "g").await;
        assert_eq!(drain(&other, "g").await, "0");
        assert_eq!(push(&other, 2).await.0, "queued");
        cancel(&db, &push(&db, 3).await.1).await;
        assert_eq!(push(&db, 4).await.0, "queued");
        db.run(&format!("{ending}; COMMIT")).await;
        assert_eq!(drain(&db, "g").await, "4", "{ending}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_job_that_replaces_the_original_for_one_group_is_stored_if_another_group_starts_that() {
    for (between, expected) in [("", "2"), (FILLER, "12")] {
        let db = Db::new().await;
        let (original, other) = begin_with_duplicate(&db, "g,h").await;
        cancel(&db, &original).await;
        db.run(between).await;
        assert_eq!(push(&db, 2).await.0, "queued");
        assert_eq!(drain(&other, "h").await, "0");
        db.run("COMMIT").await;
        assert_eq!([drain(&db, "g").await, drain(&db, "h").await], [expected; 2]);
    }
}

#[queen_tests::on_parallel_engine]
async fn a_queued_push_with_a_plain_key_is_stored() {
    for (between, expected) in [("", "2"), (FILLER, "12")] {
        let db = Db::new().await;
        db.run(r#"SELECT queen.configure('q', '{"dedupWindowSeconds": 0}')"#).await;
        let (_, other) = begin_with_duplicate(&db, "g").await;
        db.run(between).await;
        assert_eq!(db.rows("SELECT status FROM queen.push('q', '2', transaction_id => 'k')").await, "queued");
        assert_eq!(drain(&other, "g").await, "0");
        db.run("COMMIT").await;
        assert_eq!(drain(&db, "g").await, expected);
    }
}

async fn commit_in_two_phases(db: &Db) {
    let name = db.rows("SELECT current_database()").await;
    db.run(&format!("PREPARE TRANSACTION '{name}'")).await;
    db.run(&format!("COMMIT PREPARED '{name}'")).await;
}

#[queen_tests::on_parallel_engine]
async fn the_duplicate_is_not_stored_behind_a_later_duplicate_that_is_flushed() {
    for is_popped in [false, true] {
        let db = Db::new().await;
        let (_, other) = begin_with_duplicate(&db, "g").await;
        assert_eq!(drain(&other, "g").await, "0");
        assert_eq!(push(&other, 2).await.0, "queued");
        assert_eq!(push(&db, 3).await.0, "duplicate");
        assert_eq!(drain(&other, "g").await, "2");
        db.run(FLUSH).await;
        let mut payloads = String::new();
        if is_popped {
            payloads = drain(&db, "g").await;
            db.run(&format!("{FLUSH}; COMMIT")).await;
        } else {
            commit_in_two_phases(&db).await;
        }
        assert_eq!(payloads + &drain(&db, "g").await, "3", "{is_popped}");
    }
}

#[queen_tests::on_parallel_engine]
async fn the_duplicate_is_not_stored_behind_a_queued_push_that_is_flushed() {
    for starts_before_flush in [true, false] {
        let db = Db::new().await;
        let (original, other) = begin_with_duplicate(&db, "g,h").await;
        cancel(&db, &original).await;
        assert_eq!(push(&db, 2).await.0, "queued");
        if starts_before_flush {
            assert_eq!(drain(&other, "h").await, "0");
        }
        db.run(FLUSH).await;
        if !starts_before_flush {
            assert_eq!(drain(&other, "h").await, "0");
        }
        commit_in_two_phases(&db).await;
        assert_eq!([drain(&db, "g").await, drain(&db, "h").await], ["2"; 2], "{starts_before_flush}");
    }
}

#[queen_tests::on_parallel_engine]
async fn the_duplicate_is_stored_if_a_newer_message_of_another_transaction_has_started() {
    let db = Db::new().await;
    let (_, other) = begin_with_duplicate(&db, "g").await;
    assert_eq!(drain(&other, "g").await, "0");
    assert_eq!(push(&other, 2).await.0, "queued");
    assert_eq!(drain(&other, "g").await, "2");
    db.run("COMMIT").await;
    assert_eq!(drain(&db, "g").await, "1");
}

#[queen_tests::on_parallel_engine]
async fn the_duplicate_is_stored_if_the_later_push_is_rolled_back() {
    for ending in ["", FLUSH] {
        let db = Db::new().await;
        let (original, other) = begin_with_duplicate(&db, "g,h").await;
        cancel(&db, &original).await;
        db.run("SAVEPOINT replacement").await;
        assert_eq!(push(&db, 2).await.0, "queued");
        db.run(&format!("{ending}; ROLLBACK TO replacement")).await;
        assert_eq!(drain(&other, "h").await, "0");
        db.run("COMMIT").await;
        assert_eq!(drain(&db, "h").await, "1", "{ending}");
    }
}

#[queen_tests::on_parallel_engine]
async fn a_message_at_the_offset_of_a_deleted_original_does_not_stand_in_for_it() {
    for (pushes_again, expected) in [(false, "91"), (true, "92")] {
        let db = Db::new().await;
        let (_, other) = begin_with_duplicate(&db, "g").await;
        other.run("SELECT queen.drop_queue('q')").await;
        other.run("SELECT queen.configure_group('q', 'g'); SELECT queen.push('q', '9')").await;
        if pushes_again {
            assert_eq!(push(&db, 2).await.0, "queued");
        }
        db.run("COMMIT").await;
        assert_eq!(drain(&db, "g").await, expected);
    }
}

#[queen_tests::on_parallel_engine]
async fn a_member_is_cancelled_with_a_later_original() {
    let db = Db::new().await;
    let flow = db.open_tolerant_flow("").await;
    let (_, other) = begin_with_duplicate(&db, "g").await;
    assert_eq!(drain(&other, "g").await, "0");
    assert_eq!(push(&other, 2).await.0, "queued");
    cancel(&db, &db.add_member(&flow, UNIQUE).await).await;
    db.run("COMMIT").await;
    db.seal(&flow).await;
    assert_eq!(db.last_jobs().await, "1 cancelled, 1 total");
}
