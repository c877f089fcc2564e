//! The installations and updates of the extension in this database.

use crate::pg::calls::spi;

/// Returns when the database was updated from `release`, in microseconds since 2000-01-01 UTC, or `None` if it never
/// had this release.
pub fn updated_from(release: &str) -> Option<i64> {
    let statement = "SELECT max(at) FROM queen.version_history WHERE updated_from = $1";
    spi::select("reading the history of versions", statement, &[release.into()], |row| spi::read_time(&row[1])).pop()?
}
