//! Tells a subscriber with a new type how many stored events of that type its group has ignored already.

use crate::broker::inspect::browse::{self, MessageFilter};
use crate::broker::storage::encryption::Opener;
use crate::error::Result;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::groups::{event_type, ignored_event};
use crate::tables::queues::queue::{self, Queue};
use queen_core::events::{ALL_TYPES, Route, Subscriber, type_of};
use queen_core::names::{MAX_SHOWN_CHARS, cut};
use queen_core::types::{TenantId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// A declaration reads at most so many of the queue's newest events, and so many bytes of their payloads.
const MAX_EVENTS: usize = 5000;
const MAX_BYTES: usize = 16 << 20;

/// Returns a note for each new type that has such events. Call it before the declaration, which locks the group and
/// changes its types.
pub fn notes(
    tables: &Tables,
    tenant: TenantId,
    queue: &str,
    group: &str,
    subscriber: &Subscriber,
) -> Result<Vec<String>> {
    let Some(queue) = queue::find(tables, tenant, queue)? else { return Ok(Vec::new()) };
    let group = subscription::find(tables, queue.qid, group);
    Ok(group.map(|group| of_group(tables, &queue, &group, subscriber)).unwrap_or_default())
}

/// The notes name only the subscriber's own types, because any other is a part of a payload.
fn of_group(tables: &Tables, queue: &Queue, group: &Subscription, subscriber: &Subscriber) -> Vec<String> {
    let gid = group.gid;
    let (handled, ignored) = (event_type::of_group(tables, gid), group.own_options().ignored_types);
    let was_ignored = |name: &str| ignored.contains(name) || !(handled.contains(name) || handled.contains(ALL_TYPES));
    let no_types = BTreeSet::new();
    let is_new = |name: &str| was_ignored(name) && subscriber.route(Some(name), &no_types) != Route::Pass;
    if !subscriber.types().chain(&ignored).any(|name| is_new(name)) || !ignored_event::has_any(tables, gid) {
        return Vec::new();
    }
    let has_handler = |name: &str| subscriber.expects(name, &no_types);
    let opener = Opener::new();
    let mut missed = BTreeMap::<String, usize>::new();
    let mut events = 0;
    let mut bytes = 0;
    let mut is_complete = true;
    let read = browse::newest_first(tables, queue.tenant, &newest_of(queue), |message| {
        if events == MAX_EVENTS || bytes >= MAX_BYTES {
            is_complete = false;
            return ControlFlow::Break(());
        }
        events += 1;
        bytes += message.frame.payload.len();
        if ignored_event::contains(tables, (gid, message.partition.pid), message.offset) {
            let (payload, _) = opener.open_for_list(message.frame.payload, message.frame.encrypted);
            let headers = message.frame.headers.and_then(|raw| str::from_utf8(raw).ok());
            if let Some(name) = type_of(&payload, headers, &subscriber.type_at).filter(|name| is_new(name)) {
                *missed.entry(if has_handler(&name) { name } else { ALL_TYPES.to_owned() }).or_default() += 1;
            }
        }
        ControlFlow::Continue(())
    });
    // A damaged segment must not keep the subscriber from starting.
    let among = if is_complete && read.is_ok() { String::new() } else { format!(" among the queue's newest {events}") };
    let note = |(name, count): (String, usize)| {
        format!(
            "the group has already ignored {count} stored {} of its new type {:?}{among}; a queen.seek back delivers \
             ignored events, but after newer ones, and repeats all others unless their handlers use once; if the order \
             matters, rebuild into a new table",
            if count == 1 { "event" } else { "events" },
            cut(&name, MAX_SHOWN_CHARS)
        )
    };
    missed.into_iter().map(note).collect()
}

fn newest_of(queue: &Queue) -> MessageFilter<'_> {
    MessageFilter {
        queue: Some(&queue.name),
        partition: None,
        partition_ids: None,
        from: Timestamp::MIN,
        to: Timestamp::MAX,
        after: None,
        status: None,
        skip: 0,
        max_rows: MAX_EVENTS + 1,
    }
}
