//! Decides how much of a dead letter's payload the caller may see.

use crate::broker::rights::caller;
use crate::broker::rights::viewer::Masking;
use crate::broker::storage::encryption::Opener;
use crate::error::Result;
use crate::pg::calls::privilege;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_record::{ENCRYPTED, MASKED, NOT_REDACTED, Record};
use crate::tables::queues::queue;
use queen_core::headers::{Headers, TRACEPARENT};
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
    pub is_masked: bool,
}

pub struct PayloadReader {
    opener: Opener,
    redaction: Redaction,
    masking: Masking,
    may_replay: OnceCell<bool>,
    /// The payload fields that each queue exempts from redaction (option `redactionAllow`), by queue name.
    allowed_paths: HashMap<String, AllowedPaths>,
}

impl PayloadReader {
    pub fn new(redaction: Redaction) -> PayloadReader {
        PayloadReader {
            opener: Opener::new(),
            redaction,
            masking: Masking::for_caller(),
            may_replay: OnceCell::new(),
            allowed_paths: HashMap::new(),
        }
    }

    pub fn read<'a>(&mut self, record: &'a Record) -> Result<VisiblePayload<'a>> {
        let (mut text, mut is_encrypted) = self.opener.open_for_list(&record.payload, record.is_encrypted);
        if record.redaction == ENCRYPTED && !self.may_see_all() {
            text = Cow::Owned(self.redact(record, if is_encrypted { "" } else { &text })?);
            is_encrypted = false;
        }
        let is_masked = !is_encrypted && self.masking.apply(&mut text);
        Ok(VisiblePayload { text, is_encrypted, is_masked })
    }

    /// Returns the whole dead letter as the caller sees it. A masked one says so, and has no hash, with which its reader
    /// could test guesses.
    pub fn show<'a>(&mut self, record: &'a mut Record) -> Result<(&'a Record, VisiblePayload<'a>)> {
        let VisiblePayload { text, is_encrypted, is_masked } = self.read(record)?;
        let changed = if let Cow::Owned(text) = text { Some(text) } else { None };
        let headers = record.headers.as_deref().and_then(|raw| self.masking.masked(str::from_utf8(raw).ok()?));
        if is_masked || headers.is_some() {
            record.payload_hash = None;
            if record.redaction == NOT_REDACTED {
                record.redaction = MASKED.to_owned();
            }
        }
        if let Some(headers) = headers {
            let traceparent = Headers::parse(&headers).and_then(|headers| headers.get(TRACEPARENT));
            record.traceparent = traceparent.filter(|text| record.traceparent.as_ref() == Some(text));
            record.headers = Some(headers.into_bytes());
        }
        let text =
            changed.map_or_else(|| Cow::Borrowed(str::from_utf8(&record.payload).unwrap_or_default()), Cow::Owned);
        Ok((record, VisiblePayload { text, is_encrypted, is_masked }))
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
