//! What the library asks of a connection of its user.

use crate::values::headers::Headers;
use crate::values::returned::Returned;
use serde::Serialize;
use serde_json::value::RawValue;
use uuid::Uuid;

/// A statement that the library runs on the connection of its user.
#[doc(hidden)]
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Statement {
    /// The result is the id of the job.
    #[serde(skip)]
    Push(Push),
    /// The result is the ids of the jobs, separated by spaces.
    #[serde(skip)]
    PushMany(Vec<Push>),
    Complete {
        message_id: Uuid,
        partition_id: Uuid,
        transaction_id: String,
        lease: Uuid,
        #[serde(skip)]
        result: Option<Returned>,
    },
    FirstTime {
        consumer: String,
        group: String,
        message_id: Uuid,
    },
    CompleteEvents {
        lease: Uuid,
        events: usize,
    },
    /// [`Self::FirstTime`] for the events of a lease. The result is the number of new ones.
    CountNew {
        group: String,
        ids: Vec<Uuid>,
    },
    Cancel {
        queue: String,
        message_id: Uuid,
    },
    State {
        queue: String,
        message_id: Uuid,
    },
    /// The result is the JSON of a [`JobResult`](crate::JobResult).
    Result {
        queue: String,
        message_id: Uuid,
        group: Option<String>,
    },
    OpenFlow {
        queue: String,
        partition: Option<String>,
        body: Box<RawValue>,
        headers: Option<Headers>,
        name: String,
        parent: Option<Uuid>,
        members: Members,
        group: Option<String>,
    },
    SealFlow {
        flow: Uuid,
    },
    /// The result is a JSON array with the id and the [`JobResult`](crate::JobResult) of each member.
    FlowMembers {
        flow: Uuid,
    },
    /// The result is the JSON of a [`CancelledFlow`](crate::CancelledFlow).
    CancelFlow {
        flow: Uuid,
    },
    /// The result is the JSON of a [`FlowState`](crate::FlowState), or `null`.
    FlowState {
        flow: Uuid,
    },
    /// The result is the JSON of a [`Kept`](crate::backend::Kept).
    Schedule {
        claimant: Claimant,
        queue: &'static str,
        name: String,
        cron: String,
        body: Box<RawValue>,
        partition: Option<&'static str>,
        #[serde(skip)]
        skips_if_unfinished: bool,
    },
    /// A query of [`crate::testing::run_all`]. The result is a JSON array with the first column of all rows.
    Rows {
        sql: String,
        argument: String,
    },
}

/// What a flow does with its members.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Members {
    pub are_kept: bool,
    /// Whether the last job runs however they have ended.
    pub may_fail: bool,
}

/// A job with the options of `queen.push_items`. Times are seconds.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Push {
    pub queue: String,
    pub partition: Option<String>,
    pub body: Box<RawValue>,
    /// Whether the body must pass through `jsonb`, as one with a repeated key does.
    pub needs_jsonb: bool,
    pub headers: Headers,
    pub delay: Option<f64>,
    pub deliver_at: Option<f64>,
    pub timer_key: Option<String>,
    pub transaction_id: Option<String>,
    pub unique_until: Option<&'static str>,
    pub flow: Option<Uuid>,
}

/// The partition of jobs without [`Options::key`](crate::Options::key).
pub(crate) const DEFAULT_PARTITION: &str = "Default";

/// The worker that declares a schedule or a rate limit.
#[derive(Clone, Debug, Serialize)]
pub struct Claimant {
    pub worker: String,
    /// True until one call for the declaration has succeeded.
    pub is_start: bool,
}
