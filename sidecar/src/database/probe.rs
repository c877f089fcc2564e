//! Asks through a new connection whether the server still works on the call of a quiet one.

use super::connection::Connection;
use super::typed;
use std::time::Duration;
use tokio::time::timeout;
use tokio_postgres::Error;

/// Time for the login, and again for the queries.
const TIMEOUT: Duration = Duration::from_secs(10);

const READ_SESSION: &str = "\
    SELECT pg_catalog.pg_backend_pid(), extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text, \
           pg_catalog.pg_is_in_recovery() OR EXISTS (SELECT FROM pg_catalog.pg_foreign_server WHERE srvname = 'queen')";

/// A session that waits for its client has not got our statement, or its answer does not reach us.
const SESSION_WORKS: &str = "\
    SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE pid = $1 AND wait_event_type IS DISTINCT FROM 'Client')";

/// Behind a pooler, any slow statement of the same program may be ours. PgBouncer can append ` - host` to the name.
const PROGRAM_WORKS: &str = "\
    SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity \
                    WHERE datname = current_database() AND usename = session_user AND pid <> pg_backend_pid() \
                      AND split_part(application_name, ' - ', 1) = split_part(current_setting('application_name'), ' - ', 1) \
                      AND wait_event_type IS DISTINCT FROM 'Client' AND query NOT LIKE 'CALL queen.wait_changes%' \
                      AND (query_start < now() - interval '1 second') IS NOT FALSE)";

#[derive(Clone, Copy)]
pub enum Finding {
    Working,
    Abandoned,
    Unclear,
}

/// Where the statements of a connection run.
#[derive(Default)]
pub struct ServerSession {
    /// `None` behind a pooler.
    pid: Option<i32>,
    /// Tells servers apart, also a standby from its primary.
    server_start: String,
    /// Several standbys or routers can serve at the same time. Another primary means a failover.
    may_have_peers: bool,
}

impl ServerSession {
    pub async fn read(connection: &Connection) -> Result<ServerSession, Error> {
        let row = connection.client.query_typed_one(READ_SESSION, &[]).await?;
        let pid: i32 = row.try_get(0)?;
        Ok(ServerSession {
            pid: queen_connect::announced_process_id(&connection.client).await.filter(|announced| *announced == pid),
            server_start: row.try_get(1)?,
            may_have_peers: row.try_get(2)?,
        })
    }
}

pub async fn run(quiet: &Connection) -> Finding {
    let _turn = quiet.target.probing.lock().await;
    let probe = match timeout(TIMEOUT, quiet.target.log_in()).await {
        Ok(Ok(probe)) => probe,
        // The server lives, but has no connection left, or the password has expired.
        Ok(Err(error)) if error.as_db_error().is_some() => return Finding::Unclear,
        _ => return Finding::Abandoned,
    };
    match timeout(TIMEOUT, look_for(&quiet.session, &probe)).await {
        Ok(finding) => finding.unwrap_or(Finding::Unclear),
        // The call itself may have the pooler's last server connection.
        Err(_) if quiet.session.pid.is_none() => Finding::Unclear,
        Err(_) => Finding::Abandoned,
    }
}

async fn look_for(session: &ServerSession, probe: &Connection) -> Result<Finding, Error> {
    let reached = ServerSession::read(probe).await?;
    let is_same_server = reached.server_start == session.server_start;
    let is_working = match session.pid {
        Some(pid) if is_same_server => {
            probe.client.query_typed_one(SESSION_WORKS, &typed(&[&pid])).await?.try_get(0)?
        }
        Some(_) => false,
        // A pooler may have changed its server since our login.
        None => probe.client.query_typed_one(PROGRAM_WORKS, &[]).await?.try_get(0)?,
    };
    Ok(if is_working {
        Finding::Working
    } else if !is_same_server && (session.may_have_peers || reached.may_have_peers) {
        Finding::Unclear
    } else {
        Finding::Abandoned
    })
}
