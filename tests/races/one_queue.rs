//! Helpers for tests with one queue `q` and one consumer group `g`. Messages are named by their transaction ids, and
//! lists of them are separated by spaces.

use queen_tests::session::{Message, Row, Session, WAIT_TIMEOUT, quote};
use queen_tests::shared_cluster;
use serde_json::{Value, json};
use std::time::Instant;

/// The values of the option `parallel` that choose each engine.
pub const ENGINES: [&str; 2] = ["all", "none"];

/// Opens sessions in a new database.
pub async fn sessions<const N: usize>() -> [Session; N] {
    let database = shared_cluster().fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..N {
        sessions.push(Session::open(shared_cluster(), &database).await);
    }
    sessions.try_into().ok().unwrap()
}

/// Creates the queue anew, with retries that are due at once. The group does not exist yet.
pub async fn create_unread(session: &Session, mut options: Value) {
    session.run("SELECT queen.drop_queue(queue) FROM queen.queues WHERE queue = 'q'").await;
    options["retryBackoff"] = json!("none");
    options["leaseTime"] = json!(600);
    session.run(&configure(options)).await;
}

/// As [`create_unread`], and subscribes the group.
pub async fn create(session: &Session, options: Value) {
    create_unread(session, options).await;
    assert_eq!(pop(session, "").await, []);
}

/// Returns the statement that changes the queue's options.
pub fn configure(options: Value) -> String {
    format!("SELECT queen.configure('q', {})", quote(&options.to_string()))
}

/// Stores the messages together in the partition `Default`.
pub async fn push(session: &Session, ids: &str) {
    session.append("q", "Default", &ids.split(' ').collect::<Vec<_>>()).await;
}

/// Returns the statement that pushes a message with `unique_until`.
pub fn push_unique(id: &str, until: &str) -> String {
    format!("SELECT status FROM queen.push('q', '1', transaction_id => '{id}', unique_until => '{until}')")
}

/// Pops with further arguments, such as `batch => 2`.
pub async fn pop(session: &Session, arguments: &str) -> Vec<Message> {
    let comma = if arguments.is_empty() { "" } else { "," };
    session.pop(&format!("'q', 'g', subscription_mode => 'all'{comma} {arguments}")).await
}

/// Gets the next messages as a consumer does: waits, then pops. Panics if `wait` announces none.
pub async fn wait_and_pop(session: &Session, arguments: &str) -> Vec<Message> {
    let begun = Instant::now();
    loop {
        assert_eq!(session.one("CALL queen.wait('q', 'g', 15000)").await, "t", "wait does not find the due message");
        let messages = pop(session, arguments).await;
        if !messages.is_empty() {
            return messages;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "pops do not find the due message");
    }
}

/// Completes all messages that the group can get now, and returns their sorted ids.
pub async fn drain(session: &Session) -> String {
    let mut all = Vec::new();
    loop {
        let messages = pop(session, "batch => 100, max_partitions => 0, auto_ack => true").await;
        if messages.is_empty() {
            return ids(&all);
        }
        all.extend(messages);
    }
}

/// Returns the sorted ids.
pub fn ids(messages: &[Message]) -> String {
    let mut ids: Vec<&str> = messages.iter().map(|message| message.transaction_id.as_str()).collect();
    ids.sort_unstable();
    ids.join(" ")
}

/// Returns the sorted ids of the stored messages.
pub async fn stored(session: &Session) -> String {
    session.one("SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.messages('q')").await
}

pub fn lease(message: &Message) -> String {
    quote(message.lease.as_ref().expect("a lease"))
}

/// Returns the statement that acknowledges the message with this status. Its result is `success`.
pub fn ack(message: &Message, status: &str) -> String {
    let Message { partition_id, transaction_id, .. } = message;
    format!("SELECT success FROM queen.ack('{partition_id}', '{transaction_id}', '{status}', 'g', {})", lease(message))
}

/// Returns the statement that reports a failure with this delay. Its result is `success`.
pub fn nack(message: &Message, delay: Option<&str>) -> String {
    let delay = delay.map_or("NULL".to_owned(), quote);
    format!("SELECT success FROM queen.nack({}, '{}', 'no', delay => {delay})", lease(message), message.transaction_id)
}

/// Returns the statement that cancels the message.
pub fn cancel(id: &str) -> String {
    format!("SELECT queen.cancel('q', message_id, 'g') FROM queen.messages('q') WHERE transaction_id = '{id}'")
}

/// Runs a statement whose result must be true.
pub async fn succeed(session: &Session, statement: &str) {
    assert_eq!(session.one(statement).await, "t", "{statement}");
}

/// Runs a statement that must not wait for a lock, and returns its result.
pub async fn without_waiting(session: &Session, observer: &Session, statement: &str) -> String {
    let (call, waits) = session.start_and_watch(observer, statement).await;
    assert!(!waits, "waits for a lock: {statement}");
    text(call.result().await)
}

/// Returns one line for each row, with `|` between the columns.
pub fn text(rows: Vec<Row>) -> String {
    let line = |row: Row| row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join("|");
    rows.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Makes all stored messages an hour older.
pub async fn age(session: &Session) {
    session.run("UPDATE queen.segment SET created_at = created_at - interval '1 hour'").await;
}

/// Returns when the leases of one second that exist now have ended, and pops have had time to notice.
pub async fn outlast_short_leases(session: &Session) {
    session.run("SELECT pg_sleep(1.2)").await;
}
