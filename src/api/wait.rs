//! SQL procedures that wait until a consumer group may find a message in a queue, or in one of several queues.

use crate::api::arguments;
use crate::broker::consume::wait::Wait;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::clock;
use crate::pg::values::datum::Value;
use crate::settings;
use pgrx::pg_sys::Datum;
use queen_core::types::{Micros, QueueNo, Steady, TenantId};
use queen_core::{limits, names};
use std::cell::Cell;

arguments! {
    pub struct WaitArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        timeout_ms: Option<i32>,
        _ready: Option<bool>,
    }
}

arguments! {
    pub struct WaitAnyArguments<'a> {
        queues: Vec<Option<&'a str>>,
        consumer_group: Option<&'a str>,
        timeout_ms: Option<i32>,
        _ready: Option<Vec<Option<&'a str>>>,
    }
}

pub fn wait(call: &Call, args: WaitArguments<'_>) -> Result<Datum> {
    call.require_commits("queen.wait", "Call queen.wait as a statement of its own, outside a transaction block.")?;
    names::check_queue(args.queue)?;
    let ready = wait_for_any(vec![args.queue.to_owned()], args.consumer_group, args.timeout_ms)?;
    Ok(call.row(&[Value::Bool(!ready.is_empty())]))
}

pub fn wait_any(call: &Call, args: WaitAnyArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.wait_any",
        "Call queen.wait_any as a statement of its own, outside a transaction block.",
    )?;
    limits::check_name_count("queues", args.queues.len())?;
    let mut queues = Vec::new();
    for queue in args.queues {
        let queue = queue.ok_or_else(|| error(ErrorKind::InvalidArgument, "queues must not contain NULL"))?;
        names::check_queue(queue)?;
        if !queues.iter().any(|known| known == queue) {
            queues.push(queue.to_owned());
        }
    }
    if queues.is_empty() {
        return Err(error(ErrorKind::InvalidArgument, "the argument \"queues\" must name at least one queue"));
    }
    let ready = wait_for_any(queues, args.consumer_group, args.timeout_ms)?;
    Ok(call.row(&[Value::texts(&ready)]))
}

/// Waits until the group may find a message in at least one of the queues, and returns the names of these queues.
/// Returns an empty list if the group finds no message before the timeout.
fn wait_for_any(queues: Vec<String>, group: Option<&str>, timeout_ms: Option<i32>) -> Result<Vec<String>> {
    let group = arguments::group(group)?.to_owned();
    let end = end_after(timeout_ms)?;
    let wait = Wait { tenant: settings::tenant()?, queues, group, end, gather_ms: 0, client_pops: true };
    wait.require_rights()?;
    thread_local! {
    /// Tenant and queues of the last wait, and their ids. Knowing them saves one of the two checks before the sleep.
    static LAST: Cell<(TenantId, Vec<String>, Vec<QueueNo>)> = const { Cell::new((TenantId::NIL, Vec::new(), Vec::new())) };
    }
    let mut qids = Some(LAST.take())
        .filter(|(tenant, names, _)| (tenant, names) == (&wait.tenant, &wait.queues))
        .unwrap_or_default()
        .2;
    let ready = procedure::with_commits(|commits| wait.until_ready(commits, &mut qids))?;
    LAST.set((wait.tenant, wait.queues, qids));
    Ok(ready.into_iter().map(|queue| queue.name).collect())
}

/// Returns the time at which a wait ends.
pub(super) fn end_after(timeout_ms: Option<i32>) -> Result<Steady> {
    Ok(clock::steady() + Micros::from_millis(i64::from(arguments::not_negative(timeout_ms, "timeout_ms", 30_000)?)))
}
