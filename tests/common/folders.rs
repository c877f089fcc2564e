//! The folders of clusters: where they are, and who removes them.

use crate::{bindir, release_statics, run, server_program};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, Once};

/// These paths are short, because a socket's path has at most 107 bytes.
pub(crate) const ON_DISK: &str = "/tmp";
const IN_MEMORY: &str = "/dev/shm";

/// The free memory from which a cluster goes there.
const NEEDED_GB: u64 = 4;

/// Returns how many bytes fit into [`IN_MEMORY`]. Its size may exceed what the machine has left.
fn free_memory() -> Option<u64> {
    let free = Command::new("df").args(["-k", "--output=avail", IN_MEMORY]).output().ok()?.stdout;
    let machine = std::fs::read_to_string("/proc/meminfo").ok()?;
    let first_number = |text: &str| text.split_whitespace().find_map(|word| word.parse::<u64>().ok());
    let available = first_number(machine.split_once("MemAvailable:")?.1)?;
    Some(first_number(&String::from_utf8_lossy(&free))?.min(available) * 1024)
}

/// A folder for a cluster, and a process that cleans up. When the pipe to that process closes, it stops PostgreSQL and
/// removes the folder. [`Folder::release`] closes the pipe, and so does the end of the test process.
pub(crate) struct Folder {
    pub path: PathBuf,
    process: Mutex<Option<Child>>,
}

impl Folder {
    /// Creates it in memory if there is room. Crash tests kill processes and not the kernel, so a disk proves no more.
    /// Long runs take the disk all the same, because its slow flushes widen races.
    pub fn for_cluster() -> Self {
        let needed = std::env::var("QUEEN_CLUSTER_GB").map_or(NEEDED_GB, |gb| gb.parse().expect("a number of GB"));
        let has_room = free_memory().is_some_and(|bytes| bytes >> 30 >= needed);
        Self::below(if has_room && !crate::is_long() { IN_MEMORY } else { ON_DISK })
    }

    pub fn below(parent: &str) -> Self {
        static ONCE: Once = Once::new();
        // Statics are never dropped. Without this handler, their guards would clean up only after this process has
        // exited.
        ONCE.call_once(|| {
            // SAFETY: `release_statics` touches nothing but statics.
            let failed = unsafe { libc::atexit(release_statics) };
            assert_eq!(failed, 0, "atexit");
        });

        // Only PostgreSQL's user may read the folder.
        let mktemp = run(server_program("mktemp").args(["-d", &format!("{parent}/queen-it-XXXXXX")]));
        let folder = PathBuf::from(String::from_utf8_lossy(&mktemp.stdout).trim());
        let keep = std::env::var_os("QUEEN_KEEP").is_some_and(|v| v == "1");
        if keep {
            eprintln!("keeping {}", folder.display());
        }
        let script = r#"
            while read -r _; do :; done
            [ ! -e "$2/data/postmaster.pid" ] || "$1/pg_ctl" stop -w -m immediate -D "$2/data"
            [ "$3" = keep ] || rm -rf "$2"
        "#;
        let process = server_program("sh")
            .args(["-c", script, "guard"])
            .args([&bindir(), &folder])
            .arg(if keep { "keep" } else { "remove" })
            // The guard has its own process group, so that Ctrl-C in the terminal ends only the tests.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("cannot start the cluster's guard");
        Self { path: folder, process: Mutex::new(Some(process)) }
    }

    /// Closes the pipe, and waits until the guard has cleaned up.
    pub fn release(&self) {
        let process = self.process.lock().unwrap_or_else(|e| e.into_inner()).take();
        if let Some(mut process) = process {
            drop(process.stdin.take());
            let _ = process.wait();
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        self.release();
    }
}
