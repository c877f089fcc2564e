//! Replays dead letters: pushes the message of a dead letter to a queue again. Bulk replays (replay plans) and replays
//! of a single dead letter both call this module.
//!
//! Who may replay:
//! - In SQL, the roles `queen_operator`, `queen_admin` and `queen_sidecar` may replay and approve replays. The right to
//!   replay is granted in `sql/functions/`: see `dlq_move_v1.sql`, `dlq_repair.sql`, `dlq_plan.sql`, `dlq_approve.sql`
//!   and `dlq_run.sql`. `sql/00-guard-and-roles.sql` makes `queen_admin` a member of `queen_operator`.
//! - A service may move the dead letters of the groups that it manages (`src/broker/rights/operate.rs`).
//! - Over HTTP, replaying and approving need the access level `ReadWrite`, which tokens with the role `read-write` or
//!   `admin` have (`sidecar/src/auth/roles.rs`). With `JWT_ENABLED` off, the default, the sidecar asks for no token.
//! - If the dead letter's queue has the option `requireApproval`, even an admin needs an approved replay plan that
//!   contains the dead letter ([`check_approval`]). The author of a plan cannot approve it
//!   (`crates/queen-core/src/replay/replay_plan/mod.rs`). The people who plan and approve a replay are identified by the
//!   setting `queen.actor` or, if it is not set, by their PostgreSQL login.

use crate::broker::dead_letters::encrypted_replay::{EncryptedReplay, IfPlain};
use crate::broker::dead_letters::file::{Replayable, replayable_payload};
use crate::broker::dead_letters::unblock::{self, Closing};
use crate::broker::groups::deadlines;
use crate::broker::groups::gaps::decisions::{Decisions, Replay};
use crate::broker::produce::message::Push;
use crate::broker::produce::pending::append_behind;
use crate::broker::rights::operate;
use crate::broker::storage::find_message;
use crate::error::{ErrorKind, Result, error};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::dead_letter_state::{Address, Source};
use crate::tables::dead_letters::{dead_letter, group_replay, planned_repair, replay_plan, replayed_failure};
use crate::tables::flows::flow;
use crate::tables::flows::flow_member::{self, Listed};
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use queen_core::defaults::Preset;
use queen_core::jobs::flow::{flow_of, member_headers};
use queen_core::options::{Interface, ReplayTo};
use queen_core::replay::earlier_failure::EarlierFailure;
use queen_core::replay::replay_headers;
use queen_core::replay::replay_plan::Plan;
use queen_core::secrets::redact::payload_hash;
use queen_core::types::{MessageId, Offset, PartitionId};
use queen_core::{id, names};
use std::borrow::Cow;

/// The queue and partition to which a dead letter is replayed. A field that is `None` stands for the message's original
/// queue or partition.
#[derive(Clone, Copy)]
pub struct Destination<'a> {
    pub queue: Option<&'a str>,
    pub partition: Option<&'a str>,
    /// The [queues](Plan::group_queues) that a plan has chosen, or `None` if the option `replayTo` decides.
    pub group_queues: Option<&'a [String]>,
    pub if_plain: IfPlain,
}

impl<'a> Destination<'a> {
    pub const ORIGINAL: Self = Self { queue: None, partition: None, group_queues: None, if_plain: IfPlain::Refuse };

    pub fn of(plan: &'a Plan) -> Self {
        Self {
            queue: plan.to_queue.as_deref(),
            partition: plan.to_partition.as_deref(),
            group_queues: Some(&plan.group_queues),
            if_plain: IfPlain::Refuse,
        }
    }

    /// Validates the destination's queue name and partition name. Call this before locking the dead letter to replay.
    pub fn check(&self) -> Result<()> {
        if let Some(queue) = self.queue {
            names::check_queue(queue)?;
        }
        if let Some(partition) = self.partition {
            names::check_partition(partition)?;
        }
        Ok(())
    }
}

pub struct Replayed {
    /// Whether the replay appended nothing, because the target partition already had a message with the same
    /// transaction id.
    pub duplicate: bool,
    pub queue: String,
    pub partition: String,
    pub partition_id: PartitionId,
    pub message_id: MessageId,
    pub transaction_id: String,
    pub offset: Offset,
    pub hops: i32,
    /// The only group that gets the message.
    pub only_for: Option<String>,
}

impl Replayed {
    /// Counts what the groups repeat or lack because of this replay.
    pub fn add_to(&self, tables: &Tables, decisions: &mut Decisions, record: &Record, repaired: Option<&str>) {
        let audience = if self.only_for.is_some() { ReplayTo::Group } else { ReplayTo::All };
        let replay = Replay { queue: &self.queue, partition: &self.partition, audience, is_repair: repaired.is_some() };
        decisions.add_replay(tables, &Source::of(record), replay);
    }

    pub fn warnings(&self, record: &Record, repaired: Option<&str>) -> Vec<String> {
        let mut decisions = Decisions::default();
        self.add_to(&Tables::default(), &mut decisions, record, repaired);
        decisions.warnings()
    }

    pub fn json(&self, record: &Record, result: &str) -> serde_json::Value {
        serde_json::json!({
            "result": result,
            "queue": self.queue,
            "partition": self.partition,
            "consumerGroup": record.group,
            "dlqId": id::format(record.id),
            "originalTransactionId": record.transaction_id,
            "messageId": id::format(self.message_id),
            "transactionId": self.transaction_id,
            "offset": self.offset,
        })
    }

    /// Returns the replay's details for the audit log, so that the message's origin stays known after the dead letter
    /// is deleted.
    pub fn lineage(&self, record: &Record) -> serde_json::Value {
        let mut lineage = serde_json::json!({
            "messageId": id::format(self.message_id),
            "transactionId": self.transaction_id,
            "originalMessageId": id::format(record.message_id),
            "originalTransactionId": record.transaction_id,
            "consumerGroup": record.group,
            "toQueue": self.queue,
            "toPartition": self.partition,
            "partitionId": id::format(self.partition_id),
            "offset": self.offset,
            "fromOffset": record.offset,
            "hops": self.hops,
        });
        if self.only_for.is_some() {
            lineage["replayTo"] = "group".into();
        }
        if self.partition != record.partition {
            lineage["fromPartition"] = record.partition.as_str().into();
        }
        lineage
    }
}

/// Checks that the replay of a dead letter is approved, if its queue has the option `requireApproval`. The dead letter
/// must be in an approved or running replay plan with this replay's destination and payload. Returns
/// `ApprovalRequired` if the queue requires an approval, and this replay has none. Otherwise returns who gets the replay.
fn check_approval(tables: &Tables, record: &Record, to: Destination<'_>, repaired: Option<&str>) -> Result<ReplayTo> {
    let repair_hash = repaired.map(|payload| payload_hash(payload.as_bytes()));
    let queue = queue::find(tables, record.tenant, &record.queue)?;
    let planned =
        to.group_queues.map(|queues| if queues.contains(&record.queue) { ReplayTo::Group } else { ReplayTo::All });
    if !queue.as_ref().is_some_and(|queue| queue.options.require_approval) {
        return Ok(planned.or(queue.map(|queue| queue.options.replay_to)).unwrap_or_default());
    }
    if let Some((_, approved)) =
        replay_plan::find_approval(record.id, to.queue, to.partition, repair_hash.as_deref(), planned)
    {
        return Ok(approved);
    }
    if let Some(hash) = &repair_hash
        && let Some((plan_id, approved_hash)) = planned_repair::find_approved(record.id, hash)
    {
        let what = if *hash == approved_hash { "destination" } else { "text of the payload" };
        let message = format!("the {what} differs from the approved one of replay plan {}", id::format(plan_id));
        return Err(error(ErrorKind::ApprovalRequired, message).with_hint(
            "Send what was approved with queen.dlq_send_repair, or make a new plan. Spaces and line ends count, too.",
        ));
    }
    let (replayed, hint) = match repaired {
        None => (
            "replayed",
            "Make a replay plan with queen.dlq_plan, and let another person approve it. If an approved plan is paused \
             or waits after its canary, continue that plan.",
        ),
        Some(_) => (
            "repaired with this payload",
            "Make a replay plan with queen.dlq_plan(..., repair => payload), and let another person approve it.",
        ),
    };
    let queue = names::cut(&record.queue, 64);
    let message = format!("queue \"{queue}\" requires an approval before a dead letter is {replayed}");
    Err(error(ErrorKind::ApprovalRequired, message).with_hint(hint))
}

/// Replays a dead letter, which the caller has locked, and sets its status to `replayed`. If deduplication drops the
/// replayed message, leaves the dead letter's status unchanged, because the existing message with the same
/// deduplication key may be an unrelated one.
pub fn replay_and_keep(record: &Record, to: Destination<'_>, repaired: Option<&str>) -> Result<Option<Replayed>> {
    let replayed = replay(record, to, repaired)?;
    if replayed.as_ref().is_some_and(|replayed| !replayed.duplicate) {
        dead_letter::set_replayed(&[record.id]);
    }
    Ok(replayed)
}

/// Appends the message of a dead letter, which the caller has locked, to a queue. For deduplication, the message gets
/// the transaction id `dlq:<id of the dead letter>`, or `repair:<new uuid>` if the caller has replaced the payload.
/// Appends nothing if the destination has deduplication on, and still has a message with the same transaction id.
/// Returns `None` if the dead letter is redacted and the original message was deleted. Returns `ApprovalRequired` if
/// the replay needs an approval and has none, and `EncryptionUnavailable` if an encryption key is missing.
pub fn replay(record: &Record, to: Destination<'_>, repaired: Option<&str>) -> Result<Option<Replayed>> {
    let tables = Tables::default();
    let Some(mut prepared) = prepare(&tables, record, to, repaired)? else { return Ok(None) };
    append_all(&tables, &mut [&mut prepared])?;
    Ok(Some(prepared.replayed))
}

/// A replay that has passed all checks. `replayed` is complete after [`append_all`].
pub struct Prepared<'r> {
    pub replayed: Replayed,
    /// `None` for a duplicate.
    push: Option<Push<'static>>,
    /// The flows that keep the dead message as a member.
    listed: Vec<Listed>,
    record: &'r Record,
}

impl Prepared<'_> {
    pub fn bytes(&self) -> usize {
        self.push.as_ref().map_or(0, |push| push.payload.len() + push.headers.as_deref().map_or(0, str::len))
    }
}

/// Appends the messages of several replays together. The caller closes the dead letters of all but the duplicates.
pub fn append_all(tables: &Tables, replays: &mut [&mut Prepared<'_>]) -> Result<()> {
    let (pushes, results): (Vec<_>, Vec<_>) =
        replays.iter_mut().filter_map(|one| Some((one.push.take()?, &mut one.replayed))).unzip();
    let mut marks = Vec::new();
    for (pushed, replayed) in append_behind(tables, &pushes)?.into_iter().zip(results) {
        (replayed.duplicate, replayed.partition_id) = (pushed.duplicate, pushed.partition_id);
        (replayed.message_id, replayed.offset) = (pushed.message_id, pushed.offset);
        if let Some(group) = replayed.only_for.as_deref().filter(|_| !pushed.duplicate)
            && let Some(partition) = partition::by_id(tables, pushed.partition_id)
        {
            marks.push((partition.qid, partition.pid, pushed.offset, group));
        }
    }
    group_replay::insert(tables, &marks);
    for Prepared { replayed, listed, record, .. } in
        replays.iter().map(|one| &**one).filter(|one| !one.replayed.duplicate)
    {
        listed.iter().for_each(|dead| flow_member::add_replay(tables, dead, &replayed.queue, replayed.message_id));
        let closing = match replayed.partition_id {
            same if same == record.partition_id => Closing::Replayed(replayed.offset),
            partition_id if replayed.only_for.is_some() => Closing::Moved { partition_id, offset: replayed.offset },
            _ => Closing::Skipped,
        };
        unblock::after_closing(tables, &Address::of(record), closing);
        keep_failure(tables, record, replayed);
    }
    Ok(())
}

/// A replay with a deadline may never run, now or after a wait, and its dead letter may be gone by then.
fn keep_failure(tables: &Tables, record: &Record, replayed: &Replayed) {
    let [job, error, traceback] = [&record.job, &record.error, &record.traceback].map(Option::as_deref);
    if deadlines::deadline_of(record.headers.as_deref()).is_some()
        && let Some(failure) = (EarlierFailure { job, error, traceback }).of_dead_letter(&record.reason)
        && let Some(partition) = partition::by_id(tables, replayed.partition_id)
    {
        // The other groups of the queue may belong to services that must not read this group's errors.
        let group = (replayed.queue == record.queue).then_some(&*record.group);
        replayed_failure::insert(tables, partition.pid, replayed.offset, group, failure);
    }
}

/// The part of [`replay`] that changes nothing, except that it creates the destination of an encrypted payload.
pub fn prepare<'r>(
    tables: &Tables,
    record: &'r Record,
    to: Destination<'_>,
    repaired: Option<&str>,
) -> Result<Option<Prepared<'r>>> {
    let stays = to.queue.is_none_or(|queue| queue == record.queue);
    let only_for =
        (check_approval(tables, record, to, repaired)? == ReplayTo::Group && stays).then(|| record.group.clone());
    if only_for.is_none() {
        operate::require_to_replay_to_all(&record.queue)?;
    }
    if only_for.is_some() && subscription::find(tables, record.qid, &record.group).is_none() {
        let message =
            format!("nobody would get the replay, because the group \"{}\" is gone", names::cut(&record.group, 64));
        return Err(error(ErrorKind::InvalidArgument, message)
            .with_hint("Start the group again, plan a replay to all groups, or discard the dead letter."));
    }
    let original = replayable_payload(tables, record)?;
    let (payload, headers) = match (&original, repaired) {
        (Replayable::Payload(original), None) => (original.text.as_str(), original.headers.as_deref()),
        (Replayable::Payload(original), Some(payload)) => (payload, original.headers.as_deref()),
        // A replay with a corrected payload is possible even if the original payload cannot be read.
        (_, Some(payload)) => (payload, record.headers.as_deref().and_then(|h| std::str::from_utf8(h).ok())),
        (Replayable::Redacted, None) => return Ok(None),
        (Replayable::KeyMissing, None) => {
            return Err(error(
                ErrorKind::EncryptionUnavailable,
                "the dead letter cannot be moved: it is encrypted with a key that is not configured",
            )
            .with_hint("Add that key to the key file, or to queen.encryption_keys."));
        }
    };
    let transaction_id = match repaired {
        Some(_) => format!("repair:{}", uuid::Uuid::new_v4()),
        None => format!("dlq:{}", id::format(record.id)),
    };
    let queue_name = to.queue.unwrap_or(&record.queue);
    let partition_name = to.partition.unwrap_or(&record.partition);
    let listed: Vec<_> = flow_member::of_message(tables, record.tenant, &record.queue, record.message_id)
        .into_iter()
        .map(|(_, one)| one)
        .collect();
    let own_flow = listed
        .iter()
        .find(|one| Some(one.flow_id) == flow_of(headers))
        .and_then(|one| flow::find(one.tenant, one.flow_id));
    let (mut headers, hops) =
        replay_headers::for_replay(headers, &id::format(record.message_id), &record.transaction_id, record.hops);
    if let Some(flow) = own_flow.filter(|flow| flow.takes_members) {
        headers = member_headers(Some(&headers), flow.flow_id);
    }
    let mut replayed = Replayed {
        duplicate: true,
        queue: queue_name.to_owned(),
        partition: partition_name.to_owned(),
        partition_id: PartitionId::NIL,
        message_id: MessageId::NIL,
        transaction_id,
        offset: Offset::FIRST,
        hops,
        only_for,
    };
    let there = queue::find(tables, record.tenant, queue_name)?
        .filter(|queue| queue.options.dedup_window_seconds > 0)
        .and_then(|queue| partition::find(tables, queue.qid, partition_name));
    if let Some(partition) = there
        && let Some(found) = find_message::find(tables, partition.pid, &replayed.transaction_id)?.first()
    {
        replayed.partition_id = partition.id;
        (replayed.message_id, replayed.offset) = (found.message_id, found.offset);
        return Ok(Some(Prepared { replayed, push: None, listed, record }));
    }
    // A missing destination is created like its source, so Queen MQ's clients find their defaults there.
    let source = if to.queue.is_some() { queue::find(tables, record.tenant, &record.queue)? } else { None };
    let is_of_queen_mq = source.is_some_and(|source| source.setup.preset == Preset::QueenMq);
    let interface = if is_of_queen_mq { Interface::QueenMq } else { Interface::Sql };
    if let Some(encrypted) = EncryptedReplay::of(tables, record.tenant, &record.queue, queue_name, record.is_encrypted)?
    {
        encrypted.prepare_destination(tables, interface, to.if_plain)?;
    }
    let push = Push {
        tenant: record.tenant,
        queue: Cow::Owned(replayed.queue.clone()),
        partition: Cow::Owned(replayed.partition.clone()),
        payload: Cow::Owned(payload.to_owned()),
        transaction_id: Some(Cow::Owned(replayed.transaction_id.clone())),
        unique_until: None,
        trace_id: record.trace_id,
        headers: Some(Cow::Owned(headers)),
        producer: record.producer.clone().map(Cow::Owned),
        by_broker: true,
        interface,
        id: None,
    };
    Ok(Some(Prepared { replayed, push: Some(push), listed, record }))
}
