//! The entry of `queen.dlq_discard`, which checks a service's grants before the owner does the work.

use crate::broker::groups::gaps::{self, decisions};
use crate::broker::rights::{caller, operate};
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::dead_letters::discard::{self, Discard};
use pgrx::pg_sys::Datum;
use queen_core::types::DeadLetterId;

arguments! {
    pub struct DiscardArguments<'a> {
        ids: Option<Vec<DeadLetterId>>,
        cause: Option<&'a str>,
        note: Option<&'a str>,
        filter: Option<Jsonb<'a>>,
        dry_run: Option<bool>,
    }
}

pub fn dlq_discard(call: &Call, args: DiscardArguments<'_>) -> Result<Datum> {
    let (mut ids, filter) = (args.ids, args.filter.map(|filter| filter.0));
    if caller::service().is_some() {
        filter.map(|text| operate::require_for_filter(&serde_json::from_str(text).unwrap_or_default())).transpose()?;
        ids = ids.as_deref().map(checked_ids).transpose()?;
    }
    let is_dry_run = args.dry_run.unwrap_or(false);
    let discard = Discard { ids: ids.as_deref(), cause: args.cause, note: args.note, filter, is_dry_run };
    let (done, warn_of) = discard.run()?;
    gaps::tell(&decisions::of_discard(&warn_of, args.cause.unwrap_or_default()));
    Ok(call.value(Value::Int8(done)))
}

/// Leaves out unknown ids, because their dead letters could appear before the discard.
fn checked_ids(ids: &[DeadLetterId]) -> Result<Vec<DeadLetterId>> {
    let found = discard::owners(settings::tenant()?, ids).into_iter();
    found.map(|(id, queue, group)| operate::require_for_dead_letter(&queue, &group).map(|()| id)).collect()
}
