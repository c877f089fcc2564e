//! Classifies failures: each failure gets a class and a stable code, so that operators can count failures of one kind.
//!
//! The consumer can report the class of a failure. If the consumer reports no class, queen derives the class from the
//! reason of the failure, or from the queue's first classification rule that matches the error text. If no rule
//! matches, the class is `unknown`.

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// Maximum number of classification rules of a queue.
pub const MAX_RULES: usize = 32;
/// Maximum length of the pattern of a classification rule, in bytes.
pub const MAX_PATTERN_BYTES: usize = 512;
/// Maximum length of an error code, in characters.
pub const MAX_CODE_CHARS: usize = 64;
/// Maximum memory for a compiled pattern. `\w` has all letters of Unicode, and so this is enough for about 80 of them.
const MAX_COMPILED_BYTES: usize = 4 << 20;
/// Maximum memory for the states that a pattern remembers between matches.
const MAX_CACHE_BYTES: usize = 1 << 20;

/// The class of a failure, which says whether delivering the message again can help.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    /// The failure is temporary, for example a timeout, so retrying can help.
    Transient,
    /// The failure is permanent, so retrying cannot help.
    Permanent,
    /// The message is valid, but crashes its consumer.
    Poison,
    /// The message cannot be parsed.
    Malformed,
    /// The deadline of the message has passed.
    Expired,
    /// A business rule forbids processing the message.
    Policy,
    /// The class of the failure is not known.
    Unknown,
}

impl Class {
    /// All classes of failures, in the order in which the documentation lists them.
    pub const ALL: [Self; 7] =
        [Self::Transient, Self::Permanent, Self::Poison, Self::Malformed, Self::Expired, Self::Policy, Self::Unknown];

    /// Returns the word by which the database stores the class.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Transient => "transient",
            Self::Permanent => "permanent",
            Self::Poison => "poison",
            Self::Malformed => "malformed",
            Self::Expired => "expired",
            Self::Policy => "policy",
            Self::Unknown => "unknown",
        }
    }

    /// Parses the word by which the database stores the class.
    pub fn parse(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|class| class.as_str() == word)
    }

    /// Returns whether retrying can help after a failure of this class.
    pub fn is_retryable(self) -> bool {
        matches!(self, Self::Transient | Self::Unknown)
    }

    /// Returns the class that follows from the reason of a failure. Returns `None` for reasons such as `fatal` and
    /// `retries_exhausted`, which do not name the cause of the failure.
    pub fn of_reason(reason: &str) -> Option<Self> {
        match reason {
            "decode_error" | "malformed_envelope" => Some(Self::Malformed),
            "no_handler" => Some(Self::Permanent),
            "expired" => Some(Self::Expired),
            "max_deliveries" => Some(Self::Poison),
            _ => None,
        }
    }
}

/// A rule of a queue that gives a class and a code to all failures whose error text matches a pattern.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// A regular expression, which can match any part of the error text.
    pub pattern: String,
    /// The class of failures whose error text matches the pattern.
    pub class: Class,
    /// The error code of failures whose error text matches the pattern. Empty if these failures get no code.
    #[serde(default)]
    pub code: String,
}

/// The compiled classification rules of a queue. Matching takes linear time, so that a long error text cannot block a
/// session.
#[derive(Debug)]
pub struct Rules(Vec<(Regex, Class, String)>);

impl Rules {
    /// Compiles the classification rules of a queue. If a rule is invalid, returns an error text with the position of
    /// the rule. The error text does not quote the pattern, which may contain customer data.
    pub fn compile(rules: &[Rule]) -> Result<Self, String> {
        if rules.len() > MAX_RULES {
            return Err(format!("at most {MAX_RULES} rules are allowed"));
        }
        let compiled = rules.iter().enumerate().map(|(n, rule)| {
            if rule.pattern.is_empty() || rule.pattern.len() > MAX_PATTERN_BYTES {
                return Err(format!("rule {n}: the pattern must have 1 to {MAX_PATTERN_BYTES} bytes"));
            }
            if clean_code(&rule.code) != rule.code {
                return Err(format!(
                    "rule {n}: the code can have at most {MAX_CODE_CHARS} characters: A-Z a-z 0-9 . _ : -"
                ));
            }
            let regex = regex(&rule.pattern).map_err(|error| match error {
                regex::Error::CompiledTooBig(limit) => format!(
                    "rule {n}: the compiled pattern exceeds the limit of {} MiB; use smaller counts, or [0-9A-Za-z_] in \
                     place of \\w, which has all letters of Unicode",
                    limit >> 20
                ),
                _ => format!("rule {n}: the pattern is not a valid regular expression (RE2, no look-around)"),
            })?;
            Ok((regex, rule.class, rule.code.clone()))
        });
        compiled.collect::<Result<_, _>>().map(Self)
    }

    /// Compiles the rules of a queue without the limits for new rules. Leaves out a pattern that does not compile, so
    /// that the other rules still apply.
    pub fn from_stored(rules: &[Rule]) -> Self {
        Self(
            rules.iter().filter_map(|rule| Some((regex(&rule.pattern).ok()?, rule.class, rule.code.clone()))).collect(),
        )
    }

    /// Returns the class and the code of the first rule that matches the error text.
    pub fn first_match(&self, text: &str) -> Option<(Class, &str)> {
        self.0.iter().find(|(regex, ..)| regex.is_match(text)).map(|(_, class, code)| (*class, code.as_str()))
    }
}

fn regex(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_CACHE_BYTES).build()
}

/// Converts a text to a valid error code, which has at most 64 of the characters `A-Z a-z 0-9 . _ : -`. Replaces all
/// other characters by `_`.
pub fn clean_code(text: &str) -> String {
    let clean = |c: char| if c.is_ascii_alphanumeric() || "._:-".contains(c) { c } else { '_' };
    text.chars().take(MAX_CODE_CHARS).map(clean).collect()
}

/// The description of a failure, as the consumer has reported it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailureReport<'a> {
    /// The reason that the consumer has reported.
    pub reason: Option<Cow<'a, str>>,
    /// The failure class that the consumer has reported.
    pub class: Option<Class>,
    /// The error code that the consumer has reported, with invalid characters replaced by [`clean_code`].
    pub code: Option<String>,
}

/// Reads the `reason` and the `error` of an acknowledgment that reports a failure.
///
/// Each argument is a plain text, or a JSON object with a known `class` and optionally `code` and `reason`. If both
/// arguments are JSON objects, the argument `reason` has priority.
pub fn read_report<'a>(reason: Option<&'a str>, error: Option<&str>) -> FailureReport<'a> {
    #[derive(Deserialize)]
    struct Statement {
        class: Option<String>,
        code: Option<String>,
        reason: Option<String>,
    }
    let read = |text: &str| {
        let object = text.trim_start().starts_with('{');
        let statement = object.then(|| serde_json::from_str::<Statement>(text).ok()).flatten()?;
        let class = Class::parse(statement.class.as_deref()?)?;
        Some((class, statement))
    };
    let (by_reason, by_error) = (reason.and_then(read), error.and_then(read));
    let plain_reason = if by_reason.is_some() { None } else { reason.map(Cow::Borrowed) };
    let mut report = FailureReport { reason: plain_reason, class: None, code: None };
    for (class, statement) in [by_reason, by_error].into_iter().flatten() {
        report.class = report.class.or(Some(class));
        report.code = report.code.or(statement.code.as_deref().map(clean_code));
        report.reason = report.reason.or(statement.reason.map(Cow::Owned));
    }
    report
}

/// Returns the class and the code of a failure. If the consumer has not reported both, derives the missing one from the
/// reason of the failure, or from the queue's classification rules.
pub fn classify(report: &FailureReport<'_>, reason: &str, text: &str, rules: Option<&Rules>) -> (Class, String) {
    if let (Some(class), Some(code)) = (report.class, &report.code) {
        return (class, code.clone());
    }
    let (class, code) = match Class::of_reason(reason) {
        Some(class) => (class, reason),
        None => rules.and_then(|rules| rules.first_match(text)).unwrap_or((Class::Unknown, "")),
    };
    (report.class.unwrap_or(class), report.code.clone().unwrap_or_else(|| code.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rule(pattern: &str, class: Class, code: &str) -> Rule {
        Rule { pattern: pattern.to_owned(), class, code: code.to_owned() }
    }

    #[test]
    fn class_comes_from_report_then_reason_then_first_matching_rule() {
        let rules = Rules::compile(&[
            rule("(?i)time ?out", Class::Transient, "TIMEOUT"),
            rule("timeout of the account", Class::Permanent, "ACCOUNT"),
        ])
        .unwrap();
        let of = |reason: Option<&str>, error: &str| {
            let report = read_report(reason, Some(error));
            let reason = report.reason.clone().unwrap_or("retries_exhausted".into());
            classify(&report, &reason, error, Some(&rules))
        };
        assert_eq!(of(None, "Timeout of the account"), (Class::Transient, "TIMEOUT".into()));
        assert_eq!(of(Some("decode_error"), "timeout"), (Class::Malformed, "decode_error".into()));
        assert_eq!(of(Some(r#"{"class":"policy","code":"EU"}"#), "timeout"), (Class::Policy, "EU".into()));
        assert_eq!(of(None, r#"{"class":"poison","message":"timeout"}"#), (Class::Poison, "TIMEOUT".into()));
        assert_eq!(of(Some("fatal"), "else"), (Class::Unknown, String::new()));
        assert_eq!(of(Some(r#"{"class":"nonsense","code":"a b"}"#), "timeout"), (Class::Transient, "TIMEOUT".into()));
        assert_eq!(of(Some(r#"{"class":"policy","code":"a b"}"#), "timeout"), (Class::Policy, "a_b".into()));
    }

    #[test]
    fn objects_without_a_known_class_are_plain_text() {
        let report = read_report(Some(r#"{"class":"poison","code":"X1","reason":"no_handler"}"#), None);
        assert_eq!(report.reason.as_deref(), Some("no_handler"));
        assert_eq!(read_report(Some(r#"{"a":1}"#), None).reason.as_deref(), Some(r#"{"a":1}"#));
        assert_eq!(read_report(Some("{class"), Some("{")).class, None);
    }

    #[test]
    fn errors_about_invalid_rules_do_not_quote_them() {
        for bad in [
            rule("(secret", Class::Unknown, ""),
            rule("", Class::Unknown, ""),
            rule("(?=secret)", Class::Unknown, ""),
            rule("secret", Class::Unknown, "two words"),
            rule(r"(\w{1000}){1000}", Class::Unknown, ""),
            rule(&"secret".repeat(100), Class::Unknown, ""),
        ] {
            let error = Rules::compile(&[bad]).unwrap_err();
            assert!(!error.contains("secret"), "{error}");
        }
        assert!(Rules::compile(&vec![rule("a", Class::Poison, ""); MAX_RULES + 1]).is_err());
    }

    proptest! {
        #[test]
        fn codes_are_never_too_long(reason in ".{0,60}", error in "[{}\":,a-z]{0,60}") {
            let report = read_report(Some(&reason), Some(&error));
            let (_, code) = classify(&report, &reason, &error, None);
            prop_assert!(code.chars().count() <= MAX_CODE_CHARS);
        }
    }
}
