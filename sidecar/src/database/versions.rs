//! Detects that the database's extension must be updated before it can serve this sidecar, and which release the database
//! behaves like.

use queen_core::version::is_older;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::{Client, Error};

const UPDATE_COMMAND: &str = "ALTER EXTENSION queen UPDATE";
const SIDECAR_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Calls a C function that every release has. The library refuses the call if the catalog has another version.
const CALL_LIBRARY: &str = "SELECT queen.current_tenant()";
const EXTENSION_VERSION: &str = "SELECT extversion FROM pg_catalog.pg_extension WHERE extname = 'queen'";

/// Returns what to do if the library and the catalog have different versions, or if the extension is older than this
/// sidecar. Returns `None` if the versions fit or cannot be read.
pub async fn mismatch(client: &Client) -> Option<String> {
    if let Err(error) = client.simple_query(CALL_LIBRARY).await
        && let Some(refusal) = error.as_db_error().filter(|error| is_refusal(error))
    {
        return Some(with_hint(refusal));
    }
    let extension: String = client.query_typed_one(EXTENSION_VERSION, &[]).await.ok()?.try_get(0).ok()?;
    is_older(&extension, SIDECAR_VERSION).then(|| {
        format!(
            "this sidecar has version {SIDECAR_VERSION}, but the database's extension queen has version {extension}: \
             install the extension's new files, restart PostgreSQL, and run {UPDATE_COMMAND}"
        )
    })
}

/// Returns whether `queen.set_compatibility` has given the database the behaviour of release 0.0.1.
pub async fn behaves_like_0_0_1(client: &Client) -> Result<bool, Error> {
    match client.query_typed_one("SELECT queen.compatibility() IS NOT DISTINCT FROM '0.0.1'", &[]).await {
        // The extension is older than this function.
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_FUNCTION) => Ok(false),
        row => row?.try_get(0),
    }
}

/// Returns the message and the hint of an error with which the library asks for an update.
pub fn requested_update(error: &DbError) -> Option<String> {
    is_refusal(error).then(|| with_hint(error)).filter(|text| text.contains(UPDATE_COMMAND))
}

/// Returns whether a [`mismatch`] can be the cause of an error. PostgreSQL reports missing functions, columns and
/// grants (class 42) before it calls the library, and a library without the version check fails with internal errors.
pub fn may_explain(error: &DbError) -> bool {
    is_refusal(error) || ["42", "XX"].iter().any(|class| error.code().code().starts_with(class))
}

/// Returns whether an update of the extension has changed the result type of a prepared statement.
pub fn is_stale_statement(error: &DbError) -> bool {
    *error.code() == SqlState::FEATURE_NOT_SUPPORTED && error.routine() == Some("RevalidateCachedQuery")
}

fn is_refusal(error: &DbError) -> bool {
    *error.code() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
}

fn with_hint(error: &DbError) -> String {
    match error.hint() {
        Some(hint) => format!("{}. {hint}", error.message()),
        None => error.message().to_owned(),
    }
}
