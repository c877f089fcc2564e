//! How far a group is with the messages of a partition, ordered or parallel.

use super::blocks::{Death, Substitute};
use super::failures::Failures;
use super::{Message, Partition};
use crate::time::Moment;
use std::collections::BTreeMap;
use std::rc::Rc;

#[derive(Clone, Debug, PartialEq)]
pub struct Lease {
    pub id: Rc<str>,
    pub end: Moment,
    /// Whether it covers the whole partition.
    pub is_ordered: bool,
}

/// The state of one message.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    pub is_settled: bool,
    /// Stays here after it has expired.
    pub lease: Option<Lease>,
    pub attempts: i64,
    /// An ordered partition remembers one, until its next delivery, and only if no message has an attempt.
    pub deferrals: i64,
    /// Whether an ordered partition has a pause for it, although its delivery has not counted.
    pub is_returned: bool,
    /// Only in a parallel partition.
    pub failures: Failures,
    /// Whether it has failed with its batch, and only for that reason not for good.
    pub comes_alone: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Position {
    /// All messages up to this offset are settled.
    pub floor: i64,
    /// The later messages that the group has touched.
    pub messages: BTreeMap<i64, Progress>,
    /// An ordered partition counts failures for whichever message is next.
    pub failures: Failures,
    /// The end of the last ordered lease that has failed. The messages up to here may come in shorter batches.
    pub failed_upto: Option<i64>,
    /// The last offset that a call has failed while it completed another.
    pub told_apart: Option<i64>,
    /// Whether the group has received or cancelled a message in parallel.
    pub is_parallel: bool,
    /// Whether the group has received a message or was moved here.
    pub has_cursor: bool,
    /// Stays until a pop has found its dead letter closed.
    pub blocked_by: Option<Death>,
    /// The messages behind `floor` that have had their final failure, each with the death that will block the key.
    pub dead_ahead: BTreeMap<i64, Option<Death>>,
    /// The offset of the replay that comes before the messages behind `floor`.
    pub replay: Option<i64>,
    /// These two are copies that [`super::State::position`] makes.
    pub substitutes: Vec<Substitute>,
    pub first_stored: i64,
}

impl Progress {
    pub fn settled() -> Self {
        Self { is_settled: true, ..Self::default() }
    }
}

impl Position {
    pub fn after(floor: i64) -> Self {
        Self { floor, ..Self::default() }
    }

    pub fn progress(&self, offset: i64) -> Progress {
        let is_settled = match self.place_of_replay(offset) {
            Some(_) => self.replay != Some(offset) && !self.is_ahead(offset),
            None => offset <= self.floor || self.dead_ahead.contains_key(&offset),
        };
        let untouched = || Progress { is_settled, ..Progress::default() };
        self.messages.get(&offset).cloned().unwrap_or_else(untouched)
    }

    pub fn is_settled(&self, offset: i64) -> bool {
        self.progress(offset).is_settled
    }

    /// Returns the stored messages that are not settled, oldest first. An original that lies ahead stands for its replay.
    pub fn unsettled(&self, partition: &Partition) -> Vec<Rc<Message>> {
        let is_open = |offset| !self.is_settled(offset) && !self.is_ahead(offset);
        partition.stored().iter().filter(|message| is_open(message.offset)).cloned().collect()
    }

    /// Returns each leased offset with its lease, even if that has expired.
    pub fn leases(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.messages.iter().filter_map(|(&offset, progress)| Some((offset, progress.lease.as_ref()?)))
    }

    /// Returns the last offset of the lease on an ordered partition, and the lease.
    pub fn ordered_lease(&self) -> Option<(i64, &Lease)> {
        self.leases().filter(|(_, lease)| lease.is_ordered).last()
    }

    /// Returns the offset of the message that a conflating group has got last.
    pub fn last_delivered(&self) -> Option<i64> {
        let leased = self.ordered_lease().map(|(offset, _)| offset);
        leased.or(self
            .messages
            .iter()
            .rfind(|(_, progress)| progress.attempts > 0 || progress.is_returned)
            .map(|(&offset, _)| offset))
    }

    pub fn settle_up_to(&mut self, offset: i64) {
        match self.replay {
            Some(replay) => self.replay = Some(replay).filter(|&replay| replay > offset),
            None => self.floor = self.floor.max(offset),
        }
        self.messages.retain(|&later, _| later > offset);
    }

    pub fn end_ordered_lease(&mut self) {
        self.messages.values_mut().for_each(|progress| progress.lease = None);
    }

    /// Continues in parallel. The failures and the pause of the partition become those of the message that has failed.
    pub fn turn_parallel(&mut self) {
        if !std::mem::replace(&mut self.is_parallel, true) {
            self.blocked_by = None;
            if self.replay.take().is_some() {
                self.start_afresh();
            }
            self.end_ordered_lease();
            self.messages.extend(std::mem::take(&mut self.dead_ahead).into_keys().map(|at| (at, Progress::settled())));
            let failures = std::mem::take(&mut self.failures);
            if let Some(next) = self.messages.get_mut(&(self.floor + 1)) {
                next.failures = failures;
            }
        }
    }
}
