//! Decides how much of a dead letter's payload the caller may see.

use crate::broker::rights::caller;
use crate::broker::storage::encryption::Opener;
use crate::error::Result;
use crate::pg::calls::privilege;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_record::{ENCRYPTED, Record};
use crate::tables::queues::queue;
use queen_core::secrets::redact::{AllowedPaths, redact};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::HashMap;

/// Whether the payload of an encrypted dead letter is redacted for all users, or only for unprivileged ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Redaction {
    Always,
    /// Redact the payload only for services, and for callers that have no right to replay dead letters.
    ByPrivilege,
}

pub struct VisiblePayload<'a> {
    pub text: Cow<'a, str>,
    /// Whether the payload is still encrypted, because its encryption key is not configured.
    pub is_encrypted: bool,
}

pub struct PayloadReader {
    opener: Opener,
    redaction: Redaction,
    may_replay: OnceCell<bool>,
    /// The payload fields that each queue exempts from redaction (option `redactionAllow`), by queue name.
    allowed_paths: HashMap<String, AllowedPaths>,
}

impl PayloadReader {
    pub fn new(redaction: Redaction) -> PayloadReader {
        PayloadReader { opener: Opener::new(), redaction, may_replay: OnceCell::new(), allowed_paths: HashMap::new() }
    }

    pub fn read<'a>(&mut self, record: &'a Record) -> Result<VisiblePayload<'a>> {
        let (text, is_encrypted) = self.opener.open_for_list(&record.payload, record.is_encrypted);
        if record.redaction != ENCRYPTED || self.may_see_all() {
            return Ok(VisiblePayload { text, is_encrypted });
        }
        let redacted = self.redact(record, if is_encrypted { "" } else { &text })?;
        Ok(VisiblePayload { text: Cow::Owned(redacted), is_encrypted: false })
    }

    /// Hides the values that the queue of a dead letter does not allow.
    pub fn redact(&mut self, record: &Record, payload: &str) -> Result<String> {
        if !self.allowed_paths.contains_key(&record.queue) {
            // Use the queue's current list of fields exempt from redaction, not the list from when the message failed.
            let queue = queue::find(&Tables::default(), record.tenant, &record.queue)?;
            let paths = queue.map(|queue| AllowedPaths::from_stored(&queue.options.redaction_allow));
            self.allowed_paths.insert(record.queue.clone(), paths.unwrap_or_default());
        }
        Ok(redact(payload, &self.allowed_paths[&record.queue]))
    }

    pub fn may_see_all(&self) -> bool {
        self.redaction == Redaction::ByPrivilege
            && caller::service().is_none()
            && *self.may_replay.get_or_init(|| privilege::may_execute("dlq_move_v1"))
    }
}
