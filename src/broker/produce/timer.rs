//! Timers: scheduled messages, which clients push now, and which are stored in their queue later.
//!
//! A timer is a row of `queen.timer` with one scheduled message. A scheduled message stays outside its queue until it
//! is due, so a timer delays neither other messages nor retention. When a scheduled message is due, one transaction
//! appends it to the queue and deletes the timer, so a crash neither loses nor repeats the message. Background workers,
//! sidecars, `queen.wait` and `queen.run_timers` call [`fire`] to append due scheduled messages to their queues.

use crate::broker::produce::append::append;
use crate::broker::produce::cron::{self, Verdict};
use crate::broker::produce::message::{Push, TransactionPhase, UniqueUntil};
use crate::broker::produce::pending::count_duplicates;
use crate::broker::produce::pending_timers;
use crate::broker::produce::push::checked;
use crate::broker::rights;
use crate::broker::storage::encryption::{self, Opener};
use crate::broker::storage::find_message;
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::advisory_lock::{Resource, lock};
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::process::lock_timeout::{BACKGROUND_WORK, with_lock_timeout};
use crate::pg::process::subtransaction::{Failure, attempt};
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::settings;
use crate::tables::database::hold;
use crate::tables::flows::flow_wait;
use crate::tables::produce::timer::{self, NewTimer, Share, Timer};
use crate::tables::queues::queue;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition;
use queen_core::options::{Interface, QueueOptions};
use queen_core::request::{PushItem, TimerOperation};
use queen_core::scan_start::ScanStart;
use queen_core::types::{MessageId, Micros, TenantId, Timestamp};
use queen_core::{id, names};
use std::cell::Cell;
use std::time::Duration;

/// Maximum number of due scheduled messages that one transaction appends to their queues.
const MAX_BATCH: usize = 1000;
/// Maximum total payload size of the scheduled messages that one transaction appends to their queues, in bytes.
const MAX_BATCH_BYTES: i64 = 4 << 20;
/// Maximum time until the next search for scheduled messages that are due.
const MAX_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum time until the next search for due messages, if other sessions have locked all of them.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time until the next search for due messages, if another session is already appending them to their queues.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum and maximum pause before retrying a scheduled message that could not be appended. The later
/// a scheduled message is, the longer queen waits after failing to append it: a message that is 5 seconds late is
/// retried after 5 seconds. After a mere lock timeout, the pause is the shortest.
const RETRY_PAUSE: (Micros, Micros) = (Micros::from_seconds(1), Micros::from_seconds(10));

/// How far ahead SQL can schedule a message unless `queen.timer_horizon_days` is set: ten years.
const SQL_HORIZON_DAYS: i32 = 3653;

/// Each search looks this far into the past again, because the transaction of a timer may have been open.
const SEARCH_OVERLAP: Micros = Micros::from_seconds(1);

thread_local! {
    /// Where the next search for due timers starts. Only a full one finds a timer that was committed long overdue.
    static SEARCH_START: Cell<ScanStart> = Cell::default();
}

/// A scheduled message.
pub struct Scheduled {
    pub message_id: MessageId,
    pub deliver_at: Timestamp,
    /// Whether the message has replaced another scheduled message with the same key.
    pub replaced: bool,
    /// Whether the push repeats an earlier one, whose id is `message_id`, and so has changed nothing.
    pub duplicate: bool,
}

/// When a timer with a key is written, and so locked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Writing {
    Now,
    AtCommit,
}

/// Schedules a message. Clients can replace or cancel a scheduled message by its `key`, which defaults to the message
/// id. If `deliver_at` is in the past, the message is due now.
///
/// A message without a key that would be dropped as a duplicate at its time is dropped at once, so that the caller gets
/// the id of the original.
///
/// # Errors
/// Returns `TimerHorizonExceeded` if `deliver_at` is too far in the future. Also returns an error if the queue's
/// encryption key is missing, or if `key` is invalid.
pub fn schedule(
    tables: &Tables,
    push: &Push<'_>,
    key: Option<&str>,
    deliver_at: Timestamp,
    writing: Writing,
) -> Result<Scheduled> {
    if let Some(key) = key {
        names::check_timer_key(key)?;
    }
    let queue = queue::find(tables, push.tenant, &push.queue)?;
    let checked = Checked::new(queue.as_ref(), push, deliver_at)?;
    let (new, due_at) = (checked.row(push, key), checked.due_at());
    let seconds =
        queue.as_ref().map_or_else(|| QueueOptions::default().dedup_window_seconds, |q| q.options.dedup_window_seconds);
    let window = Micros::from_seconds(seconds.into());
    let duplicate = |message_id| {
        transaction::note_confirmation();
        Ok(Scheduled { message_id, deliver_at: due_at, replaced: false, duplicate: true })
    };
    if let (None, Some(transaction_id)) = (key, new.transaction_id)
        && window > Micros::ZERO
    {
        // Look at the timers first, so that one that fires meanwhile is found in its partition.
        // An old snapshot may show a timer that is cancelled, and reading it could fail a serializable transaction.
        let repeated = if transaction::old_snapshot() { None } else { timer::find_repeated(&new, window) };
        let qid = queue::find(tables, push.tenant, &push.queue)?.map(|queue| queue.qid);
        if let Some(partition) = qid.and_then(|qid| partition::find(tables, qid, &push.partition))
            && let Some(stored) = find_message::duplicate(tables, partition.pid, transaction_id, due_at - window)?
        {
            return duplicate(stored.message_id);
        }
        if let Some(message_id) = repeated {
            return duplicate(message_id);
        }
    }
    let replaced = match (key, writing) {
        (None, _) => timer::put(&new).is_some(),
        (Some(_), Writing::Now) => {
            pending_timers::write_all();
            timer::put(&new).is_some()
        }
        (Some(key), Writing::AtCommit) => {
            let exists = pending_timers::find(push.tenant, &push.queue, key).is_some()
                || timer::exists_now(tables, push.tenant, &push.queue, key);
            pending_timers::add(push, &new);
            exists
        }
    };
    transaction::wake_worker_at(due_at);
    Ok(Scheduled { message_id: new.message_id, deliver_at: due_at, replaced, duplicate: false })
}

fn check_horizon(delay: Micros, interface: Interface) -> Result<()> {
    let is_within = |days: i32| delay <= Micros::from_days(days.into());
    let mut days = settings::timer_horizon_days();
    if !is_within(days) && interface == Interface::Sql && !settings::is_timer_horizon_chosen() {
        days = SQL_HORIZON_DAYS;
    }
    if is_within(days) {
        return Ok(());
    }
    let message = format!("a message can be scheduled at most {days} days ahead (queen.timer_horizon_days)");
    Err(error(ErrorKind::TimerHorizonExceeded, message)
        .with_hint("Check the unit of the delay. A superuser can raise the setting."))
}

/// What a timer has beyond its push.
struct Checked {
    deliver_at: Timestamp,
    now: Timestamp,
    message_id: MessageId,
    sealed: Option<String>,
}

impl Checked {
    fn new(queue: Option<&Queue>, push: &Push<'_>, deliver_at: Timestamp) -> Result<Self> {
        let now = clock::now();
        let due_at = deliver_at.max(now);
        check_horizon(due_at - now, push.interface)?;
        let sealer = queue.map(|queue| encryption::sealer(&queue.name, &queue.options)).transpose()?.flatten();
        let sealed = sealer.map(|ring| ring.encrypt(push.payload.as_bytes())).transpose()?;
        let message_id = id::scheduled(id::unix_time(due_at), partition::tag(&push.partition));
        // Any time before 2000 sorts first, and may be out of PostgreSQL's range.
        Ok(Checked { deliver_at: deliver_at.max(Timestamp::START), now, message_id, sealed })
    }

    fn due_at(&self) -> Timestamp {
        self.deliver_at.max(self.now)
    }

    fn row<'a>(&'a self, push: &'a Push<'_>, key: Option<&'a str>) -> NewTimer<'a> {
        NewTimer {
            tenant: push.tenant,
            queue: &push.queue,
            key,
            partition: &push.partition,
            deliver_at: self.deliver_at,
            message_id: self.message_id,
            transaction_id: push.transaction_id.as_deref(),
            payload: self.sealed.as_deref().unwrap_or(&push.payload),
            is_encrypted: self.sealed.is_some(),
            headers: push.headers.as_deref(),
            trace_id: push.trace_id,
            producer: push.producer.as_deref(),
            interface: push.interface,
            is_unique: push.unique_until.is_some(),
            now: self.now,
        }
    }
}

/// Schedules messages that have neither a key nor a transaction id, many with one statement.
#[derive(Default)]
pub struct Unkeyed<'a> {
    timers: Vec<(Push<'a>, Checked)>,
    bytes: i64,
}

impl<'a> Unkeyed<'a> {
    /// Returns the id of the message, which is scheduled after [`Self::write`] at the latest. Has the errors of
    /// [`schedule`].
    pub fn add(&mut self, tables: &Tables, push: Push<'a>, deliver_at: Timestamp) -> Result<MessageId> {
        let checked = Checked::new(queue::find(tables, push.tenant, &push.queue)?.as_ref(), &push, deliver_at)?;
        if self.timers.len() == MAX_BATCH || self.bytes + push.payload.len() as i64 > MAX_BATCH_BYTES {
            self.write();
        }
        transaction::wake_worker_at(checked.due_at());
        let message_id = checked.message_id;
        self.bytes += push.payload.len() as i64;
        self.timers.push((push, checked));
        Ok(message_id)
    }

    pub fn write(&mut self) {
        let timers = std::mem::take(self).timers;
        match &timers.iter().map(|(push, checked)| checked.row(push, None)).collect::<Vec<_>>()[..] {
            [] => {}
            [one] => _ = timer::put(one),
            many => timer::insert_all(many),
        }
    }
}

/// The result of one operation that schedules or cancels a message.
pub struct Applied {
    pub queue: String,
    pub key: String,
    /// The scheduled message's `transaction_id` or, if the client tried to cancel a message that does not exist, the
    /// `transaction_id` in its request.
    pub transaction_id: Option<String>,
    /// The scheduled message, or `None` if the operation cancels a message.
    pub scheduled: Option<Scheduled>,
    /// Whether the operation has replaced or cancelled an existing scheduled message.
    pub existed: bool,
}

/// Schedules and cancels messages. Returns one result for each element of `operations`, in the same order.
///
/// # Errors
/// Returns `TimersBadRequest` if an operation is invalid, and passes on the other errors of [`schedule`].
pub fn apply(
    tables: &Tables,
    tenant: TenantId,
    operations: Vec<TimerOperation<'_>>,
    producer: Option<&str>,
    interface: Interface,
) -> Result<Vec<Applied>> {
    let mut operations: Vec<_> = operations.into_iter().enumerate().collect();
    // Sort the operations by queue and timer key, because all transactions must lock timers in the same order to avoid
    // deadlocks.
    operations.sort_unstable_by(|(_, a), (_, b)| (&a.queue, &a.key).cmp(&(&b.queue, &b.key)));
    let mut results = Vec::with_capacity(operations.len());
    for (position, operation) in operations {
        let applied = apply_one(tables, tenant, operation, producer, interface).map_err(|mut e| {
            if e.kind.http_status() == 400 {
                e.kind = ErrorKind::TimersBadRequest;
            }
            e.message = format!("timer operation {position}: {}", e.message);
            e
        })?;
        results.push((position, applied));
    }
    results.sort_unstable_by_key(|(position, _)| *position);
    Ok(results.into_iter().map(|(_, applied)| applied).collect())
}

fn apply_one(
    tables: &Tables,
    tenant: TenantId,
    operation: TimerOperation<'_>,
    producer: Option<&str>,
    interface: Interface,
) -> Result<Applied> {
    let TimerOperation { queue, key, transaction_id, message } = operation;
    let mut applied = Applied {
        queue: queue.to_string(),
        key: key.to_string(),
        transaction_id: transaction_id.as_deref().map(str::to_owned),
        scheduled: None,
        existed: false,
    };
    match message {
        Some(message) => {
            let item = PushItem {
                transaction_id,
                producer: producer.map(Into::into),
                ..PushItem::new(queue, message.partition, &message.payload)
            };
            let push = checked(tables, tenant, item, interface)?;
            let deliver_at = clock::now().saturating_add(message.delay);
            let scheduled = schedule(tables, &push, Some(&key), deliver_at, Writing::Now)?;
            applied.existed = scheduled.replaced;
            applied.scheduled = Some(scheduled);
        }
        None => {
            names::check_queue(&queue)?;
            rights::require_push(&queue)?;
            names::check_timer_key(&key)?;
            if let Some(transaction_id) = &transaction_id {
                names::check_transaction_id(transaction_id)?;
            }
            if let Some(of_timer) = cancel(tenant, &queue, &key, None) {
                applied.existed = true;
                applied.transaction_id = Some(of_timer);
            }
        }
    }
    Ok(applied)
}

/// Cancels the timer with this key, like [`timer::delete`], even if it is not written yet.
pub fn cancel(tenant: TenantId, queue: &str, key: &str, only: Option<&str>) -> Option<String> {
    pending_timers::write_for_key(tenant, queue, key);
    timer::delete(tenant, queue, key, only)
}

/// Returns the timer with this key, even if it is not written yet.
pub fn find(tenant: TenantId, queue: &str, key: &str) -> Option<Timer> {
    pending_timers::find(tenant, queue, key).or_else(|| timer::find(tenant, queue, key))
}

/// Appends a batch of due scheduled messages to their queues, in the caller's transaction. If `tenant` is `None`,
/// handles the timers of all tenants. Returns how long the caller should wait before the next call, which is zero if
/// more messages may be due now.
///
/// Only one session at a time appends scheduled messages, so that each partition gets its messages in the order of
/// their due times. Tenants get equal shares of each batch, and so do a tenant's queues, so that a backlog delays no
/// one else.
pub fn fire(tenant: Option<TenantId>) -> Duration {
    if !settings::fire_timers() {
        return MAX_INTERVAL;
    }
    if !lock(Resource::Timers, IfLocked::Skip) {
        return BUSY_INTERVAL;
    }
    let now = clock::now();
    let search = SEARCH_START.get().begin(now);
    let from = search.from;
    let demand = timer::demand(tenant, from, now);
    let earliest = demand.iter().filter_map(|tenant| tenant.due).fold(now - SEARCH_OVERLAP, Timestamp::min);
    SEARCH_START.set(search.end(earliest, clock::now()));

    let due = demand.iter().filter(|tenant| tenant.due.is_some()).map(|tenant| tenant.tenant);
    let due: Vec<TenantId> = due.take(MAX_BATCH).collect();
    if !due.is_empty() {
        if hold::begin_work().is_err() {
            return hold::RETRY_INTERVAL;
        }
        let tenants = due.len() as i64;
        let mut shares = Vec::new();
        for &tenant in &due {
            let queues = timer::due_queues(tenant, from, now, MAX_BATCH as i64 / tenants);
            let parts = tenants * queues.len() as i64;
            shares.extend(queues.into_iter().map(|queue| Share { tenant, queue, parts }));
        }
        let timers = timer::lock_due(&shares, from, now, MAX_BATCH as i64, MAX_BATCH_BYTES);
        if !timers.is_empty() {
            store_or_postpone(&timers);
            return Duration::ZERO;
        }
    }
    let mut next = demand.iter().filter_map(|tenant| tenant.next).min().unwrap_or(Timestamp::MAX);
    if !search.is_full() {
        next = next.min(search.full_scan_at);
    }
    let longest = if due.is_empty() { MAX_INTERVAL } else { RETRY_INTERVAL };
    (next - now).to_duration().min(longest)
}

/// Appends the messages of `timers`, which must be sorted by target partition, to their queues. If the batch of timers
/// fails, retries each partition separately, so that a locked or damaged partition does not delay the others. If one
/// scheduled message cannot be appended, postpones all of the batch's timers for the same partition.
fn store_or_postpone(timers: &[Timer]) {
    let Err(problem) = store(timers) else { return };
    let mut partitions = timers.chunk_by(|a, b| a.destination() == b.destination()).peekable();
    let Some(first) = partitions.next() else { return };
    if partitions.peek().is_some() {
        store_or_postpone(first);
        partitions.for_each(store_or_postpone);
        return;
    }
    let now = clock::now();
    let late_by = if problem == timer::LOCKED { Micros::ZERO } else { now - first[0].deliver_at };
    let pause = late_by.clamp(RETRY_PAUSE.0, RETRY_PAUSE.1);
    timer::postpone_locked(timers, now + pause, &names::clean_error_text(&problem));
}

/// Appends the messages of `timers` to their queues, and deletes the timers or, for schedules, sets the next time. Or
/// changes nothing, and returns an error text.
fn store(timers: &[Timer]) -> std::result::Result<(), String> {
    let stored = attempt(|| {
        let opener = Opener::new();
        let (mut pushes, mut finished, mut repeating) = (Vec::new(), Vec::new(), Vec::new());
        for timer in timers.iter().filter(|timer| !timer.is_held_back) {
            match cron::judge(timer) {
                Verdict::Store => {
                    finished.push(timer);
                    pushes.push(as_push(timer, &opener)?);
                }
                Verdict::Repeat(run) => {
                    let transaction_id = Some(run.transaction_id.clone().into());
                    repeating.push((run, pushes.len()));
                    pushes.push(Push { transaction_id, ..as_push(timer, &opener)? });
                }
                Verdict::Skip(run) => cron::skip(*run),
                Verdict::Drop => finished.push(timer),
                Verdict::Defer(due_at, problem) => timer::defer_locked(timer, due_at, &problem),
            }
        }
        let tables = Tables::default();
        let results = with_lock_timeout(BACKGROUND_WORK, || append(&tables, &pushes, TransactionPhase::Running))?;
        count_duplicates(&tables, &pushes, &results)?;
        for same in finished.chunk_by(|a, b| (a.tenant, &a.queue) == (b.tenant, &b.queue)) {
            flow_wait::wake_for(same[0].tenant, &same[0].queue, same.iter().map(|timer| timer.message_id));
        }
        timer::delete_locked(finished);
        for (run, n) in repeating {
            cron::advance(&tables, *run, &pushes[n], results[n].message_id)?;
        }
        Ok::<_, crate::error::Error>(())
    });
    stored.map_err(|failure| match failure {
        Failure::Raised { sqlstate, .. } if sqlstate == "55P03" => timer::LOCKED.to_owned(),
        other => other.into_message(),
    })
}

/// Returns the payload of the timer with this key. Without its encryption key, it stays encrypted.
pub fn plain_payload(tables: &Tables, tenant: TenantId, queue: &str, key: &str) -> Option<String> {
    let (payload, is_encrypted) = match pending_timers::find(tenant, queue, key) {
        Some(timer) => (timer.payload, timer.is_encrypted),
        None => timer::payload_now(tables, tenant, queue, key)?,
    };
    Some(Opener::new().open_for_list(payload.as_bytes(), is_encrypted).0.into_owned())
}

/// Appends the message with this id now, if a prepared transaction has put it off.
pub fn store_if_put_off(tables: &Tables, tenant: TenantId, queue: &str, message_id: MessageId) -> Result<()> {
    let Some(timer) = timer::take_put_off(tenant, queue, message_id) else { return Ok(()) };
    let pushes = [as_push(&timer, &Opener::new())?];
    count_duplicates(tables, &pushes, &append(tables, &pushes, TransactionPhase::Running)?)
}

fn as_push<'a>(timer: &'a Timer, opener: &Opener) -> Result<Push<'a>> {
    let mut push = Push {
        transaction_id: timer.transaction_id.as_deref().map(Into::into),
        trace_id: timer.trace_id,
        headers: timer.headers.as_deref().map(Into::into),
        producer: timer.producer.as_deref().map(Into::into),
        id: Some(timer.message_id),
        interface: timer.interface,
        unique_until: timer.is_unique.then_some(UniqueUntil::Due),
        ..Push::new(timer.tenant, &*timer.queue, &*timer.partition, &timer.payload)
    };
    if timer.is_encrypted {
        let (payload, is_still_encrypted) = opener.open(timer.payload.as_bytes(), true)?;
        if is_still_encrypted {
            if let Some(queue) = queue::find(&Tables::default(), timer.tenant, &timer.queue)? {
                encryption::note_missing_key(queue.qid);
            }
            return Err(error(
                ErrorKind::EncryptionUnavailable,
                "the message is encrypted with a key that is not configured",
            ));
        }
        push.payload = payload.into_owned().into();
    }
    Ok(push)
}
