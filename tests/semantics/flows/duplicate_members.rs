//! A member that is unique until it starts stays with its original, although its transaction stores the key anew.

use crate::support::Db;

const UNIQUE: &str = ", transaction_id => 'k', unique_until => 'started'";
const FLUSH: &str = "SELECT queen.flush()";
const REWIND: &str = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')";

/// Begins a transaction in which a flow's member duplicates the message 0. Cancels that, and stores the key as message 2.
/// Returns the flow and the id of message 2.
async fn member_of_cancelled_original(db: &Db) -> (String, String) {
    db.run(&format!("SELECT queen.configure_group('q', 'g'); SELECT queen.push('q', '0'{UNIQUE})")).await;
    let flow = db.open_tolerant_flow("").await;
    db.run("BEGIN").await;
    let original = db.add_member(&flow, UNIQUE).await;
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', {original}, 'g')")).await, "cancelled");
    let newer = db.rows(&format!("SELECT message_id FROM queen.push('q', '2'{UNIQUE})")).await;
    db.run(FLUSH).await;
    (flow, newer)
}

async fn push_status(db: &Db) -> String {
    db.rows(&format!("SELECT status FROM queen.push('q', '3'{UNIQUE})")).await
}

async fn complete_next(db: &Db) -> String {
    db.rows("SELECT payload FROM queen.pop('q', 'g', batch => 1, auto_ack => true)").await
}

#[queen_tests::on_parallel_engine]
async fn the_member_is_cancelled_with_its_original() {
    for repeats_key in [false, true] {
        let db = Db::new().await;
        let (flow, _) = member_of_cancelled_original(&db).await;
        if repeats_key {
            assert_eq!(push_status(&db).await, "duplicate");
        }
        db.run("COMMIT").await;
        db.seal(&flow).await;
        assert_eq!(db.last_jobs().await, "1 cancelled, 1 total", "{repeats_key}");
        assert_eq!([complete_next(&db).await, complete_next(&db).await], ["2", ""], "{repeats_key}");
    }
}

#[queen_tests::on_parallel_engine]
async fn the_member_ends_with_an_original_that_a_seek_brings_back() {
    for ending in ["", FLUSH] {
        let db = Db::new().await;
        let (flow, _) = member_of_cancelled_original(&db).await;
        db.run(&format!("{REWIND}; {ending}; COMMIT")).await;
        db.seal(&flow).await;
        assert_eq!(complete_next(&db).await, "0", "{ending}");
        assert_eq!(db.last_jobs().await, "1 completed, 1 total", "{ending}");
        assert_eq!([complete_next(&db).await, complete_next(&db).await], ["2", ""], "{ending}");
    }
}

#[queen_tests::on_parallel_engine]
async fn the_member_does_not_hold_the_key_that_its_original_has_lost() {
    let db = Db::new().await;
    let (_, newer) = member_of_cancelled_original(&db).await;
    db.run(&format!("{REWIND}; SELECT queen.cancel('q', '{newer}', 'g')")).await;
    assert_eq!(push_status(&db).await, "queued");
    db.run("COMMIT").await;
    assert_eq!([complete_next(&db).await, complete_next(&db).await, complete_next(&db).await], ["0", "3", ""]);
}

#[queen_tests::on_parallel_engine]
async fn the_member_waits_for_the_newer_message_if_its_original_starts_before_the_commit() {
    let db = Db::new().await;
    let (flow, _) = member_of_cancelled_original(&db).await;
    db.run(REWIND).await;
    assert_eq!(complete_next(&db).await, "0");
    db.run("COMMIT").await;
    db.seal(&flow).await;
    assert_eq!(db.last_jobs().await, "");
    assert_eq!([complete_next(&db).await, complete_next(&db).await], ["2", ""]);
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
}
