//! The SQL functions with which plans and discards ask what groups will repeat or lack.

use crate::broker::dead_letters::repair;
use crate::broker::groups::gaps;
use crate::broker::groups::gaps::decisions::{self, Decisions, Replay};
use crate::error::Result;
use crate::pg::calls::function_arguments::{Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::dead_letters::dead_letter;
use crate::tables::dead_letters::dead_letter_state::Source;
use pgrx::pg_sys::Datum;
use queen_core::options::ReplayTo;
use queen_core::types::DeadLetterId;
use serde_json::json;

arguments! {
    pub struct ReplayArguments<'a> {
        ids: Vec<DeadLetterId>,
        to_queue: Option<&'a str>,
        to_partition: Option<&'a str>,
        group_queues: Option<Vec<Option<&'a str>>>,
        repair: Option<Json<'a>>,
    }
}

pub fn replay_gaps(call: &Call, args: ReplayArguments<'_>) -> Result<Datum> {
    let (tables, tenant) = (Tables::default(), settings::tenant()?);
    let group_queues = args.group_queues.unwrap_or_default();
    let payload = args.repair.map(|Json(text)| text);
    let mut decisions = Decisions::default();
    for letter in args.ids.iter().filter_map(|&id| Source::find(&tables, id)) {
        if let Some(payload) = payload
            && let Some(record) = dead_letter::find(tenant, letter.address.id)
        {
            repair::check_type(&tables, &record, payload, args.to_queue)?;
        }
        let replay = Replay {
            queue: args.to_queue.unwrap_or(&letter.queue),
            partition: args.to_partition.unwrap_or(&letter.partition),
            audience: if group_queues.contains(&Some(letter.queue.as_str())) { ReplayTo::Group } else { ReplayTo::All },
            is_repair: payload.is_some(),
        };
        decisions.add_replay(&tables, &letter, replay);
    }
    Ok(call.value(Value::Jsonb(&json!(decisions.warnings()).to_string())))
}

arguments! {
    pub struct DiscardArguments<'a> {
        ids: Vec<DeadLetterId>,
        cause: &'a str,
    }
}

pub fn warn_of_discard(call: &Call, args: DiscardArguments<'_>) -> Result<Datum> {
    let warnings = decisions::of_discard(&args.ids, args.cause);
    gaps::tell(&warnings);
    Ok(call.value(Value::Int8(warnings.len() as i64)))
}
