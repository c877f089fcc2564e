//! Ends each wait for an answer of PostgreSQL. TCP does not: the kernel of a hanging server, and a proxy, still answer
//! keepalives.
//!
//! - A call that passes its time limit is cancelled. It is missed if that brings no answer either.
//! - A call may have a long limit, or none. While its connection is quiet, [probes](super::probe) ask whether the server
//!   still works on it. It is missed if they say no.
//! - A miss closes its connection, and makes all others suspect. The pool closes the idle ones, and running calls are
//!   probed at once.

use super::connection::{Connection, StatementError};
use super::probe::{self, Finding};
use futures_util::future::BoxFuture;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time for a cancelled statement to end, including that for the cancel request.
pub const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// A call that ends within this time costs only a timer.
const MIN_TIME_BEFORE_PROBE: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// One probe can come between two statements, or meet a server that is busy for a moment.
const MAX_FAILED_PROBES: u32 = 3;
/// About an hour. Probes are counted instead of time, so that a suspended command can go on.
const MAX_UNCLEAR_PROBES: u32 = 120;

/// The server has not answered, so the outcome is unknown. The connection is closed.
pub(super) struct Missed;

pub(super) enum Answer<T> {
    InTime(T),
    /// The connection must not be used again, because the cancel request could hit the next statement.
    AfterCancel(T),
}

impl From<Missed> for StatementError {
    fn from(_: Missed) -> StatementError {
        StatementError::NoAnswer
    }
}

impl Connection {
    /// Waits for `work`, which uses this connection, as long as the server works on it.
    pub(super) async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, Missed> {
        let silence = async {
            sleep(MIN_TIME_BEFORE_PROBE).await;
            self.probe_until_abandoned().await;
        };
        tokio::select! {
            biased;
            answer = work => {
                self.misses_at_last_answer.store(*self.target.misses.borrow(), Relaxed);
                Ok(answer)
            }
            () = silence => Err(self.give_up()),
        }
    }

    /// Like [`Connection::wait`], but cancels the statement after `limit`.
    pub(super) async fn wait_at_most<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Result<Answer<T>, Missed> {
        let mut work = pin!(work);
        if let Ok(answer) = timeout(limit, self.wait(&mut work)).await {
            return answer.map(Answer::InTime);
        }
        let ((), answer) = tokio::join!(self.cancel(), timeout(CANCEL_TIMEOUT, work));
        answer.map(Answer::AfterCancel).map_err(|_| self.give_up())
    }

    /// Asks PostgreSQL to cancel the running statement.
    pub(super) fn cancel(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            _ = timeout(CANCEL_TIMEOUT, self.canceller.cancel(&self.client)).await;
        })
    }

    /// Returns whether a call was missed since this connection has last answered.
    pub(super) fn is_suspect(&self) -> bool {
        self.misses_at_last_answer.load(Relaxed) != *self.target.misses.borrow()
    }

    /// Makes all connections suspect. If this one is already, the outage is known, and newer connections stay.
    pub(super) fn report_miss(&self) {
        if !self.is_suspect() {
            tracing::warn!(database = self.target.address(), "the database does not answer; opening new connections");
            self.target.misses.send_modify(|misses| *misses += 1);
        }
    }

    fn give_up(&self) -> Missed {
        self.report_miss();
        self.close();
        Missed
    }

    fn probe_until_abandoned(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut misses = self.target.misses.subscribe();
            if self.is_suspect() {
                misses.mark_changed();
            }
            let mut doubts = Doubts::default();
            while !doubts.are_decisive() {
                let traffic = self.traffic();
                let pause = if doubts.failed > 0 { MIN_TIME_BEFORE_PROBE } else { PROBE_INTERVAL };
                _ = timeout(pause, misses.changed()).await;
                doubts.add(if self.traffic() == traffic { probe::run(self).await } else { Finding::Working });
            }
        })
    }
}

/// The probes since the last sign of work.
#[derive(Default)]
struct Doubts {
    failed: u32,
    unclear: u32,
}

impl Doubts {
    fn add(&mut self, finding: Finding) {
        match finding {
            Finding::Working => *self = Doubts::default(),
            Finding::Unclear => *self = Doubts { failed: 0, unclear: self.unclear + 1 },
            Finding::Abandoned => self.failed += 1,
        }
    }

    fn are_decisive(&self) -> bool {
        self.failed >= MAX_FAILED_PROBES || self.unclear >= MAX_UNCLEAR_PROBES
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::{Abandoned, Unclear, Working};
    use super::*;

    fn probes_until_miss(findings: &[Finding]) -> Option<usize> {
        let mut doubts = Doubts::default();
        let index = findings.iter().cycle().take(10_000).position(|finding| {
            doubts.add(*finding);
            doubts.are_decisive()
        });
        index.map(|index| index + 1)
    }

    #[test]
    fn only_signs_of_work_let_a_wait_go_on_without_end() {
        assert_eq!(probes_until_miss(&[Abandoned]), Some(3));
        assert_eq!(probes_until_miss(&[Unclear]), Some(120));
        assert_eq!(probes_until_miss(&[Abandoned, Unclear]), Some(240));
        assert_eq!(probes_until_miss(&[Unclear, Abandoned, Abandoned, Working]), None);
    }
}
