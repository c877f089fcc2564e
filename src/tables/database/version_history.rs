//! The installations and updates of the extension in this database.

use crate::pg::calls::spi;
use queen_core::types::Timestamp;

/// Returns when the database was updated from `release`, or `None` if it never
/// had this release.
pub fn updated_from(release: &str) -> Option<Timestamp> {
    let statement = "SELECT max(at) FROM queen.version_history WHERE updated_from = $1";
    spi::select("reading the history of versions", statement, &[release.into()], |row| spi::read_time(&row[1])).pop()?
}

/// Returns when the database first had this version or a later one.
pub fn reached(version: &str) -> Option<Timestamp> {
    let statement = "SELECT min(at) FROM queen.version_history \
        WHERE string_to_array(substring(version FROM '^[0-9.]*[0-9]'), '.')::int[] >= string_to_array($1, '.')::int[]";
    spi::select("reading the history of versions", statement, &[version.into()], |row| spi::read_time(&row[1])).pop()?
}
