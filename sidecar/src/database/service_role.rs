//! Limits a call to the grants of a service.
//!
//! The limit lasts for one transaction, so neither the next request nor another client of a pooler inherits it. Unlike
//! the settings, it is confirmed before the call is sent, because a call without it would reach all queues.

use super::errors::lacks_grant;
use super::{Call, Database, Object, Param, Query, SETTINGS, Statement, StatementError};
use crate::error::CallError;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Error, Row};

const LIMIT: Statement = "SELECT queen.limit_to($1, $2)::text";

impl Database {
    pub(super) async fn execute_as(
        &self,
        service: &str,
        connection: &Object,
        settings: &[Param<'_>],
        query: &Query<'_>,
        call: &Call<'_>,
    ) -> Result<Option<Row>, StatementError> {
        let role: [Param<'_>; 2] = [&service, &call.push_to];
        let set = self.prepare(connection, SETTINGS, settings).await?;
        let limit = self.prepare(connection, LIMIT, &role).await?;
        let (client, begin) = (&connection.client, connection.begin_statement());
        let (begun, set, limited) = tokio::join!(
            biased; client.batch_execute(&begin), set.run(connection, settings), limit.run(connection, &role)
        );
        if let Err(error) = begun.and(set).map_err(StatementError::from).and(limited.map_err(refusal_of_limit)) {
            client.batch_execute("ROLLBACK").await?;
            return Err(error);
        }
        let (row, committed) = tokio::join!(biased; query.run(connection, call.params), client.batch_execute("COMMIT"));
        // Unless the transaction is known to have ended, the connection must not return to the pool.
        committed?;
        row.map_err(refusal_of_call)
    }
}

fn refusal_of_limit(error: Error) -> StatementError {
    if error.code() != Some(&SqlState::FEATURE_NOT_SUPPORTED) {
        return refusal_of_call(error);
    }
    let hint = "Use a sidecar that connects to the queue's shard.";
    denied("permission denied: a router cannot limit a service to its queues", Some(hint))
}

/// A privilege that the sidecar's own login lacks is no fault of the client.
fn refusal_of_call(error: Error) -> StatementError {
    match error.as_db_error() {
        Some(refusal) if *refusal.code() == SqlState::INSUFFICIENT_PRIVILEGE && !lacks_grant(refusal) => {
            denied(refusal.message(), refusal.hint())
        }
        _ => error.into(),
    }
}

fn denied(message: &str, hint: Option<&str>) -> StatementError {
    StatementError::Denied(CallError::Denied { message: message.to_owned(), hint: hint.map(str::to_owned) })
}
