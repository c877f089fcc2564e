//! Tests of the rights of each role, tenants, hostile search paths, encrypted data and the audit log.

mod calls;
mod dead_letters;
mod default_privileges;
mod direct_grants;
mod encryption;
mod recorded;
mod roles;
mod search_path;
mod services;
mod surface;
mod tenant;
mod viewers;

use queen_tests::{Client, shared_cluster};
use tokio_postgres::SimpleQueryMessage;

/// Returns the result as text, one line per row, columns separated by `|`, NULL as `~`. Returns the SQLSTATE if the SQL
/// fails.
async fn try_rows(client: &Client, sql: &str) -> Result<String, String> {
    let messages = client.simple_query(sql).await.map_err(|e| {
        let e = e.as_db_error().unwrap_or_else(|| panic!("connection lost in {sql:.200}: {e}"));
        e.code().code().to_owned()
    })?;
    let mut lines = Vec::new();
    for message in &messages {
        if let SimpleQueryMessage::Row(row) = message {
            let cells: Vec<&str> = (0..row.len()).map(|i| row.get(i).unwrap_or("~")).collect();
            lines.push(cells.join("|"));
        }
    }
    Ok(lines.join("\n"))
}

/// As [`try_rows`], but panics if the SQL fails.
async fn rows(client: &Client, sql: &str) -> String {
    try_rows(client, sql).await.unwrap_or_else(|sqlstate| panic!("{sqlstate} from {sql}"))
}

/// Creates a database with a message in queue `q` and a dead letter of group `g`. Returns its name and a superuser's
/// session.
async fn database() -> (String, Client) {
    let name = shared_cluster().fresh_database().await;
    let client = shared_cluster().client(&name).await;
    for sql in [
        "SELECT queen.push('q', '{\"secret\": 1}', transaction_id => 'a'); SELECT queen.push('q', '2', transaction_id => 'b')",
        "SELECT queen.ack(partition_id, 'a', 'dlq', 'g', lease_id) FROM queen.pop('q', 'g', subscription_mode => 'all')",
    ] {
        rows(&client, sql).await;
    }
    assert_eq!(rows(&client, "SELECT count(*) FROM queen.dlq()").await, "1");
    (name, client)
}
