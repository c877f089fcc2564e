//! Checks that queen's extension is installed, that the database is writable, and that the sidecar's login has the role
//! `queen_sidecar`.

use super::active_connection::ActiveConnection;
use super::versions::{self, Mismatch};
use super::{Connection, Database, sql_file};
use futures_util::future::BoxFuture;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tokio_postgres::Row;

pub const NO_EXTENSION: &str = "the database has no extension queen: CREATE EXTENSION queen";
pub const NO_ROLE: &str = "the login lacks the role: GRANT queen_sidecar TO …, the user of DATABASE_URL";
pub const OLD_EXTENSION: &str =
    "the database's extension queen lacks a function that this sidecar needs: ALTER EXTENSION queen UPDATE";
pub const READ_ONLY: &str = "the database cannot be written, because it is a standby or read-only: set DATABASE_URL to the \
                             primary, or to all hosts";

const TIMEOUT: Duration = Duration::from_secs(5);
/// A connection has at least this time to answer, so that a busy pool does not look like a silent server.
const MIN_ANSWER_TIME: Duration = Duration::from_secs(3);

const QUERY: &str = sql_file!("fitness.sql");

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DatabaseHealth {
    pub is_connected: bool,
    pub extension: Option<String>,
    /// Explains why the database is reachable but unusable, and how to fix it.
    pub problem: Option<String>,
    /// Says that the sidecar must be replaced. It stays healthy, or an update of the extension would stop all clients.
    pub warning: Option<String>,
}

impl DatabaseHealth {
    pub fn is_healthy(&self) -> bool {
        self.is_connected && self.problem.is_none()
    }

    pub fn from_row(row: &Row) -> Result<DatabaseHealth, tokio_postgres::Error> {
        let extension: Option<String> = row.try_get(0)?;
        let (exists, is_callable, is_writable) = (row.try_get(1)?, row.try_get(2)?, row.try_get(3)?);
        let problem = match (&extension, exists, is_callable, is_writable) {
            (None, ..) => Some(NO_EXTENSION),
            (_, false, ..) => Some(OLD_EXTENSION),
            (_, _, false, _) => Some(NO_ROLE),
            (.., false) => Some(READ_ONLY),
            _ => None,
        };
        Ok(DatabaseHealth { is_connected: true, extension, problem: problem.map(str::to_owned), warning: None })
    }
}

impl Database {
    /// Checks whether PostgreSQL can serve the sidecar, and logs the reason if it cannot.
    pub fn health(&self) -> BoxFuture<'_, DatabaseHealth> {
        Box::pin(async move {
            // The check goes on if its caller gives up, as Kubernetes does after a second, so that it finds a silent connection.
            let database = self.clone();
            let check = tokio::spawn(async move { database.check_health().await });
            let health = check.await.ok().flatten().unwrap_or_default();
            if let Some(problem) = health.problem.as_ref().or(health.warning.as_ref()) {
                self.problems.warn(problem, None);
            }
            health
        })
    }

    async fn check_health(&self) -> Option<DatabaseHealth> {
        let deadline = Instant::now() + TIMEOUT;
        let connection = timeout_at(deadline, self.try_connection(deadline)).await.ok()?.ok()?;
        let active = ActiveConnection::new(connection, None);
        let connection = active.connection.as_ref()?;
        let deadline = deadline.max(Instant::now() + MIN_ANSWER_TIME);
        let Ok(health) = timeout_at(deadline, self.read_health(connection)).await else {
            connection.report_miss();
            return None;
        };
        // Close the connection to a read-only server, too, because the next connection may reach the primary.
        if health.as_ref().is_none_or(|health| health.problem.as_deref() == Some(READ_ONLY)) {
            active.close();
        } else {
            active.return_to_pool();
        }
        health
    }

    async fn read_health(&self, connection: &Connection) -> Option<DatabaseHealth> {
        let row = connection.query_row(QUERY, &[]).await.ok()??;
        let mut health = DatabaseHealth::from_row(&row).ok()?;
        if health.problem.is_none() {
            match versions::mismatch(&connection.client).await {
                Some(Mismatch::SidecarIsOlder(advice)) => health.warning = Some(advice),
                other => health.problem = other.map(Mismatch::into_advice),
            }
        }
        Some(health)
    }
}
