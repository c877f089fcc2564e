//! Masks the traceback of a failure, and keeps its end, where Python names the place of the error.

use super::pattern::{Pattern, Searched};
use super::{mask, quoted_data};
use crate::names::clean_text;
use std::sync::LazyLock;

/// Maximum length of a stored traceback.
pub const MAX_TRACEBACK_BYTES: usize = 16 << 10;
/// Masking reads more than is stored, so that the cut separates no secret from the name before it.
const MAX_MASKED_BYTES: usize = 2 * MAX_TRACEBACK_BYTES;

/// Matches whole lines that only name a place in the source, as Python, Rust and Node.js write them. They are not
/// masked, because a long path looks like a key, and `token.rs:12` like a secret with its value.
pub(super) static PLACES: LazyLock<Pattern> = LazyLock::new(|| {
    let path = r"(?:[A-Z]:|file://)?[\w./\\+~\x20-]+\.[a-z]{1,4}";
    let python = format!(r#"File "{path}", line [0-9]+(?:, in [\w.<>]+)?"#);
    let at = format!(r"(?:panicked )?at (?:[\w.<> ]+ \()?{path}(?::[0-9]{{1,6}}){{1,2}}[):]?");
    let rust_function = r"[0-9]+: [\w<&]+(?:::[\w<>{}&,\x20]+)+";
    Pattern::new(format!(r"(?m)^[\t |]*(?:{python}|{at}|{rust_function})$"))
});

/// Masks a traceback like an error text, and returns its last 16 KiB. A blank traceback is none.
pub fn traceback(text: &str) -> Option<String> {
    let text = end_of(&quoted_data::parameters(text), MAX_MASKED_BYTES).replace("\r\n", "\n");
    let (mut masked, mut done) = (String::with_capacity(text.len()), 0);
    let searched = Searched::new(&text);
    for place in PLACES.regex().into_iter().flat_map(|places| places.find_iter(&searched.0)) {
        masked += &mask(&text[done..place.start()]);
        // Some patterns of secrets include the end of their line.
        if !masked.is_empty() && !masked.ends_with('\n') {
            masked.push('\n');
        }
        masked += &text[place.range()];
        done = place.end();
    }
    masked += &mask(&text[done..]);
    let clean = clean_text(&masked, usize::MAX);
    (!clean.trim().is_empty()).then(|| end_of(&clean, MAX_TRACEBACK_BYTES).to_owned())
}

/// Returns the last whole lines that fit, or else the last whole words. No pattern would match the half of a secret.
pub(crate) fn end_of(text: &str, max_bytes: usize) -> &str {
    if text.len() <= max_bytes {
        return text;
    }
    let end = &text[text.ceil_char_boundary(text.len() - max_bytes)..];
    let lines = end.split_once('\n').filter(|(_, lines)| !lines.trim().is_empty());
    lines.or_else(|| end.split_once(char::is_whitespace)).map_or("", |(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn places_stay_readable_and_secrets_do_not() {
        for place in [
            r#"  File "/usr/lib/python3.11/site-packages/django/core/handlers/base.py", line 7, in run"#,
            r#"    |   File "C:\My Shop\reset_password.py", line 12, in <module>"#,
            "             at /home/ci/.cargo/registry/src/index.crates.io-1949cf8c6b5b557f/tokio-1.4/src/token.rs:12:5",
            "panicked at src/auth/token.rs:12:5:",
            "  14: shop::token::refresh::{{closure}}",
            "    at Client.send (file:///srv/app2/node_modules/some-long-package/token.js:3:14)",
        ] {
            let text = format!("password=hunter2\r\n{place}\r\nOSError: postgres://app:hunter2@db/shop\n");
            let wanted = format!("password=[REDACTED]\n{place}\nOSError: postgres://[REDACTED]db/shop\n");
            assert_eq!(traceback(&text), Some(wanted));
        }
        for line in ["at https://app:hunter2@cdn/x.js:1:2", r#"File "x.py", line 1, in f password=hunter2"#] {
            assert!(!traceback(line).unwrap().contains("hunter2"), "{line}");
        }
    }

    #[test]
    fn the_end_is_kept_and_the_cut_uncovers_no_secret() {
        let last = "KeyError: 'EUR'";
        for (filler, bytes) in [("x\n", MAX_TRACEBACK_BYTES), ("x ", MAX_TRACEBACK_BYTES), ("x\n", MAX_MASKED_BYTES)] {
            let text = format!("start\npassword: hunter2 {}{last}", filler.repeat((bytes - last.len()) / 2 - 4));
            let kept = traceback(&text).unwrap();
            assert!(kept.ends_with(last) && !kept.contains("start") && !kept.contains("hunter2"));
            assert!((MAX_TRACEBACK_BYTES - 40..=MAX_TRACEBACK_BYTES).contains(&kept.len()), "{}", kept.len());
        }
        assert_eq!(traceback(" \n"), None);
    }

    proptest! {
        #[test]
        fn any_text_becomes_storable(text in "(?s).{0,60}", max_bytes in 0usize..80) {
            prop_assert!(end_of(&text, max_bytes).len() <= max_bytes);
            prop_assert!(!traceback(&text).unwrap_or_default().contains('\0'));
        }
    }
}
