//! The part of `queen.checkup` that judges queues. [`queen_core::checkup`] has the rules.

use crate::error::Result;
use crate::pg::calls::function_arguments::NoArguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::checkup::{self, Finding};

pub fn queue_findings(call: &Call, _: NoArguments) -> Result<Datum> {
    let tables = Tables::default();
    let stored = queue::of_tenant(&tables, settings::tenant()?)?;
    let mut queues = Vec::new();
    for queue in &stored {
        interrupts::check();
        let groups = subscription::of_queue(&tables, queue.qid);
        let committed = groups.iter().filter(|group| subscription::by_gid(&tables, group.gid).is_some());
        let groups = committed.map(|group| group.own_options()).collect();
        queues.push(checkup::Queue { name: &queue.name, options: &queue.options, setup: &queue.setup, groups });
    }
    let mut rows = call.rows();
    for Finding { kind, queue, harm, changes } in checkup::findings(&queues)? {
        rows.put(&[Value::Text(kind), Value::Text(queue), Value::Text(&harm), Value::Jsonb(&changes.to_string())]);
    }
    rows.done()
}
