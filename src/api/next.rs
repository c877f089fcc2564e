//! SQL procedure for a consumer's loop: acknowledges the previous batch, waits for new messages and delivers them.

use crate::api::{arguments, pop, wait};
use crate::broker::consume::choose_partitions::Search;
use crate::broker::consume::claim::ClaimRequest;
use crate::broker::settle::lease;
use crate::error::{ErrorKind, Result, error};
use crate::pg::clock;
use crate::pg::datum::Value;
use crate::pg::function_arguments::{Json, arguments};
use crate::pg::function_call::Call;
use crate::pg::procedure;
use crate::pg::table::Tables;
use crate::pg::waiters::{self, Waiter};
use crate::settings;
use crate::tables::queue::Queue;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::options::Interface;
use std::cell::Cell;

arguments! {
    pub struct NextArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        lease_id: Option<u128>,
        _messages: Option<Json<'a>>,
        _completed: Option<i64>,
        batch: Option<i32>,
        lease_seconds: Option<i32>,
        timeout_ms: Option<i32>,
        gather_ms: Option<i32>,
    }
}

/// Pause in milliseconds before a consumer searches again, if it has found no messages although the queue seemed to
/// have some. Without a pause between its pops, the consumer could use a whole CPU core.
const RETRY_PAUSE_MS: i64 = 5;

/// Time that a consumer reserves for acknowledging its messages before their lease ends, in microseconds.
const LEASE_END_MARGIN: i64 = 250_000;

/// A queue that `queen.next` has emptied, so that the following call should let messages accumulate before it pops.
struct EmptiedQueue {
    queue: Queue,
    lease_end: i64,
    /// Number of messages that the previous call of `queen.next` has delivered.
    messages: i64,
}

thread_local! {
    /// The queue that this session's last call of `queen.next` has emptied, if any.
    static EMPTIED_QUEUE: Cell<Option<EmptiedQueue>> = const { Cell::new(None) };
}

/// A copy of the arguments of `queen.next`, because the procedure's first commit may free the originals.
struct Consumer {
    tenant: u128,
    queue: String,
    group: String,
    batch: i32,
    lease_seconds: Option<i32>,
    gather_ms: i32,
    /// Whether the consumer group existed after this consumer's last pop.
    has_group: Cell<bool>,
}

pub fn next(call: &Call, args: NextArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.next", "In a transaction block, call queen.ack_lease and queen.pop instead.")?;
    names::check_queue(args.queue)?;
    let tenant = settings::tenant()?;
    let emptied = EMPTIED_QUEUE.take().filter(|last| last.queue.tenant == tenant && last.queue.name == args.queue);
    let consumer = Consumer {
        tenant,
        queue: args.queue.to_owned(),
        group: arguments::group(args.consumer_group)?.to_owned(),
        batch: arguments::at_least_one(args.batch, "batch", 1)?,
        lease_seconds: args.lease_seconds.map(arguments::lease_seconds).transpose()?,
        gather_ms: gather_ms(args.gather_ms, emptied.as_ref())?,
        has_group: Cell::new(false),
    };
    let end = clock::now() + i64::from(arguments::not_negative(args.timeout_ms, "timeout_ms", 30_000)?) * 1000;
    let mut completed = None;
    let delivered = procedure::with_commits(|commits| -> Result<_> {
        let mut to_complete = args.lease_id;
        let mut complete = |tables: &Tables| -> Result<()> {
            if let Some(lease) = to_complete.take() {
                completed = Some(lease::complete(tables, consumer.tenant, lease)?);
            }
            Ok(())
        };
        let mut qid = emptied.as_ref().map(|emptied| emptied.queue.qid);
        if let Some(emptied) = emptied.filter(|_| args.lease_id.is_some() && consumer.gathers()) {
            let qid = emptied.queue.qid;
            if waiters::another_gathers(qid, &consumer.group) {
                // Acknowledge the previous batch first, because this consumer may now sleep for a long time.
                commits.with_snapshot(|| complete(&Tables::default()))?;
                commits.commit();
                consumer.gather_after_first_message(qid, end);
            } else {
                let end = end.min(emptied.lease_end - LEASE_END_MARGIN);
                waiters::gather(qid, &consumer.group, i64::from(consumer.gather_ms), end);
            }
        }
        let mut may_have_messages = false;
        loop {
            let delivered = commits.with_snapshot(|| {
                let tables = Tables::default();
                complete(&tables)?;
                consumer.take(&tables)
            })?;
            if delivered.is_some() || clock::now() >= end {
                return Ok(delivered);
            }
            commits.commit();
            if !consumer.has_group.get() {
                // Another transaction is creating or dropping the consumer group, so retry the pop soon. A new group
                // may skip the messages that were pushed before a pop subscribes it.
                Waiter::new(&[], &consumer.group).sleep(waiters::UNREGISTERED_SLEEP_MS);
                continue;
            }
            if may_have_messages {
                // Pause, because another consumer, which may not have committed yet, popped the new messages first.
                Waiter::new(&[], &consumer.group).sleep(RETRY_PAUSE_MS);
            }
            let queues = std::slice::from_ref(&consumer.queue);
            let ready = wait::until_ready(commits, consumer.tenant, queues, qid.as_slice(), &consumer.group, end)?;
            may_have_messages = !ready.is_empty();
            qid = ready.first().map(|queue| queue.qid);
            if let Some(queue) = ready.first().filter(|queue| consumer.gathers() && !queue.needs_pop_now) {
                commits.commit();
                consumer.gather_after_first_message(queue.qid, end);
            }
        }
    })?;
    let (lease, messages) = delivered.unwrap_or((None, "[]".to_owned()));
    Ok(call.row(&[Value::opt_uuid(lease), Value::Text(&messages), completed.map_or(Value::Null, Value::Int8)]))
}

/// Exclusive upper limit for `gather_ms`, the time that a consumer waits for its batch to fill. A consumer acknowledges
/// its previous batch only after waiting for new messages to accumulate, so that wait must be shorter than any lease.
const GATHER_LIMIT_MS: i32 = 1000;

/// The default of `gather_ms`.
const DEFAULT_GATHER_MS: i32 = 4;
/// After a batch of at least this many messages, the default wait for the next batch to fill is halved, because even
/// larger batches would save little CPU time.
const LARGE_BATCH: i64 = 8;

fn gather_ms(value: Option<i32>, last_call: Option<&EmptiedQueue>) -> Result<i32> {
    let is_busy = last_call.is_some_and(|call| call.messages >= LARGE_BATCH);
    let default = if is_busy { DEFAULT_GATHER_MS / 2 } else { DEFAULT_GATHER_MS };
    let value = arguments::not_negative(value, "gather_ms", default)?;
    if value < GATHER_LIMIT_MS {
        return Ok(value);
    }
    let message = format!("gather_ms must be less than {GATHER_LIMIT_MS}, got {value}");
    Err(error(ErrorKind::InvalidArgument, message))
}

impl Consumer {
    /// Pops one batch of messages, which may come from several partitions. Returns the lease id and a JSON array of the
    /// popped messages, or `None` if there is no message.
    fn take(&self, tables: &Tables) -> Result<Option<(Option<u128>, String)>> {
        let request = ClaimRequest::new(self.batch, self.lease_seconds, false, None);
        let any_number_of_partitions = 0;
        let start = pop::start(None, None)?;
        let mut search = Search::new(tables, &self.group, request, start, any_number_of_partitions, None)?;
        search.any(self.tenant, &self.queue, Interface::Sql)?;
        self.has_group.set(search.has_group());
        let delivered: i64 = search.found.iter().map(|batch| batch.last - batch.first + 1).sum();
        let (Some(first), Some(queue)) = (search.found.first(), search.queue) else { return Ok(None) };
        // A short batch does not prove that the queue is empty: messages of an expired lease are delivered one by one,
        // and a concurrency limit also shortens batches.
        let limits = queue.options.concurrency_limits();
        let may_be_cut_short = first.attempt > 1 || limits.group > 0 || limits.partition > 0;
        if delivered >= i64::from(self.batch) || may_be_cut_short {
            // Wake another consumer of the group, because the queue may have more messages. While a consumer waits for
            // its batch to fill, pushes do not wake the rest of its group.
            waiters::wake_consumer(first.partition.qid, &self.group);
        } else {
            let seconds = self.lease_seconds.unwrap_or(queue.options.lease_time);
            let lease_end = clock::now() + i64::from(seconds) * 1_000_000;
            EMPTIED_QUEUE.set(Some(EmptiedQueue { queue, lease_end, messages: delivered }));
        }
        Ok(Some((first.lease, pop::messages_json(&search.found)?)))
    }

    /// Returns whether the consumer waits for more messages before it pops.
    fn gathers(&self) -> bool {
        self.batch > 1 && self.gather_ms > 0
    }

    /// Waits for messages to accumulate before a pop, which only one consumer of a group does at a time. Lets messages
    /// accumulate for only three quarters of the time that the consumer allows (`gather_ms`), because the oldest
    /// message has usually been waiting already.
    fn gather_after_first_message(&self, qid: i64, end: i64) {
        let has_backlog = waiters::sleep_while_another_gathers(qid, &self.group, end);
        if !has_backlog {
            waiters::gather(qid, &self.group, i64::from(self.gather_ms - self.gather_ms / 4), end);
        }
    }
}
