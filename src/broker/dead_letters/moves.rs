//! Moves dead letters: replays them, and deletes their records.

use crate::broker::dead_letters::order::{self, Checked, Scope};
use crate::broker::dead_letters::replay::{Destination, Prepared, append_all, prepare, replay};
use crate::broker::groups::gaps;
use crate::broker::groups::gaps::decisions::Decisions;
use crate::broker::rights::operate;
use crate::error::Result;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::process::{interrupts, report};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_record::Record;
use crate::tables::dead_letters::{dead_letter, dead_letter_place, dlq_event};
use queen_core::id;
use queen_core::replay::overtaken::{self, IfOvertaken};
use queen_core::types::{DeadLetterId, TenantId};
use serde::Serialize;
use serde_json::{Value, json};

/// A batch ends with the dead letter that reaches one of these limits. They hold for the records that it reads, and again
/// for the messages that it appends, because a redacted dead letter is smaller than its message.
const BATCH_LETTERS: usize = 256;
const BATCH_BYTES: usize = 2 << 20;

/// Returns the answer of `dlq_move_v1`.
pub fn move_one(tenant: TenantId, dlq_id: DeadLetterId, to: Destination<'_>) -> Result<Value> {
    let unmoved = |result: &str| Ok(json!({"result": result, "dlqId": id::format(dlq_id)}));
    let Some(record) = dead_letter::lock(tenant, dlq_id) else { return unmoved("gone") };
    operate::require_for_dead_letter(&record.queue, &record.group)?;
    let warning = order::warning(&record, to)?;
    let Some(replayed) = replay(&record, to, None)? else { return unmoved("redacted") };
    if replayed.duplicate {
        return Ok(replayed.json(&record, "duplicate"));
    }
    close(vec![(&record, replayed.lineage(&record))])?;
    let mut answer = replayed.json(&record, "moved");
    if let Some(warning) = warning {
        report::warning!("{warning}");
        answer["warning"] = warning.into();
    }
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
pub fn move_all(tenant: TenantId, filter: &Value, if_overtaken: IfOvertaken) -> Result<Counts> {
    operate::require_for_filter(filter)?;
    let mut selected = dead_letter_place::lock_in_order(tenant, &filter.to_string());
    let places = dead_letter_place::of(&selected.iter().map(|&(id, _)| id).collect::<Vec<_>>());
    let checked = order::check(tenant, places, Destination::ORIGINAL, Scope::Keys)?;
    match if_overtaken {
        IfOvertaken::Refuse if !checked.overtaken.is_empty() => {
            return Err(overtaken::refusal(checked.overtaken.len()));
        }
        IfOvertaken::Skip => selected.retain(|(id, _)| !checked.overtaken.contains_key(id)),
        IfOvertaken::Refuse | IfOvertaken::Replay => {}
    }
    let (ids, sizes): (Vec<_>, Vec<_>) = selected.into_iter().unzip();
    let counts = Counts { overtaken: checked.overtaken.len() as i64, ..Counts::default() };
    let checked = (if_overtaken != IfOvertaken::Replay).then_some(checked);
    let mut mover = Mover { tenant, checked, counts, decisions: Decisions::default() };
    let (mut start, mut bytes, memory) = (0, 0, TemporaryContext::new());
    for (end, size) in (1..).zip(sizes) {
        bytes += size;
        if bytes >= BATCH_BYTES || end - start == BATCH_LETTERS || end == ids.len() {
            memory.run(|| mover.move_batch(&ids[start..end]))?;
            (start, bytes) = (end, 0);
        }
    }
    let Mover { mut counts, decisions, .. } = mover;
    counts.warnings = decisions.warnings();
    gaps::tell(&counts.warnings);
    Ok(counts)
}

struct Mover {
    tenant: TenantId,
    /// `None` if the caller does without order.
    checked: Option<Checked>,
    counts: Counts,
    decisions: Decisions,
}

impl Mover {
    fn move_batch(&mut self, ids: &[DeadLetterId]) -> Result<()> {
        let records = dead_letter::lock_all(self.tenant, ids);
        self.counts.gone += (ids.len() - records.len()) as i64;
        let position = |id| records.binary_search_by_key(id, |record| record.id).ok();
        let mut rest = ids.iter().filter_map(position).map(|at| &records[at]).peekable();
        let memory = TemporaryContext::new();
        while rest.peek().is_some() {
            memory.run(|| self.move_first(&mut rest))?;
        }
        Ok(())
    }

    /// Takes records until their messages fill a batch, and moves them with one append for each partition.
    fn move_first<'r>(&mut self, records: &mut impl Iterator<Item = &'r Record>) -> Result<()> {
        let tables = Tables::default();
        let (mut ready, mut bytes): (Vec<(&Record, Prepared<'_>)>, _) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(record) = records.next()
        {
            interrupts::check();
            let Some(prepared) = prepare(&tables, record, Destination::ORIGINAL, None)? else {
                self.counts.redacted += 1;
                continue;
            };
            bytes += prepared.bytes();
            ready.push((record, prepared));
        }
        append_all(&tables, &mut ready.iter_mut().map(|(_, prepared)| prepared).collect::<Vec<_>>())?;
        self.counts.duplicate += ready.extract_if(.., |(_, prepared)| prepared.replayed.duplicate).count() as i64;
        if let Some(checked) = &self.checked {
            checked.confirm(&tables, ready.iter().map(|(record, prepared)| (*record, prepared.replayed.offset)))?;
        }
        close(ready.iter().map(|(record, prepared)| (*record, prepared.replayed.lineage(record))).collect())?;
        for (record, prepared) in ready {
            prepared.replayed.add_to(&tables, &mut self.decisions, record, None);
            self.counts.moved += 1;
        }
        Ok(())
    }
}

/// Deletes dead letters whose messages are appended, and writes the lineage of each into the audit log.
fn close(moved: Vec<(&Record, Value)>) -> Result<()> {
    if !moved.is_empty() {
        dead_letter::delete_rows(moved.iter().map(|(record, _)| record.id), dead_letter::Deletable::All)?;
        dlq_event::note_each("moved", moved.into_iter().map(|(record, lineage)| (record.id, &*record.queue, lineage)));
    }
    Ok(())
}
