//! Narrows a failing batch of an ordered partition until the bad message fails alone, whichever message its consumer names.
//!
//! A failure counts for the first unsettled message, which may be healthy. So that message comes alone before it can fail for
//! good. If it then succeeds, the bad one is among the rest of the failed lease, the [`Suspects`], which come in halves.

use super::{Counting, Status};
use crate::delivery::delivery_counts::{DeliveryCounts, Suspects, Suspicion};
use crate::options::QueueOptions;
use crate::types::Offset;

/// Most failures are brief outages, so a batch is repeated whole once.
const FAILURES_UNTIL_ALONE: i32 = 2;

/// How the failing batches of a group narrow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Narrowing {
    /// After so many failures, the next one can be final.
    safe_failures: i32,
    /// Whether `maxDeliveries` allows a second delivery.
    may_redeliver: bool,
    /// Whether `maxDeliveries` is so low that the user relies on it, and not on `retryLimit`, to end a failing batch.
    pub(super) relies_on_deliveries: bool,
    elsewhere: Elsewhere,
}

/// What a call reports for the other partitions of its lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Elsewhere {
    /// There are some, and it fails all their messages.
    AllFail,
    /// It completes a message there.
    SomeComplete,
    /// Anything else.
    Unknown,
}

/// What the next lease of a partition may have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextLease {
    /// The first message, and nothing from other partitions.
    Alone,
    /// So many messages of this partition.
    AtMost(i64),
}

impl NextLease {
    /// As many messages as the pop asks for.
    pub const WHOLE: Self = Self::AtMost(i64::MAX);
}

/// What a failed lease tells about its bad message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Clue {
    /// It has had its final failure, or the consumer has told it from the others.
    Found,
    /// It is among these. Unless `is_enough`, that only narrows earlier suspects.
    Among {
        /// The unsettled messages that may have caused the failure.
        suspects: Suspects,
        /// Whether the batch has failed too often to come whole again.
        is_enough: bool,
    },
}

impl Narrowing {
    /// Returns `None` if batches do not narrow: with [`Counting::PerBatch`], and for a conflating group, which gets single messages.
    pub fn of(options: &QueueOptions, counting: Counting, is_conflating: bool) -> Option<Self> {
        (counting == Counting::PerMessage && !is_conflating).then_some(Self {
            safe_failures: if options.max_elapsed_seconds > 0 { 1 } else { options.retry_limit.max(1) },
            may_redeliver: options.max_deliveries != 1,
            relies_on_deliveries: (1..=options.retry_limit.max(2)).contains(&options.max_deliveries),
            elsewhere: Elsewhere::Unknown,
        })
    }

    /// Returns the rule for a call that says this about the lease's other partitions.
    pub fn with(self, elsewhere: Elsewhere) -> Self {
        Self { elsewhere, ..self }
    }

    /// `first` is the offset of the next message, and `failures` are its own.
    pub fn next_lease(self, first: Offset, failures: i32, counts: &DeliveryCounts) -> NextLease {
        let suspects = counts.suspects().filter(|suspects| suspects.last >= first);
        match suspects.map(|Suspects { last, kind }| (kind, last)) {
            _ if failures >= self.safe_failures => NextLease::Alone,
            // Its consumer tells messages apart, so the retries need not take a pop from the other partitions.
            Some((Suspicion::Confirmed, _)) if self.isolates_after(failures) => NextLease::AtMost(1),
            _ if self.isolates_after(failures) => NextLease::Alone,
            Some((Suspicion::FirstAlone, _)) if failures > 0 => NextLease::Alone,
            Some((Suspicion::Halves | Suspicion::FirstAlone, last)) => {
                NextLease::AtMost(last.saturating_since(first) / 2 + 1)
            }
            Some((Suspicion::Confirmed, _)) | None => NextLease::WHOLE,
        }
    }

    pub(super) fn isolates_after(self, failures: i32) -> bool {
        failures >= self.safe_failures.min(FAILURES_UNTIL_ALONE)
    }

    /// Returns whether a call fails several messages together, and they can come again to show which is bad. `reports` are its
    /// offsets and statuses in the partition, of which the messages from `first` to `last` are leased.
    pub(super) fn spares(
        self,
        reports: impl Iterator<Item = (Offset, Status)> + Clone,
        first: Offset,
        last: Offset,
    ) -> bool {
        let names = |wanted| reports.clone().any(|(offset, _)| offset == wanted);
        self.may_redeliver
            && (first < last || self.elsewhere == Elsewhere::AllFail)
            && reports.clone().all(|(_, status)| status.is_failure())
            && names(first)
            && names(last)
    }

    /// Returns the clue of a failure that is retried.
    pub(super) fn clue(
        self,
        failed: &FailedLease,
        mut reports: impl Iterator<Item = (Offset, Status)> + Clone,
    ) -> Option<Clue> {
        let FailedLease { first, named, last, failures, was_spared } = *failed;
        let has_other_status = reports.clone().any(|(_, status)| !status.is_failure());
        let fails_only_first = reports.clone().all(|(offset, status)| offset == first || !status.is_failure());
        let completes =
            self.elsewhere == Elsewhere::SomeComplete || reports.any(|(_, status)| status == Status::Completed);
        if named == first && completes && fails_only_first && (has_other_status || first == last) {
            return Some(Clue::Among {
                suspects: Suspects { last: first, kind: Suspicion::Confirmed },
                is_enough: true,
            });
        }
        if named == first && has_other_status {
            return Some(Clue::Found);
        }
        // A consumer that cannot tell names the first message.
        let kind = if was_spared { Suspicion::FirstAlone } else { Suspicion::Halves };
        let suspects = Suspects { last: if named > first { named } else { last }, kind };
        let is_enough = was_spared || self.isolates_after(failures);
        (first < last || was_spared).then_some(Clue::Among { suspects, is_enough })
    }
}

/// The unsettled part of a lease whose failure is retried.
pub(super) struct FailedLease {
    pub first: Offset,
    /// The lowest offset that the call has failed.
    pub named: Offset,
    pub last: Offset,
    /// Those of the first message, with this one.
    pub failures: i32,
    /// Whether the failure would have been final for a single message.
    pub was_spared: bool,
}

impl Clue {
    /// Notes the suspects for the next pops.
    pub fn apply(self, counts: &mut DeliveryCounts) {
        match self {
            Self::Found => counts.set_suspects(counts.suspects().filter(|one| one.kind == Suspicion::Confirmed)),
            Self::Among { suspects, is_enough } if is_enough || counts.suspects().is_some() => {
                counts.set_suspects(Some(suspects));
            }
            Self::Among { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests;
