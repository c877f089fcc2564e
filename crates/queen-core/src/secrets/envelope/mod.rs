//! Encrypts stored payloads with AES-256-GCM.
//!
//! An encrypted payload is stored as an envelope: a JSON object with the keys `encrypted` (the ciphertext), `iv` (16
//! bytes, of which the first 12 are the nonce) and `authTag` (16 bytes), all in standard base64. Queen MQ uses the same
//! envelopes, so queen can read payloads that Queen MQ has encrypted. The encryption uses no associated data.
//!
//! Nonces are random, so a key should encrypt at most 2^32 payloads (NIST SP 800-38D). Operators must configure a new
//! first key before the old one has encrypted 2^32 payloads.

use crate::error::{ErrorKind, into_error};
use crate::input::text::trim;
use crate::secrets::redact::hex;
use aes_gcm::Aes256Gcm;
use aes_gcm::aead::{AeadInOut, KeyInit, Nonce};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, Mac};
use serde::Deserialize;
use sha2::Sha256;
use std::borrow::Cow;
use std::fmt;
use zeroize::Zeroizing;

const KEY_BYTES: usize = 32;
const IV_BYTES: usize = 16;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
const MAX_KEY_ID_CHARS: usize = 64;

/// An error in the configured encryption keys, or in encrypting a payload. The error messages never contain a key or
/// its id, because a user may have written the key in place of the id.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// No encryption key is configured.
    #[error("the payload must be encrypted, but no encryption key is configured")]
    NoKey,
    /// The setting with the encryption keys is malformed.
    #[error(
        "encryption key {entry} is malformed: {problem}; the form is id:64 hex digits, several separated by commas or lines"
    )]
    Key {
        /// Position of the malformed key in the setting, counted from 1.
        entry: usize,
        /// What is wrong with the encryption key.
        problem: &'static str,
    },
    /// The system has no random numbers, or the payload is too long for AES-GCM.
    #[error("the payload cannot be encrypted: {problem}")]
    Encrypt {
        /// Why the payload cannot be encrypted.
        problem: &'static str,
    },
}

impl EnvelopeError {
    /// Returns the kind of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoKey | Self::Encrypt { .. } => ErrorKind::EncryptionUnavailable,
            Self::Key { .. } => ErrorKind::InvalidKey,
        }
    }
}

into_error!(EnvelopeError);

/// The configured encryption keys. Payloads are encrypted with the first key. Payloads can be decrypted with every key,
/// so that operators can add a new first key.
///
/// Dropping the key ring overwrites the keys in memory.
#[derive(Clone, Default)]
pub struct KeyRing {
    keys: Vec<NamedKey>,
}

#[derive(Clone)]
struct NamedKey {
    id: String,
    cipher: Aes256Gcm,
    /// The key for [`KeyRing::payload_hash`], derived from the encryption key.
    hash_key: Zeroizing<[u8; KEY_BYTES]>,
}

impl fmt::Debug for KeyRing {
    /// Writes only the number of keys, so that logs never contain a key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyRing({} keys)", self.keys.len())
    }
}

impl KeyRing {
    /// Parses the setting with the encryption keys, whose form is `id:64hex`, separated by commas or lines. Spaces around
    /// the entries and blank lines are allowed, and a blank text means no keys. Each id has 1 to 64 of the characters `A-Za-z0-9._-`, and may occur
    /// only once. Returns [`EnvelopeError::Key`] with the position of the malformed entry.
    pub fn parse(setting: &str) -> Result<Self, EnvelopeError> {
        let mut ring = Self::default();
        if trim(setting).is_empty() {
            return Ok(ring);
        }
        for (n, entry) in entries(setting).enumerate() {
            let malformed = |problem| EnvelopeError::Key { entry: n + 1, problem };
            let (id, hex) = entry.split_once(':').ok_or(malformed("it has no colon"))?;
            let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-".contains(&b);
            if id.is_empty() || id.len() > MAX_KEY_ID_CHARS || !id.bytes().all(is_allowed) {
                return Err(malformed("its id must have 1 to 64 letters, digits, dots, hyphens or underscores"));
            }
            if ring.keys.iter().any(|key| key.id == id) {
                return Err(malformed("its id occurs twice"));
            }
            let key = key_bytes(hex).ok_or(malformed("its key does not have 64 hex digits"))?;
            let cipher = Aes256Gcm::new((&*key).into());
            let hash_key = Zeroizing::new(hmac(&key, b"queen payload hash"));
            ring.keys.push(NamedKey { id: id.to_owned(), cipher, hash_key });
        }
        Ok(ring)
    }

    /// Returns whether no encryption key is configured.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Encrypts a payload with the first key, and returns the JSON object that contains the encrypted payload. Returns
    /// [`EnvelopeError`] if no key is configured, if the system has no random numbers, or if the payload exceeds 64
    /// GiB.
    pub fn encrypt(&self, plaintext: &[u8]) -> Result<String, EnvelopeError> {
        let key = self.keys.first().ok_or(EnvelopeError::NoKey)?;
        let mut iv = [0; IV_BYTES];
        getrandom::fill(&mut iv).map_err(|_| EnvelopeError::Encrypt { problem: "the system has no random numbers" })?;
        let mut buffer = plaintext.to_vec();
        let tag = key
            .cipher
            .encrypt_inout_detached(&nonce(&iv), b"", buffer.as_mut_slice().into())
            .map_err(|_| EnvelopeError::Encrypt { problem: "it is too long" })?;
        Ok(format!(
            r#"{{"encrypted":"{}","iv":"{}","authTag":"{}"}}"#,
            STANDARD.encode(&buffer),
            STANDARD.encode(iv),
            STANDARD.encode(tag)
        ))
    }

    /// Returns the HMAC-SHA-256 of a payload as hexadecimal digits. The key for the HMAC is derived from the first
    /// encryption key. Returns `None` if no key is configured.
    ///
    /// Equal payloads have equal hashes as long as the key is the same. Unlike a plain hash, the HMAC does not allow
    /// readers without the key to check a guessed payload.
    pub fn payload_hash(&self, payload: &[u8]) -> Option<String> {
        let key = self.keys.first()?;
        Some(hex(&hmac(&key.hash_key, payload)))
    }

    /// Returns a number that changes with the keys, and tells nothing about them.
    pub fn fingerprint(&self) -> u64 {
        let of_key = |key: &NamedKey| xxhash_rust::xxh3::xxh3_64(&hmac(&key.hash_key, b"fingerprint"));
        self.keys.iter().map(of_key).fold(0, u64::wrapping_add)
    }

    /// Returns a ring with only the key that encrypts.
    pub fn first_only(&self) -> Self {
        Self { keys: self.keys.iter().take(1).cloned().collect() }
    }

    /// Decrypts an envelope. Returns `None` if the text is not an envelope, if no configured key can decrypt it, or if
    /// the envelope was changed.
    pub fn decrypt(&self, envelope: &str) -> Option<Vec<u8>> {
        self.open(envelope).map(|(_, plain)| plain)
    }

    /// Returns the id of the key that decrypts an envelope.
    pub fn key_of(&self, envelope: &str) -> Option<&str> {
        self.open(envelope).map(|(id, _)| id)
    }

    fn open(&self, envelope: &str) -> Option<(&str, Vec<u8>)> {
        if self.keys.is_empty() {
            return None;
        }
        let envelope = Envelope::parse(envelope)?;
        self.keys.iter().find_map(|key| {
            let mut buffer = envelope.ciphertext.clone();
            let (nonce, tag) = (nonce(&envelope.iv), envelope.tag.into());
            let decrypted = key.cipher.decrypt_inout_detached(&nonce, b"", buffer.as_mut_slice().into(), &tag);
            decrypted.ok().map(|()| (key.id.as_str(), buffer))
        })
    }
}

/// Splits a list of keys. Nothing between two commas is an empty entry, because a key may have been lost there.
fn entries(setting: &str) -> impl Iterator<Item = &str> {
    setting.split(',').flat_map(|part| {
        let lines = trim(part).split(['\n', '\r']).map(trim);
        lines.enumerate().filter(|(n, line)| *n == 0 || !line.is_empty()).map(|(_, line)| line)
    })
}

/// Returns whether a text has the form of an envelope. The result does not show who has encrypted the payload, because
/// a producer can also push a payload that has this form.
pub fn is_envelope(text: &str) -> bool {
    Envelope::parse(text).is_some()
}

struct Envelope {
    ciphertext: Vec<u8>,
    iv: [u8; IV_BYTES],
    tag: [u8; TAG_BYTES],
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EnvelopeJson<'a> {
    #[serde(borrow)]
    encrypted: Cow<'a, str>,
    #[serde(borrow)]
    iv: Cow<'a, str>,
    #[serde(borrow, rename = "authTag")]
    auth_tag: Cow<'a, str>,
}

impl Envelope {
    fn parse(text: &str) -> Option<Self> {
        // Accept only a JSON object, because serde would also accept an array with the fields in order.
        if !text.trim_start().starts_with('{') {
            return None;
        }
        let json: EnvelopeJson<'_> = serde_json::from_str(text).ok()?;
        Some(Self {
            iv: STANDARD.decode(json.iv.as_bytes()).ok()?.try_into().ok()?,
            tag: STANDARD.decode(json.auth_tag.as_bytes()).ok()?.try_into().ok()?,
            ciphertext: STANDARD.decode(json.encrypted.as_bytes()).ok()?,
        })
    }
}

fn nonce(iv: &[u8; IV_BYTES]) -> Nonce<Aes256Gcm> {
    const { assert!(NONCE_BYTES <= IV_BYTES) };
    std::array::from_fn::<_, NONCE_BYTES, _>(|index| iv[index]).into()
}

fn hmac(key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES] {
    // HMAC pads a key with zeros to the block size of the hash.
    let mut block = Zeroizing::new([0; 64]);
    block[..KEY_BYTES].copy_from_slice(key);
    let mut mac = <Hmac<Sha256> as hmac::KeyInit>::new(&(*block).into());
    mac.update(message);
    mac.finalize().into_bytes().into()
}

fn key_bytes(hex: &str) -> Option<Zeroizing<[u8; KEY_BYTES]>> {
    if hex.len() != KEY_BYTES * 2 {
        return None;
    }
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    for (byte, [high, low]) in key.iter_mut().zip(hex.as_bytes().as_chunks().0) {
        let digit = |c: &u8| char::from(*c).to_digit(16);
        *byte = (digit(high)? * 16 + digit(low)?) as u8;
    }
    Some(key)
}

#[cfg(test)]
mod tests;
