//! Lets administrators work on the database while clients keep running. While pushes are paused for maintenance, the
//! sidecar keeps them in a file, the push buffer. While pops are paused, they return no messages.
//!
//! - After an administrator has resumed pushes, the sidecar buffers new ones on disk until all buffered pushes have
//!   reached PostgreSQL, so that messages stay in order. For the last batch, new ones wait instead.
//! - While pushes or pops are paused, a marker file exists in the push buffer's folder, so that the pause survives a
//!   restart.

mod batch;
mod buffer;
pub mod encrypted_queues;
mod hold;
mod push_grants;
mod resend;

pub use buffer::{BufferedPush, Error};
pub use push_grants::PushGrants;

use crate::config::Config;
use crate::database::Database;
use batch::Batch;
use buffer::Buffer;
use encrypted_queues::EncryptedQueues;
use hold::{Hold, MAX_HOLD};
use parking_lot::Mutex;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

/// Maximum number of pushes that are written to disk together.
const MAX_PUSHES_PER_SYNC: usize = 1000;

/// Selects one of the two maintenance modes: pausing pushes or pausing pops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Switch {
    Pushes,
    Pops,
}

impl Switch {
    /// Returns the name of the marker file that exists while pushes, or pops, are paused for maintenance.
    fn file(self) -> &'static str {
        match self {
            Switch::Pushes => "push-maintenance",
            Switch::Pops => "pop-maintenance",
        }
    }
}

pub struct MaintenanceMode {
    pub encrypted_queues: Arc<EncryptedQueues>,
    folder: PathBuf,
    buffer: Arc<Buffer>,
    pending: watch::Receiver<u64>,
    is_holding: watch::Receiver<bool>,
    writer: mpsc::UnboundedSender<UnwrittenPush>,
    pushes: watch::Sender<bool>,
    pops: watch::Sender<bool>,
    /// Serializes turning maintenance modes on and off, so that their state on disk matches their state in memory.
    turning: Mutex<()>,
}

/// A push that waits to be buffered on disk, with a channel that reports whether the write succeeded.
type UnwrittenPush = (BufferedPush, oneshot::Sender<bool>);

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct BufferStatus {
    /// Number of messages that the sidecar has buffered on disk.
    pub pending: u64,
    pub failed_files: u64,
    /// Total size of the buffered pushes that PostgreSQL has refused, in bytes.
    pub failed_bytes: u64,
    /// Whether the last access to the push buffer's file has succeeded.
    pub healthy: bool,
}

impl MaintenanceMode {
    /// Restores the maintenance modes that were on when the sidecar last stopped. Starts sending buffered pushes to
    /// PostgreSQL. If the file for buffering pushes is unusable, pushes and pops still work, but an administrator
    /// cannot pause them for maintenance.
    pub fn new(config: &Config, database: Database) -> MaintenanceMode {
        let folder = &config.buffer_dir;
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
        let encrypted_queues = Arc::new(EncryptedQueues::new(database.clone(), buffer.clone(), config.tenancy_header));
        tokio::spawn(encrypted_queues.clone().keep_fresh(pushes.subscribe()));
        let store = move |batch: Batch| batch.store(database.clone());
        tokio::spawn(write(buffer.clone(), unwritten));
        let hold = Hold::default();
        let is_holding = hold.subscribe();
        tokio::spawn(resend::run(buffer.clone(), pushes.subscribe(), hold, store));
        let pending = buffer.pending();
        MaintenanceMode {
            encrypted_queues,
            folder: folder.to_owned(),
            buffer,
            pending,
            is_holding,
            writer,
            pushes,
            pops,
            turning: Mutex::default(),
        }
    }

    pub fn pushes_paused(&self) -> bool {
        *self.pushes.borrow()
    }

    pub fn pops_paused(&self) -> bool {
        *self.pops.borrow()
    }

    /// Returns a channel that reports whether pops are paused for maintenance.
    pub fn pops(&self) -> watch::Receiver<bool> {
        self.pops.subscribe()
    }

    /// Returns whether a push must go to the push buffer instead of the database. If the buffer is about to be
    /// empty, it first waits for that, for at most [`MAX_HOLD`].
    pub async fn must_buffer(&self) -> bool {
        if !self.is_buffering() {
            return false;
        }
        let (mut pending, mut is_holding) = (self.pending.clone(), self.is_holding.clone());
        let mut is_paused = self.pushes.subscribe();
        tokio::select! {
            _ = pending.wait_for(|pending| *pending == 0) => {}
            _ = is_holding.wait_for(|is_holding| !is_holding) => {}
            _ = is_paused.wait_for(|is_paused| *is_paused) => {}
            () = tokio::time::sleep(MAX_HOLD) => {}
        }
        self.is_buffering()
    }

    fn is_buffering(&self) -> bool {
        self.pushes_paused() || *self.pending.borrow() > 0
    }

    /// Buffers a push on the sidecar's disk, and returns whether the write succeeded. The push is written to the
    /// sidecar's disk even if its client disconnects.
    pub async fn store(&self, push: BufferedPush) -> bool {
        let (written, answer) = oneshot::channel();
        self.writer.send((push, written)).is_ok() && answer.await.unwrap_or(false)
    }

    /// Turns a maintenance mode on, and blocks until the setting is on disk. Maintenance mode does not affect requests
    /// that are already in progress. Returns an error, and leaves the maintenance mode off, if the folder for buffering
    /// pushes cannot be used.
    pub fn turn_on(&self, switch: Switch) -> Result<(), Error> {
        self.buffer.open()?;
        let _turning = self.turning.lock();
        File::create(self.folder.join(switch.file()))?;
        File::open(&self.folder)?.sync_all()?;
        self.state(switch).send_replace(true);
        Ok(())
    }

    /// Turns a maintenance mode off, and blocks until the setting is on disk.
    pub fn turn_off(&self, switch: Switch) -> Result<(), Error> {
        let _turning = self.turning.lock();
        let file = self.folder.join(switch.file());
        if file.exists() {
            std::fs::remove_file(file)?;
            File::open(&self.folder)?.sync_all()?;
        }
        self.state(switch).send_replace(false);
        Ok(())
    }

    /// Returns the state of the push buffer, and may block on disk I/O.
    pub fn status(&self) -> BufferStatus {
        let refused = self.buffer.refused_files();
        // Copy the message count first, because calling `is_healthy` while borrowing `self.pending` could deadlock.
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

/// Writes pushes to the file that buffers them during maintenance. Pushes that arrive while the disk is busy are
/// written together.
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
