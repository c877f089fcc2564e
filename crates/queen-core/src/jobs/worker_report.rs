//! The argument `details` of `queen.report_worker`.

use crate::secrets::mask;
use crate::segment::transaction_hash;
use crate::types::LeaseId;
use crate::{id, input, names};
use serde_json::Value;

/// Maximum number of queues in a report.
pub const MAX_QUEUES: usize = 1000;
/// Further leases of a report are counted, but not stored.
const MAX_LEASES: usize = 1000;
/// Further job types of a report are not stored.
const MAX_JOB_TYPES: usize = 10_000;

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
    /// How many of its worker slots are held by functions that should have ended.
    pub stuck: i32,
    /// Why it makes no progress, masked and cut like an error.
    pub stall_reason: Option<String>,
    /// The jobs that it can run.
    pub job_types: JobTypes,
    /// The settings of a subscriber, as JSON that is not checked yet.
    pub subscriber: Option<String>,
}

/// A set of job names, as four bytes of a hash for each. So the report of a worker with hundreds of jobs stays small.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct JobTypes(pub Vec<u8>);

impl JobTypes {
    fn hash(name: &str) -> [u8; 4] {
        (transaction_hash(name) as u32).to_le_bytes()
    }

    /// Returns whether the set has this name.
    pub fn contains(&self, name: &str) -> bool {
        let wanted = Self::hash(name);
        self.0.chunks(wanted.len()).any(|hash| hash == wanted)
    }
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
        // Any value of these four keys is accepted, because workers may have used the names for other things.
        let stuck = get("stuck").and_then(|value| i32::try_from(value.as_u64()?).ok());
        let job_types = get("jobTypes").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str);
        let stall_reason = get("stallReason").and_then(Value::as_str).filter(|text| !text.trim().is_empty());
        Ok(Self {
            stall_reason: stall_reason.map(|text| mask::error_text(&names::clean_error_text(text))),
            subscriber: get("subscriber").map(Value::to_string),
            stuck: stuck.unwrap_or(0),
            job_types: JobTypes(job_types.take(MAX_JOB_TYPES).flat_map(JobTypes::hash).collect()),
            library: library.transpose()?.map(|name| names::cut(name, names::MAX_NAME_CHARS)),
            concurrency: concurrency.transpose()?,
            running: i32::try_from(leases.len()).unwrap_or(i32::MAX),
            leases: leases.into_iter().take(MAX_LEASES).map(id::format).collect::<Vec<_>>().join(","),
            is_stopped: stopped.transpose()?.unwrap_or(false),
        })
    }
}

fn read_ids(list: &Value) -> Option<Vec<LeaseId>> {
    list.as_array()?.iter().map(|id| Some(input::id::read(id.as_str()?).ok()?.into())).collect()
}
