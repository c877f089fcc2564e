//! Stores the outcomes and results of [listed](super::flow_member) messages that retention, a seek or a drop has deleted.

use crate::pg::calls::spi;
use crate::pg::rows::index_scan::{Key, Visibility, eq};
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::row::Tid;
use crate::tables::job_value::JobValue;
use crate::tables::outcome::Ending;
use crate::tables::queue::Queue;
use queen_core::jobs::outcome::Outcome;

pub struct KeptOutcome {
    pub group: String,
    pub ending: Ending,
    pub result: Option<JobValue>,
    /// Whether a seek or a drop has kept it. The message may still be stored, and the group may read it again.
    pub is_former: bool,
}

fn keys(tenant: u128, queue: &str, message_id: u128) -> [Key<'_>; 3] {
    [eq(1, Value::Uuid(tenant)), eq(2, Value::Text(queue)), eq(3, Value::Uuid(message_id))]
}

pub fn insert(tables: &Tables, queue: &Queue, partition: &str, message_id: u128, kept: KeptOutcome) {
    let result = kept.result.unwrap_or_default();
    tables.kept_outcome().borrow().insert(&[
        Value::Uuid(queue.tenant),
        Value::Uuid(message_id),
        Value::opt_time(kept.ending.at),
        Value::Bool(result.is_encrypted),
        Value::Bool(kept.is_former),
        Value::Text(&queue.name),
        Value::Text(partition),
        Value::Text(&kept.group),
        Value::Text(kept.ending.outcome.as_str()),
        Value::opt_text(kept.ending.by.as_deref()),
        Value::opt_text(result.json.as_deref()),
        Value::opt_text(result.problem.as_deref()),
    ]);
}

/// Returns a row for each group that retention has found, and the former outcomes.
pub fn find(tables: &Tables, tenant: u128, queue: &str, message_id: u128) -> Vec<KeptOutcome> {
    read(tables, tenant, queue, message_id).into_iter().map(|(_, kept)| kept).collect()
}

fn read(tables: &Tables, tenant: u128, queue: &str, message_id: u128) -> Vec<(Tid, KeptOutcome)> {
    let table = tables.kept_outcome().borrow();
    let mut scan = table.scan(0, &keys(tenant, queue, message_id), Visibility::LatestSnapshot);
    let next = || {
        let row = scan.forward()?;
        let [by, json, problem] = [9, 10, 11].map(|n| row.opt_text(n).map(str::to_owned));
        let result = row.has_value_from(10).then(|| JobValue {
            is_encrypted: row.bool(3),
            json,
            problem,
            ..JobValue::default()
        });
        let ending = Ending { outcome: Outcome::from_stored(row.text(8)), by, at: row.opt_int8(2) };
        Some((row.tid, KeptOutcome { group: row.text(7).to_owned(), ending, result, is_former: row.bool(4) }))
    };
    std::iter::from_fn(next).collect()
}

/// Replaces or deletes the former outcome of a group.
pub fn set_former(tables: &Tables, queue: &Queue, message_id: u128, group: &str, ending: Option<Ending>) {
    for (tid, kept) in read(tables, queue.tenant, &queue.name, message_id) {
        if kept.is_former && kept.group == group {
            tables.kept_outcome().borrow().delete_unless_locked(tid);
        }
    }
    if let Some(ending) = ending {
        let kept = KeptOutcome { group: group.to_owned(), ending, result: None, is_former: true };
        insert(tables, queue, "", message_id, kept);
    }
}

pub fn delete(tables: &Tables, tenant: u128, queue: &str, message_id: u128) {
    super::group_offsets::delete_matching(&tables.kept_outcome().borrow(), &keys(tenant, queue, message_id));
}

/// Deletes the results of a queue, or of one partition. The outcomes stay, because flows may not have counted them.
pub fn erase_results(tenant: u128, queue: &str, partition: Option<&str>) {
    let statement = "UPDATE queen.kept_outcome SET value = NULL, is_encrypted = false, partition = '', \
        problem = CASE WHEN coalesce(value, problem) IS NOT NULL THEN 'the result was deleted with its message' END \
        WHERE tenant = $1 AND queue = $2 AND ($3 IS NULL OR partition = $3)";
    spi::execute("deleting kept results", statement, &[spi::uuid(tenant).into(), queue.into(), partition.into()]);
}
