//! Jobs in memory, for tests without a database.

mod attempt_log;
mod backend;
mod connection;
mod events;
mod flows;
mod key_limits;
mod rate;
mod results;
mod workers;

use crate::backend::delivery::{Delivered, MessageKey};
use crate::backend::innermost_cause::CauseLine;
use crate::backend::limits::Limit;
use crate::backend::settlement::{MAX_PAUSE, Settlement};
use crate::backend::statement::{DEFAULT_PARTITION, Push};
use crate::common::cron::{Schedule, run_id};
use crate::common::lock;
use crate::errors::Error;
use crate::job::Priority;
use crate::values::envelope::{Envelope, Origin};
use crate::values::headers::{DEADLINE_HEADER, Headers};
use crate::values::outcomes::JobOutcome;
use crate::values::returned::Returned;
pub use attempt_log::AttemptLog;
use jiff::Timestamp;
use key_limits::KeyLimits;
use rate::Window;
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;
use workers::Workers;

/// A schedule is declared for this many runs.
const RUNS: usize = 2;
/// A worker repeats its declarations after this many seconds, or a second after a run.
const DECLARE_INTERVAL: f64 = 3600.0;

/// Stores jobs in memory, for tests. A worker treats its jobs exactly as those in a database. But if workers declare a
/// schedule or a limit differently, the last declaration holds, and keys do not take turns.
///
/// A queue can have one [`Subscriber`](crate::Subscriber), whose `rebuild_of` has no effect. A dead
/// letter blocks its key until the test ends, unless the subscriber calls `block_on_dead_letter(false)`.
/// With [`StartAt::Now`](crate::StartAt::Now), the events from before its first start count as ignored.
///
/// With a paused clock (`#[tokio::test(start_paused = true)]`), pauses between attempts take no time.
///
/// ```
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)] struct Greet { name: String }
/// # impl queen_jobs::Job for Greet { const NAME: &'static str = "greet"; const QUEUE: &'static str = "greetings"; }
/// # async fn example() -> Result<(), queen_jobs::Error> {
/// let backend = queen_jobs::MemoryBackend::new();
/// queen_jobs::enqueue(&backend, &Greet { name: "Ada".into() }).await?;
/// assert_eq!(backend.pending("greetings"), 1);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct MemoryBackend(Arc<Shared>);

struct Shared {
    queues: Mutex<Queues>,
    /// Notified when a job is added or given back.
    changed: Notify,
    created: (SystemTime, Instant),
}

#[derive(Default)]
struct Queues {
    waiting: Vec<Stored>,
    /// The jobs that workers have taken, by message id, with their leases.
    taken: BTreeMap<Uuid, (Uuid, Stored)>,
    acked: Vec<Envelope>,
    dead_letters: Vec<(Envelope, String)>,
    /// The group that subscribes to each queue.
    subscribers: BTreeMap<String, String>,
    ignored: Vec<Envelope>,
    /// The queues in which a dead letter blocks its key.
    blocking: BTreeSet<String>,
    /// By queue and partition.
    blocked_keys: BTreeSet<(String, Option<String>)>,
    /// The jobs that workers have got, in order.
    attempts: Vec<Envelope>,
    /// The results of [`crate::Context::first_time`].
    processed: BTreeSet<(String, String, Uuid)>,
    /// The queues whose named partitions keep their order.
    ordered: BTreeSet<String>,
    /// The queues that have a rate limit.
    windows: BTreeMap<String, Window>,
    /// By queue.
    key_limits: BTreeMap<String, KeyLimits>,
    workers: Workers,
    /// By queue and id.
    records: BTreeMap<(String, Uuid), results::Record>,
    flows: BTreeMap<Uuid, flows::StoredFlow>,
    /// The flows that wait for each job, once for each push.
    memberships: BTreeMap<Uuid, Vec<Uuid>>,
    next_id: u128,
}

impl Queues {
    /// Gives the scheduled unique jobs that are due their keys. Drops those that are equal to a waiting job.
    fn admit_due(&mut self, now: Instant) {
        self.skip_runs(now);
        let is_due = |job: &Stored| job.awaits_key && job.due <= now;
        while let Some(index) = self.waiting.iter().position(is_due) {
            let job = &self.waiting[index];
            let is_twin = |one: &Stored| one.holds_key_of(job) && !one.is_started && one.body.get() == job.body.get();
            match self.waiting.iter().find(|one| is_twin(one)).map(|original| original.id) {
                Some(original) => {
                    let twin = self.waiting.remove(index);
                    self.hand_over(&twin, original);
                }
                None => self.waiting[index].awaits_key = false,
            }
        }
    }

    /// Drops the due runs that must not start beside an unfinished run of their schedule.
    fn skip_runs(&mut self, now: Instant) {
        while let Some(index) = self.waiting.iter().position(|job| job.may_be_skipped && job.due <= now) {
            let run = &self.waiting[index];
            let is_earlier =
                |one: &Stored| (&one.queue, &one.schedule) == (&run.queue, &run.schedule) && !one.may_be_skipped;
            match self.waiting.iter().chain(self.taken.values().map(|(_, job)| job)).any(is_earlier) {
                true => drop(self.waiting.remove(index)),
                false => self.waiting[index].may_be_skipped = false,
            }
        }
    }

    fn set_limit(&mut self, queue: &str, limit: Limit) {
        match limit {
            Limit::Rate(rate) if rate.jobs == 0 => drop(self.windows.remove(queue)),
            Limit::Rate(rate) => self.windows.entry(queue.to_owned()).or_insert_with(|| Window::new(rate)).rate = rate,
            Limit::KeyRate(rate) => self.keys_of(queue).set_rate(rate),
            Limit::KeyConcurrency(jobs) => self.keys_of(queue).concurrency = jobs,
        }
    }

    fn keys_of(&mut self, queue: &str) -> &mut KeyLimits {
        self.key_limits.entry(queue.to_owned()).or_default()
    }

    /// Returns the ids of the jobs that wait for an earlier one of their ordered partition.
    fn held_back(&self, now: Instant) -> BTreeSet<Uuid> {
        let taken = self.taken.values().map(|(_, job)| job);
        // A scheduled job joins its partition when it is due.
        let mut jobs: Vec<&Stored> = (self.waiting.iter().chain(taken))
            .filter(|job| job.partition.is_some() && job.rank() == NORMAL_RANK && self.ordered.contains(&job.queue))
            .filter(|job| job.is_started || job.due <= now)
            .collect();
        jobs.sort_by_key(|job| ((!job.is_started).then_some(job.due), job.id));
        let mut busy: BTreeSet<_> = self.blocked_keys.iter().map(|(queue, key)| (queue, key)).collect();
        jobs.into_iter().filter(|job| !busy.insert((&job.queue, &job.partition))).map(|job| job.id).collect()
    }

    /// Returns when the next job of these queues can be taken.
    fn next_due(&self, queues: &[String]) -> Option<Instant> {
        let held_back = self.held_back(Instant::now());
        let free = self.waiting.iter().filter(|job| queues.contains(&job.queue) && !held_back.contains(&job.id));
        let opens_at = |job: &Stored| self.windows.get(&job.queue).and_then(Window::opens_at);
        let due_at = |job: &Stored| self.key_limits.get(&job.queue).map_or(Some(job.due), |keys| keys.opens_at(job));
        free.filter_map(|job| due_at(job).map(|due| opens_at(job).map_or(due, |time| time.max(due)))).min()
    }

    /// Returns the result of `queen.job_state`.
    fn state(&self, queue: &str, id: Uuid) -> &'static str {
        let is_wanted = |job: &Envelope| job.job_id == id && job.queue == queue;
        match self.waiting.iter().find(|job| job.id == id && job.queue == queue) {
            Some(job) if !job.is_started && job.due > Instant::now() => "scheduled",
            Some(_) => "waiting",
            None if self.taken.get(&id).is_some_and(|(_, job)| job.queue == queue) => "running",
            None if self.acked.iter().any(is_wanted) => "done",
            None if self.dead_letters.iter().any(|(job, _)| is_wanted(job)) => "dead",
            None if self.awaits_flow(queue, id) => "scheduled",
            None => "unknown",
        }
    }
}

#[derive(Clone)]
struct Stored {
    id: Uuid,
    queue: String,
    /// `None` for the default partition.
    partition: Option<String>,
    timer_key: Option<String>,
    /// The name of the schedule of which the job is a run.
    schedule: Option<String>,
    /// Whether this run is dropped at its time if the one before is unfinished.
    may_be_skipped: bool,
    flow: Option<Uuid>,
    transaction_id: Option<String>,
    /// Whether `transaction_id` is a unique key that counts only when the job is due.
    awaits_key: bool,
    body: Box<RawValue>,
    headers: Option<Headers>,
    stored_at_ms: u64,
    due: Instant,
    is_started: bool,
    is_deferred: bool,
    /// Whether the event joins no batch any more, although it has not failed.
    comes_alone: bool,
    failures: u32,
    deferrals: u32,
}

const NORMAL_RANK: u8 = 1;

impl Stored {
    /// As in `queen.job_result`, only the header `x-show-payload` shows the cause.
    fn error_for_producer(&self, error: &str, cause: &CauseLine) -> String {
        let header = self.headers.as_ref().and_then(|headers| headers.get("x-show-payload"));
        if header.is_some_and(|value| value == true || value == "true") { cause.after(error) } else { error.to_owned() }
    }

    fn holds_key_of(&self, job: &Self) -> bool {
        (&self.queue, &self.partition, &self.transaction_id) == (&job.queue, &job.partition, &job.transaction_id)
            && self.transaction_id.is_some()
            && !self.awaits_key
    }

    /// Jobs with a lower rank are delivered first.
    fn rank(&self) -> u8 {
        match self.partition.as_deref() {
            name if name == Priority::Urgent.partition() => NORMAL_RANK - 1,
            name if name == Priority::Low.partition() => NORMAL_RANK + 1,
            _ => NORMAL_RANK,
        }
    }

    fn is_expired(&self, now_ms: u64) -> bool {
        let deadline = self.headers.as_ref().and_then(|headers| headers.get(DEADLINE_HEADER)?.as_str());
        let deadline = deadline.and_then(|time| time.parse::<Timestamp>().ok());
        deadline.is_some_and(|time| time.as_millisecond() <= now_ms as i64)
    }

    fn run_id(&self) -> Option<String> {
        Some(run_id(self.schedule.as_ref()?, Timestamp::from_millisecond(self.stored_at_ms as i64).ok()?))
    }

    fn envelope(&self) -> Envelope {
        let origin = Origin {
            message_id: self.id,
            queue: &self.queue,
            stored_at_ms: self.stored_at_ms,
            failures: self.failures,
            deferrals: self.deferrals,
        };
        Envelope::parse(self.body.get(), &origin).unwrap_or_else(|| Envelope::of_other(self.body.clone(), &origin))
    }
}

/// Returns the key of a message. The ids are small numbers, so they also serve as offsets.
fn message_key(message_id: Uuid, lease: Uuid) -> MessageKey {
    MessageKey { message_id, lease, offset: message_id.as_u128() as i64, ..MessageKey::default() }
}

impl Default for MemoryBackend {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryBackend {
    /// Returns a backend without jobs. Its clones share the jobs.
    pub fn new() -> Self {
        let created = (SystemTime::now(), Instant::now());
        Self(Arc::new(Shared { queues: Mutex::default(), changed: Notify::new(), created }))
    }

    /// Returns the number of jobs that a worker could take now.
    pub fn pending(&self, queue: &str) -> usize {
        let (now, mut queues) = (Instant::now(), self.lock());
        queues.admit_due(now);
        queues.waiting.iter().filter(|job| job.queue == queue && job.due <= now).count()
    }

    /// Returns the number of jobs that wait because a handler has deferred them.
    pub fn deferred(&self, queue: &str) -> usize {
        let now = Instant::now();
        self.lock().waiting.iter().filter(|job| job.queue == queue && job.is_deferred && job.due > now).count()
    }

    /// Returns the jobs that are done, each with the attempt that succeeded.
    pub fn acked(&self, queue: &str) -> Vec<Envelope> {
        self.lock().acked.iter().filter(|job| job.queue == queue).cloned().collect()
    }

    /// Returns the events that the queue's subscriber does not handle, such as those that it publishes for others.
    pub fn ignored(&self, queue: &str) -> Vec<Envelope> {
        self.lock().ignored.iter().filter(|event| event.queue == queue).cloned().collect()
    }

    /// Returns the dead letters of the queue, each with the attempt that failed last, and the reason.
    pub fn dead_letters(&self, queue: &str) -> Vec<(Envelope, String)> {
        self.lock().dead_letters.iter().filter(|(job, _)| job.queue == queue).cloned().collect()
    }

    /// Returns the jobs that workers have got, in order. A job occurs once for each attempt and each deferral.
    pub fn attempts(&self, queue: &str) -> Vec<Envelope> {
        self.lock().attempts.iter().filter(|job| job.queue == queue).cloned().collect()
    }

    /// Stores any JSON, for tests of messages that are no jobs. Returns the id of the message.
    ///
    /// # Errors
    /// Returns an error if `body` is not JSON. queen does not store such messages either.
    pub fn publish_raw(&self, queue: &str, body: &str) -> Result<Uuid, Error> {
        let body = RawValue::from_string(body.to_owned()).map_err(Error::Encode)?;
        Ok(self.add(self.new_job(queue, body, Duration::ZERO), None))
    }

    fn new_job(&self, queue: &str, body: Box<RawValue>, delay: Duration) -> Stored {
        Stored {
            id: Uuid::nil(),
            queue: queue.to_owned(),
            partition: None,
            timer_key: None,
            schedule: None,
            may_be_skipped: false,
            flow: None,
            transaction_id: None,
            awaits_key: false,
            body,
            headers: None,
            stored_at_ms: self.now_ms() + delay.as_millis() as u64,
            due: Instant::now() + delay,
            is_started: false,
            is_deferred: false,
            comes_alone: false,
            failures: 0,
            deferrals: 0,
        }
    }

    /// Returns the result of a [`Statement::Push`](crate::backend::statement::Statement::Push).
    fn store(&self, push: Push) -> String {
        let Push { queue, partition, body, headers, delay, deliver_at, timer_key, transaction_id, .. } = push;
        let until = deliver_at.map(|time| time - self.now_ms() as f64 / 1000.0);
        let delay = Duration::from_millis((delay.or(until).unwrap_or_default() * 1000.0).round() as u64);
        let partition = partition.filter(|name| name != DEFAULT_PARTITION);
        let awaits_key = timer_key.is_some() && push.unique_until.is_some();
        let (headers, job) = (Some(headers), self.new_job(&queue, body, delay));
        let job = Stored { partition, headers, timer_key, transaction_id, awaits_key, flow: push.flow, ..job };
        self.add(job, push.unique_until).to_string()
    }

    /// Stores a job, unless it is a duplicate. Returns the id of the stored job.
    fn add(&self, job: Stored, unique_until: Option<&str>) -> Uuid {
        let (now, mut queues) = (Instant::now(), self.lock());
        queues.admit_due(now);
        let is_original = |one: &&Stored| {
            !job.awaits_key && one.holds_key_of(&job) && !(one.is_started && unique_until == Some("started"))
        };
        let taken = queues.taken.values().map(|(_, job)| job);
        if let Some(original) = queues.waiting.iter().chain(taken).find(is_original) {
            let id = original.id;
            queues.add_member(job.flow, &job.queue, id);
            return id;
        }
        let is_replaced = |one: &Stored| {
            job.timer_key.is_some()
                && (&one.queue, &one.timer_key) == (&job.queue, &job.timer_key)
                && one.due > now
                && !one.is_started
        };
        let replaced = queues.waiting.iter().position(is_replaced).map(|index| queues.waiting.remove(index));
        let job = queues.enrol(job);
        if let Some(replaced) = &replaced {
            queues.hand_over(replaced, job.id);
        }
        let id = job.id;
        queues.waiting.push(job);
        drop(queues);
        self.0.changed.notify_waiters();
        id
    }

    /// Replaces the coming runs of a schedule by copies of `job`. Returns the milliseconds until the first one.
    fn schedule(&self, job: &Stored, schedule: &Schedule) -> u64 {
        let now_ms = self.now_ms();
        let is_coming =
            |one: &Stored| (&one.queue, &one.schedule) == (&job.queue, &job.schedule) && one.stored_at_ms > now_ms;
        self.lock().waiting.retain(|one| !is_coming(one));
        let times = schedule.times_after(Timestamp::from_millisecond(now_ms as i64).unwrap_or_default()).take(RUNS);
        let times: Vec<u64> = times.map(|time| time.as_millisecond().unsigned_abs()).collect();
        for &stored_at_ms in &times {
            let due = Instant::now() + Duration::from_millis(stored_at_ms.saturating_sub(now_ms));
            self.add(Stored { stored_at_ms, due, ..job.clone() }, None);
        }
        times.first().map_or(u64::from(u32::MAX), |first| first.saturating_sub(now_ms))
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        lock(&self.0.queues)
    }

    /// Returns the time in milliseconds since 1970. It stands still if tokio's clock is paused.
    fn now_ms(&self) -> u64 {
        let (time, instant) = self.0.created;
        (time.duration_since(UNIX_EPOCH).unwrap_or_default() + instant.elapsed()).as_millis() as u64
    }

    /// As [`Self::settle_one`], for all events of a batch.
    fn settle_all(&self, key: &MessageKey, settlement: &Settlement) -> bool {
        for other in key.batch().iter().skip(1) {
            self.settle_one(&message_key(other.message_id, key.lease), settlement);
        }
        self.settle_one(key, settlement)
    }

    /// Settles a job. Returns false if the worker has not taken it, or has lost it.
    fn settle_one(&self, key: &MessageKey, settlement: &Settlement) -> bool {
        let mut queues = self.lock();
        if queues.taken.get(&key.message_id).is_none_or(|(lease, _)| *lease != key.lease) {
            return false;
        }
        let now = Instant::now();
        queues.skip_runs(now);
        let Some((_, mut job)) = queues.taken.remove(&key.message_id) else { return false };
        queues.keys_of(&job.queue).note_end(&job);
        let due = |after: &Duration| now + (*after).min(MAX_PAUSE);
        let lost_result = match key.progress.result() {
            Some(Returned::Problem(problem)) if queues.needs_result(job.id) => Some(problem.clone()),
            _ => None,
        };
        match settlement.for_broker() {
            Settlement::Completed if lost_result.is_some() => {
                queues.dead_letters.push((job.envelope(), "flow_needs_result".to_owned()));
                queues.record(&job).error = lost_result;
                queues.end(&job, JobOutcome::Dead);
                queues.block_key_of(&job);
            }
            Settlement::Completed | Settlement::Committed | Settlement::CompletedByHandler(_) => {
                queues.acked.push(job.envelope());
                queues.record(&job).returned = key.progress.result().cloned();
                queues.end(&job, JobOutcome::Completed);
            }
            Settlement::Dead(death) => {
                queues.dead_letters.push((job.envelope(), death.reason.clone()));
                queues.record(&job).error = Some(job.error_for_producer(&death.reason, &death.cause));
                queues.end(&job, JobOutcome::Dead);
                queues.block_key_of(&job);
            }
            Settlement::Split { .. } => {
                queues.waiting.push(Stored { due: now, deferrals: job.deferrals + 1, comes_alone: true, ..job })
            }
            Settlement::Released { after, .. }
            | Settlement::LeftToOthers { after, .. }
            | Settlement::BatchRepeated { after, .. } => {
                queues.waiting.push(Stored { due: due(after), is_deferred: true, ..job })
            }
            Settlement::Retried { after, error, cause, .. } => {
                queues.record(&job).error = Some(job.error_for_producer(error, cause));
                job.failures += 1;
                queues.waiting.push(Stored { due: due(after), is_deferred: false, ..job });
            }
            Settlement::KeyPaused { after, .. } => {
                queues.keys_of(&job.queue).pause(&job, due(after));
                job.deferrals += 1;
                queues.waiting.push(Stored { due: due(after), is_deferred: true, ..job });
            }
            Settlement::Deferred { after, .. } => {
                job.deferrals += 1;
                queues.waiting.push(Stored { due: due(after), is_deferred: true, comes_alone: true, ..job });
            }
        }
        drop(queues);
        self.0.changed.notify_waiters();
        true
    }

    pub(super) fn has_running_jobs(&self) -> bool {
        !self.lock().taken.is_empty()
    }

    pub(super) async fn changed(&self) {
        self.0.changed.notified().await;
    }

    fn take_now(&self, queues: &mut Queues, queue: &str, slots: usize) -> Vec<Delivered> {
        let (now, now_ms) = (Instant::now(), self.now_ms());
        queues.admit_due(now);
        queues.next_id += 1;
        let lease = Uuid::from_u128(queues.next_id);
        let is_expired = |job: &mut Stored| job.queue == queue && job.due <= now && job.is_expired(now_ms);
        let expired: Vec<_> = queues.waiting.extract_if(.., is_expired).collect();
        for job in expired {
            queues.dead_letters.push((job.envelope(), "expired".to_owned()));
            queues.end(&job, JobOutcome::Expired);
            self.0.changed.notify_waiters();
        }
        let held_back = queues.held_back(now);
        let keys = queues.key_limits.entry(queue.to_owned()).or_default();
        let is_due = |job: &mut Stored| job.queue == queue && !held_back.contains(&job.id) && keys.admit(job, now);
        let slots = queues.windows.get_mut(queue).map_or(slots, |window| window.room(now).min(slots));
        queues.waiting.sort_by_key(Stored::rank);
        let taken: Vec<Stored> = queues.waiting.extract_if(.., is_due).take(slots).collect();
        if let Some(window) = queues.windows.get_mut(queue) {
            window.record(now, taken.len());
        }
        let deliver = |mut job: Stored| {
            job.is_started = true;
            self.0.changed.notify_waiters();
            let message = Delivered {
                key: MessageKey {
                    queue: job.queue.as_str().into(),
                    partition: job.partition.clone(),
                    transaction_id: job.run_id().unwrap_or_default(),
                    ..message_key(job.id, lease)
                },
                queue: job.queue.clone(),
                body: job.body.clone(),
                headers: job.headers.clone(),
                failures: job.failures,
                deferrals: job.deferrals,
                deliveries: job.failures + 1,
                stored_at_ms: job.stored_at_ms,
                now_ms,
            };
            queues.attempts.push(job.envelope());
            queues.record(&job).attempts = job.failures + 1;
            queues.taken.insert(job.id, (lease, job));
            message
        };
        taken.into_iter().map(deliver).collect()
    }
}
