//! Stores the results and the progress of jobs, encrypted as their queue's payloads are.

use crate::broker::position::Consumer;
use crate::broker::storage::encryption;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::clock;
use crate::tables::outcomes::job_value::{self, JobValue, Kind};
use queen_core::jobs::outcome::{JobResult, MAX_RESULT_BYTES};
use queen_core::types::{LeaseId, Offset};
use queen_core::{id, limits};

fn sealed(consumer: &Consumer<'_>, json: &str) -> Result<JobValue> {
    let ring = encryption::sealer(&consumer.queue.name, &consumer.queue.options)?;
    let json = ring.as_ref().map_or_else(|| Ok(json.to_owned()), |ring| ring.encrypt(json.as_bytes()))?;
    Ok(JobValue { at: clock::now(), is_encrypted: ring.is_some(), json: Some(json), ..JobValue::default() })
}

/// Stores the result of a message that this transaction completes. A problem goes to the reader.
#[cold]
pub fn keep(consumer: &Consumer<'_>, offset: Offset, result: &JobResult, attempts: i32, lease: Option<LeaseId>) {
    let value = match result {
        JobResult::Value(json) | JobResult::ValueOfOnlyRun(json) => {
            sealed(consumer, json).map_err(|e| format!("the result was not stored: {}", e.message))
        }
        JobResult::Problem(problem) | JobResult::ProblemOfCommittedWork(problem) => Err(problem.clone()),
    };
    let value = value.unwrap_or_else(|why| JobValue { at: clock::now(), problem: Some(why), ..JobValue::default() });
    let started_at = lease.and_then(id::time_of);
    let outlasts_seek = matches!(result, JobResult::ValueOfOnlyRun(_));
    let value = JobValue { attempts, started_at, outlasts_seek, ..value };
    job_value::put(consumer.tables, consumer.ids(), offset, Kind::Result, &value);
}

pub fn check_progress(json: &str) -> Result<()> {
    if json.len() > MAX_RESULT_BYTES {
        let problem = format!("the progress has {} bytes, the limit is {MAX_RESULT_BYTES}", json.len());
        return Err(error(ErrorKind::PayloadTooLarge, problem));
    }
    limits::check_nesting("progress", json)
}

/// Replaces the progress of a leased message.
pub fn set_progress(consumer: &Consumer<'_>, offset: Offset, json: &str) -> Result<()> {
    job_value::put(consumer.tables, consumer.ids(), offset, Kind::Progress, &sealed(consumer, json)?);
    Ok(())
}
