//! Checks the grant of a service before its push is buffered.
//!
//! The database is often down during maintenance. Its last answer about the same role and queue then counts. The buffered
//! push is checked again when it is sent, so an answer that is out of date stores nothing.

use crate::database::{Call, CallKind, Database};
use crate::error::{CallError, Problem};
use crate::http::scope::Scope;
use axum::http::StatusCode;
use parking_lot::Mutex;
use queen_core::request::PushItem;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How long a push waits for the database if an earlier answer can stand in.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// After a check without an answer, such pushes do not ask for this long.
const PAUSE_AFTER_SILENCE: Duration = Duration::from_secs(10);
const MAX_QUEUES_PER_SERVICE: usize = 10_000;

#[derive(Default)]
pub struct PushGrants {
    allowed: Mutex<HashMap<Scope, HashSet<String>>>,
    silent_at: Mutex<Option<Instant>>,
}

impl PushGrants {
    /// Remembers how the database has answered a push to these queues, or a check.
    pub fn note<'a, T>(&self, scope: &Scope, queues: impl Iterator<Item = &'a str>, answer: &Result<T, CallError>) {
        if scope.service.is_none() || !matches!(answer, Ok(_) | Err(CallError::Denied { .. })) {
            return;
        }
        *self.silent_at.lock() = None;
        let mut all = self.allowed.lock();
        if answer.is_ok() {
            let allowed = all.entry(scope.clone()).or_default();
            for queue in queues {
                if allowed.len() < MAX_QUEUES_PER_SERVICE && !allowed.contains(queue) {
                    allowed.insert(queue.to_owned());
                }
            }
        } else if let Some(allowed) = all.get_mut(scope) {
            queues.for_each(|queue| _ = allowed.remove(queue));
        }
    }

    /// Returns 403 if a service lacks a grant, and 503 if that is unknown.
    pub async fn check(&self, database: &Database, scope: &Scope, items: &[PushItem<'_>]) -> Result<(), Problem> {
        if scope.service.is_none() {
            return Ok(());
        }
        let queues: BTreeSet<&str> = items.iter().map(|item| &*item.queue).collect();
        let was_allowed =
            self.allowed.lock().get(scope).is_some_and(|allowed| queues.iter().all(|queue| allowed.contains(*queue)));
        if was_allowed && self.silent_at.lock().is_some_and(|time| time.elapsed() < PAUSE_AFTER_SILENCE) {
            return Ok(());
        }
        let names: Vec<String> = queues.iter().map(|&queue| queue.to_owned()).collect();
        let asking = Box::pin(ask(database, scope, names));
        let answer = match was_allowed {
            true => timeout(CHECK_TIMEOUT, asking).await.unwrap_or(Err(CallError::NoConnection)),
            false => asking.await,
        };
        self.note(scope, queues.into_iter(), &answer);
        match answer {
            Ok(()) => Ok(()),
            Err(error @ CallError::Denied { .. }) => Err(error.into()),
            Err(_) if was_allowed => {
                *self.silent_at.lock() = Some(Instant::now());
                Ok(())
            }
            Err(error) => {
                let text = format!(
                    "the database cannot check the permission to push ({error}); nothing was stored, retry later"
                );
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).with_code("permission_unknown"))
            }
        }
    }
}

/// Asks the database whether a service may push to all these queues.
pub(super) async fn ask(database: &Database, scope: &Scope, queues: Vec<String>) -> Result<(), CallError> {
    let call = Call { push_to: Some(queues), ..Call::new(CallKind::Frequent, scope.clone(), "SELECT ''", &[]) };
    database.call_with(call).await.map(drop)
}
