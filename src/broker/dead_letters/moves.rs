//! Moves dead letters: replays them, and deletes their records.

use crate::broker::dead_letters::order;
use crate::broker::dead_letters::replay::{Destination, Replayed, replay};
use crate::broker::groups::gaps;
use crate::broker::groups::gaps::decisions::Decisions;
use crate::broker::rights::operate;
use crate::error::Result;
use crate::pg::process::report;
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::{dead_letter, dead_letter_place, dlq_event};
use queen_core::id;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::HashMap;

/// Returns the answer of `dlq_move_v1`.
pub fn move_one(tenant: u128, dlq_id: u128, to: Destination<'_>) -> Result<Value> {
    let unmoved = |result: &str| Ok(json!({"result": result, "dlqId": id::format(dlq_id)}));
    let Some(record) = dead_letter::lock(tenant, dlq_id) else { return unmoved("gone") };
    operate::require_for_dead_letter(&record.queue, &record.group)?;
    let warning = order::warning(&record, to)?;
    let Some(replayed) = move_locked(&record, to)? else { return unmoved("redacted") };
    if replayed.duplicate {
        return Ok(replayed.json(&record, "duplicate"));
    }
    let mut answer = replayed.json(&record, "moved");
    order::report(warning, &mut answer);
    gaps::tell_in(&mut answer, replayed.warnings(&record, None));
    Ok(answer)
}

/// The answer of `dlq_move_all`.
#[derive(Default, Serialize)]
pub struct Counts {
    moved: i64,
    duplicate: i64,
    gone: i64,
    redacted: i64,
    overtaken: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Moves the pending dead letters that match a plan's filter back into their partitions.
pub fn move_all(tenant: u128, filter: &Value) -> Result<Counts> {
    operate::require_for_filter(filter)?;
    let ids = dead_letter_place::lock_in_order(tenant, &filter.to_string());
    let overtaken: HashMap<u128, i64> = order::overtaken(tenant, &ids)?.into_iter().collect();
    let to = Destination { queue: None, partition: None, group_queues: None };
    let mut counts = Counts::default();
    let mut decisions = Decisions::default();
    for id in ids {
        let Some(record) = dead_letter::lock(tenant, id) else {
            counts.gone += 1;
            continue;
        };
        match move_locked(&record, to)? {
            None => counts.redacted += 1,
            Some(replayed) if replayed.duplicate => counts.duplicate += 1,
            Some(replayed) => {
                replayed.add_to(&mut decisions, &record, None);
                counts.moved += 1;
                counts.overtaken += i64::from(overtaken.contains_key(&id));
            }
        }
    }
    if counts.overtaken > 0 {
        let count = counts.overtaken;
        report::warning!(
            "{count} replay(s) are out of order: their group has already handled newer messages of the same key"
        );
    }
    counts.warnings = decisions.warnings();
    gaps::tell(&counts.warnings);
    Ok(counts)
}

fn move_locked(record: &Record, to: Destination<'_>) -> Result<Option<Replayed>> {
    let replayed = replay(record, to, None)?;
    if let Some(replayed) = replayed.as_ref().filter(|replayed| !replayed.duplicate) {
        dead_letter::delete_row(record.tenant, record.id, dead_letter::Deletable::All)?;
        dlq_event::note("moved", Some(record.id), Some(&record.queue), &replayed.lineage(record));
    }
    Ok(replayed)
}
