//! `cancel` finds a message by the id that its push has returned, wherever the message is.

use crate::support::Db;

async fn queue() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.seek('q', g, to_end => true) FROM unnest('{g,other}'::text[]) g").await;
    db
}

async fn push(db: &Db, id: &str) -> String {
    db.rows(&format!("SELECT message_id FROM queen.push('q', '1', transaction_id => '{id}')")).await
}

async fn cancel(db: &Db, id: &str) -> String {
    db.rows(&format!("SELECT queen.cancel('q', '{id}', 'g')")).await
}

async fn delivered(db: &Db, group: &str) -> String {
    db.rows(&format!(
        "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.pop('q', '{group}', 9)"
    ))
    .await
}

#[tokio::test]
async fn a_transaction_cancels_its_own_push_for_one_group() {
    let db = queue().await;
    db.run("BEGIN").await;
    let [_, b, _] = [push(&db, "a").await, push(&db, "b").await, push(&db, "c").await];
    assert_eq!(db.rows(&format!("SELECT queen.cancel('elsewhere', '{b}', 'g')")).await, "unknown");
    assert_eq!(cancel(&db, &b).await, "cancelled");
    assert_eq!(cancel(&db, &b).await, "done");
    db.run("COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "a c");
    assert_eq!(delivered(&db, "other").await, "a b c");
    db.verify().await;
}

#[tokio::test]
async fn a_transaction_cancels_the_push_that_creates_the_queue() {
    let db = Db::new().await;
    db.run("SET queen.default_parallel = 'default'").await;
    assert_eq!(db.rows("SELECT queen.cancel('q', message_id) FROM queen.push('q', '1')").await, "cancelled");
    assert_eq!(db.pop("'q'").await.ids, "");
}

#[tokio::test]
async fn savepoints_undo_the_cancellation_and_the_push_separately() {
    let db = queue().await;
    db.run("BEGIN").await;
    let (kept, cancelled) = (push(&db, "kept").await, push(&db, "cancelled").await);
    db.run("SAVEPOINT s").await;
    let undone = push(&db, "undone").await;
    assert_eq!(cancel(&db, &kept).await, "cancelled");
    db.run("ROLLBACK TO s").await;
    assert_eq!(cancel(&db, &undone).await, "unknown");
    assert_eq!(cancel(&db, &cancelled).await, "cancelled");
    db.run("RELEASE s; COMMIT").await;
    assert_eq!(delivered(&db, "g").await, "kept");
    assert_eq!(delivered(&db, "other").await, "cancelled kept");
    db.verify().await;
}

#[tokio::test]
async fn an_offset_that_a_rollback_has_freed_is_delivered_with_its_next_message() {
    let cancels = "SELECT queen.cancel('q', message_id, 'g') FROM queen.push('q', '1')";
    let pops = "SELECT queen.push('q', '1'); SELECT queen.flush(); SELECT queen.pop('q', 'g', 9, 'Default')";
    for takes_own_message in [cancels, pops] {
        let db = queue().await;
        let (slow, producer) = (db.session().await, db.session().await);
        db.push("q", "a b").await;
        assert_eq!(db.pop("'q', 'g'").await.ids, "a");
        slow.run("BEGIN").await;
        assert_eq!(slow.pop("'q', 'g'").await.ids, "b");
        producer.run(&format!("BEGIN; {takes_own_message}")).await;
        // The next pop stores a position that includes the producer's message.
        slow.run("ROLLBACK").await;
        assert_eq!(db.pop("'q', 'g', 9, 'Default'").await.ids, "b");
        producer.run("ROLLBACK").await;
        assert_eq!(db.pop("'q', 'g', 9").await.ids, "");
        db.verify().await;
        db.push("q", "c").await;
        assert_eq!(delivered(&db, "g").await, "c");
    }
}

#[tokio::test]
async fn messages_of_named_partitions_are_found_however_they_were_stored() {
    let db = queue().await;
    db.run(
        r#"SELECT queen.push('q', '1', 'Zürich ' || n), queen.push('q', '1', 'later ' || n, delay => '0')
             FROM generate_series(1, 20) n;
           SELECT queen.push_batch(json_agg(json_build_object('queue', 'q', 'partition', n::text, 'payload', 1)))
             FROM generate_series(1, 20) n"#,
    )
    .await;
    db.run("CALL queen.run_timers(60000)").await;
    let all = "SELECT queen.cancel('q', message_id, 'g'), count(*) FROM queen.messages('q') GROUP BY 1";
    assert_eq!(db.rows(all).await, "cancelled|60");
}

#[tokio::test]
async fn a_message_is_found_by_an_id_that_names_no_partition() {
    let db = queue().await;
    let id = "01900000-0000-7000-8000-00000000000f";
    db.run("SELECT queen.push('q', '1', 'named', delay => '0')").await;
    db.run(&format!("UPDATE queen.timer SET message_id = '{id}'")).await;
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.rows("SELECT message_id FROM queen.messages('q')").await, id);
    assert_eq!(cancel(&db, id).await, "cancelled");
}
