//! Finds the partitions in which a group runs or retries messages, without visiting the idle or blocked ones.

use crate::pg::rows::table::Tables;
use crate::tables::groups::subscription::Subscription;
use crate::tables::position::{cursor, delivery};
use crate::tables::storage::delivery_hint;
use queen_core::types::{GroupNo, PartitionNo};
use std::collections::BTreeSet;

/// Up to this many ordered cursors are cheaper to visit than the hints, of which parallel partitions can have many.
const FEW_CURSORS: usize = 16;

/// The result may include other partitions, and dropped ones.
pub fn busy_partitions(tables: &Tables, group: &Subscription) -> BTreeSet<PartitionNo> {
    let mut pids = match cursor::few_of_group(tables, group.gid, FEW_CURSORS) {
        Some(few) => few.into_iter().collect(),
        None => {
            let mut hinted = delivery_hint::unblocked_targets(tables, group.gid);
            hinted.partitions.extend(unhinted_partitions(tables, group.gid, group.registered, &hinted));
            hinted.partitions
        }
    };
    pids.extend(delivery::partitions(tables, group.gid));
    pids
}

/// Returns the partitions with a cursor, also an uncommitted one, that can be busy without a hint of their own. A hint or
/// a sweep leads a registered group to each lease and each pause.
pub fn unhinted_partitions(
    tables: &Tables,
    gid: GroupNo,
    is_registered: bool,
    hinted: &delivery_hint::Targets,
) -> Vec<PartitionNo> {
    let after = match is_registered {
        true => hinted.sweep_after,
        false => Some(PartitionNo::NONE),
    };
    after.map_or_else(Vec::new, |after| cursor::of_group_after(tables, gid, after))
}
