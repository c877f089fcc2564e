//! Warns when the key `transaction_id` of a pushed item has made a duplicate.
//!
//! The key stands in for `transactionId`. But it can also be a field of the producer's own, such as a column of a row
//! that was spread into the item, and the producer then loses messages.

use crate::names;
use crate::payload::raw;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::HashSet;

/// Has no comma, which separates the warnings in a header.
const WARNING: &str = "the key transaction_id counts as transactionId and has made a message a duplicate; \
                       remove it from the item if it is not meant to find duplicates";

/// Returns the warning for a push of the JSON array `items`. `duplicates` are the ids of the messages that were not stored.
pub fn duplicate_warning<'a>(items: &str, duplicates: impl IntoIterator<Item = &'a str>) -> Option<&'static str> {
    let mut duplicates = duplicates.into_iter().peekable();
    duplicates.peek()?;
    let ids = snake_case_ids(items, Nested::No);
    duplicates.any(|id| ids.contains(id)).then_some(WARNING)
}

/// Returns the warning for a transaction, given its request and its result as JSON.
pub(super) fn transaction_warning(request: &str, result: &str) -> Option<&'static str> {
    #[derive(Deserialize)]
    struct Outcome {
        error: Option<String>,
        results: Vec<Done>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Done {
        transaction_id: Option<String>,
        duplicate: Option<bool>,
    }

    // Searching the text is much cheaper than parsing it again.
    if !result.contains("\"duplicate\"") {
        return None;
    }
    let outcome: Outcome = serde_json::from_str(result).ok()?;
    let operations = raw::read_object(request, &["operations"]).map_or(Some(request), |[operations]| operations)?;
    let ids = snake_case_ids(operations, Nested::Yes);
    // A duplicate within the request is marked. One of a stored message undoes the transaction, and the error quotes it.
    let is_marked =
        |done: &Done| done.duplicate == Some(true) && done.transaction_id.as_deref().is_some_and(|id| ids.contains(id));
    let is_quoted = |error: String| ids.iter().any(|id| error.contains(&format!("\"{}\"", names::cut(id, 64))));
    (outcome.results.iter().any(is_marked) || outcome.error.is_some_and(is_quoted)).then_some(WARNING)
}

/// Whether an element can have its messages in a list `items`.
#[derive(Clone, Copy, PartialEq)]
enum Nested {
    Yes,
    No,
}

/// Returns the transaction ids that the elements of a JSON array take from the key `transaction_id`.
fn snake_case_ids(list: &str, nested: Nested) -> HashSet<Cow<'_, str>> {
    let elements = raw::list(list, "items", &["transactionId", "transaction_id", "items"], |_, fields| Ok(fields));
    let mut ids = HashSet::new();
    for [camel_case, snake_case, items] in elements.unwrap_or_default() {
        match raw::not_null(items).filter(|_| nested == Nested::Yes) {
            Some(items) => ids.extend(snake_case_ids(items, Nested::No)),
            None if raw::not_null(camel_case).is_none() => ids.extend(raw::snake_case_id(snake_case)),
            None => {}
        }
    }
    ids
}
