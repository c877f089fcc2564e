//! A regular expression that is compiled on first use.
//!
//! Unicode's classes of letters make compiling the patterns of masking slow. So an ASCII text is searched with a second
//! expression, whose classes have only their ASCII members. On such a text, both find the same.

use regex::Regex;
use std::sync::OnceLock;

pub struct Pattern {
    source: String,
    /// A small pattern that matches wherever this one does.
    required: Option<Box<Pattern>>,
    unicode: OnceLock<Option<Regex>>,
    ascii: OnceLock<Option<Regex>>,
}

impl Pattern {
    pub fn new(source: impl Into<String>) -> Self {
        Self { source: source.into(), required: None, unicode: OnceLock::new(), ascii: OnceLock::new() }
    }

    /// Names a part of every match, so that only a text with that part compiles a large pattern.
    pub fn requiring(self, part: &str) -> Self {
        Self { required: Some(Box::new(Self::new(part))), ..self }
    }

    pub fn may_match(&self, text: &str) -> bool {
        self.required.as_ref().and_then(|part| part.for_text(text)).is_none_or(|part| part.is_match(text))
    }

    /// Returns the expression with which to search `text`, or `None` if it does not compile.
    pub fn for_text(&self, text: &str) -> Option<&Regex> {
        match text.is_ascii() {
            true => self.ascii.get_or_init(|| Regex::new(&narrow(&self.source)).ok()).as_ref(),
            false => self.unicode.get_or_init(|| Regex::new(&self.source).ok()).as_ref(),
        }
    }
}

/// Replaces `\w` and `\b` by their forms for ASCII.
fn narrow(source: &str) -> String {
    let (mut narrowed, mut chars) = (String::new(), source.chars());
    while let Some(c) = chars.next() {
        match (c == '\\').then(|| chars.next()).flatten() {
            Some('w') => narrowed += "[0-9A-Za-z_]",
            Some('b') => narrowed += r"(?-u:\b)",
            escaped => narrowed.extend([c].into_iter().chain(escaped)),
        }
    }
    narrowed
}
