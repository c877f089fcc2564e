//! Finds the keys and parameters that a call does not read, but that ask for something which queen knows.
//!
//! Clients of Queen MQ send names that mean nothing here, so most calls ignore unknown ones. But ignoring `consumer_group`
//! would consume another group's messages, and ignoring `delaySeconds` would deliver a message early.

use crate::names::{self, MAX_SHOWN_CHARS};

/// Names that SQL or other routes have for the same thing, each with the name that a call may read instead.
const SYNONYMS: [(&str, &str); 8] = [
    ("group", "consumerGroup"),
    ("consumerGroup", "group"),
    ("maxPartitions", "partitions"),
    ("leaseSeconds", "seconds"),
    ("delaySeconds", "delay"),
    ("delayMs", "delay"),
    ("toQueue", "queue"),
    ("toPartition", "partition"),
];

/// Names that queen obeys only in another call, or in another place of the request.
#[derive(PartialEq, Eq, Debug)]
pub struct Misplaced {
    /// The names, as JSON spells them.
    pub names: &'static [&'static str],
    /// What to do instead.
    pub advice: &'static str,
}

/// What is wrong with a name that a call does not read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slip<'a> {
    /// It stands for this name, which the call reads. That is harmless if the request also has the right name.
    Misspelt(&'a str),
    /// It belongs elsewhere, and has this advice.
    Misplaced(&'static str),
}

impl<'a> Slip<'a> {
    /// Judges a `name` that is not among the `known` ones. Returns `None` if it means nothing to queen.
    pub fn find(name: &str, known: &'a [impl AsRef<str>], misplaced: &[Misplaced]) -> Option<Self> {
        let known = || known.iter().map(AsRef::as_ref);
        let elsewhere = misplaced.iter().flat_map(|group| group.names.iter().copied());
        let may_be_near = could_be_near(name)?;
        let meaning = |synonym: &str| {
            let (_, meant) = SYNONYMS.iter().find(|(other, _)| *other == synonym)?;
            known().find(|name| name == meant)
        };
        let synonyms = SYNONYMS.iter().map(|(synonym, _)| *synonym).filter(|synonym| may_be_near(synonym));
        let synonyms = synonyms.filter(|synonym| meaning(synonym).is_some());
        let mut candidates: Vec<&str> = known().filter(|name| may_be_near(name)).collect();
        candidates.extend(elsewhere.filter(|name| may_be_near(name)).chain(synonyms).map(|name| -> &str { name }));
        if candidates.is_empty() {
            return None;
        }
        let near = names::near_miss(name, candidates)?;
        match misplaced.iter().find(|group| group.names.contains(&near)) {
            Some(group) => Some(Self::Misplaced(group.advice)),
            None => known().find(|name| *name == near).or_else(|| meaning(near)).map(Self::Misspelt),
        }
    }

    /// Returns whether ignoring this JSON value loses nothing. Generated clients send such values for what is not set.
    pub fn is_unset(self, json: &str) -> bool {
        is_empty(json) || (matches!(self, Self::Misplaced(_)) && matches!(json, "0" | "false"))
    }

    /// Describes the refusal of `name`, which is a `kind` of input such as a key.
    pub fn problem(self, kind: &str, name: &str) -> String {
        let name = names::cut(name, MAX_SHOWN_CHARS);
        match self {
            Self::Misspelt(meant) => format!("unknown {kind} {name:?}; did you mean {meant:?}?"),
            Self::Misplaced(advice) => format!("the {kind} {name:?} is not supported here; {advice}"),
        }
    }
}

/// Returns whether a JSON value is one of the ways in which clients send nothing.
pub fn is_empty(json: &str) -> bool {
    matches!(json, "null" | "\"\"" | "{}")
}

/// Returns a test that rules out most candidates without an allocation, because clients repeat their own keys in each
/// request. One wrong letter changes the length by at most 1, and leaves the first or the last letter alone.
fn could_be_near(name: &str) -> Option<impl Fn(&str) -> bool> {
    let letters = name.bytes().filter(u8::is_ascii_alphanumeric);
    let (first, last, count) = (letters.clone().next()?, letters.clone().next_back()?, letters.count());
    Some(move |candidate: &str| {
        let is = |letter: u8, other: Option<&u8>| other.is_some_and(|other| other.eq_ignore_ascii_case(&letter));
        let candidate = candidate.as_bytes();
        candidate.len().abs_diff(count) <= 1 && (is(first, candidate.first()) || is(last, candidate.last()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [&str; 4] = ["consumerGroup", "partitions", "batch", "autoAck"];
    const MISPLACED: [Misplaced; 1] = [Misplaced { names: &["partition"], advice: "put it in the path" }];

    fn find(name: &str) -> Option<Slip<'static>> {
        Slip::find(name, &KNOWN, &MISPLACED)
    }

    #[test]
    fn another_style_a_wrong_letter_and_a_synonym_are_slips() {
        for name in ["consumer_group", "Consumer-Group", "consumerGroups", "onsumerGroup", "consumerGruop", "group"] {
            assert_eq!(find(name), Some(Slip::Misspelt("consumerGroup")), "{name}");
        }
        assert_eq!(find("max_partitions"), Some(Slip::Misspelt("partitions")));
        assert_eq!(find("Partitions"), Some(Slip::Misspelt("partitions")));
        assert_eq!(find("partition"), Some(Slip::Misplaced("put it in the path")));
    }

    #[test]
    fn other_names_mean_nothing() {
        for name in ["autopilot", "namespace", "match", "partitionId", "leaseSeconds", "_", "", "é"] {
            assert_eq!(find(name), None, "{name}");
        }
    }
}
