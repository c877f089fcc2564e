//! Writes results and progress as JSON that the broker accepts.

use super::encode::loss_in;
use super::shape::Shape;
use crate::common::panic::catch;
use serde::Serialize;
use serde_json::value::RawValue;

/// The broker's limit for the JSON text of a result or a progress.
const MAX_BYTES: usize = 65_536;

const NO_JSON: &str = "is no JSON: its Serialize has failed, as for a map whose keys are no strings";

/// What a job has returned, as a member of its acknowledgment.
#[derive(Clone, Debug, Serialize)]
pub enum Returned {
    #[serde(rename = "jobResult")]
    Value(Box<RawValue>),
    /// Why there is no value. The job is done all the same.
    #[serde(rename = "jobResultError")]
    Problem(String),
}

impl Returned {
    pub(crate) fn new(value: &impl Serialize) -> Self {
        let shape = catch(|| Shape::of(value)).ok().and_then(Result::ok).ok_or_else(|| NO_JSON.to_owned());
        let json = shape.and_then(|shape| match loss_in(&shape) {
            Some(loss) => Err(format!("cannot be written as JSON: {loss}")),
            None => storable(&shape),
        });
        json.map_or_else(|problem| Self::Problem(format!("the result {problem}")), Self::Value)
    }
}

/// Returns the JSON of a value, or the end of a sentence about its problem, which does not quote the value.
pub(crate) fn storable(value: &impl Serialize) -> Result<Box<RawValue>, String> {
    let Ok(Ok(json)) = catch(|| serde_json::value::to_raw_value(value)) else {
        return Err(NO_JSON.to_owned());
    };
    let text = json.get();
    if text.len() > MAX_BYTES {
        return Err(format!("has {} bytes of JSON, but at most {MAX_BYTES} are allowed", text.len()));
    }
    if text.replace(r"\\", "").contains(r"\u0000") {
        return Err("contains the character NUL, which PostgreSQL cannot store".to_owned());
    }
    match serde_json::from_str::<serde_json::Value>(text) {
        Ok(_) => Ok(json),
        Err(error) => Err(format!("cannot be read back as JSON: {error}")),
    }
}
