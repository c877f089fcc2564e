//! Tells by the name of a field or header what its value is.
//!
//! A name is read as words, so `db_password`, `dbPassword` and `DB-Password` are the same, and `passenger` is harmless.

/// No word of the rules is longer. Of a longer word, only the end is read.
const MAX_WORD_BYTES: usize = 16;
/// A longer number may be a secret, even under the name of a count.
const MAX_COUNT_BYTES: usize = 13;

/// The end of a word of a name, in lower case.
#[derive(Clone, Copy, Default)]
struct Word {
    bytes: [u8; MAX_WORD_BYTES],
    length: usize,
}

impl Word {
    fn new(letters: &[u8]) -> Self {
        let letters = &letters[letters.len().saturating_sub(MAX_WORD_BYTES)..];
        let mut word = Self { length: letters.len(), ..Self::default() };
        for (lower, letter) in word.bytes.iter_mut().zip(letters) {
            *lower = letter | 0x20;
        }
        word
    }

    fn get(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// Splits a name at everything but letters, and before the capitals in `apiKey` and `APIKey`.
fn words(name: &str) -> impl Iterator<Item = Word> {
    let (bytes, mut at) = (name.as_bytes(), 0);
    std::iter::from_fn(move || {
        while !bytes.get(at)?.is_ascii_alphabetic() {
            at += 1;
        }
        let start = at;
        while bytes.get(at).is_some_and(u8::is_ascii_uppercase) {
            at += 1;
        }
        if at > start + 1 && bytes.get(at).is_some_and(u8::is_ascii_lowercase) {
            at -= 1;
        } else {
            while bytes.get(at).is_some_and(u8::is_ascii_lowercase) {
                at += 1;
            }
        }
        Some(Word::new(&bytes[start..at]))
    })
}

/// Returns whether a name says that its value is a secret.
pub fn is_secret(name: &str) -> bool {
    let (mut previous, mut last, mut has_secret_word) = (Word::default(), Word::default(), false);
    for word in words(name) {
        previous = std::mem::replace(&mut last, word);
        has_secret_word |= is_secret_word(previous.get(), last.get());
    }
    match last.get() {
        // These have other meanings at the start of a name, as in `pin_color`.
        b"auth" | b"pass" | b"pw" | b"pin" | b"otp" | b"sig" | b"jwt" | b"dsn" | b"session" => true,
        b"sid" => has_secret_word || matches!(previous.get(), b"" | b"connect"),
        // These describe a secret, as in `token_type` and `password_changed_at`.
        b"type" | b"at" | b"usage" | b"details" | b"limit" | b"length" | b"ttl" | b"expiry" | b"status" => false,
        _ => has_secret_word,
    }
}

/// Also finds words that are written together, as in `accesstoken` and `PGPASSWORD`.
fn is_secret_word(previous: &[u8], word: &[u8]) -> bool {
    let word = word.strip_suffix(b"s").unwrap_or(word);
    let ends_with = |ends: &[&[u8]]| ends.iter().any(|end| word.ends_with(end));
    let after = |own: &[u8]| word.strip_suffix(own).map(|start| if start.is_empty() { previous } else { start });
    match word.last() {
        Some(b'd') => {
            ends_with(&[b"password", b"passwd", b"pwd", b"sessid", b"sessionid"])
                || matches!(after(b"id"), Some(b"session"))
        }
        Some(b'e') => ends_with(&[b"passphrase", b"passcode", b"cookie", b"signature"]),
        Some(b'n') => ends_with(&[b"token", b"authorization"]) || matches!(word, b"ssn" | b"iban"),
        Some(b't') => ends_with(&[b"secret", b"passwort"]),
        Some(b'l') => ends_with(&[b"credential"]),
        Some(b'y') => after(b"key").is_some_and(|kind| {
            kind.ends_with(b"api")
                || matches!(kind, b"access" | b"auth" | b"private" | b"account" | b"shared" | b"secret" | b"session")
                || matches!(kind, b"encryption" | b"signing" | b"master" | b"subscription")
        }),
        Some(b'r') => after(b"number").is_some_and(|kind| matches!(kind, b"card" | b"creditcard" | b"cc")),
        Some(b'o') => after(b"no").is_some_and(|kind| kind == b"card"),
        _ => matches!(word, b"cvv" | b"cvc"),
    }
}

/// Returns whether a value stays although its name marks a secret. `value` is JSON, or a word of a text.
pub fn is_harmless_value(name: &str, value: &str) -> bool {
    matches!(value, "true" | "false" | "null" | "\"\"")
        || is_count(name, value.trim_matches('"'))
        // The fields of such an object have their own names.
        || (value.starts_with('{') && words(name).last().is_some_and(|word| word.get() == b"session"))
}

/// Returns whether the value is a plain number under a name such as `max_tokens` or `token_count`.
pub fn is_count(name: &str, value: &str) -> bool {
    value.len() <= MAX_COUNT_BYTES
        && value.starts_with(|c: char| c.is_ascii_digit())
        && value.bytes().all(|b| matches!(b, b'0'..=b'9' | b',' | b'.' | b'_'))
        && words(name).last().is_some_and(|word| word.get().ends_with(b"tokens") || word.get() == b"count")
}

/// Returns whether a name, such as `user_id` or `orderNumber`, says that its digits are no card number.
pub fn is_id(name: &str) -> bool {
    let last = words(name).filter(|word| !matches!(word.get(), b"number" | b"no")).last();
    last.is_some_and(|word| matches!(word.get(), b"id" | b"ids" | b"order" | b"invoice" | b"tracking"))
}

/// Returns whether a name, such as `job_type`, says that its value is the name of a type, such as `auth:send_code`.
pub fn is_type(name: &str) -> bool {
    words(name).last().is_some_and(|word| word.get() == b"type")
}
