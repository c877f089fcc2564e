//! Selects the one message that a conflating group gets from a partition.

use super::{Budget, Deliverable, Messages, Offsets, Reader};
use crate::broker::storage::original;
use crate::broker::storage::segment_cache::{self, ClaimedSegment};
use crate::error::Result;
use crate::pg::process::interrupts;
use crate::tables::storage::overlap::{self, Gap};
use crate::tables::storage::segment::{self, Head};
use crate::tables::storage::stored_time;
use queen_core::types::{Micros, TenantId};

impl Reader<'_> {
    /// Reads only up to the first open append, so no message can appear later below the one that this returns.
    pub(super) fn last(&self, Offsets { from, .. }: Offsets, budget: &mut Budget) -> Result<Deliverable> {
        let (tables, pid, now) = (self.consumer.tables, self.consumer.partition.pid, self.now);
        let tail = overlap::settled_tail(tables, pid);
        let oldest =
            tail.written_at.filter(|_| tail.offset >= from).and_then(|_| segment::at_or_before(tables, pid, from));
        // The caller passes a hole, so that the lease begins with a message.
        let is_in_hole =
            |before: &Head| before.end < from && matches!(overlap::gap_at(tables, pid, from), Gap::Hole(_));
        let Some(oldest) = oldest.filter(|oldest| !is_in_hole(oldest)) else { return Ok(Deliverable::Nothing) };
        let delay = Micros::from_seconds(self.consumer.queue.options.delayed_processing.into());
        let invisible = if delay > Micros::ZERO {
            segment::first_since_upto(tables, pid, (now - delay).next(), tail)
        } else {
            None
        };
        let mut last = invisible.map_or(tail.offset, |base| base - 1);
        if invisible.is_some() && tail.written_at.is_some_and(|at| stored_time::is_ahead(at, now)) {
            last = stored_time::last_by(tables, pid, now - delay).map_or(last, |due| due.clamp(last, tail.offset));
        }
        if last < from {
            return Ok(Deliverable::Later(stored_time::of(tables, pid, oldest.end, oldest.created_at, now) + delay));
        }
        let mut without_message = Deliverable::Nothing;
        let mut stored = loop {
            // Retention may just have deleted the message, and `last` may lie in a hole.
            match segment::stored_at_or_before(tables, pid, last).filter(|stored| stored.end() >= from) {
                Some(stored) if budget.caller.sees(stored.origin) => break stored,
                Some(stored) => (last, without_message) = (stored.base - 1, Deliverable::Uncommitted(now)),
                None => return Ok(without_message),
            }
        };
        let mut last = stored.end();
        let mut segment = segment_cache::single(&stored, last)?;
        // A replay is older than its offset says, so it replaces nothing. The message before it comes first.
        while last > oldest.base.max(from) && is_replay(self.consumer.queue.tenant, &segment)? {
            if last == stored.base {
                let earlier = segment::stored_at_or_before(tables, pid, last - 1).filter(|one| one.end() >= from);
                let Some(earlier) = earlier else { break };
                if !budget.caller.sees(earlier.origin) {
                    return Ok(Deliverable::Uncommitted(now));
                }
                stored = earlier;
            }
            last = stored.end().min(last - 1);
            segment = segment_cache::single(&stored, last)?;
            interrupts::check();
        }
        // The skipped segments are not read.
        budget.has_met_overlap = true;
        budget.unflushed.add(stored.origin);
        let bytes = segment.check()?;
        if budget.exact_bytes && budget.has_messages && bytes > budget.bytes {
            budget.is_full = true;
            return Ok(Deliverable::Later(now));
        }
        let (segments, written_at) = (vec![segment], oldest.created_at);
        Ok(Deliverable::Messages(Messages {
            segments,
            bytes,
            first: last,
            last,
            leased_after: from - 1,
            written_at,
            events: Vec::new(),
            seen_upto: None,
        }))
    }
}

/// `message` has a single offset.
fn is_replay(tenant: TenantId, message: &ClaimedSegment) -> Result<bool> {
    let mut is_replay = false;
    segment_cache::each_frame(message, message.base, message.end, |_, frame| {
        is_replay = original::is_replay(tenant, frame, message.created_at);
        Ok(())
    })?;
    Ok(is_replay)
}
