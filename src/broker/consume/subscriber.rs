//! Leases events for the handlers of one subscriber. `docs/internals/events.md` follows an event's path.

use crate::broker::consume::choose_partitions::Search;
use crate::broker::consume::claim::{Batch, ClaimRequest};
use crate::broker::consume::read::POP_BYTES;
use crate::broker::consume::read::events::Selection;
use crate::broker::groups::start::Wish;
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::pg::rows::table::Tables;
use crate::tables::groups::missed_count;
use queen_core::events::Subscriber;
use queen_core::types::{GroupNo, Micros, TenantId};

pub struct EventPop<'a> {
    pub tenant: TenantId,
    pub queue: &'a str,
    pub group: &'a str,
    pub gid: GroupNo,
    pub start: Wish,
    pub leases: usize,
    pub lease_time: Option<Micros>,
    pub caller: StatementSnapshot,
}

impl EventPop<'_> {
    /// Calls `deliver` with the batches of each lease. That returns the size of their payloads.
    pub fn run(
        &self,
        tables: &Tables,
        selection: Selection,
        mut deliver: impl FnMut(&[Batch], &Subscriber) -> Result<usize>,
    ) -> Result<()> {
        let mut selection = Box::new(selection);
        let mut leases = 0;
        let mut bytes = 0;
        // A search visits each partition once. That is enough for all leases of an ordered group without limits.
        loop {
            let mut search = Search::new(tables, self.group, self.request(selection, leases), Ok(self.start), 0, None)?;
            search.of_known_group(self.tenant, self.queue, self.gid)?;
            let may_find_more = search.may_find_more();
            selection =
                search.take_selection().ok_or_else(|| error(ErrorKind::Internal, "a search has lost its events"))?;
            for batches in search.found.chunk_by(|one, next| one.lease == next.lease) {
                bytes += deliver(batches, &selection.subscriber)?;
                leases += 1;
            }
            if !may_find_more || leases >= self.leases || bytes >= POP_BYTES {
                break;
            }
        }
        if selection.ignored > 0 {
            missed_count::add_passed(tables, self.gid, selection.ignored as i64);
        }
        selection.left.keep(leases);
        Ok(())
    }

    fn request(&self, mut selection: Box<Selection>, earlier_leases: usize) -> ClaimRequest {
        selection.begin_lease();
        let mut request = ClaimRequest::new(selection.subscriber.largest_batch(), self.lease_time, false, None);
        request.spare_leases = self.leases - earlier_leases - 1;
        request.budget.follows_other_lease = earlier_leases > 0;
        request.budget.caller = self.caller;
        request.budget.events = Some(selection);
        request
    }
}
