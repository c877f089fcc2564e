//! Encryption at rest: encrypts payloads when they are pushed and decrypts them when they are read.

use crate::error::{ErrorKind, Result, error};
use crate::settings;
use queen_core::envelope::KeyRing;
use queen_core::options::QueueOptions;
use queen_core::payload::check_json;
use std::borrow::Cow;

/// Returns the keys that encrypt the payloads of a queue, or `None` if the queue is not encrypted. Returns
/// `EncryptionUnavailable` if the queue is encrypted and no key is configured, so that an encrypted queue never stores
/// plain text.
pub fn sealer(queue: &str, options: &QueueOptions) -> Result<Option<KeyRing>> {
    if !options.encryption_enabled {
        return Ok(None);
    }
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
    Ok(Some(ring))
}

/// Decrypts payloads when messages are delivered or listed.
pub struct Opener {
    /// The configured encryption keys, or `None` if there are none.
    keys: Option<KeyRing>,
    /// Whether to decrypt payloads that producers have encrypted themselves (`queen.decrypt_imported_payloads`).
    imported: bool,
}

impl Opener {
    /// Reads the configured encryption keys. If the encryption keys are invalid, payloads stay encrypted and reading
    /// them raises no error, because pushes already report invalid keys.
    pub fn new() -> Opener {
        Opener {
            keys: settings::key_ring().ok().filter(|ring| !ring.is_empty()),
            imported: settings::decrypt_imported_payloads(),
        }
    }

    /// Returns the decrypted payload if possible, and whether the returned text is still encrypted.
    ///
    /// The argument `sealed` says whether the broker has encrypted the payload. By default, decrypts only payloads that
    /// the broker itself has encrypted. If pops also decrypted payloads that were pushed as ciphertext, an attacker
    /// could push ciphertext from a stolen database dump and pop it as plain text.
    pub fn open<'a>(&self, payload: &'a [u8], sealed: bool) -> (Cow<'a, str>, bool) {
        let text = std::str::from_utf8(payload).unwrap_or_default();
        if let Some(ring) = &self.keys
            && (sealed || self.imported)
            && let Some(plain) = ring.decrypt(text)
            && let Ok(plain) = String::from_utf8(plain)
            // Decrypt a payload that its producer encrypted only if the result is the valid JSON that clients expect.
            && (sealed || check_json(&plain, usize::MAX).is_ok())
        {
            return (Cow::Owned(plain), false);
        }
        (Cow::Borrowed(text), sealed)
    }
}
