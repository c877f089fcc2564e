//! Lets clients share the result of a query, so that PostgreSQL runs it once for many open web consoles.
//!
//! A request can get a cached query result only if it sends `Cache-Control: max-age=SECONDS`. Results with and without
//! redacted payloads are cached separately, so a client never gets a result that it may not see.

use crate::database::{Param, Statement};
use crate::error::CallError;
use crate::http::scope::Scope;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::OnceCell;

const MAX_RESULTS: usize = 100;
const MAX_RESULT_BYTES: usize = 256 << 10;
/// Maximum age of a cached query result, even if a client would accept an older one.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The cache key of a query: its scope, SQL statement and parameters.
type Key = (Scope, Statement, String);

#[derive(Default)]
pub struct RecentResults(Mutex<HashMap<Key, Arc<RecentResult>>>);

struct RecentResult {
    began: Instant,
    /// The result of the finished query, or `None` if it failed, found no row, or is too large.
    text: OnceCell<Option<String>>,
}

impl RecentResults {
    /// Runs `query`, or reuses the result of an identical query that began at most `max_age` ago.
    pub async fn get(
        &self,
        (scope, statement, params): (Scope, Statement, &[Param<'_>]),
        max_age: Option<Duration>,
        query: impl Future<Output = Result<Option<String>, CallError>>,
    ) -> Result<Option<String>, CallError> {
        let Some(max_age) = max_age else { return query.await };
        let recent = self.entry((scope, statement, format!("{params:?}")), max_age);
        let mut query = std::pin::pin!(query);
        let mut own = None;
        let run = async {
            let result = own.insert(query.as_mut().await).as_ref().ok()?;
            result.as_ref().filter(|text| text.len() <= MAX_RESULT_BYTES).cloned()
        };
        match (recent.text.get_or_init(|| run).await, own) {
            (_, Some(own)) => own,
            (Some(shared), None) => Ok(Some(shared.clone())),
            (None, None) => query.await,
        }
    }

    /// Returns a query's cache entry, or a new one if it is older than `max_age`. A full cache drops its oldest entry.
    fn entry(&self, key: Key, max_age: Duration) -> Arc<RecentResult> {
        let mut all = self.0.lock();
        all.retain(|_, recent| recent.began.elapsed() < MAX_AGE);
        if let Some(recent) = all.get(&key).filter(|recent| recent.began.elapsed() < max_age) {
            return recent.clone();
        }
        if all.len() >= MAX_RESULTS {
            let oldest = all.values().map(|recent| recent.began).min();
            all.retain(|_, recent| Some(recent.began) != oldest);
        }
        let recent = Arc::new(RecentResult { began: Instant::now(), text: OnceCell::new() });
        all.insert(key, recent.clone());
        recent
    }
}
