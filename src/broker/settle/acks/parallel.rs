//! Applies acknowledgments, releases leases and renews leases in parallel partitions, whose messages several consumers
//! of a group can process at the same time. Because consumers finish in any order, an acknowledgment applies only to
//! the message that it names, not to the messages before it. Each row of the table `delivery` stands for consecutive
//! messages that a consumer group has received together.

use super::{Ack, Consumer, Span, failure_report, refused, span_segments};
use crate::broker::consume::delivery_hints;
use crate::broker::dead_letters::file::{self, Failure, compiled};
use crate::broker::inspect::find_message;
use crate::error::Result;
use crate::pg::row::{IfLocked, Lock};
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::tables::delivery::{self, Delivery};
use crate::tables::segment::Stored;
use crate::tables::{parallel_cursor, partition, queue, subscription};
use queen_core::ack::{ALREADY_COMMITTED, AckResult, FailurePolicy, INVALID_LEASE, Status, UNRESOLVABLE};
use queen_core::parallel::{Verdict, judge, without};
use queen_core::retry::RetryTiming;
use std::collections::{BTreeMap, BTreeSet};

/// Applies a batch of acknowledgments that all carry the lease id `lease`, or that all carry no lease id.
pub(super) fn acks(consumer: &Consumer<'_>, lease: Option<u128>, acks: &[Ack<'_>]) -> Result<Vec<AckResult>> {
    loop {
        // Retry if another transaction changed a `delivery` row of the acknowledged messages before it was locked.
        if let Some(results) = try_acks(consumer, lease, acks)? {
            return Ok(results);
        }
    }
}

fn try_acks(consumer: &Consumer<'_>, lease: Option<u128>, acks: &[Ack<'_>]) -> Result<Option<Vec<AckResult>>> {
    let Consumer { tables, partition, group, .. } = *consumer;
    let now = clock::now();
    let leased = leased(tables, group.gid, partition.pid, lease, now);
    if lease.is_some() && leased.is_empty() {
        return Ok(Some(vec![refused(INVALID_LEASE); acks.len()]));
    }
    let stored = stored(tables, &leased)?;
    let spans = spans(&leased, &stored, acks.len())?;
    // Maps the offset of each acknowledged message to its index in `acks`, with one map per `delivery` row.
    let mut acked: Vec<BTreeMap<i64, usize>> = vec![BTreeMap::new(); leased.len()];
    let mut places = Vec::with_capacity(acks.len());
    for (n, ack) in acks.iter().enumerate() {
        let place = find(&spans, ack.transaction_id)?;
        // Ignore a nack that has no lease id, because the message may now be leased to another consumer.
        if let Some((at, offset)) = place
            && (lease.is_some() || ack.status == Status::Completed)
        {
            let counts = acked[at].entry(offset).or_insert(n);
            if acks[*counts].status.is_better_than(ack.status) {
                *counts = n;
            }
        }
        places.push(place);
    }
    for (delivery, acked) in leased.iter().zip(&acked) {
        if !acked.is_empty() && delivery::lock(tables, delivery, IfLocked::Wait) != Lock::Held {
            return Ok(None);
        }
    }
    let mut verdicts = BTreeMap::new();
    let mut is_released = true;
    for ((delivery, acked), span) in leased.iter().zip(&acked).zip(&spans) {
        if acked.is_empty() {
            is_released = false;
            continue;
        }
        delivery::delete(tables, delivery);
        for (&offset, &n) in acked {
            verdicts.insert(offset, consumer.settle_one(delivery, offset, &acks[n], span, now)?);
        }
        let offsets: BTreeSet<i64> = acked.keys().copied().collect();
        for (first, last) in without(delivery.first, delivery.last, &offsets) {
            delivery::insert(tables, &Delivery { first, last, ..delivery.clone() });
            is_released = false;
        }
    }
    if !verdicts.is_empty() {
        transaction::require_durable();
        consumer.wake_others();
    }
    let result = |(ack, place): (&Ack<'_>, Option<(usize, i64)>)| match place.map(|(_, offset)| verdicts.get(&offset)) {
        Some(Some(verdict)) => Ok(AckResult {
            success: true,
            lease_released: is_released,
            dlq: *verdict == Verdict::DeadLetter,
            dropped: *verdict == Verdict::Dropped,
            settled: i64::from(matches!(verdict, Verdict::Completed | Verdict::DeadLetter | Verdict::Dropped)),
            ..AckResult::default()
        }),
        Some(None) => Ok(refused(INVALID_LEASE)),
        None => consumer.result_of_other(ack),
    };
    acks.iter().zip(places).map(result).collect::<Result<Vec<_>>>().map(Some)
}

/// Returns the `delivery` rows of the messages that a consumer group has leased in a partition, ignoring expired
/// leases. If a lease id is given, returns only the `delivery` rows of that lease's messages.
fn leased(tables: &Tables, gid: i64, pid: i64, lease: Option<u128>, now: i64) -> Vec<Delivery> {
    let mut leased = match lease {
        Some(lease) => delivery::of_lease(tables, lease),
        None => delivery::of_partition(tables, gid, pid),
    };
    leased.retain(|delivery| (delivery.gid, delivery.pid) == (gid, pid) && delivery.is_leased(now));
    leased
}

/// Locks the `delivery` rows of the acknowledged messages, so that the caller can apply the acknowledgments in any
/// order without a deadlock. If `lease` is `None`, searches all leases that the consumer group has in the partition.
pub fn lock_acknowledged(tables: &Tables, gid: i64, pid: i64, lease: Option<u128>, acks: &[Ack<'_>]) -> Result<()> {
    loop {
        let leased = leased(tables, gid, pid, lease, clock::now());
        let stored = stored(tables, &leased)?;
        let spans = spans(&leased, &stored, acks.len())?;
        let mut acknowledged = BTreeSet::new();
        for ack in acks {
            acknowledged.extend(find(&spans, ack.transaction_id)?.map(|(at, _)| at));
        }
        if acknowledged.into_iter().all(|at| delivery::lock(tables, &leased[at], IfLocked::Wait) == Lock::Held) {
            return Ok(());
        }
    }
}

/// Reads the stored messages for each offset range in `deliveries`.
fn stored(tables: &Tables, deliveries: &[Delivery]) -> Result<Vec<Vec<Stored>>> {
    deliveries.iter().map(|one| span_segments(tables, one.pid, one.first - 1, one.last)).collect()
}

fn spans<'s>(deliveries: &[Delivery], stored: &'s [Vec<Stored>], ids: usize) -> Result<Vec<Span<'s>>> {
    deliveries.iter().zip(stored).map(|(one, stored)| Span::new(stored, one.first - 1, one.last, ids)).collect()
}

/// Searches the message ranges `spans` for the message that its producer has named `transaction_id`, and returns the
/// index of its range and its offset in the partition.
fn find(spans: &[Span<'_>], transaction_id: &str) -> Result<Option<(usize, i64)>> {
    for (at, span) in spans.iter().enumerate() {
        if let Some(offset) = span.find(transaction_id)? {
            return Ok(Some((at, offset)));
        }
    }
    Ok(None)
}

impl Consumer<'_> {
    /// Applies the acknowledgment of one message. The caller must remove the acknowledged message from its `delivery`
    /// row, and keep the row's unacknowledged messages.
    fn settle_one(
        &self,
        delivery: &Delivery,
        offset: i64,
        ack: &Ack<'_>,
        span: &Span<'_>,
        now: i64,
    ) -> Result<Verdict> {
        let options = &self.queue.options;
        let timing = RetryTiming::of(options);
        let policy = FailurePolicy {
            retry_limit: if timing.is_out_of_time(delivery.failing_since, now) { 0 } else { options.retry_limit },
            dead_letter: options.dead_letter_enabled(),
            conflating: false,
        };
        let rules = compiled(options);
        let status = ack.effective_status(rules.as_ref().map(|compiled| &compiled.0));
        let verdict = judge(status, delivery.failures, ack.delay.is_some(), &policy);
        let failing_since = delivery.failing_since.unwrap_or(now);
        let delayed = ack.delay.map(|delay| now.saturating_add(delay));
        let again = Delivery { first: offset, last: offset, lease: None, ..delivery.clone() };
        match verdict {
            Verdict::Completed | Verdict::Dropped => {}
            Verdict::Deferred => {
                // The consumer has postponed the message, so do not count this attempt towards the queue's limit
                // `maxDeliveries`, which is meant for messages that crash their consumers.
                let (deferrals, attempts) = (delivery.deferrals.saturating_add(1), delivery.attempts.saturating_sub(1));
                self.deliver_again(&Delivery { due_at: delayed.unwrap_or(now), deferrals, attempts, ..again });
            }
            Verdict::Retried => {
                let failures = delivery.failures.saturating_add(1);
                let due_at = delayed.or_else(|| self.pause(&timing, failures, now)).unwrap_or(now);
                self.deliver_again(&Delivery { due_at, failures, failing_since: Some(failing_since), ..again });
            }
            Verdict::DeadLetter => {
                let is_final = matches!(status, Status::DeadLetter | Status::NonRetryable);
                let reported = failure_report(Some(ack), ack.error, is_final);
                let failure = Failure {
                    offset,
                    text: reported.text.into(),
                    reason: reported.reason.into(),
                    class: reported.class,
                    code: reported.code,
                    retries: delivery.failures,
                    attempts: delivery.attempts,
                    first_failed_at: failing_since,
                    now,
                };
                file::file(self.tables, self.queue, self.partition, self.group, &failure, span.message(offset)?)?;
            }
        }
        Ok(verdict)
    }

    /// Wakes the queue's waiting consumers if it has a concurrency limit, because there may be free capacity now.
    fn wake_others(&self) {
        if self.queue.options.concurrency > 0 || self.queue.options.partition_concurrency > 0 {
            transaction::wake_consumers(self.queue.qid);
        }
    }

    fn deliver_again(&self, delivery: &Delivery) {
        delivery::insert(self.tables, delivery);
        if self.group.registered {
            delivery_hints::add_for_returned(self.tables, delivery.gid, delivery.pid, delivery.due_at);
        }
        // Wake waiting consumers even if the redelivery is due later, so that they can shorten their sleep.
        transaction::wake_consumers(self.queue.qid);
    }

    /// Decides how to answer a consumer that acknowledges a message which it has not leased.
    fn result_of_other(&self, ack: &Ack<'_>) -> Result<AckResult> {
        let (gid, pid) = (self.group.gid, self.partition.pid);
        let received = parallel_cursor::newest(self.tables, gid, pid).map_or(-1, |newest| newest.received.upto);
        let found = find_message::find(self.tables, pid, ack.transaction_id)?;
        let unsettled = delivery::of_partition(self.tables, gid, pid);
        let is_settled =
            |offset: i64| offset <= received && !unsettled.iter().any(|one| (one.first..=one.last).contains(&offset));
        Ok(match found.iter().any(|found| is_settled(found.offset)) {
            true if ack.status == Status::Completed => AckResult { success: true, noop: true, ..AckResult::default() },
            true => refused(ALREADY_COMMITTED),
            false => refused(UNRESOLVABLE),
        })
    }
}

/// Locks a lease's rows in the table `delivery`, calls `change` with each of them, and returns them. Skips `delivery`
/// rows that belong to another tenant or whose lease has expired. With [`IfLocked::Skip`], a row that another
/// transaction has locked is returned without being passed to the callback `change`, unless that transaction has popped
/// the row's messages again.
fn change_lease(
    tables: &Tables,
    tenant: u128,
    lease: u128,
    if_locked: IfLocked,
    mut change: impl FnMut(&mut Delivery, &Consumer<'_>) -> Result<()>,
) -> Result<Vec<Delivery>> {
    let mut changed: Vec<Delivery> = Vec::new();
    loop {
        let mut is_complete = true;
        for mut delivery in delivery::of_lease(tables, lease) {
            let is_known = changed.iter().any(|one| (one.pid, one.first) == (delivery.pid, delivery.first));
            let is_leased = delivery.is_leased(clock::now());
            if is_known || (!is_leased && if_locked == IfLocked::Wait) {
                continue;
            }
            let Some(partition) = partition::by_pid(tables, delivery.pid) else { continue };
            let Some(queue) = queue::by_qid(tables, partition.qid)?.filter(|q| q.tenant == tenant) else { continue };
            let Some(group) = subscription::by_gid(tables, delivery.gid) else { continue };
            match delivery::lock(tables, &delivery, if_locked) {
                Lock::Held if !is_leased => continue,
                Lock::Held => {
                    let consumer = Consumer { tables, queue: &queue, partition: &partition, group: &group };
                    change(&mut delivery, &consumer)?;
                }
                Lock::Busy if !is_leased && delivery::is_leased_again(tables, &delivery) => continue,
                Lock::Busy => {}
                Lock::Gone => {
                    // Another transaction has replaced or deleted this `delivery` row, so start again with the lease's
                    // current rows, which must be locked in a fixed order.
                    is_complete = false;
                    break;
                }
            }
            changed.push(delivery);
        }
        if is_complete {
            return Ok(changed);
        }
    }
}

pub(super) fn complete_lease(tables: &Tables, tenant: u128, lease: u128) -> Result<i64> {
    let completed = change_lease(tables, tenant, lease, IfLocked::Wait, |delivery, consumer| {
        delivery::delete(tables, delivery);
        consumer.wake_others();
        transaction::require_durable();
        Ok(())
    })?;
    Ok(completed.iter().map(Delivery::messages).sum())
}

/// Removes one message from its row in the table `delivery`, so that the consumer group does not get it again. Waits
/// for the lock on the `delivery` row, and returns `false` if another transaction has changed or deleted the row.
pub fn complete_one(tables: &Tables, delivery: &Delivery, offset: i64) -> bool {
    if delivery::lock(tables, delivery, IfLocked::Wait) != Lock::Held {
        return false;
    }
    delivery::delete(tables, delivery);
    for (first, last) in without(delivery.first, delivery.last, &BTreeSet::from([offset])) {
        delivery::insert(tables, &Delivery { first, last, ..delivery.clone() });
    }
    true
}

/// Ends a lease, so that its messages can be delivered again. Returns how many partitions the lease covered.
pub fn release_lease(tables: &Tables, tenant: u128, lease: u128) -> Result<i64> {
    let released = change_lease(tables, tenant, lease, IfLocked::Wait, |delivery, consumer| {
        let now = clock::now();
        delivery::delete(tables, delivery);
        consumer.deliver_again(&Delivery { lease: None, due_at: now, ..delivery.clone() });
        transaction::require_durable();
        Ok(())
    })?;
    Ok(partitions(&released))
}

/// Extends a lease until at least the time `end`, and returns the lease's rows in the table `delivery`. Does not wait
/// for transactions that are acknowledging messages of the lease, because they may stay open for a long time. No other
/// consumer gets a message while a transaction that acknowledges the message is open.
pub fn renew_lease(tables: &Tables, tenant: u128, lease: u128, end: i64) -> Result<Vec<Delivery>> {
    change_lease(tables, tenant, lease, IfLocked::Skip, |delivery, consumer| {
        if end > delivery.due_at {
            delivery::delete(tables, delivery);
            delivery.due_at = end;
            delivery::insert(tables, delivery);
            if consumer.group.registered {
                delivery_hints::add_for_delivery(tables, delivery.gid, delivery.pid, end);
            }
        }
        Ok(())
    })
}

fn partitions(deliveries: &[Delivery]) -> i64 {
    deliveries.iter().map(|delivery| (delivery.gid, delivery.pid)).collect::<BTreeSet<_>>().len() as i64
}

/// Returns, for each group and partition that a lease covers, whether it includes a message named `transaction_id`.
pub fn find_in_lease(tables: &Tables, lease: u128, transaction_id: &str) -> Result<BTreeMap<(i64, i64), bool>> {
    let deliveries = delivery::of_lease(tables, lease);
    let stored = stored(tables, &deliveries)?;
    let mut found = BTreeMap::new();
    for (delivery, span) in deliveries.iter().zip(spans(&deliveries, &stored, 1)?) {
        *found.entry((delivery.gid, delivery.pid)).or_default() |= span.find(transaction_id)?.is_some();
    }
    Ok(found)
}
