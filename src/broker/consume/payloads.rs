//! Decrypts the payloads of a pop, and reports those that it has to deliver encrypted.

use crate::broker::consume::claim::Batch;
use crate::broker::storage::encryption::{self, Opener};
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::report;
use crate::pg::rows::table::Tables;
use crate::tables::groups::missed_count::{self, Cause};
use crate::tables::queues::queue;
use queen_core::defaults::Rule;
use queen_core::names;
use queen_core::segment::Frame;
use queen_core::types::GroupNo;
use std::borrow::Cow;
use std::collections::BTreeMap;

pub struct Payloads {
    opener: Opener,
    /// By group: its queue, and the number of payloads without a key.
    undecrypted: BTreeMap<GroupNo, (String, i64)>,
}

impl Payloads {
    pub fn new() -> Self {
        Self { opener: Opener::new(), undecrypted: BTreeMap::new() }
    }

    /// See [`Opener::open`].
    pub fn open<'a>(&mut self, batch: &Batch, frame: &Frame<'a>) -> Result<(Cow<'a, str>, bool)> {
        let (text, is_encrypted) = self.opener.open(frame.payload, frame.encrypted)?;
        if is_encrypted {
            self.note_undecrypted(batch)?;
        }
        Ok((text, is_encrypted))
    }

    /// Counts a payload whose key is not configured, or returns `InvalidKey` if its queue delivers no such payloads.
    pub fn note_undecrypted(&mut self, batch: &Batch) -> Result<()> {
        if queue::by_qid(&Tables::default(), batch.partition.qid)?
            .is_some_and(|queue| queue.setup.follows(Rule::PopNeedsKey))
        {
            encryption::note_missing_key(batch.partition.qid);
            let message = format!(
                "a message of queue \"{}\" is encrypted with a key that is not configured",
                names::cut(&batch.queue, 64)
            );
            return Err(error(ErrorKind::InvalidKey, message).with_hint(
                    "Put the key back, then repeat the call. No message is lost. queen.needed_keys() shows what waits for it, with the key_id NULL.",
                ));
        }
        self.undecrypted.entry(batch.gid).or_insert_with(|| (batch.queue.clone(), 0)).1 += 1;
        Ok(())
    }

    pub fn finish(self) {
        for (gid, (queue, messages)) in self.undecrypted {
            missed_count::add(&Tables::default(), gid, Cause::Undecrypted, messages);
            report::warning!(
                "{messages} message(s) of queue \"{}\" are delivered encrypted, because their key is not configured",
                names::cut(&queue, 64)
            );
        }
    }
}
