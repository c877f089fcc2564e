//! Keeps what a process has made of a file until the file changes. Asking for that takes one system call, and reading five.

use std::cell::Cell;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// The coarsest clock of a file system. Two changes within this time can leave the same [`Version`].
const CLOCK_TICK_SECONDS: i64 = 2;
/// NFS asks its server about a file when that is opened, and may otherwise report an old version for a minute.
const MAX_AGE: Duration = Duration::from_millis(100);

/// The device, the inode, and the time of its last change, which also covers permissions, and which no program can set.
#[derive(Clone, Copy, PartialEq)]
struct Version(u64, u64, (i64, i64));

impl Version {
    /// Returns `None` if the file's next change could go unnoticed.
    fn of(path: &str) -> Option<Self> {
        let now = UNIX_EPOCH.elapsed().ok()?.as_secs() as i64;
        let file = std::fs::metadata(path).ok().filter(|file| file.ctime() < now - CLOCK_TICK_SECONDS)?;
        Some(Self(file.dev(), file.ino(), (file.ctime(), file.ctime_nsec())))
    }
}

#[derive(Default)]
pub struct CachedFile<T>(Cell<Option<(Version, Instant, T)>>);

impl<T: Clone> CachedFile<T> {
    /// Returns the last result of `read`, or calls it if that has failed or may be outdated.
    pub fn get<E>(&self, path: &str, read: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let version = Version::of(path);
        let (read_at, content) = match self.0.take() {
            Some((known, read_at, content)) if Some(known) == version && read_at.elapsed() < MAX_AGE => {
                (read_at, content)
            }
            _ => (Instant::now(), read()?),
        };
        self.0.set(version.map(|version| (version, read_at, content.clone())));
        Ok(content)
    }
}
