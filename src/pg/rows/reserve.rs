//! Keeps a way out of a full disk. The calls that free space need some themselves, for the audit log and for a changed
//! option, and so does the vacuum after them. They get it from the table `queen.reserve`, which has nothing but pages.
#![allow(unsafe_code)]

use crate::pg::calls::spi;
use crate::pg::process::unbound;
use crate::pg::rows::table_layout::find_oid;
use crate::pg::rows::table_size::with_relation;
use pgrx::pg_sys::{self, BlockNumber, Oid};
use queen_core::disk_space::DiskSpace;

/// The size of the reserve in the install script.
const PAGES: BlockNumber = 256;
/// What it gains for each further page of the table `partition`. Retention writes a row for each partition, and the next
/// push a delivery hint, or two if its commit is slow.
const PAGES_FOR_PARTITIONS: i64 = 5;
/// What one call needs at most.
const ROOM: u64 = 24;
/// The reserve is filled again only if so many pages are free.
const PLENTY: u64 = 4 * PAGES as u64;
/// Vacuum finds no free page in a smaller index, which thus needs no map.
const SMALL_INDEX: BlockNumber = 4;

/// If the disk is full, frees room for the caller's rows. Also adds the pages that vacuum will need, before pushes can take
/// the room. Nothing of this is undone by a rollback.
pub fn release_if_full() {
    if !crate::pg::commit::transaction::may_write() {
        return;
    }
    let Some(reserve) = find().filter(|&reserve| free_pages(reserve) < ROOM) else { return };
    let statement = "WITH own AS (SELECT oid, reltoastrelid FROM pg_class \
                                   WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND oid <> $1), \
              heap (oid) AS (SELECT oid FROM own UNION ALL SELECT reltoastrelid FROM own) \
         SELECT oid FROM pg_class WHERE oid IN (TABLE heap UNION ALL SELECT indexrelid FROM pg_index WHERE indrelid IN (TABLE heap)) \
          ORDER BY pg_relation_size(oid) DESC";
    let relations = spi::select("listing tables", statement, &[reserve.into()], |row| row[1].value::<Oid>());
    for relation in relations.into_iter().flatten() {
        // Leave half of the reserve to the calls.
        if make_room(reserve, PAGES / 2) {
            extend_maps(relation);
        }
    }
    make_room(reserve, 0);
}

/// Room for a long series of small rows.
#[derive(Default)]
pub struct Room {
    rows: usize,
}

impl Room {
    /// Takes more of the reserve if the disk is full. Returns `false` if only the pages are left that the call needs to end.
    pub fn for_a_row(&mut self) -> bool {
        const ROWS_BETWEEN_CHECKS: usize = 100;
        if self.rows == 0 {
            if find()
                .is_some_and(|reserve| !make_room(reserve, 2 * ROOM as BlockNumber) && free_pages(reserve) < ROOM / 2)
            {
                return false;
            }
            self.rows = ROWS_BETWEEN_CHECKS;
        }
        self.rows -= 1;
        true
    }
}

/// After retention has freed pages on a full disk, gives up what the reserve has for partitions. Those pages serve only their
/// own table, but the next pushes and pops also write to others.
pub fn release_for_traffic() {
    find()
        .filter(|&reserve| free_pages(reserve) < 2 * ROOM)
        .inspect(|&reserve| shorten(reserve, BlockNumber::MAX, PAGES));
}

pub fn is_disk_low() -> bool {
    find().is_some_and(|reserve| free_pages(reserve) < PLENTY)
}

/// Returns whether rows that only save work may be written. They must not take what [`release_for_traffic`] has given.
pub fn has_room_to_spare() -> bool {
    let mut share = 0;
    with_relation(find_oid(c"partition"), pg_sys::AccessShareLock, |_, pages| {
        share = u64::from(pages) * PAGES_FOR_PARTITIONS.unsigned_abs();
    });
    find().is_none_or(|reserve| free_pages(reserve) >= PLENTY + share)
}

/// Fills the reserve again if the disk has room.
pub fn refill() {
    fill(PLENTY as i64 / 2);
}

/// Must be called when the table `partition` has begun a page.
pub fn grow_with_partitions() {
    fill(2 * PAGES_FOR_PARTITIONS);
}

fn fill(most_pages: i64) {
    let Some(spare) = find().and_then(|reserve| free_pages(reserve).checked_sub(PLENTY)) else { return };
    // The share of the partitions waits for so much room that it cannot take back what `release_for_traffic` has given.
    let statement = "INSERT INTO queen.reserve SELECT repeat('.', 500) \
          FROM (SELECT $2 * greatest(pg_relation_size('queen.partition') / 8192 - 1, 0)) s (pages), \
               generate_series(1, least($3, \
                   $1 + CASE WHEN pages <= $4 THEN pages ELSE 0 END - pg_relation_size('queen.reserve') / 8192))";
    let spare = i64::try_from(spare).unwrap_or(i64::MAX);
    let arguments = [i64::from(PAGES).into(), PAGES_FOR_PARTITIONS.into(), most_pages.into(), spare.into()];
    spi::execute("filling the reserve", statement, &arguments);
}

fn find() -> Option<Oid> {
    // SAFETY: both functions only read the catalog.
    let oid =
        unsafe { pg_sys::get_relname_relid(c"reserve".as_ptr(), pg_sys::get_namespace_oid(c"queen".as_ptr(), false)) };
    (oid != Oid::INVALID).then_some(oid)
}

/// Returns the free space of the file system that has the relation. If that is unknown, it counts as plenty.
fn free_pages(relation: Oid) -> u64 {
    disk_of(relation).map_or(u64::MAX, |disk| disk.free_bytes / u64::from(pg_sys::BLCKSZ))
}

/// Returns the space of the file system that has the messages, if it tells.
pub fn disk_of_messages() -> Option<DiskSpace> {
    disk_of(find_oid(c"segment"))
}

#[allow(clippy::useless_conversion, reason = "the fields have other types on other systems")]
fn disk_of(relation: Oid) -> Option<DiskSpace> {
    // SAFETY: the path is relative to the data folder, which is the working directory. `statvfs` fills the whole struct.
    unsafe {
        let own = pg_sys::get_rel_tablespace(relation);
        let tablespace = if own == Oid::INVALID { pg_sys::MyDatabaseTableSpace } else { own };
        let path = unbound::GetDatabasePath(pg_sys::MyDatabaseId, tablespace);
        let mut disk: libc::statvfs = std::mem::zeroed();
        let is_known = libc::statvfs(path, &mut disk) == 0 && disk.f_blocks > 0;
        pg_sys::pfree(path.cast());
        let bytes = |blocks: libc::fsblkcnt_t| u64::from(blocks).saturating_mul(u64::from(disk.f_frsize));
        is_known.then(|| DiskSpace { free_bytes: bytes(disk.f_bavail), total_bytes: bytes(disk.f_blocks) })
    }
}

/// Shortens the reserve until [`ROOM`] is free, but not below `keep` pages. Returns whether there is that much room.
fn make_room(reserve: Oid, keep: BlockNumber) -> bool {
    let missing = ROOM.saturating_sub(free_pages(reserve)) as BlockNumber;
    if missing > 0 {
        shorten(reserve, missing, keep);
    }
    free_pages(reserve) >= ROOM
}

fn shorten(reserve: Oid, by: BlockNumber, keep: BlockNumber) {
    // SAFETY: the relation is open, and has the lock that a truncation needs. No row of it is ever read.
    with_relation(reserve, pg_sys::AccessExclusiveLock, |table, pages| unsafe {
        if pages > keep {
            unbound::RelationTruncate(table, pages.saturating_sub(by).max(keep));
        }
    });
}

/// Makes the free space map and the visibility map cover the whole relation.
fn extend_maps(oid: Oid) {
    // SAFETY: the relation is open and locked as for an insert, which makes the same calls. The map of free space is only
    // a hint, and gets the value that it has.
    with_relation(oid, pg_sys::RowExclusiveLock, |relation, pages| unsafe {
        let is_index = (*(*relation).rd_rel).relkind as u8 == pg_sys::RELKIND_INDEX;
        if pages == 0 || (is_index && pages < SMALL_INDEX) {
            return;
        }
        pg_sys::RecordPageWithFreeSpace(relation, pages - 1, pg_sys::GetRecordedFreeSpace(relation, pages - 1));
        if !is_index {
            let mut buffer = pg_sys::InvalidBuffer as pg_sys::Buffer;
            pg_sys::visibilitymap_pin(relation, pages - 1, &mut buffer);
            pg_sys::ReleaseBuffer(buffer);
        }
    });
}
