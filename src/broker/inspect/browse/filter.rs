//! Says which messages a list has, and where its page begins in a partition.

use crate::broker::inspect::status::MessageStatus;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::storage::segment::{self, Head};
use std::collections::HashSet;

/// The key by which [`super::newest_first`] sorts messages: creation time, partition id and offset.
#[derive(Clone, Copy)]
pub struct Place {
    pub created_at: i64,
    pub pid: i64,
    pub offset: i64,
}

impl Place {
    /// Parses a pagination token that [`super::StoredMessage::page_cursor`] has returned.
    pub fn parse(text: &str) -> Option<Place> {
        let mut numbers = text.split('-').map(|number| i64::from_str_radix(number, 16).ok());
        let place = Place { created_at: numbers.next()??, pid: numbers.next()??, offset: numbers.next()?? };
        numbers.next().is_none().then_some(place)
    }
}

/// Selects messages for [`super::newest_first`].
pub struct MessageFilter<'a> {
    pub queue: Option<&'a str>,
    pub partition: Option<&'a str>,
    pub partition_ids: Option<HashSet<u128>>,
    /// Selects only messages stored at or after this time.
    pub from: i64,
    /// Selects only messages stored before this time. The value `i64::MAX` means that there is no upper time limit.
    pub to: i64,
    /// Selects only messages that follow this one, the last message of the previous page of results.
    pub after: Option<Place>,
    pub status: Option<MessageStatus>,
    pub skip: usize,
    pub max_rows: usize,
}

impl MessageFilter<'_> {
    /// The time and pid of each selected segment are below this pair.
    pub(super) fn upper_bound(&self) -> (i64, i64) {
        let end = (self.to, 0);
        // The previous page may have ended within a segment, so include that one.
        self.after.map_or(end, |after| end.min((after.created_at, after.pid.saturating_add(1))))
    }

    /// Returns a partition's newest selected segment that was stored at or before the time `latest`.
    pub(super) fn last_segment(&self, tables: &Tables, pid: i64, latest: i64) -> Option<Head> {
        let (bound_time, bound_pid) = self.upper_bound();
        let latest = latest.min(if pid < bound_pid { bound_time } else { bound_time.saturating_sub(1) });
        let (mut segment, _) = segment::last(tables, pid, Visibility::CommittedNow)?;
        if segment.created_at > latest {
            segment = segment::at_or_before(tables, pid, segment::first_since(tables, pid, latest + 1)? - 1)?;
        }
        if let Some(after) = self.after.filter(|after| (after.created_at, after.pid) == (segment.created_at, pid)) {
            segment.end = segment.end.min(after.offset - 1);
        }
        (segment.created_at >= self.from).then_some(segment)
    }
}
