//! Opens and seals flows, and adds their members. `flows/counting.rs` ends them.

use crate::broker::produce::message::Push;
use crate::broker::produce::pending;
use crate::broker::rights;
use crate::broker::storage::encryption;
use crate::error::Error;
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::flows::flow::{self, Chosen, Kept, LastJob, Options, Settings};
use crate::tables::flows::flow_member::{self, Kind, Listed};
use crate::tables::flows::watched_job::{self, Watched};
use crate::tables::outcomes::message_fate;
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use queen_core::id;
use queen_core::jobs::flow::member_headers;
use queen_core::types::{FlowId, MessageId, TenantId, Timestamp};

/// Opens a flow that ends with `last`. Returns its id, which is also the message id of that job.
pub fn open(tables: &Tables, mut last: Push<'_>, settings: Settings<'_>) -> Result<FlowId> {
    let now = clock::now();
    let flow_id = id::scheduled(id::unix_time(now), partition::tag(&last.partition));
    if let Some(parent) = settings.parent {
        let parent = Joined::lock(last.tenant, parent)?;
        parent.label(&mut last);
        parent.add(tables, &last.queue, Member::New(flow_id));
    }
    let queue = queue::find(tables, last.tenant, &last.queue)?;
    let ring = queue.map(|queue| encryption::sealer(&queue.name, &queue.options)).transpose()?.flatten();
    let sealed = ring.map(|ring| ring.encrypt(last.payload.as_bytes())).transpose()?;
    let job = LastJob {
        queue: last.queue.into_owned(),
        partition: last.partition.into_owned(),
        is_encrypted: sealed.is_some(),
        payload: sealed.unwrap_or_else(|| last.payload.into_owned()),
        headers: last.headers.map(Into::into),
    };
    flow::insert(last.tenant, flow_id, settings, &job);
    transaction::wake_worker_at(now);
    Ok(flow_id)
}

/// Lets a flow end when all its members have. Returns `false` if it was sealed before.
pub fn seal(tenant: TenantId, flow_id: FlowId) -> Result<bool> {
    keep(tenant, flow_id)?;
    transaction::wake_worker_at(clock::now());
    Ok(flow::seal(flow_id))
}

/// Sets options, before the first member.
pub fn configure(tables: &Tables, tenant: TenantId, flow_id: FlowId, chosen: Chosen) -> Result<()> {
    rights::require_for_flow(&flow::find(tenant, flow_id).ok_or_else(|| unknown(flow_id))?.queue)?;
    if flow::configure(flow_id, chosen)
        && watched_job::of_watcher(tables, flow_id, MessageId::NIL..=MessageId::MAX, 1).is_empty()
    {
        return Ok(());
    }
    let problem = format!("flow {} has members or is sealed, so its options cannot change", id::format(flow_id));
    Err(error(ErrorKind::InvalidArgument, problem).with_hint("Call queen.configure_flow right after queen.open_flow."))
}

fn keep(tenant: TenantId, flow_id: FlowId) -> Result<Kept> {
    let kept = flow::keep(tenant, flow_id).ok_or_else(|| unknown(flow_id))?;
    rights::require_for_flow(&kept.queue)?;
    Ok(kept)
}

pub fn unknown(flow_id: FlowId) -> Error {
    error(ErrorKind::InvalidArgument, format!("there is no flow {}", id::format(flow_id))).with_hint(
        "Pass the id that queen.open_flow has returned. Other transactions know it once that call is committed.",
    )
}

/// The message for which a member waits.
#[derive(Clone, Copy)]
pub enum Member {
    New(MessageId),
    DuplicateOf(MessageId),
}

/// A flow that cannot end before this transaction does.
pub struct Joined {
    tenant: TenantId,
    pub flow_id: FlowId,
    group: Option<String>,
    options: Options,
}

impl Joined {
    pub fn lock(tenant: TenantId, flow_id: FlowId) -> Result<Self> {
        let Kept { has_ended, group, options, .. } = keep(tenant, flow_id)?;
        if has_ended {
            let problem =
                format!("flow {} has finished or is cancelled, and takes no more members", id::format(flow_id));
            return Err(error(ErrorKind::FlowFinished, problem)
                .with_hint("Add members before queen.seal_flow, or in a member before it is acknowledged."));
        }
        Ok(Joined { tenant, flow_id, group, options })
    }

    /// Tells the consumers of a message which flow it belongs to.
    pub fn label(&self, push: &mut Push<'_>) {
        push.headers = Some(member_headers(push.headers.as_deref(), self.flow_id).into());
    }

    pub fn add(&self, tables: &Tables, queue: &str, member: Member) {
        let (Member::New(message_id) | Member::DuplicateOf(message_id)) = member;
        let job = Watched {
            watcher: self.flow_id,
            message_id,
            tenant: self.tenant,
            is_duplicate: matches!(member, Member::DuplicateOf(_)),
            queue: queue.to_owned(),
            group: self.group.clone(),
            outcome: None,
        };
        pending::note_member(message_id);
        watched_job::insert(tables, &job);
        if self.options.follows_replays() {
            let Joined { flow_id, tenant, .. } = *self;
            let listed = Listed {
                flow_id,
                member_id: message_id,
                message_id,
                tenant,
                added_at: next_time(),
                kind: Kind::Member,
                is_duplicate: job.is_duplicate,
                queue: job.queue,
                outcome: None,
            };
            flow_member::insert(tables, &listed);
            if listed.is_duplicate {
                for (queue, message_id) in message_fate::all_replays(tenant, message_id) {
                    flow_member::insert(tables, &Listed { queue, message_id, kind: Kind::Replay, ..listed });
                }
            }
        }
    }
}

/// Returns a time that orders the members which this session adds.
fn next_time() -> Timestamp {
    thread_local! {
        static LAST: std::cell::Cell<Timestamp> = const { std::cell::Cell::new(Timestamp::START) };
    }
    LAST.set(clock::now().max(LAST.get().next()));
    LAST.get()
}
