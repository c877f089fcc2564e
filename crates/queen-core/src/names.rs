//! Checks names, transaction ids and error texts, and shortens texts for error messages.
//!
//! The name of a queue, partition or consumer group can be any text that is not blank, not too long, and has no control
//! characters. Names may contain quotes and spaces, because they are never used as SQL identifiers.

use crate::error::{ErrorKind, into_error};

/// Name of the partition for messages that are pushed without a partition.
pub const DEFAULT_PARTITION: &str = "Default";
/// Maximum length of a queue, partition or consumer group name, in characters.
pub const MAX_NAME_CHARS: usize = 255;
/// Maximum length of a transaction id, in bytes.
pub const MAX_TRANSACTION_ID_BYTES: usize = 65_535;
/// Maximum length of the key of a timer (a scheduled message), in bytes.
pub const MAX_TIMER_KEY_BYTES: usize = 512;
/// Maximum length of a stored error text, in bytes.
pub const MAX_ERROR_TEXT_BYTES: usize = 4096;
/// Maximum length of an invalid value in an error message, in characters.
pub const MAX_SHOWN_CHARS: usize = 64;

/// An invalid name, transaction id or producer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    /// The name is empty or only white space.
    #[error("{what} name is blank: it must have 1 to 255 characters that are not all white space")]
    Blank {
        /// The kind of name, such as `queue`.
        what: &'static str,
    },
    /// The name has more than [`MAX_NAME_CHARS`] characters.
    #[error("{what} name \"{shown}\" has {chars} characters, the limit is 255")]
    TooLong {
        /// The kind of name, such as `queue`.
        what: &'static str,
        /// The invalid name, shortened and escaped.
        shown: String,
        /// The length of the name in characters.
        chars: usize,
    },
    /// The name has a control character.
    #[error("{what} name \"{shown}\" contains a control character")]
    Control {
        /// The kind of name, such as `queue`.
        what: &'static str,
        /// The invalid name, shortened and escaped.
        shown: String,
    },
    /// The transaction id is empty.
    #[error("transaction id is empty: omit it to use the message id")]
    TransactionIdEmpty,
    /// The transaction id has more than [`MAX_TRANSACTION_ID_BYTES`] bytes.
    #[error("transactionId \"{shown}\" has {bytes} bytes and exceeds the 65535-byte limit")]
    TransactionIdTooLong {
        /// The invalid transaction id, shortened and escaped.
        shown: String,
        /// The length of the transaction id in bytes.
        bytes: usize,
    },
    /// The transaction id has a control character.
    #[error("transaction id \"{shown}\" contains a control character")]
    TransactionIdControl {
        /// The invalid transaction id, shortened and escaped.
        shown: String,
    },
    /// The key of a timer is empty, has more than [`MAX_TIMER_KEY_BYTES`] bytes or has a control character.
    #[error("timer key \"{shown}\" is invalid: it must have 1 to 512 bytes and no control characters")]
    TimerKey {
        /// The key, shortened and escaped.
        shown: String,
    },
    /// The name of the producer has a control character.
    #[error("producer \"{shown}\" contains a control character")]
    ProducerControl {
        /// The invalid name of the producer, shortened and escaped.
        shown: String,
    },
}

impl NameError {
    /// Returns the kind of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Blank { .. } | Self::TooLong { .. } | Self::Control { .. } | Self::TimerKey { .. } => {
                ErrorKind::InvalidName
            }
            Self::TransactionIdEmpty | Self::TransactionIdControl { .. } => ErrorKind::InvalidTransactionId,
            Self::TransactionIdTooLong { .. } => ErrorKind::TransactionIdTooLong,
            Self::ProducerControl { .. } => ErrorKind::InvalidItems,
        }
    }
}

into_error!(NameError);

/// Checks a queue name. Returns [`NameError`] if the name is blank, longer than 255 characters or has control
/// characters.
pub fn check_queue(name: &str) -> Result<(), NameError> {
    check_name("queue", name)
}

/// Checks a partition name.
pub fn check_partition(name: &str) -> Result<(), NameError> {
    check_name("partition", name)
}

/// Checks a consumer group name.
pub fn check_group(name: &str) -> Result<(), NameError> {
    check_name("consumer group", name)
}

/// Checks the consumer or the group of `process_once`, where only spaces make a name blank.
pub fn check_name_in_mark(what: &'static str, name: &str) -> Result<(), NameError> {
    match check_name(what, name) {
        Err(NameError::Blank { .. }) if name.chars().any(|c| c != ' ') => Ok(()),
        result => result,
    }
}

/// Returns the candidate that the user probably meant by the misspelled `name`, or `None` if all candidates are too
/// different.
pub fn nearest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // Compare only the beginning of a long name, because a comparison takes time in proportion to the length of both
    // names.
    let name: String = name.chars().take(MAX_NAME_CHARS).flat_map(char::to_lowercase).collect();
    let differences =
        candidates.into_iter().map(|candidate| (strsim::osa_distance(&name, &candidate.to_lowercase()), candidate));
    // Ignore a candidate if more than a third of its characters would have to be misspelled.
    let similar = differences.filter(|(difference, candidate)| 3 * difference <= candidate.chars().count());
    similar.min_by_key(|(difference, _)| *difference).map(|(_, candidate)| candidate)
}

/// Returns the candidate that `name` can only be a slip for: the same words in another style, such as `lease_time` for
/// `leaseTime`, or one wrong letter in a long name. This is stricter than [`nearest`], so that it can justify a refusal.
///
/// `status` counts as long, because an acknowledgment without it completes its message.
pub fn near_miss<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let letters = |name: &str| -> String {
        name.chars().take(MAX_NAME_CHARS).filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
    };
    let name = letters(name);
    let slips = candidates.into_iter().map(|candidate| (strsim::osa_distance(&name, &letters(candidate)), candidate));
    let allowed = |candidate: &str| usize::from(candidate.len() > 6 || candidate == "status");
    slips.filter(|(slips, candidate)| *slips <= allowed(candidate)).min().map(|(_, candidate)| candidate)
}

/// Checks a trace name, by which consumers group their notes about messages.
pub fn check_trace_name(name: &str) -> Result<(), NameError> {
    check_name("trace", name)
}

/// Checks the name under which a worker reports.
pub fn check_worker(name: &str) -> Result<(), NameError> {
    check_name("worker", name)
}

/// Checks the event type of a trace (a note that a consumer attaches to a message).
pub fn check_event_type(name: &str) -> Result<(), NameError> {
    check_name("event type", name)
}

/// Checks a transaction id: 1 to 65,535 bytes without control characters. Returns one of the `TransactionId…` variants
/// of [`NameError`].
pub fn check_transaction_id(id: &str) -> Result<(), NameError> {
    if id.is_empty() {
        return Err(NameError::TransactionIdEmpty);
    }
    if id.len() > MAX_TRANSACTION_ID_BYTES {
        return Err(NameError::TransactionIdTooLong { shown: cut(id, MAX_SHOWN_CHARS), bytes: id.len() });
    }
    if has_control(id) {
        return Err(NameError::TransactionIdControl { shown: cut(id, MAX_SHOWN_CHARS) });
    }
    Ok(())
}

/// Checks that the name of a producer has no control characters, which include the NUL characters that PostgreSQL
/// cannot store. Returns [`NameError::ProducerControl`] if the name has a control character.
pub fn check_producer(producer: &str) -> Result<(), NameError> {
    if has_control(producer) {
        return Err(NameError::ProducerControl { shown: cut(producer, MAX_SHOWN_CHARS) });
    }
    Ok(())
}

/// Checks the key of a timer: 1 to 512 bytes without control characters.
///
/// # Errors
/// Returns [`NameError::TimerKey`].
pub fn check_timer_key(key: &str) -> Result<(), NameError> {
    if key.is_empty() || key.len() > MAX_TIMER_KEY_BYTES || has_control(key) {
        return Err(NameError::TimerKey { shown: cut(key, MAX_SHOWN_CHARS) });
    }
    Ok(())
}

fn check_name(what: &'static str, name: &str) -> Result<(), NameError> {
    // Count the characters only if the name has many bytes, because a text never has more characters than bytes.
    if name.len() > MAX_NAME_CHARS {
        let chars = name.chars().count();
        if chars > MAX_NAME_CHARS {
            return Err(NameError::TooLong { what, shown: cut(name, MAX_SHOWN_CHARS), chars });
        }
    }
    if has_control(name) {
        return Err(NameError::Control { what, shown: cut(name, MAX_SHOWN_CHARS) });
    }
    if name.trim().is_empty() {
        return Err(NameError::Blank { what });
    }
    Ok(())
}

/// Returns whether the text has a control character (C0, DEL or C1).
fn has_control(text: &str) -> bool {
    if text.is_ascii() {
        // Check every byte without a branch, so that the compiler can vectorise the loop. The loop must be fast,
        // because every push runs it.
        return text.bytes().fold(false, |found, b| found | (b < 0x20) | (b == 0x7f));
    }
    text.chars().any(char::is_control)
}

/// Shortens a text for an error message to `max_chars` characters and `…`, and escapes control characters.
pub fn cut(text: &str, max_chars: usize) -> String {
    let mut shown = String::with_capacity(text.len().min(max_chars) + 3);
    for (n, c) in text.chars().enumerate() {
        if n == max_chars {
            shown.push('…');
            break;
        }
        if c.is_control() {
            shown.extend(c.escape_default());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Returns the namespace and the task of a queue that a push creates. The namespace is the part of the queue's name
/// before the first dot, and the task is the part between the first and the second dot. If the name has no dot,
/// namespace and task are empty.
pub fn namespace_task(queue: &str) -> (String, String) {
    match queue.split_once('.') {
        None => (String::new(), String::new()),
        Some((namespace, rest)) => {
            let task = rest.split('.').next().unwrap_or_default();
            (namespace.to_owned(), task.to_owned())
        }
    }
}

/// Prepares an error text for storing: replaces control characters except `\n` and `\t` by U+FFFD, and cuts the text at
/// 4 KiB.
///
/// Accepts any text, because an unusual error text must not prevent an acknowledgment.
pub fn clean_error_text(text: &str) -> String {
    clean_text(text, MAX_ERROR_TEXT_BYTES)
}

/// Prepares the reported name of a job for storing: one line of at most 255 characters. A blank name is none.
pub fn clean_job_name(name: &str) -> Option<String> {
    let visible = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
    (!name.trim().is_empty()).then(|| name.chars().take(MAX_NAME_CHARS).map(visible).collect())
}

pub(crate) fn clean_text(text: &str, max_bytes: usize) -> String {
    // First check whether the text needs a change, because most texts need none. In UTF-8, control characters outside
    // of ASCII start with the byte 0xC2.
    let is_plain = |b: u8| (b >= b' ' || b == b'\n' || b == b'\t') && b != 0x7f && b != 0xc2;
    if text.len() <= max_bytes && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    let mut clean = String::with_capacity(text.len().min(max_bytes));
    for c in text.chars() {
        let c = if c.is_control() && c != '\n' && c != '\t' { char::REPLACEMENT_CHARACTER } else { c };
        if clean.len() + c.len_utf8() > max_bytes {
            break;
        }
        clean.push(c);
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_1_to_255_characters() {
        for name in ["a", "Default", "__QUEUE_MODE__", "ünïcode 名前", "a.b.c", " padded "] {
            assert_eq!(check_queue(name), Ok(()), "{name}");
        }
        assert_eq!(check_partition(&"é".repeat(255)), Ok(()));
        let long = "é".repeat(256);
        let error = check_group(&long).unwrap_err();
        assert!(matches!(error, NameError::TooLong { chars: 256, .. }));
        assert_eq!(error.kind(), ErrorKind::InvalidName);
        assert!(error.to_string().chars().count() < 150);
    }

    #[test]
    fn blank_names_and_control_characters_are_refused() {
        for name in ["", " ", "   ", "\u{2003}"] {
            assert!(matches!(check_queue(name), Err(NameError::Blank { .. })), "{name:?}");
        }
        for name in ["a\0b", "a\nb", "\t", "a\u{7f}", "a\u{85}b"] {
            let error = check_queue(name).unwrap_err();
            assert!(matches!(error, NameError::Control { .. }), "{name:?}");
            assert!(!error.to_string().chars().any(char::is_control));
        }
    }

    #[test]
    fn transaction_ids_have_1_to_65535_bytes() {
        assert_eq!(check_transaction_id("x"), Ok(()));
        assert_eq!(check_transaction_id(&"x".repeat(65_535)), Ok(()));
        let error = check_transaction_id(&"x".repeat(65_536)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TransactionIdTooLong);
        assert!(error.to_string().contains("65535-byte limit"));
        assert_eq!(check_transaction_id(""), Err(NameError::TransactionIdEmpty));
        assert_eq!(check_transaction_id("a\u{1}").unwrap_err().kind(), ErrorKind::InvalidTransactionId);
    }

    #[test]
    fn timer_keys_have_1_to_512_bytes() {
        assert_eq!(check_timer_key("a/b %"), Ok(()));
        assert_eq!(check_timer_key(&"x".repeat(512)), Ok(()));
        for key in [String::new(), "x".repeat(513), "é".repeat(257), "a\nb".to_owned()] {
            assert_eq!(check_timer_key(&key).unwrap_err().kind(), ErrorKind::InvalidName, "{key}");
        }
    }

    #[test]
    fn cut_counts_characters_and_escapes_control_characters() {
        assert_eq!(cut("ééé", 2), "éé…");
        assert_eq!(cut("ééé", 3), "ééé");
        assert_eq!(cut("a\0b", 64), "a\\u{0}b");
        assert_eq!(cut("", 0), "");
        assert_eq!(cut("a", 0), "…");
    }

    #[test]
    fn namespace_and_task_are_the_first_parts_of_a_dotted_name() {
        let of = |queue| {
            let (namespace, task) = namespace_task(queue);
            format!("{namespace}|{task}")
        };
        assert_eq!(of("orders"), "|");
        assert_eq!(of("billing.invoice"), "billing|invoice");
        assert_eq!(of("billing.invoice.eu.1"), "billing|invoice");
        assert_eq!(of(".x"), "|x");
        assert_eq!(of("x."), "x|");
    }

    #[test]
    fn error_texts_are_cleaned_and_cut() {
        assert_eq!(clean_error_text("a\0b\r\n\tc"), "a\u{fffd}b\u{fffd}\n\tc");
        let long = clean_error_text(&"é".repeat(3000));
        assert_eq!(long.len(), 4096);
        let odd = clean_error_text(&format!("x{}", "é".repeat(3000)));
        assert_eq!(odd.len(), 4095);
    }
}
