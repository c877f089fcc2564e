//! Two switches for administrators who work on the database while clients continue: push maintenance, during which the
//! sidecar stores pushes in a buffer on its own disk, and pop maintenance, during which pops return no messages.
//!
//! - New pushes are stored in the buffer until it is empty, even after push maintenance, so that messages stay in
//!   order.
//! - While push maintenance or pop maintenance is on, the buffer's folder contains a file for it, so that it is still
//!   on after a restart of the sidecar.

mod buffer;
mod resend;

pub use buffer::{BufferedPush, Error};

use crate::database::{Database, Statement};
use buffer::Buffer;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{mpsc, oneshot, watch};

const PUSH: Statement = "SELECT queen.push_batch_json($1)";
/// Maximum number of pushes that are written to disk together.
const MAX_PUSHES_PER_SYNC: usize = 1000;

/// A switch for maintenance, which an administrator turns on or off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Switch {
    Pushes,
    Pops,
}

impl Switch {
    /// Returns the name of the file that exists while this maintenance switch (for pushes or for pops) is on.
    fn file(self) -> &'static str {
        match self {
            Switch::Pushes => "push-maintenance",
            Switch::Pops => "pop-maintenance",
        }
    }
}

pub struct Maintenance {
    folder: PathBuf,
    buffer: Arc<Buffer>,
    pending: watch::Receiver<u64>,
    writer: mpsc::UnboundedSender<UnwrittenPush>,
    pushes: watch::Sender<bool>,
    pops: watch::Sender<bool>,
    /// Locked while maintenance of pushes or pops is turned on or off, so that the files for it always match the state
    /// in memory.
    turning: Mutex<()>,
}

/// A push that is not in the buffer yet, and a channel that reports whether writing it has succeeded.
type UnwrittenPush = (BufferedPush, oneshot::Sender<bool>);

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct BufferStatus {
    /// Number of messages that are not in the database yet.
    pub pending: u64,
    pub failed_files: u64,
    /// Total size of the files with refused pushes, in bytes.
    pub failed_bytes: u64,
    /// Whether the last access to the buffer's file has succeeded.
    pub healthy: bool,
}

impl Maintenance {
    /// Turns push maintenance (pushes are stored on disk) and pop maintenance (pops return no messages) on again if
    /// they were on before the restart, and starts a task that stores buffered pushes in the database. If the buffer's
    /// folder cannot be used, pushes and pops work as usual until an administrator turns maintenance on.
    pub fn new(folder: &Path, database: Database) -> Maintenance {
        let buffer = Arc::new(Buffer::new(folder.to_owned()));
        let opened = buffer.open();
        let is_on = |switch: Switch| opened.is_ok() && folder.join(switch.file()).exists();
        let (pushes, pops) = (is_on(Switch::Pushes), is_on(Switch::Pops));
        let pending = *buffer.pending().borrow();
        match &opened {
            Err(error) => {
                tracing::warn!(
                    folder = %folder.display(), %error,
                    "cannot open the push buffer, so push and pop maintenance are off"
                );
            }
            Ok(()) if pushes || pops || pending > 0 => {
                tracing::info!(pending, pushes, pops, "restored the maintenance mode from before the restart");
            }
            Ok(()) => {}
        }
        let (writer, unwritten) = mpsc::unbounded_channel();
        let (pushes, pops) = (watch::Sender::new(pushes), watch::Sender::new(pops));
        let store = move |tenant, messages: String| {
            let database = database.clone();
            async move { database.call(tenant, PUSH, &[&messages]).await.map(drop) }
        };
        tokio::spawn(write(buffer.clone(), unwritten));
        tokio::spawn(resend::run(buffer.clone(), pushes.subscribe(), store));
        let pending = buffer.pending();
        Maintenance { folder: folder.to_owned(), buffer, pending, writer, pushes, pops, turning: Mutex::default() }
    }

    pub fn pushes_paused(&self) -> bool {
        *self.pushes.borrow()
    }

    pub fn pops_paused(&self) -> bool {
        *self.pops.borrow()
    }

    /// Returns a channel that reports when pop maintenance (pops return no messages) is turned on or off.
    pub fn pops(&self) -> watch::Receiver<bool> {
        self.pops.subscribe()
    }

    /// Returns whether a push must go to the buffer instead of the database.
    pub fn is_buffering(&self) -> bool {
        self.pushes_paused() || *self.pending.borrow() > 0
    }

    /// Adds a push to the buffer, and returns whether it is on disk. If the client disconnects, the push stays in the
    /// buffer.
    pub async fn store(&self, push: BufferedPush) -> bool {
        let (written, answer) = oneshot::channel();
        self.writer.send((push, written)).is_ok() && answer.await.unwrap_or(false)
    }

    /// Turns maintenance of pushes or pops on, and blocks until this is stored on disk. Does not affect requests that
    /// are already in progress. Returns an error, and does not turn maintenance on, if the buffer's folder cannot be
    /// used.
    pub fn turn_on(&self, switch: Switch) -> Result<(), Error> {
        self.buffer.open()?;
        let _turning = self.turning.lock().unwrap_or_else(PoisonError::into_inner);
        File::create(self.folder.join(switch.file()))?;
        File::open(&self.folder)?.sync_all()?;
        self.state(switch).send_replace(true);
        Ok(())
    }

    /// Turns maintenance of pushes or pops off, and blocks until this is stored on disk.
    pub fn turn_off(&self, switch: Switch) -> Result<(), Error> {
        let _turning = self.turning.lock().unwrap_or_else(PoisonError::into_inner);
        let file = self.folder.join(switch.file());
        if file.exists() {
            std::fs::remove_file(file)?;
            File::open(&self.folder)?.sync_all()?;
        }
        self.state(switch).send_replace(false);
        Ok(())
    }

    /// Returns the state of the buffer for pushes. Blocks while the buffer's files are being read or written.
    pub fn status(&self) -> BufferStatus {
        let refused = self.buffer.refused_files();
        // Copy the number of pending messages before calling `is_healthy`, because borrowing the channel's value during
        // this call could cause a deadlock.
        let pending = *self.pending.borrow();
        BufferStatus {
            pending,
            failed_files: refused.len() as u64,
            failed_bytes: refused.iter().sum(),
            healthy: self.buffer.is_healthy(),
        }
    }

    fn state(&self, switch: Switch) -> &watch::Sender<bool> {
        match switch {
            Switch::Pushes => &self.pushes,
            Switch::Pops => &self.pops,
        }
    }
}

/// Writes pushes to the buffer. Pushes that arrive while the disk is busy are written together.
async fn write(buffer: Arc<Buffer>, mut unwritten: mpsc::UnboundedReceiver<UnwrittenPush>) {
    let mut group = Vec::new();
    while unwritten.recv_many(&mut group, MAX_PUSHES_PER_SYNC).await > 0 {
        let (pushes, reports): (Vec<_>, Vec<_>) = group.drain(..).unzip();
        let written = buffer.blocking(move |buffer| buffer.append(&pushes)).await;
        if let Err(error) = &written {
            tracing::error!(%error, requests = reports.len(), "cannot write to the push buffer");
        }
        for report in reports {
            _ = report.send(written.is_ok());
        }
    }
}

#[cfg(test)]
mod tests;
