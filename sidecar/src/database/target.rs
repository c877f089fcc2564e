//! Opens connections to PostgreSQL, for the pool and outside of it.

use super::connection::Connection;
use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use queen_connect::{ConnectError, Connector, Environment, Settings};
use std::time::Duration;
use tokio_postgres::CancelToken;

/// Maximum time to wait for a new connection, and for PostgreSQL to cancel a statement.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A pooler accepts a login at once, but lets the first query wait for a free server connection.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Target(Connector);

/// Why no connection was opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Login(#[from] ConnectError),
    #[error("{}", queen_connect::describe(.0))]
    FirstQuery(#[from] tokio_postgres::Error),
    #[error("PostgreSQL did not answer in time")]
    Silence,
}

impl Target {
    /// Reads a connection string, and completes it from the `PG*` variables.
    pub fn new(url: &str, application_name: &str) -> Result<Target, String> {
        let unusable = |error| format!("DATABASE_URL cannot be used: {error}");
        let mut settings = Settings::read(url, &Environment::of_process()).map_err(unusable)?;
        settings.name_application(application_name);
        settings.follow_primary(CONNECT_TIMEOUT);
        Connector::new(settings).map(Target).map_err(unusable)
    }

    /// Opens a connection that ends when it is dropped.
    pub async fn open(&self) -> Result<Connection, OpenError> {
        let (client, io) = self.0.connect().await?;
        let connection = Connection::new(client, io);
        tokio::time::timeout(FIRST_QUERY_TIMEOUT, connection.read_defaults())
            .await
            .map_err(|_| OpenError::Silence)??;
        Ok(connection)
    }

    /// Asks PostgreSQL to cancel the running statement of a connection.
    pub async fn cancel(&self, token: CancelToken) {
        _ = tokio::time::timeout(CONNECT_TIMEOUT, self.0.cancel(token)).await;
    }

    pub fn warnings(&self) -> Vec<String> {
        self.0.warnings()
    }

    pub fn address(&self) -> String {
        self.0.settings().address()
    }

    pub fn crosses_network_unverified(&self) -> bool {
        self.0.settings().crosses_network_unverified()
    }

    pub fn allows_prepared_statements(&self) -> bool {
        !self.0.settings().is_pooled()
    }
}

impl OpenError {
    /// Returns PostgreSQL's hint, if it has refused the login.
    pub fn hint(&self) -> Option<&str> {
        let OpenError::Login(error) = self else { return None };
        error.as_db_error()?.hint()
    }
}

impl Manager for Target {
    type Type = Connection;
    type Error = OpenError;

    async fn create(&self) -> Result<Connection, OpenError> {
        // Keep the futures of calls small: they rarely need a new connection.
        Box::pin(self.open()).await
    }

    async fn recycle(&self, connection: &mut Connection, _: &Metrics) -> RecycleResult<OpenError> {
        if connection.is_closed() { Err(RecycleError::message("the connection is closed")) } else { Ok(()) }
    }
}
