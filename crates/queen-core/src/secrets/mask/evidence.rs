//! Recognises ordinary text that stands where a credential could: after `InvalidTokenError: `, or after `token: `.

use super::ordinary::is_ordinary;
use super::paths::is_word;
use crate::secrets::field_names;

/// Words that are kept after the name of an exception. Any other word in lower case could be a password.
const EXPLANATIONS: [&str; 22] = [
    "bad",
    "cannot",
    "could",
    "denied",
    "expired",
    "failed",
    "forbidden",
    "invalid",
    "jwt",
    "malformed",
    "missing",
    "no",
    "not",
    "rejected",
    "required",
    "revoked",
    "signature",
    "token",
    "unable",
    "unauthorized",
    "unknown",
    "wrong",
];

/// Returns whether `value` is ordinary text, although `name` announces a credential. `after` is the rest of the text.
pub fn is_no_credential(name: &str, value: &str, after: &str) -> bool {
    if ["basic", "digest", "negotiate"].iter().any(|scheme| scheme.eq_ignore_ascii_case(name.trim_end())) {
        return is_word(value.trim_end_matches('.'));
    }
    if is_about_text_tokens(name, value) {
        return true;
    }
    let Some(name) = name.strip_suffix(": ") else { return false };
    // As in `password_reset: SMTPServerDisconnected: connection closed`.
    if value.strip_suffix(':').is_some_and(|class| has_several_capitals(class) || is_exception(class)) {
        return true;
    }
    let word = value.strip_suffix(['.', ':']).unwrap_or(value);
    let Some(subject) = without_exception_suffix(name) else { return is_status_of_token(name, word) };
    is_status_of_token(subject, word)
        || is_dotted_class(word)
        || (begins_sentence(value, after) && (!is_about_password(subject) || is_ordinary(value)))
        || EXPLANATIONS.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// Recognises the tokens of a language model, as in `max_tokens: 4096` and `tokenizer: cl100k`.
fn is_about_text_tokens(name: &str, value: &str) -> bool {
    let name = name.trim_end().trim_end_matches(" is").trim_end_matches(" was");
    let number = value.trim_end_matches([')', ']', '}', '.', ':', '\\', '"', '\'']);
    field_names::is_count(name, number)
        || (name.to_ascii_lowercase().contains("tokenizer") && !field_names::is_secret(name))
}

/// Returns whether a word is the name of an exception, such as `TimeoutError` or `java.io.IOException`.
pub fn is_exception(word: &str) -> bool {
    without_exception_suffix(word).is_some() && is_name(word)
}

fn without_exception_suffix(name: &str) -> Option<&str> {
    name.strip_suffix("Error").or_else(|| name.strip_suffix("Exception"))
}

fn is_name(word: &str) -> bool {
    word.bytes().all(|b| b.is_ascii_alphabetic() || b == b'.')
}

fn has_several_capitals(word: &str) -> bool {
    is_name(word) && word.bytes().filter(u8::is_ascii_uppercase).count() > 1
}

/// No token has three digits, but a card's verification code has.
fn is_status_of_token(name: &str, word: &str) -> bool {
    matches!(word.as_bytes(), [b'1'..=b'5', b'0'..=b'9', b'0'..=b'9']) && name.to_ascii_lowercase().ends_with("token")
}

/// As `com.shop.Invoice$Line`.
fn is_dotted_class(word: &str) -> bool {
    word.rsplit_once('.').is_some_and(|(package, class)| {
        package.split('.').all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_lowercase()))
            && class.starts_with(|c: char| c.is_ascii_uppercase())
            && class.bytes().all(|b| b.is_ascii_alphabetic() || b == b'$')
    })
}

/// A password can be a capitalized word, as in `WeakPasswordError: Sunshine is too common`.
fn is_about_password(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.contains("pass") || name.contains("pwd")
}

fn begins_sentence(word: &str, after: &str) -> bool {
    let continues = matches!(after.as_bytes(), [b' ', next, ..] if next.is_ascii_alphabetic());
    continues && is_word(word) && word.starts_with(|c: char| c.is_ascii_uppercase())
}
