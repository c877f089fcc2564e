//! Shares a pool among all handlers of `once` in the process, so that a job pays only for its own failures.

use crate::backend::delivery::{AttemptState, Progress};
use crate::backend::driver::{NoConnection, PooledConnection, Source};
use crate::common::lock;
use crate::common::log::Throttle;
use crate::errors::{Error, JobError};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

const LOG_TARGET: &str = "queen_jobs::once::run";

/// A job is given back after this time without a working connection, unless it waits behind live handlers.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// While its worker has a shortage, a refused job is given back instead of making this pause, so after about a second.
const IMPATIENT_PAUSE: Duration = Duration::from_millis(800);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// So many stale connections are replaced without a pause.
const MAX_STALE: u32 = 32;
/// A state that is shorter than this is no stall.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(10);
/// How long a failure describes the pool. One that lasts occurs again within this time.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);

/// What sqlx, deadpool and bb8 say when they are exhausted. Unlike its type, an error's text survives most wrappers.
const POOL_TIMEOUTS: [&str; 3] = ["pool timed out while waiting", "while waiting for a slot", "Timed out in bb8"];

static POOLS: Mutex<Vec<Weak<Pool>>> = Mutex::new(Vec::new());

pub(super) struct Pool {
    pub source: Arc<dyn Source>,
    pub silence_warning: Throttle,
    /// Keeps the order of the jobs that wait for a turn.
    line: tokio::sync::Mutex<()>,
    /// The number of jobs that hold or ask for a connection.
    turns: AtomicUsize,
    turn_ended: Notify,
    usage: Arc<Mutex<Usage>>,
    outage: Mutex<Outage>,
}

/// What has happened since the last working connection.
#[derive(Default)]
struct Outage {
    last_error: Option<String>,
    gave_up_at: Option<Instant>,
    /// A function may serve many tenants, so its next connection proves nothing.
    function_refused_at: Option<Instant>,
}

impl Outage {
    fn note_success(&mut self) {
        if !is_within(self.function_refused_at, FAILURE_MEMORY) {
            *self = Self::default();
        }
    }
}

#[derive(Default)]
struct Usage {
    holders: Vec<Holder>,
    /// The number of jobs that have no connection yet.
    waiting_jobs: usize,
    /// When a handler last began or finished. One that runs out of time does not count, nor does its successor's start.
    moved_at: Option<Instant>,
    timed_out_at: Option<Instant>,
    /// When a handler last failed with the timeout of a pool that idle handlers had filled.
    exhausted_at: Option<Instant>,
    others_wait_since: Option<Instant>,
}

struct Holder {
    delivery: Arc<Progress>,
    time_limit: Option<Duration>,
    since: Instant,
    ended_since: Option<Instant>,
}

impl Holder {
    fn has_ended(&self) -> bool {
        self.delivery.must_have_ended(self.since, self.time_limit)
    }
}

/// What `worker::stalls` needs to know about a pool.
#[derive(Clone, Default)]
pub(crate) struct PoolFacts {
    pub size: Option<usize>,
    /// How many connections the handlers may hold.
    pub limit: Option<usize>,
    pub holders: usize,
    /// The holders that block their threads, long after their attempts have ended.
    pub ended_holders: usize,
    pub waiting_jobs: usize,
    /// For how long no handler has finished.
    pub idle: Duration,
    /// Whether other code than `once` keeps waiting for the pool. `None` if the pool does not show that.
    pub do_others_wait: Option<bool>,
    pub was_exhausted: bool,
    /// The last error, if jobs are given back for lack of a connection.
    pub failure: Option<String>,
}

impl PoolFacts {
    pub fn is_full(&self) -> bool {
        self.holders > 0 && self.limit.map_or(self.waiting_jobs > 0, |limit| self.holders >= limit)
    }
}

fn is_within(time: Option<Instant>, age: Duration) -> bool {
    time.is_some_and(|time| time.elapsed() < age)
}

/// Notes since when a condition holds, and returns whether that is long.
fn has_lasted(since: &mut Option<Instant>, holds: bool) -> bool {
    *since = holds.then(|| since.unwrap_or_else(Instant::now));
    holds && !is_within(*since, STALL_TIME)
}

pub(super) fn no_answer() -> Error {
    Error::Database("no answer in time".into())
}

impl Pool {
    pub fn of(source: Arc<dyn Source>) -> Arc<Self> {
        /// Two functions may hide one pool, so a job of one may wait behind the handlers of the other.
        static OF_FUNCTIONS: LazyLock<Arc<Mutex<Usage>>> = LazyLock::new(Arc::default);

        let identity = source.identity();
        let mut pools = lock(&POOLS);
        pools.retain(|pool| pool.strong_count() > 0);
        let is_same = |pool: &Arc<Self>| identity.is_some() && pool.source.identity() == identity;
        if let Some(pool) = pools.iter().filter_map(Weak::upgrade).find(is_same) {
            return pool;
        }
        let pool = Arc::new(Self {
            source,
            silence_warning: Throttle::default(),
            line: tokio::sync::Mutex::new(()),
            turns: AtomicUsize::new(0),
            turn_ended: Notify::new(),
            usage: if identity.is_some() { Arc::default() } else { OF_FUNCTIONS.clone() },
            outage: Mutex::default(),
        });
        pools.push(Arc::downgrade(&pool));
        pool
    }

    /// The handlers leave one connection free, so that they can also read through their pool.
    fn limit(&self) -> Option<usize> {
        self.source.max_size().map(|size| size.saturating_sub(1).max(1))
    }

    async fn take_turn(&self) {
        let _first_in_line = self.line.lock().await;
        while self.limit().is_some_and(|limit| self.turns.load(SeqCst) >= limit) {
            // The pool may also grow.
            _ = timeout(CHECK_INTERVAL, self.turn_ended.notified()).await;
        }
        self.turns.fetch_add(1, SeqCst);
    }

    fn serves_handlers(&self) -> bool {
        let has_moved = is_within(lock(&self.usage).moved_at, CHECK_INTERVAL);
        let pools: Vec<_> = lock(&POOLS).iter().filter_map(Weak::upgrade).collect();
        // A function may hide any pool.
        let may_be_same = |pool: &&Arc<Self>| {
            self.source.identity().zip(pool.source.identity()).is_none_or(|(own, other)| own == other)
        };
        has_moved
            || pools
                .iter()
                .filter(may_be_same)
                .any(|pool| lock(&pool.usage).holders.iter().any(|holder| !holder.has_ended()))
    }

    pub fn facts(&self) -> PoolFacts {
        let mut usage = lock(&self.usage);
        let outage = lock(&self.outage);
        let mut ended_holders = 0;
        for holder in &mut usage.holders {
            let has_ended = holder.has_ended();
            ended_holders += usize::from(has_lasted(&mut holder.ended_since, has_ended));
        }
        let asking = self.turns.load(SeqCst).saturating_sub(usage.holders.len());
        // With fewer waiters than holders, some handler is at work, and will free a connection.
        let needed_waiters = usage.holders.len().max(1);
        let do_others_wait = match (self.source.waiters(), self.source.wait_timeout()) {
            (Some(waiters), _) => Some(has_lasted(&mut usage.others_wait_since, waiters >= asking + needed_waiters)),
            // If that handler waited, it would have failed by now.
            (_, Some(wait)) if usage.holders.iter().any(|holder| holder.since.elapsed() > wait) => Some(false),
            _ => None,
        };
        PoolFacts {
            size: self.source.max_size(),
            limit: self.limit(),
            holders: usage.holders.len(),
            ended_holders,
            waiting_jobs: usage.waiting_jobs,
            idle: usage.moved_at.map_or(Duration::ZERO, |time| time.elapsed()),
            do_others_wait,
            was_exhausted: is_within(usage.exhausted_at, FAILURE_MEMORY),
            failure: is_within(outage.gave_up_at, FAILURE_MEMORY)
                .then(|| outage.last_error.clone().unwrap_or_else(|| "no answer in time".to_owned())),
        }
    }
}

/// One job's use of a pool, from its wait to the end of its transaction.
pub(super) struct Borrower<'p> {
    pool: &'p Pool,
    delivery: Arc<Progress>,
    pub is_impatient: bool,
    has_turn: bool,
    is_holder: bool,
    has_met_pool_timeout: bool,
    unserved_since: Instant,
    /// The connections that were refused or stale.
    failures: u32,
    failed_at: Option<Instant>,
    pause: Duration,
    warning: Throttle,
}

impl<'p> Borrower<'p> {
    pub fn new(pool: &'p Pool, delivery: Arc<Progress>) -> Self {
        lock(&pool.usage).waiting_jobs += 1;
        Self {
            pool,
            delivery,
            is_impatient: false,
            has_turn: false,
            is_holder: false,
            has_met_pool_timeout: false,
            unserved_since: Instant::now(),
            failures: 0,
            failed_at: None,
            pause: Duration::ZERO,
            warning: Throttle::default(),
        }
    }

    /// Asks the pool once, when it is this job's turn. Returns `None` if the job has waited in vain for too long.
    pub async fn ask(&mut self) -> Option<Result<Box<dyn PooledConnection>, NoConnection>> {
        let pool = self.pool;
        if !self.has_turn {
            self.wait_for(pool.take_turn()).await?;
            self.has_turn = true;
        }
        if self.is_impatient && self.pause >= IMPATIENT_PAUSE {
            self.give_up();
            return None;
        }
        if !self.pause.is_zero() {
            sleep(self.pause).await;
        }
        // A pool may hang in its check of a silent connection.
        let answer = self.wait_for(timeout(CONNECTION_TIMEOUT, pool.source.acquire())).await?;
        Some(answer.unwrap_or_else(|_| {
            pool.source.close_idle();
            Err(NoConnection::Busy(no_answer()))
        }))
    }

    async fn wait_for<T>(&mut self, step: impl Future<Output = T>) -> Option<T> {
        let mut step = pin!(step);
        loop {
            if self.unserved_since.elapsed() >= CHECK_INTERVAL && self.waits_behind_handlers() {
                self.unserved_since = Instant::now();
            }
            if self.unserved_since.elapsed() >= CONNECTION_TIMEOUT {
                self.pool.source.close_idle();
                self.give_up();
                return None;
            }
            if let Ok(result) = timeout(CHECK_INTERVAL, &mut step).await {
                return Some(result);
            }
        }
    }

    fn give_up(&self) {
        lock(&self.pool.outage).gave_up_at = Some(Instant::now());
    }

    pub fn waited_in_vain(&self) -> Duration {
        self.unserved_since.elapsed()
    }

    /// A job whose connections keep failing does not.
    fn waits_behind_handlers(&self) -> bool {
        !is_within(self.failed_at, CONNECTION_TIMEOUT / 2) && self.pool.serves_handlers()
    }

    pub fn note_busy(&mut self, error: &Error) {
        self.pause = FIRST_PAUSE;
        if !self.waits_behind_handlers() {
            self.note_error(error);
        }
    }

    pub fn note_refused(&mut self, error: &Error) {
        self.failures += 1;
        self.failed_at = Some(Instant::now());
        self.pause = (2 * self.pause).clamp(FIRST_PAUSE, MAX_PAUSE);
        lock(&self.pool.outage).function_refused_at = self.failed_at.filter(|_| self.pool.source.identity().is_none());
        self.note_error(error);
    }

    /// The pool's idle connections are probably stale, too.
    pub fn note_stale(&mut self, error: &Error) {
        self.pool.source.close_idle();
        if self.failures >= MAX_STALE {
            return self.note_refused(error);
        }
        self.failures += 1;
        self.failed_at = Some(Instant::now());
        lock(&self.pool.outage).last_error = Some(error.for_log());
    }

    fn note_error(&self, error: &Error) {
        lock(&self.pool.outage).last_error = Some(error.for_log());
        if self.warning.allows(CONNECTION_TIMEOUT) {
            warn!(target: LOG_TARGET, "the job still waits for a connection of its pool: {}", error.for_log());
        }
    }

    /// Notes that the connection works, and that the handler begins. Call it once.
    pub fn hold(&mut self, time_limit: Option<Duration>) {
        self.is_holder = true;
        lock(&self.pool.outage).note_success();
        let since = Instant::now();
        let mut usage = lock(&self.pool.usage);
        usage.waiting_jobs -= 1;
        usage.holders.push(Holder { delivery: self.delivery.clone(), time_limit, since, ended_since: None });
        if !is_within(usage.timed_out_at, STALL_TIME) {
            usage.moved_at = Some(since);
        }
    }

    pub fn note_handler_error(&mut self, error: &JobError) {
        // The text of an error is the user's code.
        self.has_met_pool_timeout = crate::common::panic::catch(|| is_pool_timeout(error)).unwrap_or(false);
        if self.has_met_pool_timeout {
            let facts = self.pool.facts();
            if facts.is_full() && facts.idle >= STALL_TIME {
                lock(&self.pool.usage).exhausted_at = Some(Instant::now());
            }
        }
    }
}

fn is_pool_timeout(error: &JobError) -> bool {
    const MAX_CAUSES: usize = 16;
    let (JobError::Retryable(error) | JobError::RetryAfter { error, .. } | JobError::Fatal(error)) = error else {
        return false;
    };
    let error: &(dyn std::error::Error + 'static) = &**error;
    let causes = std::iter::successors(Some(error), |&cause| cause.source()).take(MAX_CAUSES);
    causes.map(|cause| cause.to_string()).any(|text| POOL_TIMEOUTS.iter().any(|part| text.contains(part)))
}

impl Drop for Borrower<'_> {
    fn drop(&mut self) {
        let mut usage = lock(&self.pool.usage);
        usage.holders.retain(|holder| !Arc::ptr_eq(&holder.delivery, &self.delivery));
        if !self.is_holder {
            usage.waiting_jobs -= 1;
        } else if self.has_met_pool_timeout || self.delivery.state() == AttemptState::TimedOut {
            usage.timed_out_at = Some(Instant::now());
        } else {
            usage.moved_at = Some(Instant::now());
        }
        if self.has_turn {
            self.pool.turns.fetch_sub(1, SeqCst);
            self.pool.turn_ended.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::BoxFuture;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A pool of this size, which answers at once, and has one waiter. The size 0 stands for a function.
    struct Refusing(usize);

    impl Source for Refusing {
        fn acquire(&self) -> BoxFuture<'_, Result<Box<dyn PooledConnection>, NoConnection>> {
            Box::pin(async { Err(NoConnection::Refused(no_answer())) })
        }

        fn identity(&self) -> Option<usize> {
            self.max_size().map(|_| std::ptr::from_ref(self).addr())
        }

        fn max_size(&self) -> Option<usize> {
            (self.0 > 0).then_some(self.0)
        }

        fn waiters(&self) -> Option<usize> {
            Some(1)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_function_stays_reported_and_its_handlers_may_hold_any_pool() {
        let [function, pool] = [0, 2].map(|size| Pool::of(Arc::new(Refusing(size))));
        let [mut refused, mut healthy] = [(); 2].map(|()| Borrower::new(&function, Arc::default()));
        refused.is_impatient = true;
        while let Some(Err(NoConnection::Refused(error))) = refused.ask().await {
            refused.note_refused(&error);
        }
        assert_eq!(refused.failures, 4);
        assert!(!pool.serves_handlers());
        healthy.hold(None);
        assert!(function.facts().failure.is_some());
        assert!(pool.serves_handlers());
    }

    #[tokio::test(start_paused = true)]
    async fn handlers_may_take_turns_with_the_spare_connection() {
        for (handlers, size) in [(1, 1), (2, 3)] {
            let pool = Pool::of(Arc::new(Refusing(size)));
            let mut holders: Vec<_> = (0..handlers).map(|_| Borrower::new(&pool, Arc::default())).collect();
            for holder in &mut holders {
                holder.hold(None);
            }
            pool.facts();
            sleep(STALL_TIME).await;
            assert_eq!(pool.facts().do_others_wait, Some(handlers == 1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_waits_behind_a_live_handler_but_not_behind_an_ended_one() {
        for size in [1, 2] {
            let pool = Pool::of(Arc::new(Refusing(size)));
            let same = Pool::of(pool.source.clone());
            let mut first = Borrower::new(&pool, Arc::default());
            assert!(first.ask().await.is_some());
            first.hold(None);
            let mut second = Borrower::new(&same, Arc::default());
            assert!(timeout(HOUR, second.ask()).await.is_err());
            first.delivery.lose();
            assert_eq!(pool.facts().ended_holders, 0);
            assert!(second.ask().await.is_none());
            assert_eq!(pool.facts().ended_holders, 1);
            drop(first);
            assert!(Borrower::new(&pool, Arc::default()).ask().await.is_some());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_have_growing_pauses_and_are_forgotten_with_the_next_connection() {
        let pool = Pool::of(Arc::new(Refusing(4)));
        let mut borrower = Borrower::new(&pool, Arc::default());
        while let Some(Err(NoConnection::Refused(error))) = borrower.ask().await {
            borrower.note_refused(&error);
        }
        assert_eq!(borrower.failures, 19);
        assert!(pool.facts().failure.is_some());
        Borrower::new(&pool, Arc::default()).hold(None);
        assert!(pool.facts().failure.is_none());
    }
}
