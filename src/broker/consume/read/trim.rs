//! Shortens a batch whose messages may each be delivered, but not all in this lease.

use super::{Budget, Deliverable, Messages, Range, Reader};
use crate::broker::position::Consumer;
use crate::error::Result;
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::tables::produce::duplicate_commit;
use queen_core::types::Offset;

impl Reader<'_> {
    /// Cuts the end off `found`. If not even its first message may join this lease, returns what the pop gets instead.
    pub(super) fn trim(
        &self,
        found: &mut Messages,
        range: &Range<'_>,
        budget: &mut Budget,
    ) -> Result<Option<Deliverable>> {
        let pid = self.consumer.partition.pid;
        if let Some(offset) = self.first_with_unseen_duplicate(found, budget.caller) {
            if offset <= found.first {
                duplicate_commit::want(self.consumer.tables, pid, offset);
                return Ok(Some(Deliverable::Uncommitted(self.now)));
            }
            found.narrow(found.first, offset - 1);
        }
        // No message has had more deliveries or expiries than the first.
        let limit = self.consumer.options().max_deliveries;
        if budget.isolates(range.counts.history_of(found.first).allowed(limit)) {
            if budget.call_has_messages() {
                return Ok(Some(Deliverable::Later(self.now)));
            }
            found.narrow(found.first, found.first);
            budget.has_lone_message = true;
        }
        // End the batch before a repeated transaction id, which an acknowledgment could not tell from the first.
        if let Some(keys) = &mut budget.keys {
            let mut repeats = found.segments.iter().map(|one| one.first_repeat(pid, found.first, found.last, keys));
            match repeats.find_map(Result::transpose).transpose()? {
                Some(offset) if offset == found.first => return Ok(Some(Deliverable::Later(self.now))),
                Some(offset) => found.narrow(found.first, offset - 1),
                None => {}
            }
        }
        if limit > 0 && !budget.is_unleased {
            found.narrow(found.first, range.counts.countable_end(found.first, found.last));
        }
        Ok(None)
    }

    /// Returns the first message that has a duplicate whose transaction the calling statement does not see.
    fn first_with_unseen_duplicate(&self, found: &Messages, caller: StatementSnapshot) -> Option<Offset> {
        let (Consumer { tables, partition, .. }, first, last) = (*self.consumer, found.leased_after + 1, found.last);
        let may_have_keys =
            || first < found.first || found.segments.iter().any(|segment| segment.has_keys(first, last));
        (caller.is_outdated() && may_have_keys())
            .then(|| duplicate_commit::first_unseen(tables, partition.pid, first, last, caller))?
    }
}
