//! Keeps calls that meet a locked partition from delaying others.
//!
//! Only a few calls may wait for a lock inside PostgreSQL, because each occupies a connection. Any other gives up after a
//! short `lock_timeout`, which rolls it back, and waits here for its next attempt.

use super::{Database, Param, STATEMENT_TIMEOUT, Statement};
use crate::error::CallError;
use crate::http::scope::Scope;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep};
use tokio_postgres::error::SqlState;

/// A first attempt waits for so many commits of others, so that a busy partition does not count as locked.
const AWAITED_COMMITS: u32 = 8;
/// They are few, because each makes a prepared statement.
const FIRST_LOCK_TIMEOUTS: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(5)];
const RETRY_LOCK_TIMEOUT: Duration = Duration::from_millis(20);
const OWN_LOCK_TIMEOUT_MILLIS: Statement =
    "SELECT (1000 * extract(epoch FROM current_setting('lock_timeout')::interval))::bigint::text";

/// A call that locks partitions or cursors. Its statement has no `FROM`.
#[derive(Clone, Copy)]
pub struct LockingCall<'a> {
    pub scope: &'a Scope,
    pub sql: Statement,
    pub params: &'a [Param<'a>],
}

pub enum Attempt {
    Ended(Result<String, CallError>),
    /// Nothing was changed.
    Locked,
}

/// The durations of the last successful calls. The shortest stands for a commit, because others may have waited for a lock.
#[derive(Default)]
struct RecentCalls([Duration; 3]);

impl RecentCalls {
    fn add(&mut self, duration: Duration) {
        self.0.rotate_right(1);
        self.0[0] = duration;
    }

    fn first_lock_timeout(&self) -> Duration {
        let commit = self.0.into_iter().min().unwrap_or_default();
        let [shorter @ .., longest] = FIRST_LOCK_TIMEOUTS;
        shorter.into_iter().find(|limit| *limit >= AWAITED_COMMITS * commit).unwrap_or(longest)
    }
}

pub struct LockWaits {
    database: Database,
    may_wait: Semaphore,
    /// Retries that may not wait share one connection.
    retrying: Mutex<()>,
    recent: Mutex<RecentCalls>,
}

impl LockWaits {
    pub fn new(database: Database, max_waiting_calls: usize) -> LockWaits {
        LockWaits {
            database,
            may_wait: Semaphore::new(max_waiting_calls),
            retrying: Mutex::default(),
            recent: Mutex::default(),
        }
    }

    pub async fn call(&self, call: LockingCall<'_>) -> Result<String, CallError> {
        let began = Instant::now();
        match self.try_alone(call).await {
            Attempt::Ended(result) => result,
            Attempt::Locked => self.retry(call, began).await,
        }
    }

    /// Makes the first attempt of a call whose requests all need the same locks.
    pub async fn try_alone(&self, call: LockingCall<'_>) -> Attempt {
        match self.may_wait.try_acquire() {
            Ok(_permit) => Attempt::Ended(self.run(call).await),
            Err(_) => self.try_shared(call).await,
        }
    }

    /// Makes the first attempt of a call whose wait would delay others.
    pub async fn try_shared(&self, call: LockingCall<'_>) -> Attempt {
        let limit = self.recent.lock().await.first_lock_timeout();
        self.run_with_lock_timeout(call, limit).await
    }

    /// Repeats a call that was rolled back, at least once, and with growing pauses until it may wait in PostgreSQL.
    pub async fn retry(&self, call: LockingCall<'_>, began: Instant) -> Result<String, CallError> {
        let limit = self.wait_limit(call.scope).await;
        let mut pause = Duration::ZERO;
        loop {
            let turn = async {
                sleep(pause).await;
                self.retrying.lock().await
            };
            let attempt = tokio::select! {
                biased;
                _permit = self.may_wait.acquire(), if began.elapsed() < limit => return self.run(call).await,
                _turn = turn => self.run_with_lock_timeout(call, RETRY_LOCK_TIMEOUT).await,
            };
            match (attempt, limit.checked_sub(began.elapsed())) {
                (Attempt::Ended(result), _) => return result,
                (Attempt::Locked, Some(left)) => pause = left.min(began.elapsed() / 2),
                (Attempt::Locked, None) => return Err(still_locked(limit)),
            }
        }
    }

    /// The login's own `lock_timeout` also limits a wait in the sidecar. If the query fails, the call itself reports why.
    async fn wait_limit(&self, scope: &Scope) -> Duration {
        let answer = self.database.call(scope.clone(), OWN_LOCK_TIMEOUT_MILLIS, &[]).await;
        match answer.ok().and_then(|millis| millis.parse().ok()) {
            None | Some(0) => STATEMENT_TIMEOUT,
            Some(millis) => STATEMENT_TIMEOUT.min(Duration::from_millis(millis)),
        }
    }

    async fn run(&self, call: LockingCall<'_>) -> Result<String, CallError> {
        self.run_as(call, call.sql).await
    }

    async fn run_as(&self, call: LockingCall<'_>, sql: &str) -> Result<String, CallError> {
        let began = Instant::now();
        let result = self.database.call(call.scope.clone(), sql, call.params).await?;
        let duration = began.elapsed();
        if duration < RETRY_LOCK_TIMEOUT || !reports_rollback(&result) {
            self.recent.lock().await.add(duration);
        }
        Ok(result)
    }

    async fn run_with_lock_timeout(&self, call: LockingCall<'_>, limit: Duration) -> Attempt {
        let sql = format!("{} FROM set_config('lock_timeout', '{}', true)", call.sql, limit.as_millis());
        let began = Instant::now();
        match self.run_as(call, &sql).await {
            Err(CallError::Refused { state, .. }) if state == SqlState::LOCK_NOT_AVAILABLE.code() => Attempt::Locked,
            Ok(result) if began.elapsed() >= limit && reports_rollback(&result) => Attempt::Locked,
            result => Attempt::Ended(result),
        }
    }
}

/// `queen.transaction_json` returns PostgreSQL's errors as a result, without SQLSTATE, and in the server's language. So
/// each one that has taken long enough may be the lock timeout. Any other comes again in the next attempt.
fn reports_rollback(result: &str) -> bool {
    result.starts_with('{')
        && serde_json::from_str::<serde_json::Value>(result).is_ok_and(|result| result["reason"] == "db_error")
}

fn still_locked(limit: Duration) -> CallError {
    let seconds = limit.as_secs_f64();
    CallError::Refused {
        state: SqlState::LOCK_NOT_AVAILABLE.code().to_owned(),
        message: format!("another transaction holds a lock (the time limit is {seconds} seconds); nothing was changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_series_of_slow_calls_lengthens_the_first_wait() {
        let mut recent = RecentCalls::default();
        let timeouts = [3, 20_000, 200, 700, 700, 700, 3].map(|milliseconds| {
            recent.add(Duration::from_millis(milliseconds));
            recent.first_lock_timeout().as_millis()
        });
        assert_eq!(timeouts, [500, 500, 500, 2000, 2000, 5000, 500]);
    }
}
