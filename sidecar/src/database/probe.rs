//! Asks through a new connection whether the server still works on the call of a quiet one.

use super::connection::Connection;
use super::server_session::ServerSession;
use super::typed;
use std::time::Duration;
use tokio::time::timeout;
use tokio_postgres::Error;

/// Time for the login, and again for the queries.
const TIMEOUT: Duration = Duration::from_secs(10);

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
    let reached = ServerSession::read(&probe.client).await?;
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
    } else if !is_same_server && (session.is_standby || reached.is_standby) {
        Finding::Unclear
    } else {
        Finding::Abandoned
    })
}
