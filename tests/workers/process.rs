//! The process of a worker.

use serde_json::Value;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// How long a case waits for an expected event before it fails.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until the condition is true.
pub async fn wait_for(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let begun = Instant::now();
    while !condition().await {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "the case has waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// A worker. Dropping it kills it, and prints the end of its log if the case fails.
pub struct Worker {
    child: Child,
    log: PathBuf,
    pub pid: u32,
}

impl Worker {
    /// Starts a worker that appends its events to the file `events` in the folder.
    pub fn start(mut command: Command, folder: &Path, settings: &Value) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let log = folder.join(format!("log{}", NEXT.fetch_add(1, Relaxed)));
        let append = |file: &Path| File::options().create(true).append(true).open(file).unwrap();
        command
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"PG")))
            .env("WORKER_SETTINGS", settings.to_string())
            .stdin(Stdio::null())
            .stdout(append(&folder.join("events")))
            .stderr(append(&log));
        // SAFETY: both calls are allowed between fork and exec.
        unsafe {
            command.pre_exec(|| {
                // The worker must end if the tests are killed. A shell starts background commands with SIGINT ignored.
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                libc::signal(libc::SIGINT, libc::SIG_DFL);
                Ok(())
            });
        }
        let child =
            command.spawn().unwrap_or_else(|e| panic!("cannot start {:?}, see README.md: {e}", command.get_program()));
        Self { pid: child.id(), child, log }
    }

    /// Sends a signal, unless the process has ended.
    pub fn signal(&mut self, signal: i32) {
        if self.status().is_none() {
            // SAFETY: kill(2) touches no memory. The pid is still that of the child, because nobody has waited for it.
            unsafe { libc::kill(self.pid as i32, signal) };
        }
    }

    /// Returns how the process has ended, or `None` if it runs.
    pub fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().unwrap()
    }

    /// Waits until the process has ended.
    pub async fn exit(&mut self) -> ExitStatus {
        wait_for("the end of the worker", async || self.status().is_some()).await;
        self.status().unwrap()
    }

    /// Checks that the worker still runs, and that it ends without an error after SIGTERM.
    pub async fn stop(&mut self) {
        assert_eq!(self.status(), None, "the worker has ended by itself");
        self.signal(libc::SIGTERM);
        let status = self.exit().await;
        assert!(status.success(), "the worker has ended with {status}");
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Returns the warnings and errors in the log.
    pub fn warnings(&self) -> Vec<String> {
        self.log().lines().filter(|line| line.contains("WARN") || line.contains("ERROR")).map(str::to_owned).collect()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let status = self.status();
        _ = self.child.kill();
        _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- end of the log of worker {} (exit: {status:?})\n{}", self.pid, tail(&self.log()));
        }
    }
}

/// Returns the last lines of a text, shortened.
pub fn tail(text: &str) -> String {
    let lines = text.lines().skip(text.lines().count().saturating_sub(15));
    lines.map(|line| format!("{}\n", &line[..line.floor_char_boundary(300)])).collect()
}
