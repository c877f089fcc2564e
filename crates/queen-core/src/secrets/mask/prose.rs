//! Masks secrets in sentences, such as `password hunter2`, `the pwd for app is hunter2` and `token - dGVzdA==`.
//!
//! The word after a keyword such as `password` or `token` is masked, unless it is in a list of ordinary words, as in
//! "password expired".

use super::ordinary::is_ordinary;
use super::{Pattern, REDACTED, Searched, evidence};
use crate::secrets::field_names;
use std::borrow::Cow;
use std::sync::LazyLock;

/// Matches a keyword such as `password`, and the word or quoted text that may be the secret. Between the keyword and
/// the secret, a limited number of words such as `is` can occur, so that matching takes linear time.
pub(super) static PROSE: LazyLock<Pattern> = LazyLock::new(|| {
    let keyword = r"(?ix)
        (?: (?<plain> passw(?:or)?[dt] | passphrase | passcode | pwd | secret (?:[\x20_-]?key)? | token
              | (?:api|access|private|account|shared|encryption)[\x20_-]?key | credential | session[\x20_-]?id ) s?
          | \b (?<short> pass | pw | pin | otp | jwt | cvv2? | cvc | ssn | iban | sid )
          | \b (?<weak> key | signature | auth | nonce | salt ) )";
    let rest = r#"
        (?<between> ['"`)\]]?
          (?: (?: [\t\x20]+ (?:for|of|from) (?: [\t\x20]+ [^\s"]{1,64} ){1,3}? )?
              (?: [\t\x20]+ (?:value|string|used|given|provided|supplied|entered|sent|received|now|currently|still) ){0,2}
              [\t\x20]* (?: [\t\x20] (?: (?:is|was|has\x20been|been|being) [\t\x20]+ )? (?:set|reset|changed|updated|rotated) [\t\x20]+ to
                | [\t\x20] (?:is|was|are|were|be|being|as|equals)
                | : | [\t\x20] [=:>\x{2013}\x{2014}\x{2192}-]{1,3} )
              (?: [\t\x20]+ (?:now|currently|still|just|really) )? [\t\x20]+
            | [\t\x20]+ ) )
        (?<value> "[^"\r\n]{1,200}" | '[^'\r\n]{1,200}' | `[^`\r\n]{1,200}` | [^\s"]+ )"#;
    Pattern::new([keyword, rest].concat()).requiring(keyword)
});

/// Minimum number of letters and digits in a secret.
const MIN_SECRET_CHARS: usize = 3;

/// Masks secrets in sentences.
pub fn mask(text: &str) -> Option<Cow<'_, str>> {
    let searched = Searched::new(text);
    if !PROSE.may_match(&searched) {
        return Some(Cow::Borrowed(text));
    }
    let regex = PROSE.regex()?;
    let (mut out, mut copied, mut at) = (String::new(), 0, 0);
    while let Some(found) = regex.captures_at(&searched.0, at) {
        let (Some(between), Some(value)) = (found.name("between"), found.name("value")) else { break };
        let (start, end) = without_punctuation(text, value.range());
        let keyword = if found.name("short").is_some() {
            Keyword::Ambiguous
        } else if found.name("weak").is_some() {
            Keyword::Weak
        } else {
            Keyword::Clear
        };
        let begins_cause = text[end..].starts_with(": ") && evidence::is_exception(&text[start..end]);
        let is_count = field_names::is_count(&text[found.get_match().start()..between.start()], &text[start..end]);
        if !begins_cause && !is_count && is_secret(&text[start..end], keyword) {
            out.push_str(&text[copied..between.start()]);
            // Also mask the words between the keyword and the secret, because they can contain another secret.
            out.push_str(&mask(&text[between.start()..start])?);
            out.push_str(REDACTED);
            (copied, at) = (end, end);
        } else {
            // Continue at the next word, which can itself be a keyword, as in "password token swordfish".
            at = between.start();
        }
    }
    if copied == 0 {
        return Some(Cow::Borrowed(text));
    }
    out.push_str(&text[copied..]);
    Some(Cow::Owned(out))
}

/// How certain it is that the word after a keyword is a secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Keyword {
    /// The word after a keyword such as `password` is a secret, unless it is in the list of ordinary words.
    Clear,
    /// The word after a keyword such as `pin`, which has other meanings, is a secret only if it contains a digit.
    Ambiguous,
    /// The word after a keyword such as `key` is a secret only if it looks random.
    Weak,
}

/// Returns a part of `text` without punctuation and brackets at its ends.
fn without_punctuation(text: &str, range: std::ops::Range<usize>) -> (usize, usize) {
    let value = &text[range.clone()];
    let start = value.trim_start_matches(['(', '[', '{', '<', '"', '\'', '`']);
    let core = start.trim_end_matches(['.', ',', ';', ':', ')', ']', '}', '>', '"', '\'', '`']);
    let start = range.end - start.len();
    (start, start + core.len())
}

fn is_secret(value: &str, keyword: Keyword) -> bool {
    let count = |wanted: fn(char) -> bool| value.chars().filter(|c| wanted(*c)).count();
    let digits = count(|c| c.is_numeric());
    if count(char::is_alphanumeric) < MIN_SECRET_CHARS {
        return false;
    }
    match keyword {
        Keyword::Clear => {
            // A small number is probably a status code or the number of an attempt, not a secret.
            let is_small_number = value.len() <= 3 && digits == value.len();
            !is_small_number && !value.split(|c: char| !c.is_alphanumeric()).all(is_ordinary)
        }
        Keyword::Ambiguous => digits > 0,
        Keyword::Weak => {
            let is_mixed = count(char::is_lowercase) > 0 && count(char::is_uppercase) > 0 && digits > 0;
            let is_one_word = !value.contains(char::is_whitespace) && !value.contains(REDACTED);
            is_one_word && value.len() >= 8 && (is_mixed || value.ends_with('='))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_words_are_sorted_and_the_pattern_compiles() {
        assert!(super::super::ordinary::ORDINARY.is_sorted());
        assert!(PROSE.regex().is_some());
    }

    #[test]
    fn secrets_in_sentences_are_masked() {
        for (text, wanted) in [
            ("password hunter2", "password [REDACTED]"),
            ("bad password hunter2!, try again", "bad password [REDACTED], try again"),
            ("the pwd is hunter2.", "the pwd is [REDACTED]."),
            ("Passwords (hunter2) differ", "Passwords ([REDACTED]) differ"),
            ("password for user app is swordfish", "password for user app is [REDACTED]"),
            ("password was changed to swordfish by bob", "password was changed to [REDACTED] by bob"),
            ("password reset to swordfish", "password reset to [REDACTED]"),
            ("token - dGVzdA==", "token - [REDACTED]"),
            ("token abc123 refused", "token [REDACTED] refused"),
            ("api key abcdef refused", "api key [REDACTED] refused"),
            ("API-key is now abcdef", "API-key is now [REDACTED]"),
            ("client_secret swordfish", "client_secret [REDACTED]"),
            ("refreshToken swordfish", "refreshToken [REDACTED]"),
            ("password token swordfish", "password token [REDACTED]"),
            ("password is \"hun ter2\"", "password is \"[REDACTED]\""),
            ("the password `hun ter2` is wrong", "the password `[REDACTED]` is wrong"),
            ("pin 4821 refused", "pin [REDACTED] refused"),
            ("cvv is 123", "cvv is [REDACTED]"),
            ("key aB3dEfGh refused", "key [REDACTED] refused"),
            ("signature dGVzdA==", "signature [REDACTED]"),
            ("password geheim\u{df}wort", "password [REDACTED]"),
        ] {
            assert_eq!(mask(text).unwrap(), wanted);
            assert_eq!(mask(wanted).unwrap(), wanted);
        }
    }

    #[test]
    fn sentences_about_secrets_stay_readable() {
        for text in [
            "password is wrong",
            "token expired",
            "password required",
            "invalid token",
            "invalid token (401)",
            "invalid token\njava.lang.IllegalStateException: boom",
            "password authentication failed for user \"app\"",
            "the token has been revoked by its issuer",
            "Passwords don't match, the password isn't set",
            "password for user bob is too short",
            "no token was given; a secret key must be configured",
            "Unexpected token } in JSON at position 17",
            "unexpected token undefined",
            "access token is not yet valid: check the claim exp",
            "duplicate key value violates unique constraint",
            "key order-4711 not found",
            "API key missing in the request",
            "session id not found",
            "pass 2 of 3 failed, the pin is bent",
            "TOKEN_EXPIRED: token refresh failed",
            "secret store unavailable",
            "ssn field missing",
        ] {
            assert_eq!(mask(text).unwrap(), text);
        }
    }
}
