//! Helpers for the tests of this layer. Consumer group `g` reads the queues.

use queen_tests::session::{Message, Session, quote};
use queen_tests::shared_cluster;
use serde_json::Value;

/// Opens a session in a new database.
pub async fn new_database() -> Session {
    let db = shared_cluster().fresh_database().await;
    Session::open(shared_cluster(), &db).await
}

pub async fn configure(session: &Session, queue: &str, options: &str) {
    session.run(&format!("SELECT queen.configure({}, {})", quote(queue), quote(options))).await;
}

pub async fn push(session: &Session, queue: &str, payload: &str, id: &str) {
    session
        .run(&format!("SELECT queen.push({}, {}, transaction_id => {})", quote(queue), quote(payload), quote(id)))
        .await;
}

/// Pops a message. Returns `None` if none is available.
pub async fn pop(session: &Session, queue: &str) -> Option<Message> {
    session.pop(&format!("{}, 'g', subscription_mode => 'all'", quote(queue))).await.pop()
}

/// Pops a message. Panics if none is available.
pub async fn pop_one(session: &Session, queue: &str) -> Message {
    pop(session, queue).await.unwrap_or_else(|| panic!("no message of {queue} is available"))
}

/// Reports a failure. Returns whether the message became a dead letter.
pub async fn nack(session: &Session, message: &Message, error: &str, reason: Option<&str>) -> bool {
    let sql = nack_sql(message, error, reason);
    let rows = session.rows(&format!("SELECT n.success, n.dlq FROM {sql} n")).await;
    assert_eq!(rows[0][0].as_deref(), Some("t"), "{rows:?}");
    rows[0][1].as_deref() == Some("t")
}

/// Returns the SQL call that reports a failure.
pub fn nack_sql(message: &Message, error: &str, reason: Option<&str>) -> String {
    format!(
        "queen.nack('{}', {}, {}, reason => {})",
        message.lease.as_deref().expect("a lease"),
        quote(&message.transaction_id),
        quote(error),
        reason.map_or("NULL".to_owned(), quote)
    )
}

pub async fn complete(session: &Session, message: &Message) {
    let lease = message.lease.as_deref().expect("a lease");
    assert_eq!(session.number(&format!("SELECT queen.ack_lease('{lease}')")).await, 1);
}

/// Pushes a message for each id, and files it as a dead letter.
pub async fn file_dead_letters(session: &Session, queue: &str, ids: &[&str]) {
    for id in ids {
        push(session, queue, &format!("{{\"order\": \"{id}\"}}"), id).await;
        let message = pop_one(session, queue).await;
        assert!(nack(session, &message, "no such product", Some("fatal")).await);
    }
}

/// Ends all leases and pauses now, and makes their messages available again.
pub async fn end_leases_and_pauses(session: &Session) {
    session
        .run(
            "DO $$
             DECLARE c record; t timestamptz;
             BEGIN
               FOR c IN SELECT gid, pid, seq, expires_at, not_before FROM queen.cursor
                         WHERE expires_at > clock_timestamp() OR not_before > clock_timestamp() LOOP
                 t := clock_timestamp();
                 UPDATE queen.ready SET due_at = t
                  WHERE gid = c.gid AND pid = c.pid AND due_at IN (c.expires_at, c.not_before);
                 UPDATE queen.cursor
                    SET expires_at = CASE WHEN c.expires_at > t THEN t ELSE c.expires_at END,
                        not_before = CASE WHEN c.not_before > t THEN t ELSE c.not_before END
                  WHERE gid = c.gid AND pid = c.pid AND seq = c.seq;
               END LOOP;
               t := clock_timestamp();
               UPDATE queen.ready SET due_at = t WHERE due_at > t AND pid IN (SELECT pid FROM queen.delivery);
               UPDATE queen.delivery SET due_at = t WHERE due_at > t;
             END $$",
        )
        .await;
}

pub async fn json(session: &Session, sql: &str) -> Value {
    let text = session.one(sql).await;
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e} in {text:?} of {sql}"))
}

/// Returns the result as text: one line per row, columns separated by `|`, NULL as `~`.
pub async fn query_text(session: &Session, sql: &str) -> String {
    let rows = session.rows(sql).await;
    let lines: Vec<String> =
        rows.iter().map(|row| row.iter().map(|c| c.as_deref().unwrap_or("~")).collect::<Vec<_>>().join("|")).collect();
    lines.join("\n")
}

pub async fn set_actor(session: &Session, name: &str) {
    session.run(&format!("SET queen.actor = {}", quote(name))).await;
}

/// Creates a replay plan for all dead letters of a queue, and returns its id. The additional arguments are written as
/// in SQL.
pub async fn create_plan(session: &Session, queue: &str, arguments: &str) -> String {
    let filter = quote(&format!("{{\"queue\": \"{queue}\"}}"));
    let sql = format!(
        "SELECT queen.dlq_plan('schema mismatch', 'release 4712', filter => {filter}, rate => 1000{arguments})"
    );
    json(session, &sql).await["planId"].as_str().expect("a plan").to_owned()
}

/// Calls a function that changes a plan, such as `dlq_run`, and returns the plan's new state.
pub async fn change_plan(session: &Session, function: &str, plan: &str) -> String {
    session.one(&format!("SELECT queen.{function}('{plan}') ->> 'state'")).await
}

pub async fn run_replays(session: &Session) {
    session.run("CALL queen.run_replays(30000)").await;
}

/// Returns the SQLSTATE of the error. Panics if the SQL succeeds.
pub async fn sqlstate(session: &Session, sql: &str) -> String {
    match session.try_rows(sql).await {
        Ok(rows) => panic!("{sql} returned {rows:?}"),
        Err(e) => queen_tests::session::sqlstate(&e).to_owned(),
    }
}

/// Opens another session in the same database.
pub async fn second_session(session: &Session) -> Session {
    let database = session.one("SELECT current_database()").await;
    Session::open(shared_cluster(), &database).await
}
