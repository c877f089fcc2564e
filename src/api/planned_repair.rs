//! SQL functions that store, show and send the corrected payload of a replay plan.

use crate::api::dlq::redaction;
use crate::broker::dead_letters::repair::{compare, seal, send_planned};
use crate::error::Result;
use crate::pg::calls::function_arguments::{Json, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::values::datum::Value;
use pgrx::pg_sys::Datum;
use queen_core::types::{DeadLetterId, PlanId};

arguments! {
    pub struct SealArguments<'a> {
        dlq_id: DeadLetterId,
        repair: Json<'a>,
        to_queue: Option<&'a str>,
    }
}

pub fn seal_repair(call: &Call, args: SealArguments<'_>) -> Result<Datum> {
    Ok(match seal(args.dlq_id, args.repair.0, args.to_queue)? {
        Some(kept) => call.row(&[Value::Bytes(&kept.bytes), Value::Bool(kept.is_encrypted)]),
        None => call.row(&[Value::Null, Value::Null]),
    })
}

arguments! {
    pub struct ShowArguments {
        plan_id: PlanId,
        redacted: Option<bool>,
    }
}

pub fn dlq_plan_repair(call: &Call, args: ShowArguments) -> Result<Datum> {
    let comparison = compare(args.plan_id, redaction(args.redacted))?;
    let mut rows = call.rows();
    if let Some(comparison) = comparison {
        rows.put(&[
            comparison.dlq_id.into(),
            Value::opt_text(comparison.original.as_deref()),
            Value::opt_text(comparison.repaired.as_deref()),
            Value::opt_text(comparison.difference().as_deref()),
            Value::Bool(comparison.is_redacted),
        ]);
    }
    rows.done()
}

arguments! {
    pub struct SendArguments {
        plan_id: PlanId,
    }
}

pub fn dlq_send_repair(call: &Call, args: SendArguments) -> Result<Datum> {
    Ok(call.value(Value::Jsonb(&send_planned(args.plan_id)?.to_string())))
}
