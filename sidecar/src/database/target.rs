//! Opens connections to PostgreSQL.

use super::connection_string;
use super::tls;
use std::time::Duration;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres::{CancelToken, Client, Config, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

/// Maximum time to wait for a new connection, and for PostgreSQL to cancel a statement.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before TCP sends the first keepalive packet to the database host.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A connection is closed if the database host is silent for this long. Slow statements cause no TCP timeout, because
/// the database host still answers keepalive packets.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub struct Target {
    pub config: Config,
    pub tls: MakeRustlsConnect,
}

impl Target {
    /// Reads a connection string. If the connection string has no password, uses `PGPASSWORD`.
    pub fn new(url: &str, application_name: &str) -> Result<Target, String> {
        let (mut config, trust) = connection_string::read(url)?;
        if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
            config.password(password);
        }
        if config.get_application_name().is_none() {
            config.application_name(application_name);
        }
        // TLS needs a host name, so use the IP addresses as names if the connection string has only `hostaddr`.
        if config.get_hosts().is_empty() {
            for address in config.get_hostaddrs().to_vec() {
                config.host(address.to_string());
            }
        }
        let hosts = config.get_hosts().len().max(1);
        if hosts > 1 && config.get_target_session_attrs() == TargetSessionAttrs::Any {
            config.target_session_attrs(TargetSessionAttrs::ReadWrite);
        }
        // Split the connect timeout among the database hosts, so that a dead host leaves time to try the next.
        let timeout = CONNECT_TIMEOUT / hosts as u32;
        config.connect_timeout(config.get_connect_timeout().map_or(timeout, |given| timeout.min(*given)));
        config.keepalives_idle(KEEPALIVE_IDLE);
        config.keepalives_interval(KEEPALIVE_INTERVAL);
        config.tcp_user_timeout(SILENCE_TIMEOUT);
        let is_local = config.get_hosts().iter().all(|host| matches!(host, Host::Unix(_)));
        if is_local && !config.get_hostaddrs().is_empty() {
            return Err("the connection string has both `hostaddr` and a socket folder as `host`; remove one".into());
        }
        if is_local && config.get_ssl_mode() == SslMode::Prefer {
            // PostgreSQL never encrypts connections through a Unix socket.
            config.ssl_mode(SslMode::Disable);
        }
        Ok(Target { config, tls: tls::connector(&trust)? })
    }

    /// Opens a connection that ends when the returned client is dropped.
    pub async fn connect(&self) -> Result<Client, Error> {
        let (client, connection) = self.config.connect(self.tls.clone()).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Asks PostgreSQL to cancel the running statement of a connection.
    pub async fn cancel(&self, token: CancelToken) {
        _ = tokio::time::timeout(CONNECT_TIMEOUT, token.cancel_query(self.tls.clone())).await;
    }

    pub fn address(&self) -> String {
        connection_string::address(&self.config)
    }
}
