//! Decides whether a failed statement may have been committed.

use tokio_postgres::Error;
use tokio_postgres::error::Severity;

/// Returns whether the transaction of a failed statement may have been committed. Such a statement must neither be
/// repeated nor be reported as refused.
///
/// Only an ordinary error of PostgreSQL itself proves a rollback. A pooler reports a lost server connection or its own
/// timeout in the same form, but without the source file and the untranslated severity that PostgreSQL always sends.
pub fn is_outcome_unknown(error: &Error) -> bool {
    error.as_db_error().is_none_or(|error| {
        let is_of_postgresql = error.file().is_some();
        !is_of_postgresql || error.parsed_severity() != Some(Severity::Error)
    })
}
