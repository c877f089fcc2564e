//! Reads and writes `queen.compatible_release`: the release whose behaviour this database has. [`Compatibility`] says
//! what differs.

use crate::error::Result;
use crate::pg::calls::spi;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::invalidation::compatibility_generation;
use crate::pg::rows::table::Tables;
use crate::settings;
use queen_core::compatibility::Compatibility;
use queen_core::options::{Interface, QueueOptions};
use std::cell::Cell;

thread_local! {
    /// What this backend has read last, and the [`compatibility_generation`] before it read.
    static CACHED: Cell<Option<(u64, Compatibility)>> = const { Cell::new(None) };
}

/// Returns the behaviour of this database as of the latest commit, or as this transaction has set it.
pub fn read() -> Compatibility {
    let generation = compatibility_generation();
    if let Some((_, compatibility)) = CACHED.get().filter(|(read_in, _)| *read_in == generation) {
        return compatibility;
    }
    let tables = Tables::default();
    let table = tables.compatible_release().borrow();
    let mut scan = table.scan(0, &[], Visibility::CommittedNow);
    let stored = scan.forward().and_then(|row| Compatibility::of_release(Some(row.text(0))).ok());
    let compatibility = stored.unwrap_or(Compatibility::Current);
    CACHED.set(Some((generation, compatibility)));
    compatibility
}

/// Stores the behaviour of this database. The table's trigger tells all backends.
pub fn write(compatibility: Compatibility) {
    let statement = "WITH others AS (DELETE FROM queen.compatible_release WHERE release IS DISTINCT FROM $1) \
                     INSERT INTO queen.compatible_release (release) SELECT $1 WHERE $1 IS NOT NULL \
                     AND NOT EXISTS (SELECT FROM queen.compatible_release WHERE release = $1)";
    spi::execute("setting the compatibility", statement, &[compatibility.release().into()]);
}

pub fn clear_cache() {
    CACHED.set(None);
}

/// Returns the default options of a queue that is created through `interface` in this database.
///
/// # Errors
/// Returns `InvalidArgument` if `queen.default_parallel` has an unknown value.
pub fn queue_defaults(interface: Interface) -> Result<QueueOptions> {
    let compatibility = read();
    let unchosen = compatibility.queue_defaults(interface, None);
    if interface == Interface::QueenMq {
        return Ok(unchosen);
    }
    let parallel = settings::default_parallel()?;
    // Asking who has set the value takes a query, so ask only if the answer matters.
    if parallel == unchosen.parallel || !settings::is_default_parallel_chosen() {
        return Ok(unchosen);
    }
    Ok(compatibility.queue_defaults(interface, Some(parallel)))
}
