//! The SQL function `due_json`, which tells the sidecar when each of its long polls may find a message.

use crate::broker::consume::next_delivery;
use crate::broker::groups::activity;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::subscription::QUEUE_MODE;
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use pgrx::pg_sys::Datum;
use queen_core::names;
use queen_core::types::{Micros, Timestamp};
use std::borrow::Cow;
use std::collections::HashMap;

/// The names of the queue, the optional consumer group and the optional partition on which a long poll waits.
type Watch<'a> = Vec<Option<Cow<'a, str>>>;

arguments! {
    pub struct DueJsonArguments<'a> {
        watches: &'a str,
    }
}

pub fn due_json(call: &Call, args: DueJsonArguments<'_>) -> Result<Datum> {
    let malformed = || {
        error(ErrorKind::InvalidArgument, "watches must be a JSON array of [queue, group] or [queue, group, partition]")
    };
    let watches: Vec<Watch> = serde_json::from_str(args.watches).map_err(|_| malformed())?;
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    // Read each queue only once, because many waiting pops name the same queue.
    let mut queues = HashMap::new();
    let mut delays = Vec::with_capacity(watches.len());
    for watch in &watches {
        let (queue_name, group, partition) = match watch.as_slice() {
            [Some(queue), group] => (queue, group, None),
            [Some(queue), group, partition] => (queue, group, partition.as_deref()),
            _ => return Err(malformed()),
        };
        let group = group.as_deref().unwrap_or(QUEUE_MODE);
        let queue = match queues.get(queue_name.as_ref()) {
            Some(known) => known,
            None => queues.entry(queue_name.as_ref()).or_insert(queue::find(&tables, tenant, queue_name)?),
        };
        if let Some(queue) = queue {
            activity::note_by_name(&tables, queue, group);
        }
        let next = match (queue, partition) {
            (Some(queue), None) => next_delivery::of_group(&tables, queue, group),
            (Some(queue), Some(partition)) => match partition::find(&tables, queue.qid, partition) {
                Some(partition) => next_delivery::of_partition(&tables, queue, &partition, group)?,
                None => None,
            },
            // If the queue does not exist, tell the sidecar to pop now, because a pop creates the queue and the group.
            (None, None) => names::check_queue(queue_name).is_ok().then(clock::now),
            (None, Some(_)) => None,
        };
        delays.push(next.map(milliseconds_until));
    }
    let delays: serde_json::Value = delays.into();
    Ok(call.value(Value::Text(&delays.to_string())))
}

/// Returns the milliseconds from now until `time`, rounded up so that the client does not pop too early.
fn milliseconds_until(time: Timestamp) -> i64 {
    time.saturating_since(clock::now()).max(Micros::ZERO).millis_rounded_up()
}
