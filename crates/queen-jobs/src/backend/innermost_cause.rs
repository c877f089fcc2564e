//! Finds the cause that follows the text of a stored error. `vectors/causes.json` holds all libraries to one rule.

use crate::common::panic::{catch, sources};
use std::error::Error;

/// A line of its own, so that the broker's masks neither reach into the cause nor take it for the value of a name.
const CAUSED_BY: &str = "\ncaused by: ";

/// The line that follows the text of an error, or nothing. Only the broker gets it, which masks it. Logs and hooks do not.
#[derive(Clone, Debug, Default)]
pub(crate) struct CauseLine(String);

impl CauseLine {
    /// Takes the innermost source that has a text, unless the error's own text has it.
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        let find = || {
            let texts = sources(error).map(|source| source.to_string().trim().to_owned());
            texts.filter(|text| !text.is_empty()).last().filter(|cause| !has_cause(&error.to_string(), cause))
        };
        Self(catch(find).ok().flatten().map(|cause| format!("{CAUSED_BY}{cause}")).unwrap_or_default())
    }

    /// Returns the error that the broker stores.
    pub fn after(&self, text: &str) -> String {
        format!("{text}{}", self.0)
    }
}

/// Only whole words count, and a cause without a letter never does. Otherwise an id in the text could have it by chance,
/// and one failure would get two fingerprints.
fn has_cause(text: &str, cause: &str) -> bool {
    let is_in_word = |one: char| one.is_alphanumeric() || one == '_';
    let are_joined = |left: &str, right: &str| left.ends_with(is_in_word) && right.starts_with(is_in_word);
    let is_at = |start: usize| {
        let (before, rest) = text.split_at(start);
        rest.strip_prefix(cause).is_some_and(|after| !are_joined(before, cause) && !are_joined(cause, after))
    };
    cause.contains(char::is_alphabetic) && text.char_indices().any(|(start, _)| is_at(start))
}

#[cfg(test)]
mod tests {
    use crate::backend::delivery::MessageKey;
    use crate::backend::settlement::{Outcome, acknowledgment, settle};
    use crate::{JobError, Retry};
    use serde_json::Value;
    use std::error::Error;
    use std::fmt;
    use std::sync::OnceLock;

    struct Link {
        text: Option<String>,
        source: OnceLock<&'static Link>,
    }

    impl fmt::Display for Link {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.text.as_ref().expect("a text"))
        }
    }

    impl fmt::Debug for Link {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("Link")
        }
    }

    impl Error for Link {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(*self.source.get()?)
        }
    }

    fn error_of(vector: &Value) -> &'static Link {
        let given = vector["chain"].as_array().unwrap().iter().map(|text| text.as_str().map(str::to_owned));
        let numbered = (1..=vector["numbered"].as_u64().unwrap_or(0)).map(|n| Some(format!("number {n}")));
        let links = given.chain(numbered).map(|text| Link { text, source: OnceLock::new() });
        let links: &'static [Link] = links.collect::<Vec<_>>().leak();
        let back = vector["back_to"].as_u64().map(|n| &links[usize::try_from(n).unwrap()]);
        for (link, source) in links.iter().zip(links[1..].iter().chain(back)) {
            link.source.set(source).unwrap();
        }
        &links[0]
    }

    #[test]
    fn only_the_stored_error_has_the_innermost_cause() {
        let vectors: Vec<Value> = serde_json::from_str(include_str!("../../vectors/causes.json")).unwrap();
        for vector in &vectors {
            let Some(stored) = vector.get("rust").unwrap_or(&vector["stored"]).as_str() else { continue };
            let (stored, text) = (stored.replace("by: Cause: ", "by: "), vector["chain"][0].as_str().unwrap());
            let error = error_of(vector);
            for (failure, retry, start) in [
                (JobError::retryable(error), Retry::default(), ""),
                (JobError::retryable(error), Retry::never(), "max attempts (1) exhausted after attempt 1: "),
                (JobError::fatal(error), Retry::default(), "fatal error: "),
            ] {
                let ended = (MessageKey::default(), settle(Outcome::Returned(Err(failure)), 1, &retry, 0.0));
                assert_eq!(acknowledgment(&ended).members["error"], format!("{start}{stored}"), "{}", vector["title"]);
                assert_eq!(ended.1.reason().unwrap(), format!("{start}{text}"));
            }
        }
    }
}
