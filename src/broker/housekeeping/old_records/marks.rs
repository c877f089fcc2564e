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
use crate::tables::settle::processed_mark::MarkTable;
use std::cell::LazyCell;

/// Deletes a batch from each table.
pub fn delete_some(searches: &mut [MarkSearch; 2]) -> Deleted {
    let (tables, now) = (Tables::default(), clock::now());
    let lifetimes = LazyCell::new(|| Lifetimes::of_database(&tables));
    let mut deleted = Deleted::default();
    for (table, search) in MarkTable::ALL.into_iter().zip(searches) {
        if table.has_any_before(&tables, Lifetime::shortest().limit_at(now)) {
            let part = search_table(&tables, table, search, &lifetimes, now);
            deleted.rows += part.rows;
            deleted.has_more |= part.has_more;
        } else {
            *search = MarkSearch::default();
        }
    }
    deleted
}

fn search_table(
    tables: &Tables,
    table: MarkTable,
    search: &mut MarkSearch,
    lifetimes: &Lifetimes,
    now: i64,
) -> Deleted {
    let limit_of = |tenant, group: &str| lifetimes.of_group(tenant, group).limit_at(now);
    let mut distinct = lifetimes.distinct();
    // If no old mark stays, the patrol alone deletes them from the start.
    if distinct.len() == 1 {
        distinct.clear();
        search.patrol = None;
    }
    search.frontiers.retain(|&days, _| distinct.contains(&Lifetime::Days(days)));
    let mut rows = 0;
    for days in distinct.into_iter().filter_map(Lifetime::days) {
        let limit = Lifetime::Days(days).limit_at(now);
        let frontier = search.frontiers.entry(days).or_insert(limit);
        let batch = table.delete_expired(tables, *frontier..limit, BATCH, limit_of);
        *frontier = batch.next.unwrap_or(limit);
        rows += batch.deleted;
        if batch.next.is_some() {
            return Deleted { rows, has_more: true };
        }
    }
    let old = search.patrol.unwrap_or(i64::MIN)..Lifetime::shortest().limit_at(now);
    let batch = table.delete_expired(tables, old, BATCH, limit_of);
    // A patrol that has begun in the middle goes on at the start.
    let has_more = batch.deleted > 0 && batch.next.or(search.patrol).is_some();
    search.patrol = batch.next;
    Deleted { rows: rows + batch.deleted, has_more }
}
