//! Finds the messages that a group runs or retries, in one shape for ordered and parallel partitions.

use crate::broker::position::Consumer;
use crate::broker::position::progress::Progress;
use crate::pg::clock;
use crate::tables::delivery::Delivery;
use crate::tables::segment;
use queen_core::id;

/// Neighbouring messages with the same state.
pub struct Received {
    pub delivery: Delivery,
    /// When the lease began, or `None` if the messages wait for a retry.
    pub running_since: Option<i64>,
}

pub fn of(consumer: &Consumer<'_>) -> Vec<Received> {
    let now = clock::now();
    let Progress { mut unsettled, ordered, .. } = consumer.progress(now);
    if unsettled.is_empty() {
        return Vec::new();
    }
    let first = segment::trimmed(consumer.tables, consumer.partition.pid) + 1;
    let failing = ordered.as_ref().map(|cursor| cursor.failing_offset(consumer.group.conflation));
    if let Some(offset) = failing.filter(|_| consumer.group.conflation) {
        // The messages before it are never delivered.
        unsettled = vec![Delivery { first: offset, last: offset, ..unsettled[0] }];
    }
    let received = |mut delivery: Delivery| {
        let lease = delivery.lease.filter(|_| delivery.is_leased(now));
        if let (None, Some(cursor)) = (lease, &ordered) {
            // The later messages only wait behind the first one.
            (Some(delivery.first) == failing).then_some(())?;
            delivery.due_at = cursor.hinted_at().or(cursor.failing_since)?;
        }
        // Without any of these, a consumer has only released the messages, or a cancel has listed them.
        let has_started = delivery.attempts > 0 || delivery.deferrals > 0 || delivery.due_at > now;
        delivery.first = delivery.first.max(first);
        let running_since = lease.and_then(id::unix_micros).map(clock::from_unix);
        (has_started && delivery.first <= delivery.last).then_some(Received { delivery, running_since })
    };
    unsettled.into_iter().filter_map(received).collect()
}
