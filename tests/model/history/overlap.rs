//! A push that commits while an earlier one is still open. That one then commits, or fails and leaves a hole.

use super::History;
use super::pushes::arguments;
use super::transactions::Mode;
use crate::connection::Connection;
use crate::reference::duplicates::Push;
use queen_tests::stopped_commit::{StoppedCommit, commit_behind};

/// The pushes to one partition. Those of the predecessor come first.
pub(super) struct Overlap {
    stopped: StoppedCommit,
    open: Vec<Push>,
    committed: Push,
}

impl History {
    pub(super) fn overlap(&mut self) {
        let Some(overlap) = self.begin_overlap() else { return };
        // The model has none of these messages yet, and a pop must not get any.
        if self.random.once_in(2) {
            self.pop();
            self.autocommit();
        }
        let commits = self.random.once_in(3);
        self.end_overlap(overlap, commits);
    }

    /// Returns `None` if pushes do not overlap in the partition that the seed chooses.
    pub(super) fn begin_overlap(&mut self) -> Option<Overlap> {
        let (queue, partition) = (self.random_queue(), self.random_partition());
        if !self.committed.options(queue).overlaps(partition) {
            return None;
        }
        self.end_all_transactions();
        self.committed.options(queue).overlaps(partition).then_some(())?;
        self.committed.queues.get(queue)?.partitions.get(partition)?;
        let count = 2 + self.random.below(3);
        let mut open: Vec<Push> =
            (0..count).map(|_| Push { key: None, ..self.random_push(queue, partition) }).collect();
        let committed = open.pop()?;
        let sql = |pushes: &[Push]| {
            Vec::from_iter(pushes.iter().map(|push| format!("SELECT queen.push({})", arguments(push)))).join("; ")
        };
        let (first, second) = (sql(&open), sql(std::slice::from_ref(&committed)));
        self.log(&format!("-- this commit stops: {first}; this one follows: {second}"));
        let mut others = (0..self.sessions.len()).filter(|&index| index != self.current);
        let mut other = || self.idle_connection(others.next().expect("a session"));
        let (predecessor, keeper, successor) = (other(), other(), other());
        self.read_clock();
        let stopped = self.driver.runtime.block_on(StoppedCommit::of(predecessor.session(), keeper.session(), &first));
        self.driver.runtime.block_on(commit_behind(successor.session(), &second));
        Some(Overlap { stopped, open, committed })
    }

    fn idle_connection(&self, index: usize) -> Connection {
        assert!(self.sessions[index].mode == Mode::Autocommit);
        self.sessions[index].connection.clone()
    }

    pub(super) fn end_overlap(&mut self, Overlap { stopped, mut open, committed }: Overlap, commits: bool) {
        self.log(if commits { "-- the stopped commit succeeds" } else { "-- the stopped commit fails" });
        let (queue, partition, hole) = (committed.queue, committed.partition, open.len() as i64);
        if commits {
            self.driver.runtime.block_on(stopped.succeed());
        } else {
            self.driver.runtime.block_on(stopped.fail());
            open.clear();
            self.change(move |state| {
                state.queue_mut(queue).partitions.get_mut(partition).expect("a partition").end += hole
            });
        }
        open.push(committed);
        self.read_clock();
        self.store(&self.arrivals(open));
    }
}
