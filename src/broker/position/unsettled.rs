//! Finds the partitions in which a group has a backlog, without visiting the others.

use crate::broker::storage::survey::Survey;
use crate::tables::subscription::Subscription;
use crate::tables::{cursor, delivery, delivery_hint, parallel_cursor};

impl Survey<'_> {
    /// Adds each partition in which the group may have unsettled messages.
    pub fn also_visit_unsettled(&mut self, group: &Subscription) {
        if !self.has_summaries() {
            return;
        }
        let (tables, gid) = (self.tables, group.gid);
        if group.registered {
            let hinted = delivery_hint::partitions(tables, gid);
            hinted.iter().map_while(|&pid| delivery_hint::swept_after(pid)).for_each(|pid| self.also_visit_after(pid));
            self.also_visit(hinted);
            self.also_visit(delivery::partitions(tables, gid));
        } else {
            self.also_visit(parallel_cursor::of_group(tables, gid));
            self.also_visit(cursor::of_group(tables, gid));
        }
    }
}
