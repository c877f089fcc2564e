//! Flows in memory. Their members are counted at once.

use super::{Queues, Stored};
use crate::backend::statement::Members;
use crate::errors::Error;
use crate::producer::flow::FlowStage;
use crate::values::headers::{COUNTS_HEADER, ID_HEADER};
use crate::values::outcomes::{FlowCounts, JobOutcome};
use serde_json::{Value, json};
use tokio::time::Instant;
use uuid::Uuid;

pub(super) struct StoredFlow {
    name: String,
    last_job: Stored,
    stage: FlowStage,
    unfinished: u64,
    counts: FlowCounts,
    rule: Members,
    /// The queue and the id of each member.
    members: Vec<(String, Uuid)>,
}

impl Queues {
    fn flow(&mut self, flow: Uuid) -> Result<&mut StoredFlow, Error> {
        self.flows.get_mut(&flow).ok_or_else(|| Error::Database(format!("there is no flow {flow}").into()))
    }

    /// Refuses a member for a flow that is unknown or has finished.
    pub(super) fn check_flow(&mut self, flow: Option<Uuid>) -> Result<(), Error> {
        match flow {
            Some(flow) if self.flow(flow)?.stage == FlowStage::Finished => {
                Err(Error::Database(format!("the flow {flow} has finished").into()))
            }
            _ => Ok(()),
        }
    }

    /// Gives a new job its id, and adds it to its flow.
    pub(super) fn enrol(&mut self, mut job: Stored) -> Stored {
        self.next_id += 1;
        job.id = Uuid::from_u128(self.next_id);
        self.add_member(job.flow, &job.queue, job.id);
        if let Some(flow) = job.flow {
            job.headers.get_or_insert_default().insert(ID_HEADER.to_owned(), json!(flow));
        }
        job
    }

    pub(super) fn add_member(&mut self, flow: Option<Uuid>, queue: &str, job: Uuid) {
        if let Some(stored) = flow.and_then(|flow| self.flows.get_mut(&flow)) {
            stored.counts.total += 1;
            stored.unfinished += 1;
            stored.members.push((queue.to_owned(), job));
            self.memberships.entry(job).or_default().extend(flow);
        }
    }

    /// Lets the flows that wait for a job wait for the one that does its work.
    pub(super) fn hand_over(&mut self, dropped: &Stored, successor: Uuid) {
        self.record(dropped).replaced_by = Some(successor);
        let flows = self.memberships.remove(&dropped.id).unwrap_or_default();
        self.memberships.entry(successor).or_default().extend(flows);
    }

    /// Returns whether a last job relies on the result of this job.
    pub(super) fn needs_result(&self, job: Uuid) -> bool {
        let mut flows = self.memberships.get(&job).into_iter().flatten().filter_map(|flow| self.flows.get(flow));
        flows.any(|flow| flow.rule.are_kept && !flow.rule.may_fail && flow.stage != FlowStage::Cancelled)
    }

    pub(super) fn open_flow(&mut self, last_job: Stored, name: String, rule: Members) -> Result<Uuid, Error> {
        self.check_flow(last_job.flow)?;
        let last_job = self.enrol(last_job);
        let (id, counts) = (last_job.id, FlowCounts::default());
        self.flows.insert(
            id,
            StoredFlow { name, last_job, stage: FlowStage::Open, unfinished: 0, counts, rule, members: Vec::new() },
        );
        Ok(id)
    }

    pub(super) fn seal_flow(&mut self, flow: Uuid) -> Result<bool, Error> {
        let stored = self.flow(flow)?;
        if stored.stage != FlowStage::Open {
            return Ok(false);
        }
        stored.stage = FlowStage::Sealed;
        let last_job = stored.finish();
        self.waiting.extend(last_job);
        Ok(true)
    }

    pub(super) fn count_member(&mut self, flow: Uuid, outcome: JobOutcome) {
        let Some(stored) = self.flows.get_mut(&flow) else { return };
        let counts = &mut stored.counts;
        match outcome {
            JobOutcome::Completed => counts.completed += 1,
            JobOutcome::Cancelled => counts.cancelled += 1,
            JobOutcome::Skipped => counts.skipped += 1,
            JobOutcome::Expired => counts.expired += 1,
            JobOutcome::Dead => counts.dead += 1,
            JobOutcome::Settled => counts.settled += 1,
        }
        stored.unfinished -= 1;
        self.waiting.extend(stored.finish());
        if !stored.rule.may_fail && outcome == JobOutcome::Cancelled {
            let queue = stored.last_job.queue.clone();
            self.cancel(&queue, flow);
        }
    }

    pub(super) fn flow_members(&mut self, flow: Uuid) -> Result<Value, Error> {
        let stored = self.flow(flow)?;
        if !stored.rule.are_kept {
            return Err(Error::Database(format!("flow {flow} does not keep its members").into()));
        }
        let members = stored.members.clone().into_iter();
        Ok(members.map(|(queue, id)| json!([id, self.result(queue.clone(), self.resolve(&queue, id))])).collect())
    }

    /// Returns the number of cancelled jobs.
    pub(super) fn cancel_whole(&mut self, flow: Uuid) -> Result<usize, Error> {
        let (mut jobs, mut cancelled) = (vec![(self.flow(flow)?.last_job.queue.clone(), flow)], 0);
        while let Some((queue, id)) = jobs.pop() {
            cancelled += usize::from(matches!(self.cancel(&queue, id), "cancelled" | "running"));
            jobs.extend(self.flows.get(&id).into_iter().flat_map(|child| child.members.clone()));
        }
        Ok(cancelled)
    }

    /// Returns whether this is a last job that waits for its flow.
    pub(super) fn awaits_flow(&self, queue: &str, id: Uuid) -> bool {
        let is_live = |flow: &&StoredFlow| matches!(flow.stage, FlowStage::Open | FlowStage::Sealed);
        self.flows.get(&id).filter(is_live).is_some_and(|flow| flow.last_job.queue == queue)
    }

    /// Returns the last job if it was waiting for its flow.
    pub(super) fn cancel_flow(&mut self, queue: &str, id: Uuid) -> Option<Stored> {
        let is_live = self.awaits_flow(queue, id);
        let flow = self.flows.get_mut(&id).filter(|_| is_live)?;
        flow.stage = FlowStage::Cancelled;
        Some(flow.last_job.clone())
    }

    pub(super) fn flow_state(&self, flow: Uuid) -> Value {
        self.flows.get(&flow).map_or(Value::Null, |StoredFlow { name, last_job, stage, unfinished, counts, .. }| {
            json!({
                "name": name, "queue": last_job.queue, "parent_id": last_job.flow, "state": stage, "unfinished": unfinished,
                "counts": counts,
            })
        })
    }
}

impl StoredFlow {
    /// Returns the last job if its time has come.
    fn finish(&mut self) -> Option<Stored> {
        let is_stopped = !self.rule.may_fail && self.counts.completed < self.counts.total;
        (self.stage == FlowStage::Sealed && self.unfinished == 0 && !is_stopped).then(|| {
            self.stage = FlowStage::Finished;
            let mut job = self.last_job.clone();
            job.headers.get_or_insert_default().insert(COUNTS_HEADER.to_owned(), json!(self.counts));
            Stored { stored_at_ms: job.stored_at_ms + job.due.elapsed().as_millis() as u64, due: Instant::now(), ..job }
        })
    }
}
