//! Recognises the access keys of well-known services by their prefixes.

use super::pattern::Pattern;
use std::sync::LazyLock;

pub const PATTERN: &str = r"\b(?:(?:sk|pk|rk)[-_][A-Za-z0-9_-]{8,}|(?:AKIA|ASIA|AGPA|AIDA|AROA|ANPA)[A-Z0-9]{12,}|gh[pousr]_[A-Za-z0-9]{16,}|github_pat_\w{16,}|xox[a-z]-[A-Za-z0-9-]{8,}|xapp-[A-Za-z0-9-]{8,}|AIza[A-Za-z0-9_-]{16,}|glpat-[A-Za-z0-9_-]{12,}|npm_[A-Za-z0-9]{16,}|hf_[A-Za-z0-9]{16,}|SG\.[A-Za-z0-9_.-]{16,}|ya29\.[A-Za-z0-9_-]{12,}|whsec_[A-Za-z0-9]{12,}|sq0[a-z]{3}-[A-Za-z0-9_-]{16,})";
/// The length of the shortest match of [`PATTERN`].
const MIN_KEY_BYTES: usize = 11;

static KEYS: LazyLock<Pattern> = LazyLock::new(|| Pattern::new(PATTERN));

/// Returns where a key or a JSON Web Token begins in an ASCII word. Most words need no regular expression for that.
pub fn find(word: &str) -> Option<usize> {
    let bytes = word.as_bytes();
    let last = bytes.len().checked_sub(MIN_KEY_BYTES)?;
    let mut may_have_key = false;
    for at in (0..=last).filter(|&at| at == 0 || matches!(bytes[at - 1], b'-' | b'.')) {
        match bytes[at..] {
            // Without a dot it is only JSON in base64, such as the cursor of a page.
            [b'e', b'y', b'J', ..] if at == 0 && word.trim_end_matches('.').contains('.') => return Some(0),
            [b's' | b'p' | b'r', b'k', b'-' | b'_', ..]
            | [b'A', b'K' | b'S' | b'G' | b'I' | b'R' | b'N', ..]
            | [b'g', b'h' | b'i' | b'l', ..]
            | [b'x', b'o' | b'a', ..]
            | [b'n', b'p', b'm', ..]
            | [b'h', b'f', b'_', ..]
            | [b'S', b'G', b'.', ..]
            | [b'y', b'a', b'2', ..]
            | [b'w', b'h', b's', ..]
            | [b's', b'q', b'0', ..] => may_have_key = true,
            _ => {}
        }
    }
    // Without the pattern, any such word may be a key.
    may_have_key.then(|| KEYS.regex().map_or(Some(0), |keys| keys.find(word).map(|key| key.start())))?
}
