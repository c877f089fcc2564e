//! Opens connections to PostgreSQL, for the pool and outside of it.

use super::connection::Connection;
use super::server_session::ServerSession;
use deadpool::managed::{Manager, Metrics, RecycleError, RecycleResult};
use futures_util::future::BoxFuture;
use queen_connect::{ConnectError, Connector, Environment, Settings};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

/// Maximum time to wait for a new connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A pooler accepts a login at once, but lets the first query wait for a free server connection.
const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct Target {
    connector: Arc<Connector>,
    /// Counts the outages in which a call has missed its [deadline](super::deadline).
    pub(super) misses: watch::Sender<u64>,
    /// Probes take turns, so that they need only one connection of a server that may be overloaded.
    pub(super) probing: Arc<Mutex<()>>,
}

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
        // Exports, too, read a whole page before they write it.
        settings.promise_prompt_reads();
        let connector = Arc::new(Connector::new(settings).map_err(unusable)?);
        Ok(Target { connector, misses: watch::Sender::new(0), probing: Arc::default() })
    }

    /// Opens a connection that ends when it is dropped.
    pub fn open(&self) -> BoxFuture<'_, Result<Connection, OpenError>> {
        Box::pin(async move {
            let mut connection = self.log_in().await?;
            let first_queries = async {
                connection.read_defaults().await?;
                ServerSession::read(&connection.client).await
            };
            connection.session =
                timeout(FIRST_QUERY_TIMEOUT, first_queries).await.map_err(|_| OpenError::Silence)??;
            Ok(connection)
        })
    }

    pub(super) fn log_in(&self) -> BoxFuture<'_, Result<Connection, ConnectError>> {
        Box::pin(async move {
            let (client, io, canceller) = self.connector.connect_with_canceller().await?;
            Ok(Connection::new(self.clone(), client, io, canceller))
        })
    }

    pub fn warnings(&self) -> Vec<String> {
        self.connector.warnings()
    }

    pub fn short_name(&self) -> String {
        self.connector.settings().short_name()
    }

    pub fn address(&self) -> String {
        self.connector.settings().address()
    }

    pub fn crosses_network_unverified(&self) -> bool {
        self.connector.settings().crosses_network_unverified()
    }

    pub fn allows_prepared_statements(&self) -> bool {
        !self.connector.settings().is_pooled()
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
        if connection.client.is_closed() || connection.is_suspect() {
            Err(RecycleError::message("the connection is closed, or may be silent"))
        } else {
            Ok(())
        }
    }
}
