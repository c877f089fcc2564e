//! Runs pops, including pops that wait for messages (long polls).
//!
//! A waiting pop uses no database connection. Long polls for the same messages form a [`wait_queue`], in which only the
//! first calls PostgreSQL. A long poll retries after a commit to its queue ([`commit_listener`]), and when a lease or
//! delay ends ([`next_delivery`]).
//!
//! - A long poll starts to watch its queue for commits before it first looks for messages, so it misses no push.
//! - If a client disconnects during its pop, the sidecar ends the lease on the claimed messages, so that other
//!   consumers get them.
//! - A pop claims only as many messages as fit into the memory reserved for its response.

mod commit_listener;
mod commits;
mod min_wait;
mod next_delivery;
mod pop;
mod wait_queue;

pub use pop::{PopRequest, Popped, Target};

use crate::database::{Database, Statement};
use crate::error::CallError;
use crate::http::connection::Client;
use crate::http::tenant::Tenant;
use crate::memory::{MEDIUM, MEMORY_WAIT_TIMEOUT, MemoryPermit, SMALL};
use crate::metrics::{Metrics, Operation};
use parking_lot::Mutex;
use pop::RESPONSE_TOO_LONG;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use wait_queue::{Key, WaitQueues};

/// Extra time that a long poll waits for PostgreSQL's answer if the poll times out in the middle of a database call.
const ANSWER_GRACE: Duration = Duration::from_secs(2);
const RETRY_AFTER_FAILURE: Duration = Duration::from_millis(500);
/// Initial and maximum backoff of a long poll when messages are ready, but another transaction locks their partition.
const RETRY_AFTER_DUE: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(1)];
/// If a group's first pop is held up in the sidecar for at least this long, the new group also gets the messages pushed
/// meanwhile.
const PROMPT: Duration = Duration::from_millis(50);
/// Amounts of memory that a pop tries to reserve for its response, largest first.
const FIRST_RESERVATIONS: [usize; 3] = [64 << 20, 16 << 20, MEDIUM];

const RELEASE: Statement = "SELECT queen.release($1)::text";

pub struct Pops {
    database: Database,
    metrics: Arc<Metrics>,
    pub queues: WaitQueues,
    /// The queues whose option `minPopWaitTime` is 0, each with the time at which the sidecar last read that option.
    without_min_wait: Mutex<HashMap<(Tenant, String), std::time::Instant>>,
    /// Limits the number of pops that call PostgreSQL at the same time, so that pushes and acknowledgments also get
    /// connections.
    calls: Semaphore,
    /// Signals that a pop has begun to wait.
    entered: Notify,
    /// Signals that a long poll found no messages, so the sidecar must ask PostgreSQL when the poll should retry.
    found_nothing: Notify,
    is_closing: watch::Sender<bool>,
}

/// The time at which the sidecar must respond to a waiting pop, with or without messages.
struct Deadline {
    time: Instant,
    is_closing: watch::Receiver<bool>,
    is_paused: watch::Receiver<bool>,
}

impl Deadline {
    async fn reached(&mut self) {
        tokio::select! {
            () = sleep_until(self.time) => {}
            _ = self.is_closing.wait_for(|is_closing| *is_closing) => {}
            Ok(_) = self.is_paused.wait_for(|is_paused| *is_paused) => {}
        }
    }
}

#[derive(Clone)]
struct Attempt {
    request: Arc<PopRequest>,
    client: Client,
    began: Instant,
    /// If a group's first pop is held up in the sidecar for at least this long, the new group also gets the messages
    /// that were pushed in the meantime.
    min_counted_wait: Duration,
    memory_deadline: Instant,
}

impl Attempt {
    fn first(request: PopRequest, client: Client) -> Attempt {
        let began = Instant::now();
        let memory_deadline = began + MEMORY_WAIT_TIMEOUT;
        Attempt { request: Arc::new(request), client, began, min_counted_wait: PROMPT, memory_deadline }
    }
}

impl Pops {
    /// Starts the tasks that wake waiting pops. `max_calls` is the maximum number of pops that call PostgreSQL at the
    /// same time.
    pub fn new(database: Database, metrics: Arc<Metrics>, max_calls: usize) -> Arc<Pops> {
        let pops = Arc::new(Pops {
            database,
            metrics,
            queues: WaitQueues::default(),
            without_min_wait: Mutex::default(),
            calls: Semaphore::new(max_calls.max(1)),
            entered: Notify::new(),
            found_nothing: Notify::new(),
            is_closing: watch::Sender::new(false),
        });
        tokio::spawn(commit_listener::listen(pops.clone()));
        tokio::spawn(next_delivery::keep_current(pops.clone()));
        pops
    }

    /// Pops without waiting for messages.
    pub async fn pop(self: &Arc<Self>, request: PopRequest, client: Client) -> Result<Popped, CallError> {
        self.start(Attempt::first(request, client)).await.unwrap_or(Err(CallError::Lost))
    }

    /// Runs a long poll, which waits for messages until `timeout` has passed or pops are paused for maintenance.
    /// Retries the pop while PostgreSQL is unreachable. Fails if PostgreSQL refuses the pop, or if the sidecar has no
    /// memory for the response before the timeout.
    pub async fn wait(
        self: &Arc<Self>,
        request: PopRequest,
        client: Client,
        timeout: Duration,
        is_paused: watch::Receiver<bool>,
    ) -> Result<Popped, CallError> {
        let mut attempt = Attempt::first(request, client);
        let (request, began) = (attempt.request.clone(), attempt.began);
        let mut deadline = Deadline { time: began + timeout, is_closing: self.is_closing.subscribe(), is_paused };
        let key =
            Key { scope: request.scope.clone(), target: request.target.clone(), group: Some(request.group.clone()) };
        let place = self.queues.enter(key);
        let queue = &place.queue;
        self.entered.notify_one();
        let mut signal = queue.signal.subscribe();
        let nothing = || request.nothing(queue.signal.borrow().conflation);
        let mut empty_at = tokio::select! {
            biased;
            first = queue.first.lock() => first,
            () = deadline.reached() => return Ok(nothing()),
        };
        let mut failure = None;
        let (mut last_attempt, mut pause) = (began, Duration::ZERO);
        loop {
            let current = *signal.borrow_and_update();
            let is_changed = *empty_at != Some(current.changes);
            if failure.is_some() || !is_changed {
                let next_attempt = match &failure {
                    Some(_) => Some(last_attempt + RETRY_AFTER_FAILURE),
                    None => current.next_delivery.map(|time| time.max(last_attempt + pause)),
                };
                tokio::select! {
                    () = deadline.reached() => break,
                    _ = signal.changed(), if failure.is_none() => continue,
                    () = sleep_until(next_attempt.unwrap_or(began)), if next_attempt.is_some() => {}
                }
            }
            pause = if is_changed { Duration::ZERO } else { (pause * 2).clamp(RETRY_AFTER_DUE[0], RETRY_AFTER_DUE[1]) };
            last_attempt = Instant::now();
            match self.pop_before(&mut deadline, &attempt).await {
                Some(Ok(popped)) if popped.messages == 0 => {
                    failure = None;
                    *empty_at = Some(current.changes);
                    let may_subscribe = popped.is_unsubscribed || matches!(request.target, Target::Matching { .. });
                    attempt.min_counted_wait = if may_subscribe { Duration::ZERO } else { Duration::MAX };
                    queue.found_nothing(popped.conflation);
                    self.found_nothing.notify_one();
                }
                // The pop may have acknowledged messages, so neither another pop nor "no messages" would be true.
                Some(Err(CallError::Lost)) if request.auto_ack => {
                    *empty_at = None;
                    return Err(CallError::Lost);
                }
                Some(Err(error @ (CallError::NoConnection | CallError::Lost | CallError::NoMemory))) => {
                    failure = Some(error);
                    if attempt.min_counted_wait == PROMPT {
                        attempt.min_counted_wait = Duration::ZERO;
                    }
                }
                Some(answer) => {
                    // Let the next waiting pop call PostgreSQL immediately, because there may be more messages.
                    *empty_at = None;
                    return answer;
                }
                None => break,
            }
        }
        match failure {
            Some(error @ CallError::NoMemory) => Err(error),
            _ => Ok(nothing()),
        }
    }

    /// Runs a pop, or returns `None` if PostgreSQL has not answered shortly after the long poll's timeout.
    async fn pop_before(
        self: &Arc<Self>,
        deadline: &mut Deadline,
        attempt: &Attempt,
    ) -> Option<Result<Popped, CallError>> {
        tokio::select! {
            () = self.wait_for_full_batch(&attempt.request) => {}
            () = deadline.reached() => {}
        }
        let memory_deadline = deadline.time.min(Instant::now() + MEMORY_WAIT_TIMEOUT);
        let mut popping = self.start(Attempt { memory_deadline, ..attempt.clone() });
        let answer = tokio::select! {
            answer = &mut popping => answer,
            // Never abandon a running pop with `auto_ack`, because its messages would be acknowledged but not
            // delivered.
            () = deadline.reached() => match attempt.request.auto_ack {
                true => popping.await,
                false => timeout(ANSWER_GRACE, popping).await.ok()?,
            },
        };
        Some(answer.unwrap_or(Err(CallError::Lost)))
    }

    /// Runs a pop in a separate Tokio task. If the client disconnects during the pop, ends the lease on the claimed
    /// messages.
    fn start(self: &Arc<Self>, attempt: Attempt) -> oneshot::Receiver<Result<Popped, CallError>> {
        let (reply, answer) = oneshot::channel();
        let pops = self.clone();
        tokio::spawn(async move {
            let result = pops.pop_within_memory(&attempt, &reply).await;
            let undelivered = if attempt.client.has_disconnected() { Some(result) } else { reply.send(result).err() };
            if let Some(Ok(Popped { lease: Some(lease), .. })) = undelivered {
                // Ignore a failure to release the popped messages, because their lease expires anyway.
                _ = pops.database.call(attempt.request.scope.tenant, RELEASE, &[&lease]).await;
            }
        });
        answer
    }

    /// Reserves memory for the response, and runs the pop. If a single message does not fit into the reserved memory,
    /// reserves more and runs the pop again.
    async fn pop_within_memory(
        &self,
        attempt: &Attempt,
        reply: &oneshot::Sender<Result<Popped, CallError>>,
    ) -> Result<Popped, CallError> {
        let (Pops { database, metrics, calls, .. }, request) = (self, &attempt.request);
        let budget = &database.response_memory;
        let mut reserved = None;
        loop {
            let call = calls.acquire().await.map_err(|_| CallError::NoConnection)?;
            if reply.is_closed() || attempt.client.has_disconnected() {
                return Ok(request.nothing(None));
            }
            let mut sizes = FIRST_RESERVATIONS.into_iter().map(|bytes| bytes.min(budget.large_share()));
            let permit = reserved.take().or_else(|| sizes.find_map(|bytes| budget.try_reserve(bytes)));
            let bytes = permit.as_ref().map_or(SMALL, MemoryPermit::bytes);
            let began = Instant::now();
            let waited = Some(attempt.began.elapsed()).filter(|waited| *waited >= attempt.min_counted_wait);
            let result = request.pop(database, bytes, waited).await;
            if matches!(&result, Err(CallError::Refused { state, .. }) if state == RESPONSE_TOO_LONG) {
                // Release this pop's semaphore permits before waiting for more memory, so that other pops can run.
                drop((call, permit));
                reserved = Some(budget.reserve(4 * bytes, attempt.memory_deadline).await?);
                continue;
            }
            let messages = result.as_ref().map_or(0, |popped| popped.messages);
            metrics.batch(Operation::Pop, messages, began.elapsed());
            let names_partition = matches!(request.target, Target::Partition { .. });
            let counter = if names_partition { &metrics.targeted } else { &metrics.wildcard };
            counter.fetch_add(1, Relaxed);
            let mut popped = result.inspect_err(|error| metrics.failed(error))?;
            let length = popped.body.as_ref().map_or(0, String::len);
            popped.memory = permit.and_then(|permit| permit.shrink_to(length));
            return Ok(popped);
        }
    }

    pub fn is_closing(&self) -> bool {
        *self.is_closing.borrow()
    }

    /// Prepares for shutdown: ends all long polls with an empty response, and keeps later pops from waiting.
    pub fn close(&self) {
        self.is_closing.send_replace(true);
    }
}
