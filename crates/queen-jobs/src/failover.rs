//! Lets a worker start while its database has no primary, or its login lacks a grant.

use crate::backend::DATABASE_RETRY_PAUSE;
use crate::error::Error;
use std::pin::Pin;
use tokio::time::sleep;
use tracing::warn;

/// A standby refuses a write, or a server starts or shuts down.
const STATES: [&str; 3] = ["25006", "57P01", "57P03"];
/// Why `queen-connect` passes over a server at which it has logged in. The driver's error can carry only a text.
const REFUSALS: [&str; 2] = ["the server is a standby", "the server does not allow writes"];

/// Returns whether a server has answered, but is no primary, or is a router that finds none for a shard.
pub(crate) fn is_without_primary(error: &Error) -> bool {
    match error.refusal() {
        Some(state) => STATES.contains(&&*state) || error.is_shard_lost(),
        None => REFUSALS.iter().any(|refusal| error.for_log().contains(refusal)),
    }
}

fn is_worth_waiting(error: &Error) -> bool {
    is_without_primary(error) || error.missing_grant().is_some()
}

/// Repeats a call until a primary allows it. Returns `None` if `stop` is ready before, but always makes the first call.
pub(crate) async fn wait_for_primary<T, F: Future<Output = Result<T, Error>>>(
    mut stop: Pin<&mut impl Future<Output = ()>>,
    call: impl Fn() -> F,
) -> Result<Option<T>, Error> {
    let mut error = match call().await {
        Err(error) if is_worth_waiting(&error) => error,
        result => return result.map(Some),
    };
    loop {
        warn!("cannot set up the queues, trying again: {}", error.for_log());
        let again = async {
            sleep(DATABASE_RETRY_PAUSE).await;
            call().await
        };
        let result = tokio::select! {
            biased;
            () = &mut stop => return Ok(None),
            result = again => result,
        };
        // While a failover goes on, there may also be moments in which no server answers.
        let is_silence = |error: &Error| matches!(error, Error::Database(_)) && error.refusal().is_none();
        error = match result {
            Err(error) if is_worth_waiting(&error) || is_silence(&error) => error,
            result => return result.map(Some),
        };
    }
}
