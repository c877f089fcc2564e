//! A database's clock that does not run by itself, so that no test races a lease, a delay or a budget of time.
//!
//! It advances when the test says so, and when a session sleeps: `pg_sleep(60)` and a `wait` that finds nothing return at
//! once, a minute later. Sessions also draw their random numbers from it. `clock.c` is the part inside PostgreSQL.

use crate::folders::{Folder, ON_DISK};
use crate::{Cluster, oid_of, run};
use std::fs::{File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

/// The content of the file that the test and the sessions map.
#[repr(C)]
struct Shared {
    /// Microseconds since 1970.
    now: AtomicI64,
    /// What each reading adds to `now`.
    tick: AtomicI64,
    random: AtomicI64,
    /// The session whose sleeps do not advance the clock, or 0.
    held_pid: AtomicI64,
    /// The test sets this to 1, and the held session to 0 when it sleeps again.
    has_turn: AtomicI64,
    /// How far `now` is ahead of the monotonic clock.
    lead: AtomicI64,
}

#[derive(Clone)]
pub struct Clock {
    shared: &'static Shared,
    file: PathBuf,
}

impl Clock {
    /// Stops the clock for the database's future sessions. Each reading still adds a microsecond, so times are distinct.
    pub fn stop(cluster: &Cluster, database: &str) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the time").as_micros() as i64;
        let clock = Self::repeatable(cluster, database, now, now as u64);
        clock.shared.tick.store(1, SeqCst);
        clock
    }

    /// As [`Self::stop`], at the time `now`. Readings add nothing, because their number depends on the machine's speed.
    pub fn repeatable(cluster: &Cluster, database: &str, now: i64, seed: u64) -> Self {
        // A background worker may have compared the two real clocks already.
        let mut steady = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the call only fills the struct.
        unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut steady) };
        let lead = SystemTime::UNIX_EPOCH.elapsed().expect("the time").as_micros() as i64
            - steady.tv_sec * 1_000_000
            - steady.tv_nsec / 1000;
        Self::create(file_of(cluster, database), now, lead, seed)
    }

    /// Returns the running clock of all processes that the server starts from now on. It can only [step](Self::step).
    pub fn of_server(cluster: &Cluster) -> Self {
        Self::create(cluster.socket_dir().join("clock-0"), 0, 0, 0)
    }

    fn create(path: PathBuf, now: i64, lead: i64, seed: u64) -> Self {
        // Autovacuum may open the file as soon as it has its name.
        let new = path.with_extension("new");
        let file = File::create_new(&new).expect("a file for the clock");
        file.set_len(size_of::<Shared>() as u64).expect("room for the clock");
        file.set_permissions(Permissions::from_mode(0o666)).expect("rights for PostgreSQL's user");
        // SAFETY: the mapping has the size of `Shared`, for which zeros are valid, and is never removed.
        let shared = unsafe {
            let (size, access) = (size_of::<Shared>(), libc::PROT_READ | libc::PROT_WRITE);
            let memory = libc::mmap(std::ptr::null_mut(), size, access, libc::MAP_SHARED, file.as_raw_fd(), 0);
            assert_ne!(memory, libc::MAP_FAILED);
            &*memory.cast::<Shared>()
        };
        shared.now.store(now, SeqCst);
        shared.lead.store(lead, SeqCst);
        shared.random.store((seed << 32) as i64, SeqCst);
        std::fs::rename(new, &path).expect("a name for the clock");
        Self { shared, file: path }
    }

    /// Gives this clock to another database, such as a restored one or that of a standby.
    pub fn share_with(&self, cluster: &Cluster, database: &str) {
        symlink(&self.file, file_of(cluster, database)).expect("a link to the clock");
    }

    /// Returns the microseconds since 1970.
    pub fn now(&self) -> i64 {
        self.shared.now.load(SeqCst)
    }

    pub fn advance(&self, by: Duration) {
        self.shared.now.fetch_add(by.as_micros() as i64, SeqCst);
    }

    /// Sets the clock forward, or back if negative, as an administrator would. The monotonic one stays.
    pub fn step(&self, seconds: i64) {
        self.shared.lead.fetch_add(seconds * 1_000_000, SeqCst);
        self.shared.now.fetch_add(seconds * 1_000_000, SeqCst);
    }

    /// Does nothing if that time has passed.
    pub fn advance_to(&self, time: i64) {
        self.shared.now.fetch_max(time, SeqCst);
    }

    /// Keeps a session asleep while others work. Even if it is woken, it goes on only in [`Self::give_turn`].
    pub fn hold(&self, pid: i32) {
        self.shared.held_pid.store(pid.into(), SeqCst);
    }

    pub fn release(&self) {
        self.hold(0);
    }

    /// Lets the held session run until it sleeps again, or until `has_ended` says that its call is over.
    pub async fn give_turn(&self, has_ended: impl Fn() -> bool) {
        self.shared.has_turn.store(1, SeqCst);
        let mut pauses = crate::session::Pauses::default();
        while self.shared.has_turn.load(SeqCst) == 1 && !has_ended() {
            assert!(pauses.sleep().await, "the held session neither sleeps nor ends");
        }
    }
}

fn file_of(cluster: &Cluster, database: &str) -> PathBuf {
    cluster.socket_dir().join(format!("clock-{}", oid_of(database)))
}

pub(crate) static LIBRARY_FOLDER: OnceLock<Folder> = OnceLock::new();

/// Returns the compiled `clock.c`. It is on the disk, because containers forbid programs in `/dev/shm`.
pub(crate) fn library() -> PathBuf {
    let compile = || {
        let folder = Folder::below(ON_DISK);
        let (source, library) = (concat!(env!("CARGO_MANIFEST_DIR"), "/common/clock.c"), folder.path.join("clock.so"));
        run(Command::new("cc")
            .args(["-shared", "-fPIC", "-O", "-Wall", "-Werror", source, "-ldl", "-o"])
            .arg(&library));
        std::fs::set_permissions(library, Permissions::from_mode(0o755)).expect("rights for PostgreSQL's user");
        folder
    };
    LIBRARY_FOLDER.get_or_init(compile).path.join("clock.so")
}
