//! Says which messages a list has, and where its page begins in a partition.

use crate::broker::inspect::status::MessageStatus;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::storage::segment::{self, Head};
use queen_core::list_place::ListPlace;
use queen_core::types::{PartitionId, PartitionNo, Timestamp};
use std::collections::HashSet;

/// Selects messages for [`super::newest_first`].
pub struct MessageFilter<'a> {
    pub queue: Option<&'a str>,
    pub partition: Option<&'a str>,
    pub partition_ids: Option<HashSet<PartitionId>>,
    /// Selects only messages stored at or after this time.
    pub from: Timestamp,
    /// Selects only messages stored before this time.
    pub to: Timestamp,
    /// Selects only messages that follow this one, the last message of the previous page of results.
    pub after: Option<ListPlace>,
    pub status: Option<MessageStatus>,
    pub skip: usize,
    pub max_rows: usize,
}

impl MessageFilter<'_> {
    /// The time and pid of each selected segment are below this pair.
    pub(super) fn upper_bound(&self) -> (Timestamp, PartitionNo) {
        let end = (self.to, PartitionNo::NONE);
        // The previous page may have ended within a segment, so include that one.
        self.after.map_or(end, |after| end.min((after.created_at, after.pid.next())))
    }

    /// Returns a partition's newest selected segment that was stored at or before the time `latest`.
    pub(super) fn last_segment(&self, tables: &Tables, pid: PartitionNo, latest: Timestamp) -> Option<Head> {
        let (bound_time, bound_pid) = self.upper_bound();
        let latest = latest.min(if pid < bound_pid { bound_time } else { bound_time.previous() });
        let (mut segment, _) = segment::last(tables, pid, Visibility::CommittedNow)?;
        if segment.created_at > latest {
            segment = segment::at_or_before(tables, pid, segment::first_since(tables, pid, latest.next())? - 1)?;
        }
        if let Some(after) = self.after.filter(|after| (after.created_at, after.pid) == (segment.created_at, pid)) {
            segment.end = segment.end.min(after.offset - 1);
        }
        (segment.created_at >= self.from).then_some(segment)
    }
}
