//! Flows: a set of jobs, and a last job that runs when all of them are completed.

use super::enqueue::{Options, push, submit};
use super::result::{JobResult, time};
use crate::backend::broken;
use crate::backend::driver::Connection;
use crate::backend::statement::{Members, Push, Statement};
use crate::errors::Error;
use crate::job::Job;
use crate::values::encode::SentAs;
use crate::values::outcomes::FlowCounts;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::time::SystemTime;
use uuid::Uuid;

/// How far a flow has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum FlowStage {
    /// It waits for [`seal_flow`].
    Open,
    /// It waits for its members.
    Sealed,
    /// Its last job is enqueued.
    Finished,
    /// Its last job was cancelled before that.
    Cancelled,
}

/// What [`flow_state`] has found. A [`MemoryBackend`](crate::MemoryBackend) records no times.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct FlowState {
    /// See [`FlowOptions::name`].
    pub name: Option<String>,
    /// The queue of the last job.
    pub queue: String,
    /// The flow of which the last job is a member.
    pub parent_id: Option<Uuid>,
    /// How far the flow has come.
    pub state: FlowStage,
    /// The members that are not counted as ended yet.
    pub unfinished: u64,
    /// The counts so far.
    pub counts: FlowCounts,
    /// When it was opened.
    #[serde(default, deserialize_with = "time")]
    pub created_at: Option<SystemTime>,
    /// When it was sealed.
    #[serde(default, deserialize_with = "time")]
    pub sealed_at: Option<SystemTime>,
    /// When it has finished, or was cancelled.
    #[serde(default, deserialize_with = "time")]
    pub ended_at: Option<SystemTime>,
}

/// Lets a flow finish when all its members have ended. A running member can still add others. Returns false if the flow
/// was sealed before.
///
/// # Errors
/// Returns an error if the database refuses the statement.
pub async fn seal_flow(mut connection: impl Connection, flow: Uuid) -> Result<bool, Error> {
    Ok(connection.run(Statement::SealFlow { flow }).await? == "true")
}

/// Returns the state of a flow, or `None` if there is no such flow. The counts can be some seconds behind.
///
/// # Errors
/// Returns an error if the database refuses the statement.
pub async fn flow_state(mut connection: impl Connection, flow: Uuid) -> Result<Option<FlowState>, Error> {
    serde_json::from_str(&connection.run(Statement::FlowState { flow }).await?).map_err(broken)
}

/// Returns the id of each member and what has become of it, in the order in which they were added. In the last job, pass
/// [`Context::job_id`](crate::Context::job_id). For members with several types of results, let `T` be `serde_json::Value`.
///
/// # Errors
/// Returns an error if the flow is unknown or lacks [`FlowOptions::keep_members`], or if the database refuses the statement.
pub async fn flow_members<T: DeserializeOwned>(
    mut connection: impl Connection,
    flow: Uuid,
) -> Result<Vec<(Uuid, JobResult<T>)>, Error> {
    let json = connection.run(Statement::FlowMembers { flow }).await?;
    let rows: Vec<(Uuid, &RawValue)> = serde_json::from_str(&json).map_err(broken)?;
    rows.into_iter().map(|(id, row)| Ok((id, JobResult::parse(row.get())?))).collect()
}

/// What [`cancel_flow`] has done.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct CancelledFlow {
    /// The number of cancelled jobs.
    pub cancelled: u64,
    /// The jobs that go on, by the reasons of `queen.cancel_flow`, such as `ordered`.
    pub left: BTreeMap<String, u64>,
}

/// Cancels a flow's last job, its unfinished members, and the flows among them.
///
/// # Errors
/// Returns an error if the flow is unknown, or if the database refuses the statement.
pub async fn cancel_flow(mut connection: impl Connection, flow: Uuid) -> Result<CancelledFlow, Error> {
    serde_json::from_str(&connection.run(Statement::CancelFlow { flow }).await?).map_err(broken)
}

/// Options of [`open_flow_with`].
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct FlowOptions {
    name: Option<String>,
    group: Option<String>,
    last_job: Options,
    members: Members,
}

impl FlowOptions {
    /// Sets the name that the console shows. By default, it is that of the last job.
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Waits only for this consumer group. By default, a member has ended when all groups that read it have settled it.
    pub fn group(self, name: impl Into<String>) -> Self {
        Self { group: Some(name.into()), ..self }
    }

    /// Keeps the members' outcomes and results for [`flow_members`], and waits for their replays.
    pub fn keep_members(self) -> Self {
        Self { members: Members { are_kept: true, ..self.members }, ..self }
    }

    /// Runs the last job only if all members are completed, as by default, and also keeps the members.
    pub fn stop_on_failure(self) -> Self {
        Self { members: Members { are_kept: true, may_fail: false }, ..self }
    }

    /// Runs the last job however the members have ended, as a report or a cleanup needs.
    pub fn run_on_failure(self) -> Self {
        Self { members: Members { may_fail: true, ..self.members }, ..self }
    }

    /// Sets the options of the last job. [`Options::flow`] makes it a member of another flow. A time, a unique key and a
    /// transaction id are refused.
    pub fn last_job(self, options: Options) -> Self {
        Self { last_job: options, ..self }
    }
}

/// Opens a flow, and returns its id for [`Options::flow`] and [`seal_flow`]. `last_job` is enqueued once, when the flow is
/// sealed and all its members are completed. While one is a dead letter, the flow waits for its replay. The job has the id of
/// the flow, so you can cancel it, or wait for it.
///
/// # Errors
/// Those of [`enqueue`](crate::enqueue).
pub async fn open_flow<J: Job + Sync>(connection: impl Connection, last_job: &J) -> Result<Uuid, Error> {
    open_flow_with(connection, last_job, FlowOptions::default()).await
}

/// Opens a flow with options.
///
/// # Errors
/// Those of [`enqueue_with`](crate::enqueue_with).
pub async fn open_flow_with<J: Job + Sync>(
    connection: impl Connection,
    last_job: &J,
    options: FlowOptions,
) -> Result<Uuid, Error> {
    let FlowOptions { name, group, last_job: options, members } = options;
    let last = push(last_job, options, SentAs::Jsonb)?;
    if last.delay.or(last.deliver_at).is_some() || last.transaction_id.is_some() {
        let problem =
            "the last job of a flow cannot have a time, a unique key or a transaction id; only its members can";
        return Err(Error::Configuration(problem.to_owned()));
    }
    let open = |last: Push| Statement::OpenFlow {
        queue: last.queue,
        partition: last.partition,
        body: last.body,
        headers: Some(last.headers).filter(|headers| !headers.is_empty()),
        name: name.unwrap_or_else(|| J::NAME.to_owned()),
        parent: last.flow,
        members,
        group,
    };
    submit(connection, J::NAME, last, open).await
}
