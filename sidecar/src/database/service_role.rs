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
        if let Err(error) = begun.and(set).map_err(StatementError::from).and(limited.map_err(refusal_of_call)) {
            client.batch_execute("ROLLBACK").await?;
            return Err(error);
        }
        let (row, committed) = tokio::join!(biased; query.run(connection, call.params), client.batch_execute("COMMIT"));
        // Unless the transaction is known to have ended, the connection must not return to the pool.
        committed?;
        row.map_err(refusal_of_call)
    }
}

/// A privilege that the sidecar's own login lacks is no fault of the client.
fn refusal_of_call(error: Error) -> StatementError {
    match error.as_db_error() {
        Some(refusal) if *refusal.code() == SqlState::INSUFFICIENT_PRIVILEGE && !lacks_grant(refusal) => {
            let (message, hint) = (refusal.message().to_owned(), refusal.hint().map(str::to_owned));
            StatementError::Denied(CallError::Denied { message, hint })
        }
        _ => error.into(),
    }
}
