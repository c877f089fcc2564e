//! Finds the field in which a value that has come back from JSON differs from the original.

use super::shape::Shape;
use std::collections::BTreeMap;
use std::fmt;

const CHANGED: &str = "would arrive as another value, type or variant; let its Deserialize read exactly what its \
    Serialize writes, and give an untagged enum a tag";
const BECOMES_NONE: &str =
    "would arrive as None, because JSON writes what is in its Some as null; use None, or an enum";

/// What is wrong with a part of a value. It has only names that the program has chosen.
#[derive(Debug)]
pub(super) struct Problem {
    path: String,
    predicate: &'static str,
}

impl Problem {
    pub fn new(predicate: &'static str) -> Self {
        Self { path: String::new(), predicate }
    }

    pub fn at_index(self, index: usize) -> Self {
        Self { path: format!("[{index}]{}", self.path), ..self }
    }

    pub fn at_name(self, name: &str) -> Self {
        Self { path: format!(".{name}{}", self.path), ..self }
    }

    pub fn at_key(self, key: &Shape) -> Self {
        self.at_name(if let Shape::Field(name) = key { name } else { "*" })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.trim_start_matches('.') {
            "" => write!(f, "the payload {}", self.predicate),
            path => write!(f, "field `{path}` {}", self.predicate),
        }
    }
}

pub(super) fn changed() -> Problem {
    Problem::new(CHANGED)
}

/// Ignores the order within maps, lists and texts, because a `HashSet` has another one each time it is read.
pub(super) fn difference(sent: &Shape, arrived: &Shape) -> Option<Problem> {
    use Shape::{List, Newtype, Object, Raw, Text, Tuple, Variant};
    match (sent, arrived) {
        (Shape::Some(sent), Shape::Some(arrived)) => difference(sent, arrived),
        (Shape::Some(_), Shape::None) if serde_json::to_string(sent).is_ok_and(|json| json == "null") => {
            Some(Problem::new(BECOMES_NONE))
        }
        (Newtype(name, sent), Newtype(other, arrived)) if name == other => difference(sent, arrived),
        (Variant(name, variant, Some(sent)), Variant(other, other_variant, Some(arrived)))
            if (name, variant) == (other, other_variant) =>
        {
            Some(difference(sent, arrived)?.at_name(variant))
        }
        (Tuple(name, sent), Tuple(other, arrived)) if name == other => in_items(sent, arrived),
        (List(items), List(others)) => in_items(items, others).filter(|_| sorted(sent) != sorted(arrived)),
        (Object(name, sent), Object(other, arrived)) if name == other => in_entries(sent, arrived),
        (Text(sent), Text(arrived)) if sent == arrived || is_reordered(sent, arrived) => None,
        // It stands for JSON, and not for one spelling of it.
        (Raw(..), Raw(..)) => None,
        _ => (sent != arrived).then(changed),
    }
}

fn in_items(sent: &[Shape], arrived: &[Shape]) -> Option<Problem> {
    if sent.len() != arrived.len() {
        return Some(changed());
    }
    sent.iter().zip(arrived).enumerate().find_map(|(n, (sent, arrived))| Some(difference(sent, arrived)?.at_index(n)))
}

fn in_entries(sent: &[(Shape, Shape)], arrived: &[(Shape, Shape)]) -> Option<Problem> {
    if sent.iter().map(|(key, _)| key).eq(arrived.iter().map(|(key, _)| key)) {
        return sent.iter().zip(arrived).find_map(|((key, one), (_, other))| Some(difference(one, other)?.at_key(key)));
    }
    let [sent, arrived] = [sent, arrived].map(|all| BTreeMap::from_iter(all.iter().map(|(key, value)| (key, value))));
    sent.keys().chain(arrived.keys().filter(|key| !sent.contains_key(*key))).find_map(|key| {
        let problem = match (sent.get(key), arrived.get(key)) {
            (Some(sent), Some(arrived)) => difference(sent, arrived)?,
            _ => changed(),
        };
        Some(problem.at_key(key))
    })
}

fn sorted(shape: &Shape) -> Shape {
    match shape {
        Shape::Some(inner) => Shape::Some(sorted(inner).into()),
        Shape::Newtype(name, inner) => Shape::Newtype(name, sorted(inner).into()),
        Shape::Variant(name, variant, Some(inner)) => Shape::Variant(name, variant, Some(sorted(inner).into())),
        Shape::Tuple(name, items) => Shape::Tuple(name, items.iter().map(sorted).collect()),
        Shape::List(items) => Shape::List(in_order(items.iter().map(sorted))),
        Shape::Object(name, all) => {
            Shape::Object(name, in_order(all.iter().map(|one| (one.0.clone(), sorted(&one.1)))))
        }
        other => other.clone(),
    }
}

fn is_reordered(one: &str, other: &str) -> bool {
    let [words, other_words] = [one, other].map(|text| in_order(text.split(|one: char| !one.is_alphanumeric())));
    words == other_words && in_order(one.chars()) == in_order(other.chars())
}

fn in_order<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort_unstable();
    items
}
