//! Wakes long polls when PostgreSQL reports a commit that has changed their queue.

use super::Pops;
use super::next_delivery::{self, Which};
use crate::database::{Connection, Param, StatementError, typed};
use crate::http::tenant::Tenant;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::error::SqlState;
use uuid::Uuid;

/// Maximum time that a call of `queen.wait_changes` waits for commits. If the sidecar is killed during
/// `queen.wait_changes`, PostgreSQL notices the lost connection only when the call ends.
const MAX_WAIT_MS: i32 = 10_000;
/// Pause between two calls of `queen.wait_changes`, so that a busy database reports its commits in batches.
const PAUSE: Duration = Duration::from_millis(1);
/// Initial and maximum backoff for reconnecting to PostgreSQL.
const RECONNECT_PAUSE: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];

#[derive(Deserialize)]
struct Changes {
    position: String,
    #[serde(default)]
    queues: Vec<ChangedQueue>,
    /// True if PostgreSQL cannot tell which queues have changed.
    #[serde(default)]
    all: bool,
}

#[derive(Deserialize)]
struct ChangedQueue {
    tenant: Uuid,
    queue: String,
}

/// Waits for commits until the sidecar stops. Reconnects if the connection is lost.
pub async fn listen(pops: Arc<Pops>) {
    let mut pause = RECONNECT_PAUSE[0];
    while !*pops.is_closing.borrow() {
        let listened = match pops.database.target.open().await {
            Ok(client) => listen_once(&pops, &client, &mut pause).await.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(cause) = listened {
            pops.database.problems.warn("cannot listen for commits; retrying", Some(cause));
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RECONNECT_PAUSE[1]);
    }
}

async fn listen_once(pops: &Pops, client: &Connection, pause: &mut Duration) -> Result<(), StatementError> {
    let mut position: Option<String> = None;
    loop {
        // Stop listening for commits while no pop is waiting. No commit is missed, because each call of
        // `queen.wait_changes` continues where the previous one ended.
        while pops.queues.is_empty() {
            pops.entered.notified().await;
        }
        let call = "CALL queen.wait_changes($1, $2)";
        let params: [Param<'_>; 2] = [&position, &MAX_WAIT_MS];
        let params = typed(&params);
        let row = match client.call(|driver| driver.query_typed_one(call, &params)).await {
            // Retry, because a short `statement_timeout` can cancel `queen.wait_changes` while it waits.
            Err(StatementError::Driver(error)) if error.code() == Some(&SqlState::QUERY_CANCELED) => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            row => row?,
        };
        let Ok(changes) = serde_json::from_str::<Changes>(row.try_get(0)?) else {
            tracing::warn!("the result of queen.wait_changes cannot be read; connecting again");
            return Ok(());
        };
        *pause = RECONNECT_PAUSE[0];
        position = Some(changes.position);
        if changes.all {
            pops.queues.notify_readers();
            next_delivery::update(pops, Which::All).await;
        }
        if !changes.queues.is_empty() {
            for changed in changes.queues {
                pops.queues.notify(Tenant(changed.tenant), &changed.queue);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
