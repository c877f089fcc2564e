//! Sends the pushes that were buffered on disk to PostgreSQL, in order, when maintenance ends.
//!
//! A push leaves the push buffer only after PostgreSQL has committed it, so a crash can make the sidecar send it twice.
//! The database discards the second copy of a message if it arrives within the queue's deduplication window.

use super::batch::Batch;
use super::buffer::{Buffer, BufferedPush};
use super::hold::Hold;
use crate::error::CallError;
use serde::Serialize;
use serde_json::value::RawValue;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_postgres::error::SqlState;
use uuid::Uuid;

/// Initial and maximum backoff for sending buffered pushes to PostgreSQL.
const RETRY_INTERVAL: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// A push that was buffered during maintenance and then refused by PostgreSQL, as saved in a file for the operator.
#[derive(Serialize)]
struct RefusedPush<'a> {
    tenant: Uuid,
    #[serde(skip_serializing_if = "Option::is_none")]
    service: Option<&'a str>,
    state: &'a str,
    error: &'a str,
    items: &'a RawValue,
}

/// Moves the pushes that were buffered on disk to PostgreSQL until the sidecar stops. The callback `store` must write a
/// batch to the database atomically.
pub async fn run<F>(
    buffer: Arc<Buffer>,
    mut is_paused: watch::Receiver<bool>,
    mut hold: Hold,
    store: impl Fn(Batch) -> F,
) where
    F: Future<Output = Result<(), CallError>>,
{
    let (mut pending, mut pause) = (buffer.pending(), RETRY_INTERVAL.0);
    loop {
        _ = pending.wait_for(|pending| *pending > 0).await;
        if *is_paused.borrow() {
            hold.release();
        }
        _ = is_paused.wait_for(|is_paused| !is_paused).await;
        let resent = match buffer.blocking(Buffer::oldest).await {
            Ok(pushes) => resend(&buffer, &pushes, &store).await,
            Err(error) => Err(error.into()),
        };
        match resent {
            Ok(()) => {
                let left = *pending.borrow();
                hold.note_progress(left);
                pause = RETRY_INTERVAL.0;
            }
            Err(error) => {
                hold.release();
                tracing::warn!(%error, pending = *pending.borrow(), "cannot resend buffered pushes, will retry");
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY_INTERVAL.1);
            }
        }
    }
}

/// Stores the oldest buffered pushes in the database with one call, and removes them from the push buffer.
async fn resend<F: Future<Output = Result<(), CallError>>>(
    buffer: &Arc<Buffer>,
    pushes: &[BufferedPush],
    store: &impl Fn(Batch) -> F,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let Some(BufferedPush { scope, array, .. }) = pushes.first() else { return Ok(()) };
    let Some(batch) = Batch::of(pushes) else { return resend_each(buffer, pushes, store).await };
    let refusal = match store(batch).await {
        Ok(()) => None,
        Err(error) if error.is_refusal() && pushes.len() > 1 => return resend_each(buffer, pushes, store).await,
        Err(CallError::Refused { state, message }) if is_permanent(&state) => Some((state, message)),
        // A service that has lost its grant must not hold up the pushes of all others.
        Err(CallError::Denied { message, .. }) => Some((SqlState::INSUFFICIENT_PRIVILEGE.code().to_owned(), message)),
        Err(error) => return Err(error.into()),
    };
    if let Some((state, message)) = refusal {
        tracing::error!(%state, %message, "the database refuses a buffered push; it is kept in the folder failed/");
        let items = serde_json::from_str(array)?;
        let refused = RefusedPush {
            tenant: scope.tenant.0,
            service: scope.service.as_deref(),
            state: &state,
            error: &message,
            items,
        };
        let refused = serde_json::to_vec(&refused)?;
        buffer.blocking(move |buffer| buffer.keep_refused(&refused)).await?;
    }
    let count = pushes.len();
    Ok(buffer.blocking(move |buffer| buffer.remove_oldest(count)).await?)
}

/// Sends each push alone, in its own scope, to find those that the database refuses.
async fn resend_each<F: Future<Output = Result<(), CallError>>>(
    buffer: &Arc<Buffer>,
    pushes: &[BufferedPush],
    store: &impl Fn(Batch) -> F,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    for push in pushes {
        Box::pin(resend(buffer, std::slice::from_ref(push), store)).await?;
    }
    Ok(())
}

/// Returns whether an SQLSTATE means that the database will always refuse the push, because the push is invalid or too
/// large.
fn is_permanent(state: &str) -> bool {
    let by_class = state.starts_with("22") || state.starts_with("54");
    by_class || CallError::Refused { state: state.to_owned(), message: String::new() }.is_callers()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::tenant::Tenant;
    use std::sync::Mutex;
    use tempfile::{TempDir, tempdir};

    /// A fake database that fails its first N writes (N = `self.failures`), and refuses messages containing "bad".
    #[derive(Clone, Default)]
    struct FakeDatabase {
        stored: Arc<Mutex<Vec<String>>>,
        failures: Arc<Mutex<usize>>,
    }

    impl FakeDatabase {
        async fn store(self, tenant: Tenant, messages: String) -> Result<(), CallError> {
            let refused = |state: &str| CallError::Refused { state: state.to_owned(), message: "m".to_owned() };
            let mut failures = self.failures.lock().unwrap();
            if *failures > 0 {
                *failures -= 1;
                return Err(if failures.is_multiple_of(2) { CallError::NoConnection } else { refused("53100") });
            }
            if messages.contains("bad") {
                return Err(refused("QN001"));
            }
            self.stored.lock().unwrap().push(format!("{}{messages}", tenant.0.as_u128()));
            Ok(())
        }

        /// Sends `messages` through a new push buffer to this fake database, and returns the batches that arrived.
        async fn resend(&self, messages: &[(u128, &str)]) -> (Vec<String>, Arc<Buffer>, TempDir) {
            let folder = tempdir().unwrap();
            let buffer = Arc::new(Buffer::new(folder.path().to_owned()));
            let push = |(tenant, text): &(u128, &str)| BufferedPush {
                scope: Tenant(Uuid::from_u128(*tenant)).into(),
                messages: 1,
                array: format!("[\"{text}\"]"),
            };
            buffer.append(&messages.iter().map(push).collect::<Vec<_>>()).unwrap();
            let (is_paused, database) = (watch::Sender::new(true), self.clone());
            let store = move |batch: Batch| database.clone().store(batch.scope.tenant, batch.messages);
            tokio::spawn(run(buffer.clone(), is_paused.subscribe(), Hold::default(), store));
            tokio::time::sleep(Duration::from_millis(20)).await;
            assert!(self.stored.lock().unwrap().is_empty(), "buffered pushes stay on disk during push maintenance");
            is_paused.send_replace(false);
            _ = buffer.pending().wait_for(|pending| *pending == 0).await;
            (self.stored.lock().unwrap().clone(), buffer, folder)
        }
    }

    #[test]
    fn only_permanent_errors_remove_a_push() {
        for state in ["QN001", "22021", "54000"] {
            assert!(is_permanent(state), "{state}");
        }
        for state in ["53100", "53300", "40P01", "42501", "42883", "55P03", "57014", "XX000", "08006"] {
            assert!(!is_permanent(state), "{state}");
        }
    }

    #[tokio::test]
    async fn pushes_are_resent_in_order_and_by_tenant() {
        let (calls, ..) = FakeDatabase::default().resend(&[(1, "a"), (1, "b"), (2, "c"), (1, "d")]).await;
        assert_eq!(calls, [r#"1["a","b"]"#, r#"2["c"]"#, r#"1["d"]"#]);
    }

    #[tokio::test]
    async fn resend_waits_for_a_database_that_is_down() {
        let database = FakeDatabase::default();
        *database.failures.lock().unwrap() = 3;
        let (calls, buffer, _folder) = database.resend(&[(1, "a"), (1, "b")]).await;
        assert_eq!(calls.concat().replace("]1[", ","), r#"1["a","b"]"#);
        assert!(buffer.refused_files().is_empty());
    }

    #[tokio::test]
    async fn a_refused_push_goes_to_a_file_and_the_others_are_stored() {
        let (calls, _buffer, folder) = FakeDatabase::default().resend(&[(1, "a"), (1, "bad"), (1, "b")]).await;
        assert_eq!(calls, [r#"1["a"]"#, r#"1["b"]"#]);
        let mut files = std::fs::read_dir(folder.path().join("failed")).unwrap();
        let refused = std::fs::read_to_string(files.next().unwrap().unwrap().path()).unwrap();
        let tenant = Uuid::from_u128(1);
        assert_eq!(refused, format!(r#"{{"tenant":"{tenant}","state":"QN001","error":"m","items":["bad"]}}"#));
        assert!(files.next().is_none());
    }
}
