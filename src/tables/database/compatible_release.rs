//! Reads and writes `queen.compatible_release`, which has the database's [`Compatibility`] and its [`Defaults`].

use crate::error::Result;
use crate::pg::calls::spi;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::invalidation::compatibility_generation;
use crate::pg::rows::table::Tables;
use crate::pg::values::column::Column;
use crate::settings;
use queen_core::compatibility::Compatibility;
use queen_core::defaults::{Defaults, Rule};
use queen_core::options::{Interface, QueueOptions};
use std::cell::Cell;

const RELEASE: Column<&str> = Column::at(0);

/// The row of the defaults has this before their version.
const DEFAULTS: &str = "defaults ";

type Choices = (Compatibility, Option<Defaults>);

thread_local! {
    /// What this backend has read last, and the [`compatibility_generation`] before it read.
    static CACHED: Cell<Option<(u64, Choices)>> = const { Cell::new(None) };
}

/// Returns the behaviour of this database as of the latest commit, or as this transaction has set it.
pub fn read() -> Compatibility {
    choices().0
}

/// Like [`read`], for the defaults of new queues and of workers.
pub fn defaults() -> Option<Defaults> {
    choices().1
}

fn choices() -> Choices {
    let generation = compatibility_generation();
    if let Some((_, choices)) = CACHED.get().filter(|(read_in, _)| *read_in == generation) {
        return choices;
    }
    let tables = Tables::default();
    let table = tables.compatible_release().borrow();
    let (mut scan, mut choices) = (table.scan(0, &[], Visibility::CommittedNow), (Compatibility::Current, None));
    while let Some(row) = scan.forward() {
        match row.get(RELEASE).strip_prefix(DEFAULTS) {
            Some(version) => choices.1 = Defaults::parse(version).ok(),
            None => choices.0 = Compatibility::of_release(Some(row.get(RELEASE))).unwrap_or(choices.0),
        }
    }
    CACHED.set(Some((generation, choices)));
    choices
}

pub fn write(compatibility: Compatibility) {
    replace("^[0-9]", compatibility.release());
}

pub fn write_defaults(defaults: Option<Defaults>) {
    replace(DEFAULTS, defaults.map(|defaults| format!("{DEFAULTS}{}", defaults.version())).as_deref());
}

/// Replaces the rows that match a pattern. The table's trigger tells all backends.
fn replace(pattern: &str, row: Option<&str>) {
    let statement = "WITH others AS (DELETE FROM queen.compatible_release WHERE release ~ $2 AND release IS DISTINCT FROM $1) \
                     INSERT INTO queen.compatible_release (release) SELECT $1 WHERE $1 IS NOT NULL \
                     AND NOT EXISTS (SELECT FROM queen.compatible_release WHERE release = $1)";
    spi::execute("choosing the database's behaviour", statement, &[row.into(), pattern.into()]);
}

pub fn clear_cache() {
    CACHED.set(None);
}

/// Returns the default options of a queue that is created through `interface` in this database.
///
/// # Errors
/// Returns `InvalidArgument` if `queen.default_parallel` has an unknown value.
pub fn queue_defaults(name: &str, interface: Interface, defaults: Option<Defaults>) -> Result<QueueOptions> {
    let original = original_defaults(interface)?;
    match defaults {
        Some(defaults) => defaults.of_queue(name, &original),
        None => Ok(original),
    }
}

/// Like [`queue_defaults`], for a queue that a push or a pop creates.
pub fn pushed_queue_defaults(name: &str, interface: Interface, defaults: Option<Defaults>) -> Result<QueueOptions> {
    queue_defaults(name, interface, defaults).map(|options| {
        if Rule::PushCreatesLikeConfigure.holds_with(defaults) { options } else { options.of_pushed_queue(name) }
    })
}

fn original_defaults(interface: Interface) -> Result<QueueOptions> {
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
