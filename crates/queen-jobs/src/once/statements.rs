//! The first and the last statement of a handler's transaction, and those with which the worker asks about it on its own
//! connection.

use crate::backend::Backend;
use crate::backend::driver::Query;
use crate::backend::settlement::Acknowledgment;
use crate::context::Context;
use crate::errors::Error;
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

/// An expression that changes with a failover or a crash, after which another transaction can get the same id.
macro_rules! server {
    () => {
        "concat(extract(epoch FROM pg_postmaster_start_time()), ' ', \
         extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()))"
    };
}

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

    pub(super) async fn end_session(&self, broker: &dyn Backend) -> Result<(), Error> {
        self.ask(broker, &format!("SELECT pg_terminate_backend(pid)::text {}", session())).await.map(drop)
    }

    pub(super) async fn end_silent_session(&self, broker: &dyn Backend) -> Result<(), Error> {
        let sql = format!("SELECT pg_terminate_backend(pid)::text {} AND {IS_SILENT}", session());
        self.ask(broker, &sql).await.map(drop)
    }
}

const BEGIN: &str = concat!(
    "SELECT (queen.begin_once(a.consumer, a.ids, a.group)::jsonb || jsonb_build_object('role', current_setting('role'), 'server', ",
    server!(),
    "))::text FROM json_to_record($1::json) a (consumer text, ids uuid[], \"group\" text)"
);

const FINISH: &str = "\
SELECT queen.finish_once(a.transaction, a.consumer, a.ids, a.group, a.lease, a.messages, a.acks::json)::text
  FROM json_to_record($1::json) a (transaction text, consumer text, ids uuid[], \"group\" text, lease uuid, messages int,
                                   acks text)";

/// The result of [`BEGIN`].
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Begun {
    #[serde(flatten)]
    pub id: TransactionId,
    pub is_new: Vec<bool>,
    pub role: String,
}

pub(super) fn begin(context: &Context) -> Query {
    let argument = json!({"consumer": context.consumer(), "ids": context.first_ids(), "group": context.group()});
    Query { sql: BEGIN, argument: argument.to_string(), has_data: false }
}

/// Sets the role for the rest of the transaction. The result is the previous role.
pub(super) fn switch_role(role: String) -> Query {
    Query { sql: "SELECT current_setting('role'), set_config('role', $1, true)", argument: role, has_data: false }
}

/// A worker with `once` gives each job a lease of its own, so only a result needs to name its message.
pub(super) fn finish(context: &Context, transaction: &str, new_ids: &[Uuid]) -> Result<Query, Error> {
    let message = context.message();
    let result = context.delivery().result().filter(|_| !new_ids.is_empty());
    let acks = result
        .map(|_| serde_json::to_string(&[Acknowledgment { members: message.ids(), result }]))
        .transpose()
        .map_err(Error::Encode)?;
    let argument = json!({
        "transaction": transaction, "consumer": context.consumer(), "ids": new_ids, "group": context.group(),
        "lease": message.lease, "messages": 1 + message.others().len(), "acks": acks,
    });
    Ok(Query { sql: FINISH, argument: argument.to_string(), has_data: result.is_some() })
}
