//! Stores a job's progress, and shows its outcome, result and progress.

use super::context::{Context, HandlerResult, json};
use super::inputs::invalid;
use crate::database::{Statement, sql_file};
use crate::error::{CallError, Problem};
use crate::http::json_body;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::input::id;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

const RESULT: Statement = sql_file!("job_result.sql");
const IS_OVER: Statement = "SELECT (r.state IN ('ended', 'unknown'))::text FROM queen.job_result($1, $2, $3) r";
const SET_PROGRESS: Statement =
    "SELECT json_build_object('success', queen.set_progress($1, $2, $3::text::jsonb))::text";
const RECORD_REVEAL: Statement = "SELECT queen.record_reveal((j ->> 'partitionId')::uuid, (j ->> 'offset')::bigint)::text \
     FROM queen.job($1, $2, true) j WHERE j ->> 'partitionId' IS NOT NULL";

const MAX_WAIT_SECONDS: u64 = 300;
const MIN_POLL_PAUSE: Duration = Duration::from_millis(2);
const MAX_POLL_PAUSE: Duration = Duration::from_millis(250);

struct Job {
    queue: String,
    id: Uuid,
    group: Option<String>,
}

impl Job {
    fn new((queue, id): (String, String), group: Option<String>) -> Result<Job, Problem> {
        Ok(Job { queue, id: id::read(&id).map_err(invalid("messageId"))?, group })
    }
}

pub async fn read(context: Context, Path(path): Path<(String, String)>) -> HandlerResult {
    let job = Job::new(path, context.text("consumerGroup"))?;
    let is_redacted = context.is_redacted()?;
    match context.number::<u64>("wait") {
        Ok(None | Some(0)) => {}
        Ok(Some(seconds @ ..=MAX_WAIT_SECONDS)) => wait(&context, &job, Duration::from_secs(seconds)).await?,
        _ => {
            return Err(Problem::bad_request(format!("wait must be a number of seconds from 0 to {MAX_WAIT_SECONDS}")));
        }
    }
    // A cached answer could be older than the end of the job.
    let result = context
        .app
        .database
        .query(context.caller.scope(), RESULT, &[&job.queue, &job.id, &job.group, &is_redacted])
        .await?;
    Ok(json(StatusCode::OK, result))
}

/// Polls as `queen.wait_job` does, but holds no connection in between.
async fn wait(context: &Context, job: &Job, timeout: Duration) -> Result<(), CallError> {
    let began = Instant::now();
    while !context.read::<bool>(IS_OVER, &[&job.queue, &job.id, &job.group]).await? {
        let left = timeout.saturating_sub(began.elapsed());
        if left.is_zero() || context.app.pops.is_closing() || context.caller.client.has_disconnected() {
            break;
        }
        sleep((began.elapsed() / 10).clamp(MIN_POLL_PAUSE, MAX_POLL_PAUSE).min(left)).await;
    }
    Ok(())
}

/// Responds with the unredacted result, but only after the audit log has recorded the access.
pub async fn reveal(context: Context, Path(path): Path<(String, String)>, body: Bytes) -> HandlerResult {
    let [group] = json_body::strict_optional_object(&body, &["consumerGroup"])?;
    let job = Job::new(path, json_body::string(group, "consumerGroup")?)?;
    if context.change(RECORD_REVEAL, &[&job.queue, &job.id]).await?.as_bool() != Some(true) {
        return Err(Problem::new(StatusCode::NOT_FOUND, "the queue has no stored message with this id"));
    }
    let is_redacted = false;
    context.query(RESULT, &[&job.queue, &job.id, &job.group, &is_redacted]).await
}

pub async fn set_progress(context: Context, Path(lease): Path<String>, body: Bytes) -> HandlerResult {
    let lease = id::read(&lease).map_err(invalid("leaseId"))?;
    let [transaction_id, progress] = json_body::strict_object(&body, &["transactionId", "progress"])?;
    let (Some(transaction_id), Some(progress)) = (json_body::string(transaction_id, "transactionId")?, progress) else {
        return Err(Problem::bad_body("transactionId and progress are required, and must not be null"));
    };
    let answer =
        context.app.database.call(context.caller.scope(), SET_PROGRESS, &[&lease, &transaction_id, &progress]).await?;
    Ok(json(StatusCode::OK, answer))
}
