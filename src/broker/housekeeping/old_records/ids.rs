//! Deletes the records that last as long as a job does: its other ids, and the members of its flow.

use super::{Deleted, ENDED_DAYS};
use crate::broker::flows::members;
use crate::broker::inspect::job_outcome;
use crate::broker::outcomes::job_id::Job;
use crate::pg::calls::spi;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::flows::flow_member::{self, Kind};
use crate::tables::produce::job_alias::{self, CHECK_INTERVAL};
use queen_core::id;
use queen_core::jobs::lifecycle::Stage;
use queen_core::types::Micros;

/// Number of jobs that one call looks up.
const BATCH: usize = 100;

/// Number of members that one call deletes.
const MAX_MEMBERS: usize = 2000;

pub fn aliases() -> Deleted {
    let (tables, now) = (Tables::default(), clock::now());
    let due = job_alias::take_due(&tables, BATCH);
    let mut deleted = Deleted { rows: due.len() as i64, has_more: due.len() == BATCH };
    for mut alias in due.into_iter().filter(|alias| !alias.is_replaced()) {
        let report = job_outcome::for_flow(&tables, &Job::new(alias.tenant, &alias.queue, alias.leads_to, None));
        if !report.is_ok_and(|report| matches!(report.stage, Stage::Unknown)) {
            // The pause doubles, because a queue may keep its jobs for ever.
            let age = id::time_of(alias.message_id).map_or(Micros::ZERO, |at| now - at);
            alias.check_at = now + age.max(CHECK_INTERVAL);
            alias.insert(&tables);
            deleted.rows -= 1;
        }
    }
    deleted
}

/// A flow that does not keep its members still lists those that have failed.
pub const HAS_LIST: &str =
    "(keeps_members OR EXISTS (SELECT FROM queen.flow_member m WHERE m.flow_id = flow.flow_id OFFSET 0))";

/// A flow with a list of members stays while its last job is unfinished, or can be replayed.
pub fn kept_flows() -> Deleted {
    const TASK: &str = "deleting flows";
    let statement = &format!(
        "SELECT tenant, queue, flow_id FROM queen.flow WHERE ended_at < now() - make_interval(hours => 24 * $1) \
         AND {HAS_LIST} AND check_at < now() ORDER BY ended_at LIMIT $2 FOR UPDATE SKIP LOCKED"
    );
    let last_jobs = spi::query(TASK, statement, &[ENDED_DAYS.into(), (BATCH as i64).into()], |row| {
        let (tenant, message_id) =
            (spi::read_id(&row[1])?.unwrap_or_default(), spi::read_id(&row[3])?.unwrap_or_default());
        Ok(Job { tenant, queue: row[2].value()?.unwrap_or_default(), message_id, group: None })
    });
    let (tables, mut rows) = (Tables::default(), 0);
    for job in &last_jobs {
        let (flow_id, report) = ([spi::uuid(job.message_id).into()], job_outcome::for_flow(&tables, job));
        if !report.is_ok_and(|report| matches!(report.stage, Stage::Unknown | Stage::Ended(_)) && !report.is_replayable)
        {
            spi::execute(
                TASK,
                "UPDATE queen.flow SET check_at = now() + interval '24 hours' WHERE flow_id = $1",
                &flow_id,
            );
            continue;
        }
        for (tid, member) in flow_member::of_flow(&tables, job.message_id, Kind::Member..=Kind::Replay, MAX_MEMBERS) {
            members::delete(&tables, tid, &member);
            rows += 1;
        }
        if rows >= MAX_MEMBERS {
            return Deleted { rows: rows as i64, has_more: true };
        }
        spi::execute(TASK, "DELETE FROM queen.flow WHERE flow_id = $1", &flow_id);
    }
    Deleted { rows: rows as i64, has_more: last_jobs.len() == BATCH }
}
