//! Pauses consumer groups, on request or after too many dead letters with the same cause. Pops of a paused group return
//! no messages, so messages do not use up their retries while the group cannot process them.

use crate::broker::groups::activity;
use crate::broker::storage::delivery_hints::sweeps;
use crate::pg::commit::advisory_lock::{Resource, lock, share, unlock_shared};
use crate::pg::commit::transaction;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::tables::dead_letters::dead_letter::{self, Cause};
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::dlq_event;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::Queue;
use queen_core::secrets::viewer::mask_text;
use queen_core::types::{Micros, Timestamp};
use serde_json::json;
use std::cell::RefCell;

/// Maximum length of the text that says why a group is paused, in bytes. Longer texts are cut.
const MAX_REASON_BYTES: usize = 500;

/// Pauses a consumer group because an operator has asked for it. Returns `false` if the group is already paused or was
/// dropped. The caller must have locked the group with [`subscription::lock_group`].
pub fn pause(tables: &Tables, queue: &Queue, group: &Subscription, reason: Option<&str>) -> bool {
    // Viewers and alerts show the reason.
    let reason = reason.map(|reason| cut(mask_text(reason).as_deref().unwrap_or(reason)).to_owned());
    let changed = subscription::pause(tables, group.gid, reason.as_deref());
    if changed {
        transaction::require_durable();
        // Wake the pops that are waiting for messages of this queue, so that they notice that the group is paused.
        transaction::wake_consumers(queue.qid);
        dlq_event::note(
            "group_paused",
            None,
            Some(&queue.name),
            &json!({"consumerGroup": group.name, "reason": reason}),
        );
    }
    changed
}

/// Resumes a paused group. Returns `false` if the group is not paused. The caller must have locked the group with
/// [`subscription::lock_group`].
pub fn resume(tables: &Tables, queue: &Queue, group: &Subscription) -> bool {
    let changed = subscription::resume(tables, group.gid);
    if changed {
        activity::note_use(tables, queue, group.gid);
        // Up to 0.4.0, a push could miss a group that was being paused. In a larger queue, housekeeping checks the hints
        // before it writes summaries.
        if sweeps::is_small(tables, queue.qid) {
            sweeps::sweep(tables, group);
        }
        transaction::require_durable();
        transaction::wake_consumers(queue.qid);
        dlq_event::note("group_resumed", None, Some(&queue.name), &json!({"consumerGroup": group.name}));
    }
    changed
}

fn cut(reason: &str) -> &str {
    &reason[..reason.floor_char_boundary(MAX_REASON_BYTES)]
}

/// A new dead letter that counts towards pausing its group automatically (queue option `autoPauseCount`).
struct CountedFailure {
    queue: Queue,
    group: Subscription,
    cause: Cause,
}

thread_local! {
    static FAILURES: RefCell<Vec<CountedFailure>> = const { RefCell::new(Vec::new()) };
}

/// Adds a new dead letter to the list of failures that [`pause_failing_groups`] counts. Does nothing if the queue has
/// no option `autoPauseCount`.
pub fn add_failure(queue: &Queue, group: &Subscription, record: Record) {
    if queue.options.auto_pause_count > 0 {
        let failure = CountedFailure { queue: queue.clone(), group: group.clone(), cause: Cause::of(record) };
        FAILURES.with_borrow_mut(|failures| failures.push(failure));
    }
}

/// Returns whether the running transaction has created dead letters that [`pause_failing_groups`] must count.
pub fn has_failures() -> bool {
    FAILURES.with_borrow(|failures| !failures.is_empty())
}

/// Clears the list of failures that [`pause_failing_groups`] counts, at the end of the transaction.
pub fn clear_failures() {
    FAILURES.with_borrow_mut(Vec::clear);
}

/// Pauses groups that have too many dead letters with the same cause, when the transaction is about to commit.
///
/// Far from the limit, commits only share a lock. Near it, one at a time waits for all others and then counts, because
/// they would miss each other's dead letters. The lock is taken just before the commit, because a transaction that held
/// it while locking a consumer group's cursor could deadlock.
pub fn pause_failing_groups(tables: &Tables) {
    let mut failures = FAILURES.with_borrow_mut(std::mem::take);
    failures.sort_by_key(|failure| failure.group.gid);
    let mut near_the_limit = Vec::new();
    for of_group in failures.chunk_by(|a, b| a.group.gid == b.group.gid) {
        let count = Resource::Count(of_group[0].group.gid);
        share(count, IfLocked::Wait);
        if of_group.iter().any(|failure| failure.may_be_too_many(tables)) {
            unlock_shared(count);
            lock(count, IfLocked::Wait);
            near_the_limit.extend(of_group);
        }
    }
    for failure in near_the_limit {
        failure.pause_group_if_too_many(tables);
    }
}

impl CountedFailure {
    /// Returns the time from which dead letters count, or `None` if the group is already paused or was dropped.
    fn counts_since(&self, tables: &Tables) -> Option<Timestamp> {
        let window = Micros::from_seconds(self.queue.options.auto_pause_seconds.into());
        Some(subscription::counts_since(tables, self.group.gid)?.max(self.cause.failed_at.saturating_sub(window)))
    }

    /// Counts uncommitted dead letters, too. So the last of the transactions that reach the limit together sees them all.
    fn may_be_too_many(&self, tables: &Tables) -> bool {
        let enough = self.queue.options.auto_pause_count;
        self.counts_since(tables).is_some_and(|since| dead_letter::may_have(tables, &self.cause, since, enough))
    }

    fn pause_group_if_too_many(&self, tables: &Tables) {
        let Some(since) = self.counts_since(tables) else { return };
        let (queue, options) = (&self.queue, &self.queue.options);
        let enough = options.auto_pause_count;
        // If a rollback to a savepoint has removed the new dead letter, no failures are counted, so the group is not
        // paused.
        let count = dead_letter::count_cause(&self.cause, since, enough);
        if count < i64::from(enough) {
            return;
        }
        let fingerprint = &self.cause.fingerprint;
        let reason = format!("{count} dead letters with the same kind of error (fingerprint {fingerprint})");
        if subscription::pause(tables, self.group.gid, Some(&reason)) {
            transaction::require_durable();
            transaction::wake_consumers(queue.qid);
            dlq_event::note_own(
                queue.tenant,
                "group_auto_paused",
                &queue.name,
                &json!({"consumerGroup": self.group.name, "fingerprint": fingerprint, "count": count,
                        "seconds": options.auto_pause_seconds, "reason": reason}),
            );
        }
    }
}
