//! Decides when a push offers its messages to another session. [`append_offers`] hands them over.

use crate::broker::produce::message::{Push, Pushed};
use crate::pg::commit::advisory_lock::{self, Resource};
use crate::pg::commit::append_offers::{self, Offer};
use crate::pg::commit::offered_messages::{MAX_BYTES, MAX_MESSAGES, Messages};
use crate::pg::commit::{commit_durability, transaction};
use crate::pg::rows::table::Tables;
use crate::pg::shared::bell::{Bell, Wait};
use crate::pg::values::row::{IfLocked, Lock};
use crate::tables::storage::partition::Partition;
use queen_core::secrets::envelope::KeyRing;
use std::cell::Cell;

/// Where appends overlap, sharing one means waiting for the commit before. That pays beside so many other pushes.
const CROWD: usize = 4;
/// For so many pushes, a backend expects a crowd that it has met.
const CROWD_LASTS: u8 = 8;

thread_local! {
    static CROWDED_PUSHES: Cell<u8> = const { Cell::new(0) };
}

/// Records the number of other pushes that were open beside this one.
pub fn note_concurrent_pushes(others: usize) {
    if others >= CROWD {
        CROWDED_PUSHES.set(CROWD_LASTS);
    }
}

/// All pushes of a committing transaction, which go to one partition.
pub struct LonePushes<'a, 'p> {
    pub pushes: &'a [Push<'p>],
    pub results: &'a mut [Option<Pushed>],
    pub sealer: Option<&'a KeyRing>,
}

/// The role of a push in a partition whose appends overlap.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Alone,
    /// It takes the offers of others.
    Leader,
    /// A leader has stored it.
    Stored,
}

impl LonePushes<'_, '_> {
    /// In a crowd, waits until this push leads a shared append, or is stored by one. Waits for a standby had better overlap.
    pub fn join_crowd(&mut self, tables: &Tables, partition: &Partition, wait: &Wait) -> Role {
        let is_crowded = CROWDED_PUSHES.replace(CROWDED_PUSHES.get().saturating_sub(1)) > 0;
        if !is_crowded || commit_durability::waits_for_standby() {
            return Role::Alone;
        }
        let Some(messages) = self.messages() else { return Role::Alone };
        let lead = Resource::Sharing(partition.pid);
        let try_lead = || {
            if !advisory_lock::lock(lead, IfLocked::Skip) {
                return Lock::Busy;
            }
            lead.bell().ring_at_end();
            Lock::Held
        };
        let lock = match try_lead() {
            Lock::Busy => self.offer(partition, &messages, wait, lead.bell(), try_lead),
            lock => Some(lock),
        };
        match lock {
            None => Role::Stored,
            Some(Lock::Held) if tables.lock_for_append() => Role::Leader,
            Some(Lock::Held) => {
                advisory_lock::unlock(lead);
                Role::Alone
            }
            Some(_) => Role::Alone,
        }
    }

    /// Returns `None` if the pushes cannot be offered.
    pub fn messages(&self) -> Option<Messages> {
        let may_fit = self.pushes.len() <= MAX_MESSAGES
            && self.pushes.iter().all(|push| push.payload.len() <= MAX_BYTES && !push.by_broker);
        if !may_fit || !transaction::nothing_written() || transaction::may_still_fail() {
            return None;
        }
        let mut messages = Messages::default();
        for push in self.pushes {
            let sealed = self.sealer.map(|ring| ring.encrypt(push.payload.as_bytes())).transpose().ok()?;
            messages.add(&push.frame(push.id?, sealed.as_deref()))?;
            messages.has_unique |= push.unique_until.is_some();
        }
        Some(messages)
    }

    /// Returns `None` if another session has stored the messages, and otherwise the last result of `try_lock`.
    pub fn offer(
        &mut self,
        partition: &Partition,
        messages: &Messages,
        wait: &Wait,
        bell: Bell,
        try_lock: impl FnMut() -> Lock,
    ) -> Option<Lock> {
        match append_offers::offer(partition.pid, messages, wait, bell, try_lock) {
            Offer::Withdrawn(lock) => Some(lock),
            Offer::Stored { offset, offers } => {
                note_concurrent_pushes(offers);
                for ((result, frame), offset) in self.results.iter_mut().zip(messages.frames()).zip(offset.onward()) {
                    *result =
                        Some(Pushed { message_id: frame.id, partition_id: partition.id, offset, duplicate: false });
                }
                None
            }
        }
    }
}
