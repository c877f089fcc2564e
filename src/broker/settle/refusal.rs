//! Judges a job that a worker cannot run. [`queen_core::jobs::refusal`] has the rule.

use crate::broker::position::Consumer;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::consume::rate_window;
use crate::tables::settle::refused_job;
use crate::tables::workers::worker_report;
use queen_core::defaults::UNKNOWN_JOBS_WAIT;
use queen_core::id;
use queen_core::jobs::{claims, refusal};
use queen_core::types::{LeaseId, Micros, Offset, TenantId};

/// Returns whether a worker other than the asking one can run a job of this type.
pub fn has_handler(
    tables: &Tables,
    tenant: TenantId,
    queue: &str,
    group: &str,
    job_type: &str,
    asking: Option<&str>,
) -> bool {
    let own_reports = asking.and_then(|name| worker_report::times(tables, tenant, name, group));
    worker_report::able(tables, tenant, claims::heard_since(own_reports, clock::now()))
        .iter()
        .any(|worker| Some(&*worker.name) != asking && worker.reads(queue, group) && worker.handles(job_type))
}

pub struct Refusal<'a> {
    pub lease: LeaseId,
    pub worker: Option<&'a str>,
    /// `None` if only the arguments do not fit.
    pub job_type: Option<&'a str>,
    pub wait: Option<Micros>,
}

impl Refusal<'_> {
    /// Returns the pause of a leased job, or `None` if it becomes a dead letter.
    pub fn judge(&self, consumer: &Consumer<'_>, offset: Offset) -> Option<Micros> {
        let Consumer { tables, queue, group, .. } = *consumer;
        let noted = refused_job::add(tables, consumer.ids(), offset, self.lease);
        if !noted.is_repeated
            && let Some((limit, popped_at)) = consumer.options().rate().zip(id::time_of(self.lease))
        {
            rate_window::refund(tables, group.gid, limit, popped_at);
            transaction::wake_some_consumers(queue.qid, 1);
        }
        let is_known = |job_type| has_handler(tables, queue.tenant, &queue.name, &group.name, job_type, self.worker);
        let wait = self.wait.unwrap_or(UNKNOWN_JOBS_WAIT);
        refusal::pause(
            wait,
            clock::now() - noted.first_at,
            self.job_type.is_some_and(is_known),
            refusal::number_of(consumer.partition.pid, offset),
        )
    }
}
