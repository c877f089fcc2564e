//! The push buffer: a file in which the sidecar keeps pushes, in order, while the database is under maintenance.
//!
//! - [`Buffer::append`] returns only when the pushes are synced to disk.
//! - Buffered messages are numbered consecutively, so counting them needs only the first and the last buffered push.

mod old_buffer;

use crate::http::scope::Scope;
use crate::http::tenant::Tenant;
use old_buffer::OldBuffer;
use parking_lot::Mutex;
use redb::{CompactionMode, Database, ReadableDatabase, ReadableTable, TableDefinition, backends::FileBackend};
use std::fs::{DirBuilder, File};
use std::io::{Error as IoError, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::sync::watch;
use uuid::Uuid;

/// An error in reading or writing the push buffer.
pub type Error = redb::Error;

/// The redb table of buffered pushes, which maps the sequence number of a push's first message to the push's tenant,
/// its message count, and its messages as JSON.
const PUSHES: TableDefinition<u64, (u128, u32, &str)> = TableDefinition::new("pushes");
/// The roles of those entries of [`PUSHES`] that come from services, with the same keys. Files of 0.4.0 and before lack it.
const SERVICES: TableDefinition<u64, &str> = TableDefinition::new("services");
/// Holds the entries of [`PUSHES`] while older pushes are put in front of them.
const NEWER_PUSHES: TableDefinition<u64, (u128, u32, &str)> = TableDefinition::new("newer_pushes");
/// The names and checksums of the files of an [`OldBuffer`] whose pushes have been copied into [`PUSHES`].
const TAKEN_OVER: TableDefinition<&str, u64> = TableDefinition::new("taken_over");
const FILE: &str = "pushes.redb";
/// Name of the folder for pushes that the database has refused.
const REFUSED: &str = "failed";
/// Maximum memory for cached pages of the push buffer's file, in bytes.
const CACHE_BYTES: usize = 16 << 20;
/// Maximum number of messages that [`Buffer::oldest`] returns, unless a single push contains more.
pub const MAX_MESSAGES_PER_CALL: usize = 2000;
const MAX_BYTES_PER_CALL: usize = 8 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BufferedPush {
    pub scope: Scope,
    pub messages: u32,
    /// The push's messages as a JSON array, each with a `transactionId` by which queen recognises duplicates.
    pub array: String,
}

/// The push buffer's folder and its open file. The methods of `Buffer` block on disk I/O, so async code must call them
/// through [`Buffer::blocking`].
pub struct Buffer {
    folder: PathBuf,
    /// The push buffer's file, or `None` while it is closed. redb cannot write after an error until its file is
    /// reopened.
    database: Mutex<Option<Database>>,
    pending: watch::Sender<u64>,
    /// Only the first opening may put pushes at the front, because later ones can happen while the front is being sent.
    has_opened: AtomicBool,
}

impl Buffer {
    /// Creates a push buffer that opens its file on first use.
    pub fn new(folder: PathBuf) -> Buffer {
        Buffer {
            folder,
            database: Mutex::default(),
            pending: watch::Sender::default(),
            has_opened: AtomicBool::default(),
        }
    }

    /// Opens the file for buffered pushes if it is closed. Fails if the file is inaccessible, damaged, or in use by
    /// another process.
    pub fn open(&self) -> Result<(), Error> {
        self.with_database(|_| Ok(()))
    }

    /// Returns whether the push buffer's file is open, which means that the last access to it has succeeded.
    pub fn is_healthy(&self) -> bool {
        self.database.lock().is_some()
    }

    /// Returns a channel that reports the number of messages in the push buffer.
    pub fn pending(&self) -> watch::Receiver<u64> {
        self.pending.subscribe()
    }

    /// Atomically adds pushes to the end of the push buffer.
    pub fn append(&self, pushes: &[BufferedPush]) -> Result<(), Error> {
        self.with_database(|database| {
            let transaction = database.begin_write()?;
            let mut table = transaction.open_table(PUSHES)?;
            let mut services = transaction.open_table(SERVICES)?;
            let begin = end(&table)?;
            let mut next = begin;
            for push in pushes {
                if let Some(service) = &push.scope.service {
                    services.insert(next, &**service)?;
                }
                table.insert(next, (push.scope.tenant.0.as_u128(), push.messages, push.array.as_str()))?;
                next += u64::from(push.messages);
            }
            drop((table, services));
            transaction.commit()?;
            self.pending.send_modify(|pending| *pending += next - begin);
            Ok(())
        })
    }

    /// Returns the oldest pushes in the push buffer, as many as fit into one database call. All returned pushes have
    /// the same tenant.
    pub fn oldest(&self) -> Result<Vec<BufferedPush>, Error> {
        self.with_database(|database| {
            let transaction = database.begin_read()?;
            let (table, services) = (transaction.open_table(PUSHES)?, transaction.open_table(SERVICES)?);
            let mut pushes: Vec<BufferedPush> = Vec::new();
            let (mut messages, mut bytes) = (0, 0);
            for entry in table.iter()? {
                let (number, value) = entry?;
                let (tenant, count, array) = value.value();
                let service = services.get(number.value())?.map(|role| role.value().into());
                let scope = Scope { service, ..Tenant(Uuid::from_u128(tenant)).into() };
                (messages, bytes) = (messages + count as usize, bytes + array.len());
                let is_full = messages > MAX_MESSAGES_PER_CALL || bytes > MAX_BYTES_PER_CALL;
                if pushes.first().is_some_and(|first| is_full || first.scope.tenant != scope.tenant) {
                    break;
                }
                pushes.push(BufferedPush { scope, messages: count, array: array.to_owned() });
            }
            Ok(pushes)
        })
    }

    /// Removes the given number of pushes from the front of the push buffer. Shrinks the file once the push buffer is
    /// empty. If removing already sent pushes fails, the sidecar sends them to PostgreSQL a second time.
    pub fn remove_oldest(&self, pushes: usize) -> Result<(), Error> {
        self.with_database(|database| {
            let transaction = database.begin_write()?;
            let mut table = transaction.open_table(PUSHES)?;
            let mut services = transaction.open_table(SERVICES)?;
            let mut removed = 0;
            for _ in 0..pushes {
                let Some((number, push)) = table.pop_first()? else { break };
                services.remove(number.value())?;
                removed += u64::from(push.value().1);
            }
            let is_empty = table.first()?.is_none();
            drop((table, services));
            transaction.commit()?;
            if is_empty {
                database.compact(CompactionMode::Balanced)?;
            }
            self.pending.send_modify(|pending| *pending -= removed);
            Ok(())
        })
    }

    /// Saves a push in a separate file after PostgreSQL has refused it, so that an operator can correct it.
    pub fn keep_refused(&self, content: &[u8]) -> Result<(), Error> {
        let folder = self.folder.join(REFUSED);
        let mut file = File::options()
            .create_new(true)
            .write(true)
            .mode(0o600)
            .open(folder.join(format!("{}.json", Uuid::now_v7())))?;
        file.write_all(content)?;
        file.sync_all()?;
        Ok(File::open(folder)?.sync_all()?)
    }

    /// Returns the file sizes, in bytes, of the buffered pushes that PostgreSQL has refused.
    pub fn refused_files(&self) -> Vec<u64> {
        let files = std::fs::read_dir(self.folder.join(REFUSED)).into_iter().flatten().flatten();
        files.filter_map(|file| Some(file.metadata().ok()?.len())).collect()
    }

    /// Returns a file that [`Self::replace_beside`] has written.
    pub fn read_beside(&self, name: &str) -> Option<Vec<u8>> {
        std::fs::read(self.folder.join(name)).ok()
    }

    /// Atomically replaces a file in the push buffer's folder. If that fails, the outdated file is removed.
    pub fn replace_beside(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        // The folder may belong to another sidecar.
        if !self.is_healthy() {
            return Err(IoError::other("the push buffer is not open").into());
        }
        let (path, new) = (self.folder.join(name), self.folder.join(format!("{name}.new")));
        let replace = || {
            let mut file = File::options().create(true).write(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(content)?;
            file.sync_all()?;
            std::fs::rename(&new, &path)?;
            File::open(&self.folder)?.sync_all()
        };
        Ok(replace().inspect_err(|_| _ = std::fs::remove_file(&path))?)
    }

    /// Runs the blocking closure `work` on a separate thread, so that async tasks can continue.
    pub async fn blocking<T: Send + 'static>(
        self: &Arc<Buffer>,
        work: impl FnOnce(&Buffer) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let buffer = self.clone();
        tokio::task::spawn_blocking(move || work(&buffer))
            .await
            .unwrap_or_else(|error| Err(IoError::other(error).into()))
    }

    /// Passes the open file of buffered pushes to the closure `work`, and closes the file if the closure fails.
    fn with_database<T>(&self, work: impl FnOnce(&mut Database) -> Result<T, Error>) -> Result<T, Error> {
        let mut open = self.database.lock();
        let mut database = match open.take() {
            Some(database) => database,
            None => self.open_file()?,
        };
        let result = work(&mut database)?;
        *open = Some(database);
        Ok(result)
    }

    fn open_file(&self) -> Result<Database, Error> {
        // Only the sidecar's Unix user may read the push buffer's folder, because it contains message payloads.
        DirBuilder::new().recursive(true).mode(0o700).create(self.folder.join(REFUSED))?;
        let path = self.folder.join(FILE);
        let file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .set_check_integrity_on_open(true)
            .create_with_backend(FileBackend::new(file))?;
        File::open(&self.folder)?.sync_all()?;
        if !self.has_opened.load(Relaxed)
            && let Some(old) = OldBuffer::find(&self.folder)?
        {
            self.take_over(&database, old)?;
        }
        let transaction = database.begin_write()?;
        let table = transaction.open_table(PUSHES)?;
        let begin = table.first()?.map_or(0, |(begin, _)| begin.value());
        let numbers = begin..end(&table)?;
        self.pending.send_replace(numbers.end - begin);
        // An older sidecar removes pushes without their roles, and numbers are used again.
        transaction.open_table(SERVICES)?.retain(|number, _| numbers.contains(&number))?;
        drop(table);
        transaction.commit()?;
        self.has_opened.store(true, Relaxed);
        Ok(database)
    }

    /// Moves the unsent pushes of an old buffer to the front of this one. One transaction copies them and notes their
    /// files, so a crash before the files are removed neither loses nor repeats a push.
    fn take_over(&self, database: &Database, old: OldBuffer) -> Result<(), Error> {
        let transaction = database.begin_write()?;
        drop(transaction.open_table(PUSHES)?);
        transaction.rename_table(PUSHES, NEWER_PUSHES)?;
        let (mut table, mut taken_over) = (transaction.open_table(PUSHES)?, transaction.open_table(TAKEN_OVER)?);
        let (mut next, mut damaged) = (0, Vec::new());
        for file in old.files() {
            let file = file?;
            let noted = taken_over.insert(file.name.as_str(), file.checksum)?.map(|checksum| checksum.value());
            if noted != Some(file.checksum) {
                for push in &file.unsent {
                    table.insert(next, (push.scope.tenant.0.as_u128(), push.messages, push.array.as_str()))?;
                    next += u64::from(push.messages);
                }
            }
            damaged.extend(file.is_damaged.then_some(file.name));
        }
        let messages = next;
        let newer = transaction.open_table(NEWER_PUSHES)?;
        let (mut services, mut renumbered) = (transaction.open_table(SERVICES)?, Vec::new());
        for entry in newer.iter()? {
            let (number, push) = entry?;
            renumbered.extend(services.remove(number.value())?.map(|role| (next, role.value().to_owned())));
            table.insert(next, push.value())?;
            next += u64::from(push.value().1);
        }
        for (number, role) in renumbered {
            services.insert(number, role.as_str())?;
        }
        drop((table, taken_over, newer, services));
        transaction.delete_table(NEWER_PUSHES)?;
        transaction.commit()?;
        tracing::info!(messages, "took over the push buffer of release 0.0.1");
        Ok(old.remove(&damaged, &self.folder.join(REFUSED))?)
    }
}

fn end(table: &impl ReadableTable<u64, (u128, u32, &'static str)>) -> Result<u64, Error> {
    Ok(table.last()?.map_or(0, |(number, push)| number.value() + u64::from(push.value().1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::{TempDir, tempdir};

    fn buffer() -> (Buffer, TempDir) {
        let folder = tempdir().unwrap();
        (Buffer::new(folder.path().join("buffer")), folder)
    }

    fn push(tenant: u128, messages: u32, text: &str) -> BufferedPush {
        BufferedPush { scope: Tenant(Uuid::from_u128(tenant)).into(), messages, array: format!("[{text}]") }
    }

    #[test]
    fn pushes_keep_their_order_across_restarts() {
        let (buffer, folder) = buffer();
        buffer.append(&[push(1, 2, "a"), push(1, 3, "b")]).unwrap();
        buffer.append(&[push(1, 1, "c")]).unwrap();
        buffer.remove_oldest(1).unwrap();
        assert_eq!(*buffer.pending().borrow(), 4);
        drop(buffer);
        let buffer = Buffer::new(folder.path().join("buffer"));
        buffer.open().unwrap();
        assert_eq!(*buffer.pending().borrow(), 4);
        buffer.append(&[push(1, 1, "d")]).unwrap();
        assert_eq!(buffer.oldest().unwrap(), [push(1, 3, "b"), push(1, 1, "c"), push(1, 1, "d")]);
    }

    #[test]
    fn one_call_is_of_one_tenant_and_limited_in_messages_and_bytes() {
        let (buffer, _folder) = buffer();
        let long = "x".repeat(MAX_BYTES_PER_CALL);
        let pushes = [push(1, 1, "a"), push(2, 1, "b"), push(2, 5000, "c"), push(2, 1, "d"), push(2, 1, &long)];
        buffer.append(&pushes).unwrap();
        for push in pushes {
            assert_eq!(buffer.oldest().unwrap(), [push]);
            buffer.remove_oldest(1).unwrap();
        }
        assert!(buffer.oldest().unwrap().is_empty());
    }

    #[test]
    fn an_empty_buffer_returns_its_disk_space() {
        let (buffer, _folder) = buffer();
        let long = push(1, 1, &"x".repeat(1 << 19));
        buffer.append(&vec![long; 16]).unwrap();
        buffer.remove_oldest(16).unwrap();
        assert!(buffer.folder.join(FILE).metadata().unwrap().len() < 2 << 20);
    }

    #[test]
    fn the_buffer_works_again_after_an_error() {
        let (buffer, _folder) = buffer();
        buffer.append(&[push(1, 1, "a")]).unwrap();
        let failed: Result<(), Error> = buffer.with_database(|_| Err(IoError::other("no space").into()));
        assert!(failed.is_err() && !buffer.is_healthy());
        buffer.append(&[push(1, 1, "b")]).unwrap();
        assert!(buffer.is_healthy());
        assert_eq!(*buffer.pending().borrow(), 2);
    }

    #[test]
    fn a_damaged_file_is_reported_and_left_alone() {
        let (buffer, _folder) = buffer();
        buffer.append(&[push(1, 1, &"x".repeat(10_000))]).unwrap();
        let path = buffer.folder.join(FILE);
        *buffer.database.lock() = None;
        let mut bytes = std::fs::read(&path).unwrap();
        let at = bytes.windows(9).position(|part| part == b"xxxxxxxxx").unwrap();
        bytes[at] = b'y';
        std::fs::write(&path, &bytes).unwrap();
        assert!(buffer.open().is_err() && !buffer.is_healthy());
        assert_eq!(std::fs::read(&path).unwrap().len(), bytes.len());
    }

    #[test]
    fn one_process_uses_the_folder_and_only_its_owner_reads_it() {
        use std::os::unix::fs::PermissionsExt;
        let (buffer, _folder) = buffer();
        buffer.open().unwrap();
        assert!(Buffer::new(buffer.folder.clone()).open().is_err());
        let mode = |path: PathBuf| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(buffer.folder.clone()), mode(buffer.folder.join(FILE))), (0o700, 0o600));
    }
}
