//! Says at Ctrl-C what has become of a push.

use parking_lot::Mutex;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

const BEFORE_COMMIT: &str = "nothing was stored, because a push commits at the end of its input (Ctrl-D in a terminal)";
const IN_COMMIT: &str = "the commit stores either all messages or none";

pub struct Interrupt {
    /// The signal handler itself sets this, before it wakes the thread.
    has_arrived: Arc<AtomicBool>,
    consequence: Arc<Mutex<&'static str>>,
}

impl Interrupt {
    /// Starts a thread that reports Ctrl-C and ends the process, also while the main thread waits for input.
    pub fn watch() -> io::Result<Self> {
        let interrupt = Self { has_arrived: Arc::default(), consequence: Arc::new(Mutex::new(BEFORE_COMMIT)) };
        if is_ignored() {
            return Ok(interrupt);
        }
        signal_hook::flag::register(SIGINT, Arc::clone(&interrupt.has_arrived))?;
        let mut signals = Signals::new([SIGINT])?;
        let has_arrived = Arc::clone(&interrupt.has_arrived);
        let consequence = Arc::clone(&interrupt.consequence);
        std::thread::Builder::new().spawn(move || {
            if has_arrived.load(SeqCst) || signals.forever().next().is_some() {
                _ = writeln!(io::stderr(), "queen: interrupted; {}", consequence.lock());
                // A shell leaves its loop only if the signal has ended the process.
                _ = signal_hook::low_level::emulate_default_handler(SIGINT);
            }
        })?;
        Ok(interrupt)
    }

    /// Never returns after Ctrl-C. That also ends the program that writes to our pipe, so the input only looks complete.
    pub fn begin_commit(&self) {
        let mut consequence = self.consequence.lock();
        if self.has_arrived.load(SeqCst) {
            drop(consequence);
            loop {
                std::thread::park();
            }
        }
        *consequence = IN_COMMIT;
    }
}

/// The background jobs of a script ignore Ctrl-C, and a handler would undo that.
fn is_ignored() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (SIGINT - 1)) != 0)
}
