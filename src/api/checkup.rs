//! The part of `queen.checkup` that judges queues. [`queen_core::checkup`] has the rules.

use crate::broker::groups::mark_lifetime::{self, Lifetime, Lifetimes};
use crate::broker::storage::find_message;
use crate::error::Result;
use crate::pg::calls::function_arguments::NoArguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::settle::processed_mark;
use crate::tables::workers::worker_report;
use pgrx::pg_sys::Datum;
use queen_core::checkup::{self, Finding};
use queen_core::id::PartitionTag;
use queen_core::types::{MessageId, TenantId};

pub fn queue_findings(call: &Call, _: NoArguments) -> Result<Datum> {
    let tables = Tables::default();
    let stored = queue::of_tenant(&tables, settings::tenant()?)?;
    let read_by_libraries = worker_report::read_by_libraries(&tables, settings::tenant()?);
    let mut queues = Vec::new();
    for queue in &stored {
        interrupts::check();
        let (mut groups, mut has_plain_group) = (Vec::new(), false);
        let all = subscription::of_queue(&tables, queue.qid);
        for group in all.iter().filter(|group| subscription::by_gid(&tables, group.gid).is_some()) {
            let own = group.own_options();
            // The options of a worker's group can be those of any other, so only its reports tell.
            let has_worker = read_by_libraries.get(&queue.name).is_some_and(|read| read.contains(&group.name));
            has_plain_group |= !has_worker && !own.is_of_subscriber();
            groups.push(own);
        }
        let Queue { name, options, setup, .. } = queue;
        queues.push(checkup::Queue { name, options, setup, groups, has_plain_group });
    }
    let mut rows = call.rows();
    for Finding { kind, queue, harm, changes } in checkup::findings(&queues) {
        rows.put(&[Value::Text(kind), Value::Text(queue), Value::Text(&harm), Value::Jsonb(&changes.to_string())]);
    }
    if let Some((harm, days)) = short_marks(&tables, settings::tenant()?, &stored) {
        let subject = Value::Text("queen.processed_message_days");
        rows.put(&[Value::Text("once_forgets"), subject, Value::Text(&harm), Value::Jsonb(&days.to_string())]);
    }
    rows.done()
}

/// If messages outlive their marks of `process_once`, returns the harm, and the days that would be enough for all groups.
fn short_marks(tables: &Tables, tenant: TenantId, queues: &[Queue]) -> Option<(String, u32)> {
    if mark_lifetime::follows_retention() {
        return None;
    }
    let needed = Lifetimes::of_queues(tables, queues);
    let owners = processed_mark::recent_owners(tables, tenant).into_iter();
    let need_of = |owner: &str, message_id: MessageId| {
        if needed.has_group(tenant, owner) {
            return Some(needed.of_group(tenant, owner));
        }
        // Only its message tells what such a consumer reads. The search for an id without a tag would read every partition.
        PartitionTag::of(message_id)?;
        let mut long = queues.iter().filter(|queue| Lifetime::of_messages(queue) > Lifetime::shortest());
        long.find(|queue| matches!(find_message::in_queue(tables, queue.qid, message_id), Ok(Some(_))))
            .map(Lifetime::of_messages)
    };
    let longest = owners.filter_map(|(owner, message_id)| Some((need_of(&owner, message_id)?, owner))).max();
    let (lifetime, owner) = longest?;
    let days = lifetime.days().unwrap_or(settings::MAX_PROCESSED_MESSAGE_DAYS.unsigned_abs());
    let remembered = Lifetime::shortest().days().filter(|&remembered| remembered < days)?;
    let kept = lifetime.days().map_or("ever".to_owned(), |days| format!("{days} days"));
    let harm = format!(
        "once and process_once forget a message after {remembered} days, but \"{owner}\" can read a queue that keeps messages \
         for {kept}. A seek back would repeat its work. After the statement, ALL groups remember that long, which takes disk \
         space; restart the sidecars. Without this setting, each group follows its own queues."
    );
    Some((harm, days))
}
