//! Where a seek takes a group. The seek and its preview both use this.

use crate::broker::position::progress::StoredRange;
use crate::broker::storage::survey::Survey;
use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::storage::overlap::{self, Gap};
use queen_core::types::{Offset, PartitionNo, Timestamp};

#[derive(Clone, Copy)]
pub enum Target {
    End,
    Time(Timestamp),
}

/// Returns the offset after which the group continues to read if a seek moves it to `target`.
pub(super) fn committed_after(tables: &Tables, pid: PartitionNo, target: Target, stored: &StoredRange) -> Offset {
    match target {
        Target::End => overlap::settled_tail(tables, pid).offset,
        Target::Time(time) => overlap::offset_before(tables, pid, time).max(stored.first - 1),
    }
}

/// Returns `offset`, or that of the next message if a failed append has left it unused.
pub(super) fn after_hole(tables: &Tables, pid: PartitionNo, offset: Offset) -> Offset {
    if let Gap::Hole(next) = overlap::gap_at(tables, pid, offset) { next } else { offset }
}

/// Adds the idle partitions in which the group may not stand at the target. In all others, both are at the end.
pub(super) fn visit_affected(survey: &mut Survey<'_>, group: Option<&Subscription>, target: Target) {
    match group {
        Some(group) if group.registered => survey.also_visit_unsettled(group),
        Some(_) => survey.also_visit_after(PartitionNo::NONE),
        None => {}
    }
    if let Target::Time(time) = target {
        survey.also_visit_written_since(time);
    }
}
