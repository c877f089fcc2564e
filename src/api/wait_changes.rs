//! SQL procedure that waits until a commit has changed any queue.

use crate::api::arguments;
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::shared::change_log::{Changes, LogOffset};
use crate::pg::values::datum::Value;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::id;
use queen_core::types::{Micros, QueueNo};

/// Maximum number of changed queues that one call of `queen.wait_changes` returns.
const MAX_QUEUES: usize = 1000;

arguments! {
    pub struct WaitChangesArguments<'a> {
        since: Option<&'a str>,
        timeout_ms: Option<i32>,
        _changes: Option<&'a str>,
    }
}

pub fn wait_changes(call: &Call, args: WaitChangesArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.wait_changes",
        "Call queen.wait_changes as a statement of its own, outside a transaction block.",
    )?;
    let timeout = arguments::not_negative(args.timeout_ms, "timeout_ms", 30_000)?;
    let end = clock::steady() + Micros::from_millis(i64::from(timeout));
    let Some(mut position) = args.since.and_then(LogOffset::parse) else {
        return Ok(respond(call, &LogOffset::end(), None));
    };
    let queues = procedure::with_commits(|commits| {
        loop {
            match position.read(MAX_QUEUES) {
                Changes::AnyQueue => return None,
                Changes::Queues(qids) if !qids.is_empty() => return commits.with_snapshot(|| queues_as_json(&qids)),
                Changes::Queues(_) => {}
            }
            let left_ms = clock::millis_until(end);
            if left_ms > 0 {
                commits.commit();
                position.sleep(left_ms);
            }
            // Without shared memory, there is no log of changed queues, so the client must check all queues.
            if position.is_without_changes() {
                return None;
            }
            if left_ms <= 0 {
                return Some(String::new());
            }
        }
    });
    Ok(respond(call, &position, queues.as_deref()))
}

/// Returns the changed queues, and the position in the log of queue changes at which the client's next call continues.
/// If `queues` is `None`, any queue may have changed.
fn respond(call: &Call, position: &LogOffset, queues: Option<&str>) -> Datum {
    let changes = match queues {
        Some(queues) => format!("\"queues\":[{queues}]"),
        None => "\"all\":true".to_owned(),
    };
    call.row(&[Value::Text(&format!("{{\"position\":\"{}\",{changes}}}", position.text()))])
}

/// Returns the tenants and names of the queues with these ids, as elements of a JSON array. Returns `None` instead of
/// the names if one of the queues was dropped, because clients that wait for a dropped queue must pop again to recreate
/// the queue.
fn queues_as_json(qids: &[QueueNo]) -> Option<String> {
    let tables = Tables::default();
    let mut elements = Vec::with_capacity(qids.len());
    for &qid in qids {
        let (tenant, name) = queue::name_of(&tables, qid)?;
        elements.push(serde_json::json!({"tenant": id::format(tenant), "queue": name}).to_string());
    }
    Some(elements.join(","))
}
