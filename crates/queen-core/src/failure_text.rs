//! What a queue stores of the texts of a failure. They are never encrypted, so they must not repeat a protected payload.

use crate::options::{DeadLetterPayload, QueueOptions};
use crate::secrets::mask;
use std::borrow::Cow;

/// Masks and cuts an error or a reason.
pub fn error(options: &QueueOptions, text: &str) -> String {
    mask::error_text(&without_protected_values(options, text))
}

/// Masks and cuts a traceback. A blank one is none.
pub fn traceback(options: &QueueOptions, text: &str) -> Option<String> {
    mask::traceback(&without_protected_values(options, text))
}

fn without_protected_values<'t>(options: &QueueOptions, text: &'t str) -> Cow<'t, str> {
    let is_protected = options.encryption_enabled || options.dead_letter_payload != DeadLetterPayload::Keep;
    if is_protected { mask::refused_values(text) } else { Cow::Borrowed(text) }
}
