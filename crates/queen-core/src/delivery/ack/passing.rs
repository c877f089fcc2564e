//! A cursor cannot move past a message without settling it. This module finds the messages that a call would settle **in
//! passing,** which means without naming them, and keeps them unsettled where it can.

use super::{AckedOffset, Acknowledgment, Cursor, Settlement};
use crate::types::Offset;
use std::ops::RangeInclusive;

impl Settlement {
    /// Returns the offsets that the call settles in passing, in ascending order. Not each of them has a delivered message.
    pub fn passed(&self, before: &Cursor, acks: &[Acknowledgment]) -> Vec<RangeInclusive<Offset>> {
        let settled = before.committed + 1..=self.cursor.committed;
        if settled.start() >= settled.end() {
            return Vec::new();
        }
        let offset_of = |ack: &Acknowledgment| match ack.position {
            AckedOffset::At(offset) => Some(offset).filter(|offset| settled.contains(offset)),
            AckedOffset::NotFound => None,
        };
        let mut named: Vec<Offset> = acks.iter().filter_map(offset_of).chain([before.committed]).collect();
        named.sort_unstable();
        named.windows(2).map(|pair| pair[0] + 1..=pair[1] - 1).filter(|gap| !gap.is_empty()).collect()
    }

    /// Returns whether a completion passes the message at `offset`, and not only a final failure.
    pub fn completes_past(&self, offset: Offset) -> bool {
        offset < self.completed
    }

    /// Leaves the cursor behind the last completed message, so that those between it and the final failure come again. The
    /// caller must keep later pops from the failed message. The delivery of the others counts only if none is allowed twice.
    pub fn stay_before_failure(&mut self, batch_end: Offset, may_redeliver: bool) {
        let Some(failed) = self.final_failure else { return };
        self.cursor.committed = self.completed;
        self.uncounted = Some(if may_redeliver { self.completed + 1 } else { failed }..=batch_end);
        self.results.iter_mut().filter(|result| result.dlq || result.dropped).for_each(|result| result.settled = 1);
    }

    /// Returns the offset of the final failure, if the cursor has [stayed before it](Self::stay_before_failure).
    pub fn failure_ahead(&self) -> Option<Offset> {
        self.final_failure.filter(|&failed| failed > self.cursor.committed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Counting, DeliveryCounts, FailurePolicy, Lease, Status, settle};
    use super::*;
    use crate::types::{LeaseId, Timestamp};
    use Status::{Completed, DeadLetter, Failed};

    /// Settles a lease of the offsets 0 to 5.
    fn settled(acks: &[(i64, Status)]) -> (Settlement, Vec<(i64, i64)>) {
        let lease = Lease { id: LeaseId::new(1), batch_end: Offset::new(5), expires_at: Timestamp::MAX };
        let cursor = Cursor { committed: Offset::BEFORE_FIRST, lease: Some(lease), retries: 0 };
        let ack = |&(at, status): &(i64, Status)| Acknowledgment { position: AckedOffset::At(Offset::new(at)), status };
        let acks: Vec<_> = acks.iter().map(ack).collect();
        let counting = Counting::PerMessage;
        let policy = FailurePolicy { retry_limit: 3, dead_letter: true, conflating: false, counting, narrowing: None };
        let settlement = settle(&cursor, Some(LeaseId::new(1)), Timestamp::START, &acks, &policy);
        let passed = settlement.passed(&cursor, &acks).iter().map(|gap| (gap.start().raw(), gap.end().raw())).collect();
        (settlement, passed)
    }

    #[test]
    fn a_call_passes_what_it_settles_and_does_not_name() {
        assert_eq!(settled(&[(1, Completed), (0, Completed), (1, Completed)]).1, []);
        assert_eq!(settled(&[(5, Completed), (2, Completed)]).1, [(0, 1), (3, 4)]);
        assert_eq!(settled(&[(0, Completed), (3, DeadLetter)]).1, [(1, 2)]);
        assert_eq!(settled(&[(3, Failed), (5, Completed)]).1, []);
    }

    #[test]
    fn the_messages_before_a_final_failure_come_again_as_they_were() {
        for (may_redeliver, attempts) in [(true, [1, 1, 0, 0]), (false, [2, 2, 0, 0])] {
            let (mut settlement, _) = settled(&[(0, Completed), (3, DeadLetter)]);
            assert!(!settlement.completes_past(Offset::new(1)));
            settlement.stay_before_failure(Offset::new(5), may_redeliver);
            assert_eq!((settlement.cursor.committed.raw(), settlement.failure_ahead()), (0, Some(Offset::new(3))));
            assert_eq!(settlement.results.iter().map(|result| result.settled).collect::<Vec<_>>(), [1, 1]);
            let mut counts = DeliveryCounts::of_range(Offset::new(5), 2);
            settlement.update_counts(&mut counts);
            assert_eq!([1, 2, 3, 4].map(|offset| counts.attempts_of(Offset::new(offset))), attempts);
        }
    }
}
