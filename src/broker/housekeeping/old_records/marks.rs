//! Deletes the expired marks of `process_once`, without reading again and again those that must stay for longer.
//!
//! The only index by time mixes all groups; one by group would make every mark larger. So each lifetime has a frontier, which
//! reads a mark once, when it reaches that age. A patrol finds what expires behind the frontiers, as after a retention was
//! shortened. It reads one batch of the old marks in each tidying, and goes on for as long as it deletes any.

use super::{BATCH, Deleted};
use crate::broker::groups::mark_lifetime::{Lifetime, Lifetimes};
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::housekeeping::maintenance_bookmarks::MarkSearch;
use crate::tables::settle::mark_horizon::{ANY_GROUP, Horizons};
use crate::tables::settle::processed_mark::MarkTable;
use queen_core::types::{TenantId, Timestamp};
use std::cell::LazyCell;

/// Deletes a batch from each table.
pub fn delete_some(searches: &mut [MarkSearch; 2]) -> Deleted {
    let (tables, now) = (Tables::default(), clock::now());
    let lifetimes = LazyCell::new(|| Lifetimes::of_database(&tables));
    let mut deleted = Deleted::default();
    let mut horizons = Horizons::default();
    for (table, search) in MarkTable::ALL.into_iter().zip(searches) {
        if table.oldest_before(&tables, Lifetime::shortest().limit_at(now)).is_some() {
            let part = search_table(&tables, table, search, &lifetimes, now, &mut horizons);
            deleted.rows += part.rows;
            deleted.has_more |= part.has_more;
        } else {
            *search = MarkSearch::default();
        }
    }
    horizons.store(&tables, |tenant, group| lifetimes.has_group(tenant, group));
    deleted
}

fn search_table(
    tables: &Tables,
    table: MarkTable,
    search: &mut MarkSearch,
    lifetimes: &Lifetimes,
    now: Timestamp,
    horizons: &mut Horizons,
) -> Deleted {
    let limit_of = |tenant, group: &str| lifetimes.of_group(tenant, group).limit_at(now);
    let mut note = |tenant: TenantId, owner: &str, at: Timestamp| {
        let is_unknown = matches!(table, MarkTable::ForAllGroups) && !lifetimes.has_group(tenant, owner);
        horizons.add(tenant, if is_unknown { ANY_GROUP } else { owner }, at);
    };
    let mut distinct = lifetimes.distinct();
    // If all groups have the same lifetime, every old mark has expired. So a scan from the oldest one needs no frontier.
    if distinct.len() == 1 {
        distinct.clear();
        search.patrol = None;
    }
    search.frontiers.retain(|&days, _| distinct.contains(&Lifetime::Days(days)));
    let mut rows = 0;
    for days in distinct.into_iter().filter_map(Lifetime::days) {
        let limit = Lifetime::Days(days).limit_at(now);
        let frontier = search.frontiers.entry(days).or_insert(limit);
        let batch = table.delete_expired(tables, *frontier..limit, BATCH, limit_of, &mut note);
        *frontier = batch.next.unwrap_or(limit);
        rows += batch.deleted;
        if batch.next.is_some() {
            return Deleted { rows, has_more: true };
        }
    }
    let old = search.patrol.unwrap_or(Timestamp::MIN)..Lifetime::shortest().limit_at(now);
    let batch = table.delete_expired(tables, old, BATCH, limit_of, &mut note);
    // A patrol that has begun in the middle goes on at the start.
    let has_more = batch.deleted > 0 && batch.next.or(search.patrol).is_some();
    search.patrol = batch.next;
    Deleted { rows: rows + batch.deleted, has_more }
}
