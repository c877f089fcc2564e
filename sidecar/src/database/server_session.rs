//! Identifies the server and the backend of a connection.

use tokio_postgres::{Client, Error};

const READ_SESSION: &str = "\
    SELECT pg_catalog.pg_backend_pid(), extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text, \
           pg_catalog.pg_is_in_recovery()";

/// Where the statements of a connection run.
#[derive(Default)]
pub struct ServerSession {
    /// `None` behind a pooler.
    pub pid: Option<i32>,
    /// Tells servers apart, also a standby from its primary.
    pub server_start: String,
    /// Several standbys can serve at the same time. Another primary means a failover.
    pub is_standby: bool,
}

impl ServerSession {
    pub async fn read(client: &Client) -> Result<ServerSession, Error> {
        let row = client.query_typed_one(READ_SESSION, &[]).await?;
        let pid: i32 = row.try_get(0)?;
        Ok(ServerSession {
            pid: queen_connect::announced_process_id(client).await.filter(|announced| *announced == pid),
            server_start: row.try_get(1)?,
            is_standby: row.try_get(2)?,
        })
    }
}
