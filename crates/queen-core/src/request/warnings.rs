//! Warns of transactions that have not done what their caller probably meant.

use super::operations::{Operation, parse_transaction};
use crate::delivery::ack::Status;
use serde::Deserialize;

/// Has no comma, which separates the warnings in a header.
const VOID_COMPLETION: &str = "a completed message comes again because it is behind one that was not completed; \
                               the pushes were stored all the same; push only for the messages before the failed one";

/// Returns the warnings for a transaction, given its request and its result as JSON.
pub fn transaction_warnings(request: &str, result: &str) -> impl Iterator<Item = &'static str> {
    pushes_beside_void_completion(request, result).then_some(VOID_COMPLETION).into_iter()
}

fn pushes_beside_void_completion(request: &str, result: &str) -> bool {
    #[derive(Deserialize)]
    struct Outcome {
        results: Vec<Done>,
    }
    #[derive(Deserialize)]
    struct Done {
        settled: Option<i64>,
        noop: Option<bool>,
    }

    // Searching the text is much cheaper than parsing it again.
    if !result.contains("\"settled\":0") {
        return false;
    }
    let (Ok(request), Ok(outcome)) = (parse_transaction(request), serde_json::from_str::<Outcome>(result)) else {
        return false;
    };
    let is_void = |(operation, done): (&Operation<'_>, &Done)| {
        matches!(operation, Operation::Ack { item, .. } if item.status == Status::Completed)
            && (done.settled, done.noop) == (Some(0), Some(false))
    };
    request.operations.iter().any(|operation| matches!(operation, Operation::Push(_)))
        && request.operations.iter().zip(&outcome.results).any(is_void)
}
