//! Tells the client that it has created a name that people will mistake for another.

use crate::pg::process::report;
use queen_core::similar_names;
use std::cell::Cell;

thread_local! {
    static HAS_REPORTED_PARTITION: Cell<bool> = const { Cell::new(false) };
}

pub fn of_queue(name: &str) {
    report("queue", name);
}

pub fn of_group(name: &str) {
    report("consumer group", name);
}

/// Reports once per session, because one push can create thousands of partitions.
pub fn of_partition(name: &str) {
    if !HAS_REPORTED_PARTITION.get() {
        HAS_REPORTED_PARTITION.set(report("partition", name));
    }
}

fn report(what: &str, name: &str) -> bool {
    similar_names::warning(what, name).inspect(|warning| report::notice!("{warning}")).is_some()
}
