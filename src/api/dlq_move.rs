//! SQL functions that push a dead letter to a queue again, unchanged (move) or with a corrected payload (repair).

use crate::broker::dead_letters::encrypted_replay::{EncryptedReplay, IfPlain};
use crate::broker::dead_letters::moves;
use crate::broker::dead_letters::order::{self, Scope};
use crate::broker::dead_letters::repair::{check_payload, repair};
use crate::broker::dead_letters::replay::Destination;
use crate::broker::rights::{caller, operate};
use crate::broker::storage::encryption::Opener;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Json, Jsonb, Stored, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::dead_letters::{dead_letter, dead_letter_place};
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use pgrx::pg_sys::Datum;
use queen_core::replay::overtaken::IfOvertaken;
use queen_core::types::DeadLetterId;
use queen_core::{input, limits, names};
use serde_json::json;

arguments! {
    pub struct DestinationArguments<'a> {
        to_queue: Option<&'a str>,
        to_partition: Option<&'a str>,
    }
}

impl<'a> DestinationArguments<'a> {
    /// Returns the destination for a dead letter. Drops the outer spaces of a name, unless a queue or partition has them.
    fn check(&self, dlq_id: DeadLetterId) -> Result<Destination<'a>> {
        let queue = self.to_queue.map(meant_queue).transpose()?;
        let mut to = Destination { queue, partition: self.to_partition.map(str::trim), ..Destination::ORIGINAL };
        to.check()?;
        let (tables, tenant) = (Tables::default(), settings::tenant()?);
        if let Some(name) = self.to_partition.filter(|name| name.trim() != *name)
            && let Some(record) = dead_letter::find(tenant, dlq_id)
            && let Some(queue) = queue::find(&tables, tenant, to.queue.unwrap_or(&record.queue))?
            && partition::find(&tables, queue.qid, name).is_some()
        {
            to.partition = Some(name);
        }
        Ok(to)
    }
}

/// Drops the outer spaces of a destination, as Queen MQ does, unless they belong to the name of a queue.
fn meant_queue(name: &str) -> Result<&str> {
    let trimmed = name.trim();
    let exists = trimmed != name && queue::find(&Tables::default(), settings::tenant()?, name)?.is_some();
    Ok(if exists { name } else { trimmed })
}

arguments! {
    pub struct ReplayDestinationArguments<'a> {
        to_queue: &'a str,
    }
}

pub fn replay_destination(call: &Call, args: ReplayDestinationArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Text(meant_queue(args.to_queue)?)))
}

arguments! {
    pub struct CheckDestinationArguments<'a> {
        from_queue: &'a str,
        to_queue: &'a str,
        is_encrypted: bool,
    }
}

pub fn check_destination(_: &Call, args: CheckDestinationArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let replay = EncryptedReplay::of(&tables, settings::tenant()?, args.from_queue, args.to_queue, args.is_encrypted)?;
    replay.map(|replay| replay.check(&tables)).transpose()?;
    Ok(Datum::null())
}

arguments! {
    pub struct DlqMoveArguments {
        dlq_id: DeadLetterId,
    }
}

pub fn dlq_move_v1(call: &Call, (args, to): (DlqMoveArguments, DestinationArguments<'_>)) -> Result<Datum> {
    Ok(call.value(Value::Jsonb(&move_one(args.dlq_id, &to, IfPlain::Refuse)?)))
}

pub fn dlq_move_json(call: &Call, (args, to): (DlqMoveArguments, DestinationArguments<'_>)) -> Result<Datum> {
    Ok(call.value(Value::Text(&move_one(args.dlq_id, &to, IfPlain::Decrypt)?)))
}

fn move_one(dlq_id: DeadLetterId, to: &DestinationArguments<'_>, if_plain: IfPlain) -> Result<String> {
    // Another queue could show a payload that its own protects.
    if caller::service().is_some() && to.to_queue.or(to.to_partition).is_some() {
        return Err(operate::needs_role("choose the destination of a replay", "queen_operator"));
    }
    Ok(moves::move_one(settings::tenant()?, dlq_id, Destination { if_plain, ..to.check(dlq_id)? })?.to_string())
}

arguments! {
    pub struct DlqMoveAllArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
        filter: Option<Jsonb<'a>>,
        if_overtaken: Option<&'a str>,
    }
}

pub fn dlq_move_all(call: &Call, args: DlqMoveAllArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    let mut filter = json!(input::filter::fields(args.filter.map_or("{}", |filter| filter.0)));
    if !filter.is_object() || ["queue", "consumerGroup"].iter().any(|key| filter.get(key).is_some()) {
        let message = "filter must be an object without the keys queue and consumerGroup, which are arguments";
        return Err(error(ErrorKind::InvalidArgument, message));
    }
    filter["queue"] = args.queue.into();
    if let Some(group) = args.consumer_group {
        filter["consumerGroup"] = group.into();
    }
    let counts = moves::move_all(settings::tenant()?, &filter, IfOvertaken::parse(args.if_overtaken)?)?;
    Ok(call.value(Value::Jsonb(&json!(counts).to_string())))
}

arguments! {
    pub struct OvertakenArguments {
        ids: Stored<Vec<DeadLetterId>>,
        in_all_partitions: bool,
    }
}

pub fn dlq_overtaken(call: &Call, (args, to): (OvertakenArguments, DestinationArguments<'_>)) -> Result<Datum> {
    let to = Destination { queue: to.to_queue, partition: to.to_partition, ..Destination::ORIGINAL };
    let scope = if args.in_all_partitions { Scope::All } else { Scope::Keys };
    let checked = order::check(settings::tenant()?, dead_letter_place::of(&args.ids.0), to, scope)?;
    let mut rows = call.rows();
    for (id, later) in checked.overtaken {
        rows.put(&[id.into(), Value::Int8(later)]);
    }
    rows.done()
}

arguments! {
    pub struct DlqRepairArguments<'a> {
        dlq_id: DeadLetterId,
        payload: Option<Json<'a>>,
        reason: &'a str,
        to_queue: Option<&'a str>,
        to_partition: Option<&'a str>,
        if_overtaken: Option<&'a str>,
    }
}

pub fn dlq_repair(call: &Call, args: DlqRepairArguments<'_>) -> Result<Datum> {
    if args.reason.trim().is_empty() {
        return Err(error(ErrorKind::InvalidArgument, "reason must not be blank"));
    }
    limits::check_note("reason", args.reason)?;
    let Json(payload) = args.payload.ok_or_else(|| error(ErrorKind::InvalidPayload, "payload must not be NULL"))?;
    check_payload(payload)?;
    let to = DestinationArguments { to_queue: args.to_queue, to_partition: args.to_partition }.check(args.dlq_id)?;
    let result = repair(args.dlq_id, payload, args.reason, to, IfOvertaken::parse_for_repair(args.if_overtaken)?)?;
    Ok(call.value(Value::Jsonb(&result.to_string())))
}

arguments! {
    pub struct DlqPayloadArguments<'a> {
        payload: &'a [u8],
        is_encrypted: Option<bool>,
    }
}

pub fn dlq_payload(call: &Call, args: DlqPayloadArguments<'_>) -> Result<Datum> {
    let (text, is_encrypted) = Opener::new().open(args.payload, args.is_encrypted.unwrap_or(false))?;
    let json = if is_encrypted || !limits::is_searchable(&text) { Value::Null } else { Value::Jsonb(&text) };
    Ok(call.row(&[Value::Text(&text), json]))
}
