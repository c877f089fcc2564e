//! Decides whether background work is held back, and why.
//!
//! A restore and a logical subscription fill queen's tables one by one. Housekeeping would take the rows that have
//! arrived for orphans, and timers and replays would write rows that collide with those still to come. So each
//! transaction of background work calls [`begin_work`] first.
//!
//! The signs are in `sql/functions/internal/hold_reason.sql`. The lock [`Resource::Restore`] keeps a restore from committing a
//! table between the check and the end of the work.

use crate::pg::calls::spi;
use crate::pg::commit::advisory_lock::{self, Resource};
use crate::pg::commit::transaction;
use crate::pg::process::error;
use crate::pg::values::row::IfLocked;
use crate::tables::database::restored_table;
use std::fmt;
use std::time::Duration;

/// Time until work that was held back is tried again. It is longer than a background worker waits for more work, so a
/// hold occupies no worker slot.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why background work is held back.
pub enum Hold {
    /// A `COPY` into one of queen's tables has not committed yet.
    Loading,
    /// A restore has loaded some tables, but not the listed ones.
    MissingTables(String),
    /// The named sequence would return an id that is in use.
    SequenceBehind(String),
    /// The session with this process id runs a restore.
    Session(String),
    /// The named logical subscription writes to queen's tables.
    Subscription(String),
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hold::Loading => write!(f, "a restore is loading queen's tables"),
            Hold::MissingTables(tables) => write!(
                f,
                "a restore has not loaded these tables of schema queen: {tables}. If it has ended, restore again into \
                 an empty database, or accept the loss with SELECT queen.finish_restore()"
            ),
            Hold::SequenceBehind(sequence) => write!(
                f,
                "the sequence queen.{sequence} is behind the stored ids, as during a restore or after a logical \
                 subscription. If no restore is running, call SELECT queen.finish_restore()"
            ),
            Hold::Session(pid) => write!(f, "the session with process id {pid} runs a restore"),
            Hold::Subscription(name) => write!(f, "the logical subscription {name:?} writes to queen's tables"),
        }
    }
}

impl Hold {
    /// Returns the sentence for an operator who wonders why nothing runs.
    pub fn explain(&self) -> String {
        format!("Housekeeping, scheduled messages and replays are held back, because {self}.")
    }
}

/// Permits background work until the transaction ends, or returns why it is held back.
pub fn begin_work() -> Result<(), Hold> {
    if !advisory_lock::share(Resource::Restore, IfLocked::Skip) {
        return Err(Hold::Loading);
    }
    let Some(hold) = stored_sign() else { return Ok(()) };
    advisory_lock::unlock_shared(Resource::Restore);
    Err(hold)
}

/// Returns why background work is held back now. Keeps no lock, so a monitor's open transaction delays no restore.
pub fn current() -> Option<Hold> {
    begin_work().map(|()| advisory_lock::unlock_shared(Resource::Restore)).err()
}

fn stored_sign() -> Option<Hold> {
    let statement = "SELECT sign, subject FROM queen.hold_reason()";
    let mut signs = spi::select("looking for signs of a restore", statement, &[], |row| {
        let subject = row[2].value()?.unwrap_or_default();
        Ok(match row[1].value::<&str>()? {
            Some("subscription") => Hold::Subscription(subject),
            Some("session") => Hold::Session(subject),
            Some("tables") => Hold::MissingTables(subject),
            _ => Hold::SequenceBehind(subject),
        })
    });
    signs.pop()
}

/// Records that this transaction loads a table from a dump. Waits until running background work has ended.
pub fn begin_load(table: &str) {
    advisory_lock::exclude_sharers(Resource::Restore);
    restored_table::add(table);
}

/// Ends the hold that an incomplete restore or a dropped subscription has left. Raises the error 55000 while
/// either still writes.
pub fn finish_restore() {
    if let Err(hold @ (Hold::Loading | Hold::Subscription(_))) = begin_work() {
        error::fail(
            pgrx::PgSqlErrorCode::ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("{hold}: call queen.finish_restore() after that has ended"),
        );
    }
    restored_table::clear();
    restored_table::advance_sequences();
    transaction::wake_worker();
}
