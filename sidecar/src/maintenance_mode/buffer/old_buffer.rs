//! Reads the push buffer of release 0.0.1: files `<number>.buf` with one record for each push, and a file `position`
//! with the file number and the offset up to which the records are in the database.
//!
//! ```text
//! "QBR1" | length of the body: u32 | XXH3-64 of the body: u64 | body
//! body:  tenant: 16 bytes | number of messages: u32 | messages as a JSON array
//! ```
//!
//! Numbers are little-endian.

use super::BufferedPush;
use crate::http::tenant::Tenant;
use std::fs::{self, File, TryLockError};
use std::io::{Error, ErrorKind, Result};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

const POSITION: &str = "position";
const LOCK: &str = "lock";

/// The files of an old push buffer, locked against a sidecar of that release.
pub struct OldBuffer {
    folder: PathBuf,
    /// The numbers and names of the files, oldest first.
    files: Vec<(u64, String)>,
    position: (u64, usize),
    _lock: File,
}

pub struct OldFile {
    pub name: String,
    /// Tells this file from a later one of the same name.
    pub checksum: u64,
    pub unsent: Vec<BufferedPush>,
    /// Whether the file ends with bytes that are no record.
    pub is_damaged: bool,
}

impl OldBuffer {
    /// Returns the old push buffer in `folder`, if there is one. Fails if its sidecar still runs.
    pub fn find(folder: &Path) -> Result<Option<OldBuffer>> {
        if list(folder)?.is_empty() {
            return Ok(None);
        }
        let lock = File::options().create(true).truncate(false).write(true).mode(0o600).open(folder.join(LOCK))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::other("a sidecar of release 0.0.1 uses the folder; stop it first"),
            TryLockError::Error(error) => error,
        })?;
        let (files, position) = (list(folder)?, position(folder)?);
        Ok(Some(OldBuffer { folder: folder.to_owned(), files, position, _lock: lock }))
    }

    /// Reads the files one at a time, oldest first. Each has about 64 MiB at most.
    pub fn files(&self) -> impl Iterator<Item = Result<OldFile>> {
        self.files.iter().map(|(number, name)| {
            let bytes = fs::read(self.folder.join(name))?;
            let (mut rest, mut unsent) = (bytes.as_slice(), Vec::new());
            while let Some((push, after)) = record(rest) {
                if (*number, bytes.len() - rest.len()) >= self.position && push.messages > 0 {
                    unsent.push(push);
                }
                rest = after;
            }
            Ok(OldFile { name: name.clone(), checksum: xxh3_64(&bytes), unsent, is_damaged: !rest.is_empty() })
        })
    }

    /// Deletes the files, but moves those named in `damaged` into the folder `kept`.
    pub fn remove(self, damaged: &[String], kept: &Path) -> Result<()> {
        for (_, name) in &self.files {
            if damaged.contains(name) {
                let target = kept.join(format!("{}-{name}", Uuid::now_v7()));
                fs::rename(self.folder.join(name), &target)?;
                tracing::error!(file = %target.display(), "took over a damaged buffer file only up to the damage");
            } else {
                fs::remove_file(self.folder.join(name))?;
            }
        }
        File::open(kept)?.sync_all()?;
        File::open(&self.folder)?.sync_all()?;
        // Without the files, the position means nothing, so it does no harm if it stays.
        _ = fs::remove_file(self.folder.join(POSITION));
        Ok(())
    }
}

fn list(folder: &Path) -> Result<Vec<(u64, String)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let number = name.strip_suffix(".buf").and_then(|number| number.parse().ok());
        files.extend(number.map(|number| (number, name)));
    }
    files.sort_unstable();
    Ok(files)
}

/// Without a valid position, all records count as unsent, and deduplication drops those that were sent.
fn position(folder: &Path) -> Result<(u64, usize)> {
    let bytes = match fs::read(folder.join(POSITION)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        bytes => bytes?,
    };
    let parse = || {
        let (number, offset) = str::from_utf8(&bytes).ok()?.trim().split_once(' ')?;
        Some((number.parse().ok()?, offset.parse().ok()?))
    };
    Ok(parse().unwrap_or_default())
}

/// Returns the record at the start of `bytes` and the bytes after it, or `None` if no intact record starts there.
fn record(bytes: &[u8]) -> Option<(BufferedPush, &[u8])> {
    let (length, rest) = bytes.strip_prefix(b"QBR1")?.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    if xxh3_64(body) != u64::from_le_bytes(*checksum) {
        return None;
    }
    let (tenant, body) = body.split_first_chunk()?;
    let (messages, array) = body.split_first_chunk()?;
    let push = BufferedPush {
        scope: Tenant(Uuid::from_bytes(*tenant)).into(),
        messages: u32::from_le_bytes(*messages),
        array: str::from_utf8(array).ok()?.trim().to_owned(),
    };
    Some((push, rest))
}

#[cfg(test)]
mod tests {
    use super::super::Buffer;
    use super::*;
    use tempfile::tempdir;

    fn push(text: &str) -> BufferedPush {
        BufferedPush { scope: Tenant(Uuid::from_u128(7)).into(), messages: 2, array: format!("[{text}]") }
    }

    /// Writes a file with one record for each letter, and returns its bytes.
    fn write(folder: &Path, number: u64, letters: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for push in letters.chars().map(|letter| push(&letter.to_string())) {
            let body =
                [&push.scope.tenant.0.as_bytes()[..], &push.messages.to_le_bytes(), push.array.as_bytes()].concat();
            let length = (body.len() as u32).to_le_bytes();
            bytes.extend([&b"QBR1"[..], &length, &xxh3_64(&body).to_le_bytes(), &body].concat());
        }
        fs::write(path(folder, number), &bytes).unwrap();
        bytes
    }

    fn path(folder: &Path, number: u64) -> PathBuf {
        folder.join(format!("{number:016}.buf"))
    }

    /// Opens the buffer as a starting sidecar does, and returns the letters of its pushes.
    fn start(folder: &Path) -> String {
        let buffer = Buffer::new(folder.to_owned());
        let pushes = buffer.oldest().unwrap();
        assert_eq!(*buffer.pending().borrow(), 2 * pushes.len() as u64);
        assert!(list(folder).unwrap().is_empty());
        pushes.iter().map(|push| push.array.trim_matches(['[', ']'])).collect()
    }

    #[test]
    fn unsent_pushes_are_taken_over_in_order_and_before_newer_ones() {
        let folder = tempdir().unwrap();
        let folder = folder.path();
        Buffer::new(folder.to_owned()).append(&[push("y"), push("z")]).unwrap();
        let record_bytes = write(folder, 8, "a").len();
        write(folder, 9, "bcd");
        write(folder, 10, "ef");
        fs::write(folder.join(POSITION), format!("9 {record_bytes}\n")).unwrap();
        assert_eq!(start(folder), "cdefyz");
        assert_eq!(start(folder), "cdefyz");
    }

    #[test]
    fn a_file_that_outlives_a_crash_is_not_taken_over_twice() {
        let folder = tempdir().unwrap();
        let folder = folder.path();
        write(folder, 1, "ab");
        write(folder, 2, "cd");
        assert_eq!(start(folder), "abcd");
        write(folder, 2, "cd");
        assert_eq!(start(folder), "abcd");
        write(folder, 2, "x");
        assert_eq!(start(folder), "xabcd", "another file of the same name");
    }

    #[test]
    fn a_damaged_file_is_taken_over_up_to_the_damage_and_kept() {
        let second = 39;
        for at in second..2 * second {
            let mut bytes = write(tempdir().unwrap().path(), 1, "ab");
            assert!(record(&bytes[second..]).is_some() && record(&bytes[second..at]).is_none());
            bytes[at] ^= 1;
            assert!(record(&bytes[second..]).is_none(), "byte {at}");
        }
        let folder = tempdir().unwrap();
        let folder = folder.path();
        let bytes = write(folder, 1, "ab");
        fs::write(path(folder, 1), &bytes[..bytes.len() - 1]).unwrap();
        write(folder, 2, "c");
        assert_eq!(start(folder), "ac");
        assert_eq!(Buffer::new(folder.to_owned()).refused_files(), [bytes.len() as u64 - 1]);
    }

    #[test]
    fn the_files_of_a_running_sidecar_are_left_alone() {
        let folder = tempdir().unwrap();
        let folder = folder.path();
        write(folder, 1, "a");
        let lock = File::create(folder.join(LOCK)).unwrap();
        lock.lock().unwrap();
        let error = Buffer::new(folder.to_owned()).open().unwrap_err();
        assert!(error.to_string().contains("stop it first"), "{error}");
        drop(lock);
        assert_eq!(start(folder), "a");
    }
}
