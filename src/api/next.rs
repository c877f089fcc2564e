//! SQL procedure that completes the messages of a consumer's previous call, waits for new messages and delivers them.

use crate::api::{arguments, pop, wait};
use crate::broker::choose_partitions::Search;
use crate::broker::claim::ClaimRequest;
use crate::broker::settle;
use crate::error::{ErrorKind, Result, error};
use crate::pg::clock;
use crate::pg::datum::Value;
use crate::pg::function_arguments::{Json, arguments};
use crate::pg::function_call::Call;
use crate::pg::procedure::{self, Commits};
use crate::pg::table::Tables;
use crate::pg::waiters::{self, Waiter};
use crate::settings;
use crate::tables::queue;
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

/// Pause in milliseconds before a consumer searches again, if it has found no messages although the queue seemed to have
/// some. Without the pause, the consumer could use a whole core.
const RETRY_PAUSE_MS: i64 = 5;

thread_local! {
    /// Whether the last `next` of this session returned as many messages as its caller wanted. If `WAS_FULL` is true,
    /// the queue probably has more messages, so the next call need not wait until more arrive.
    static WAS_FULL: Cell<bool> = const { Cell::new(false) };
}

/// The arguments of a call, copied, because the first commit of the procedure may free the memory of its arguments.
struct Consumer {
    tenant: u128,
    queue: String,
    group: String,
    batch: i32,
    lease_seconds: Option<i32>,
    gather_ms: i32,
}

pub fn next(call: &Call, args: NextArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.next", "In a transaction block, call queen.ack_lease and queen.pop instead.")?;
    names::check_queue(args.queue)?;
    let consumer = Consumer {
        tenant: settings::tenant()?,
        queue: args.queue.to_owned(),
        group: arguments::group(args.consumer_group)?.to_owned(),
        batch: arguments::at_least_one(args.batch, "batch", 1)?,
        lease_seconds: args.lease_seconds.map(arguments::lease_seconds).transpose()?,
        gather_ms: gather_ms(args.gather_ms)?,
    };
    let end = clock::now() + i64::from(arguments::not_negative(args.timeout_ms, "timeout_ms", 30_000)?) * 1000;
    let mut completed = None;
    let delivered = procedure::with_commits(|commits| -> Result<_> {
        if args.lease_id.is_some() && !WAS_FULL.get() {
            consumer.gather(commits, end)?;
        }
        let mut may_have_messages = false;
        loop {
            let delivered = commits.with_snapshot(|| {
                if let Some(lease) = args.lease_id.filter(|_| completed.is_none()) {
                    completed = Some(settle::whole_lease(&Tables::default(), consumer.tenant, lease)?);
                }
                consumer.take()
            })?;
            if delivered.is_some() || clock::now() >= end {
                return Ok(delivered);
            }
            commits.commit();
            if may_have_messages {
                // Another consumer was faster, or has popped in a transaction that is still open.
                Waiter::new(&[], &consumer.group).sleep(RETRY_PAUSE_MS);
            }
            let queues = std::slice::from_ref(&consumer.queue);
            may_have_messages = !wait::until_ready(commits, consumer.tenant, queues, &consumer.group, end)?.is_empty();
            if may_have_messages {
                consumer.gather(commits, end)?;
            }
        }
    })?;
    let (lease, messages) = delivered.unwrap_or((None, "[]".to_owned()));
    Ok(call.row(&[Value::opt_uuid(lease), Value::Text(&messages), completed.map_or(Value::Null, Value::Int8)]))
}

/// Messages may gather for less than this time, in milliseconds. It is the shortest duration of a lease, because the
/// messages of the caller's last lease are completed only afterwards.
const GATHER_LIMIT_MS: i32 = 1000;

fn gather_ms(value: Option<i32>) -> Result<i32> {
    let value = arguments::not_negative(value, "gather_ms", 4)?;
    if value < GATHER_LIMIT_MS {
        return Ok(value);
    }
    let message = format!("gather_ms must be less than {GATHER_LIMIT_MS}, got {value}");
    Err(error(ErrorKind::InvalidArgument, message))
}

impl Consumer {
    /// Delivers messages of any number of partitions. Returns the lease and the messages as a JSON array, or `None` if
    /// there is no message.
    fn take(&self) -> Result<Option<(Option<u128>, String)>> {
        let tables = Tables::default();
        let request = ClaimRequest::new(self.batch, self.lease_seconds, false, None);
        let any_number_of_partitions = 0;
        let start = pop::start(None, None)?;
        let mut search = Search::new(&tables, &self.group, request, start, any_number_of_partitions, None)?;
        search.any(self.tenant, &self.queue, Interface::Sql)?;
        let delivered: i64 = search.found.iter().map(|batch| batch.last - batch.first + 1).sum();
        let is_full = delivered >= i64::from(self.batch);
        WAS_FULL.set(is_full);
        let Some(first) = search.found.first() else { return Ok(None) };
        if is_full {
            // Wake another consumer of the group, because the queue may have more messages. While this consumer was
            // waiting in `gather`, transactions that stored messages woke no other consumer.
            waiters::wake_consumer(first.partition.qid, &self.group);
        }
        Ok(Some((first.lease, pop::messages_json(&search.found)?)))
    }

    /// Lets more messages arrive until `end` at the latest, so that one pop delivers them together.
    fn gather(&self, commits: &Commits, end: i64) -> Result<()> {
        let sleep_ms = i64::from(self.gather_ms).min((end - clock::now()) / 1000);
        if self.batch > 1 && sleep_ms > 0 {
            let queue = commits.with_snapshot(|| queue::find(&Tables::default(), self.tenant, &self.queue))?;
            if let Some(queue) = queue {
                commits.commit();
                waiters::gather(queue.qid, &self.group, sleep_ms);
            }
        }
        Ok(())
    }
}
