//! The argument `details` of `queen.report_worker`.

use crate::{id, input, names};
use serde_json::Value;

/// Maximum number of queues in a report.
pub const MAX_QUEUES: usize = 1000;
/// Further leases of a report are counted, but not stored.
const MAX_LEASES: usize = 1000;

/// What a worker says about itself. Unknown keys are ignored, because newer libraries may send more.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Details {
    /// Name and version of its library.
    pub library: Option<String>,
    /// How many jobs it can run at once.
    pub concurrency: Option<i32>,
    /// Number of its leases.
    pub running: i32,
    /// The ids of its leases, separated by commas.
    pub leases: String,
    /// Whether this is its last report.
    pub is_stopped: bool,
}

impl Details {
    /// Reads a JSON object. The error names the key that is wrong, and what it allows.
    pub fn parse(json: &str) -> Result<Self, &'static str> {
        let Ok(Value::Object(object)) = serde_json::from_str(json) else { return Err("details must be a JSON object") };
        let get = |key: &str| object.get(key).filter(|value| !value.is_null());
        let library = get("library").map(|value| value.as_str().ok_or("details.library must be a text"));
        let concurrency = get("concurrency").map(|value| {
            let number = value.as_u64().and_then(|number| i32::try_from(number).ok());
            number.ok_or("details.concurrency must be an integer from 0 to 2147483647")
        });
        let stopped = get("stopped").map(|value| value.as_bool().ok_or("details.stopped must be true or false"));
        let leases = get("leases").map(|value| read_ids(value).ok_or("details.leases must be a list of lease ids"));
        let leases = leases.transpose()?.unwrap_or_default();
        Ok(Self {
            library: library.transpose()?.map(|name| names::cut(name, names::MAX_NAME_CHARS)),
            concurrency: concurrency.transpose()?,
            running: i32::try_from(leases.len()).unwrap_or(i32::MAX),
            leases: leases.into_iter().take(MAX_LEASES).map(id::format).collect::<Vec<_>>().join(","),
            is_stopped: stopped.transpose()?.unwrap_or(false),
        })
    }
}

fn read_ids(list: &Value) -> Option<Vec<u128>> {
    list.as_array()?.iter().map(|id| Some(input::id::read(id.as_str()?).ok()?.as_u128())).collect()
}
