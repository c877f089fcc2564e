//! Asks PostgreSQL about the transaction of a handler, on the worker's own connection.

use crate::backend::Backend;
use crate::error::Error;
use serde::{Deserialize, Serialize};

/// An expression that changes with a failover or a crash, after which another transaction can get the same id.
macro_rules! server {
    () => {
        "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', \
         extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()))"
    };
}
pub(super) use server;

const ID: &str = "($1::json ->> 'transaction')::xid8";
const IS_SAME_SERVER: &str = concat!("$1::json ->> 'server' = ", server!());
const IS_SILENT: &str = "wait_event_type = 'Client' AND state_change < now() - interval '10 s'";

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct TransactionId {
    pub transaction: String,
    server: String,
}

pub(super) enum SessionState {
    /// It has just got a statement, so its connection works.
    Heard,
    /// It runs a statement, has just done so, or is hidden from the worker's login.
    Busy,
    /// It has waited for its client for a long time.
    Silent,
    /// The transaction has ended, or was on another server.
    Gone,
}

fn status() -> String {
    format!("(SELECT CASE WHEN {IS_SAME_SERVER} THEN pg_xact_status({ID}) END)")
}

fn session() -> String {
    format!("FROM pg_stat_activity WHERE backend_xid = {ID}::xid AND {} = 'in progress'", status())
}

impl TransactionId {
    async fn ask(&self, broker: &dyn Backend, sql: &str) -> Result<String, Error> {
        broker.ask(sql, serde_json::json!(self).to_string()).await
    }

    /// Returns the result of `pg_xact_status`, or an empty text if the transaction is unknown.
    pub(super) async fn status(&self, broker: &dyn Backend) -> Result<String, Error> {
        self.ask(broker, &format!("SELECT coalesce({}, '')", status())).await
    }

    pub(super) async fn session_state(&self, broker: &dyn Backend) -> Result<SessionState, Error> {
        let sql = format!(
            "SELECT CASE WHEN query_start > now() - interval '3 s' THEN 'heard' WHEN {IS_SILENT} THEN 'silent' ELSE 'busy' END {}",
            session()
        );
        Ok(match self.ask(broker, &sql).await?.as_str() {
            "heard" => SessionState::Heard,
            "busy" => SessionState::Busy,
            "silent" => SessionState::Silent,
            _ => SessionState::Gone,
        })
    }

    pub(super) async fn end_silent_session(&self, broker: &dyn Backend) -> Result<(), Error> {
        let sql = format!("SELECT pg_terminate_backend(pid)::text {} AND {IS_SILENT}", session());
        self.ask(broker, &sql).await.map(drop)
    }
}
