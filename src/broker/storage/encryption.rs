//! Encryption at rest: encrypts payloads when they are pushed and decrypts them when they are read.

use crate::error::{ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::pg::shared::missing_keys;
use crate::settings;
use crate::tables::queues::queue;
use queen_core::options::QueueOptions;
use queen_core::payload::check_json;
use queen_core::secrets::envelope::{KeyRing, is_envelope};
use queen_core::types::{QueueNo, TenantId};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::rc::Rc;
use std::time::UNIX_EPOCH;

/// Returns the keys that encrypt the payloads of a queue, or `None` if the queue is not encrypted. Returns
/// `EncryptionUnavailable` if the queue is encrypted and no key is configured, so that an encrypted queue never stores
/// plain text.
pub fn sealer(queue: &str, options: &QueueOptions) -> Result<Option<Rc<KeyRing>>> {
    options.encryption_enabled.then(|| required_sealer(queue)).transpose()
}

/// Like [`sealer`], for a queue that is encrypted.
pub fn required_sealer(queue: &str) -> Result<Rc<KeyRing>> {
    let ring = settings::key_ring()?;
    if ring.is_empty() {
        return Err(error(
            ErrorKind::EncryptionUnavailable,
            format!("queue \"{}\" is encrypted and no key is configured", queen_core::names::cut(queue, 64)),
        )
        .with_hint(
            "Set queen.encryption_keys or queen.encryption_key_file, or turn off the queue's option encryptionEnabled.",
        ));
    }
    Ok(ring)
}

/// Decrypts payloads when messages are delivered or listed.
pub struct Opener {
    /// The configured keys, which are read when the first payload needs them.
    keys: OnceCell<Result<Rc<KeyRing>>>,
    /// Whether to decrypt payloads that producers have encrypted themselves (`queen.decrypt_imported_payloads`).
    imported: bool,
}

impl Opener {
    pub fn new() -> Opener {
        Opener { keys: OnceCell::new(), imported: settings::decrypt_imported_payloads() }
    }

    /// Returns the decrypted payload if possible, and whether the returned text is still encrypted. Returns
    /// `InvalidKey` if the payload is encrypted and the keys are invalid: that is a slip which an operator will correct,
    /// so nothing may be delivered or decided without them.
    ///
    /// The argument `sealed` says whether the broker has encrypted the payload. By default, decrypts only payloads that
    /// the broker itself has encrypted. If pops also decrypted payloads that were pushed as ciphertext, an attacker
    /// could push ciphertext from a stolen database dump and pop it as plain text.
    pub fn open<'a>(&self, payload: &'a [u8], sealed: bool) -> Result<(Cow<'a, str>, bool)> {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        if (sealed || (self.imported && is_envelope(text)))
            && let Some(plain) = self.keys.get_or_init(required_keys).as_ref().map_err(Clone::clone)?.decrypt(text)
            && let Ok(plain) = String::from_utf8(plain)
            // Decrypt a payload that its producer encrypted only if the result is the valid JSON that clients expect.
            && (sealed || check_json(&plain, usize::MAX).is_ok())
        {
            return Ok((Cow::Owned(plain), false));
        }
        Ok((Cow::Borrowed(text), sealed))
    }

    /// As [`Self::open`], but with invalid keys returns the stored text, so that lists keep working.
    pub fn open_for_list<'a>(&self, payload: &'a [u8], sealed: bool) -> (Cow<'a, str>, bool) {
        self.open(payload, sealed).unwrap_or_else(|_| (std::str::from_utf8(payload).unwrap_or_default().into(), sealed))
    }
}

/// Returns the keys, which may be none, for work that must wait while they are invalid.
pub fn required_keys() -> Result<Rc<KeyRing>> {
    settings::key_ring()
        .map_err(|e| e.with_hint("Correct the encryption keys, then repeat the call. No message is lost."))
}

/// Differs after each change of the key file, also after one that leads back to earlier keys, as the end of a rotation can.
fn state_of_keys(ring: &KeyRing) -> u64 {
    let time = settings::key_file_changed_at().and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    ring.fingerprint() ^ time.as_nanos() as u64
}

/// Lets [`queues_that_wait_for_a_key`] name a queue, until the keys change or nothing has needed that key for some minutes.
pub fn note_missing_key(qid: QueueNo) {
    if let Ok(ring) = settings::key_ring() {
        missing_keys::note(qid, state_of_keys(&ring));
    }
}

/// Returns the tenant's queues in which a pop or a timer has failed because `ring` lacks a key.
pub fn queues_that_wait_for_a_key(tenant: TenantId, ring: &KeyRing) -> Vec<String> {
    let tables = Tables::default();
    let queues = missing_keys::recent(state_of_keys(ring)).filter_map(|qid| queue::name_of(&tables, qid));
    queues.filter(|(owner, _)| *owner == tenant).map(|(_, name)| name).collect()
}
