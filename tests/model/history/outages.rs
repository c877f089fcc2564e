//! A history that goes through a crash, a dump and restore, and a failover, each with transactions still open.

use super::History;
use super::pops::{Pop, only_delivers};
use super::transactions::Mode;
use crate::connection::Json;
use queen_tests::Cluster;
use queen_tests::frozen::Frozen;

const STEPS_BETWEEN_OUTAGES: usize = 80;
const SEEDS_BETWEEN_OUTAGES: u64 = 7;

impl History {
    pub(super) fn run_with_occasional_outages(&mut self, cluster: &Cluster) {
        if self.seed.is_multiple_of(SEEDS_BETWEEN_OUTAGES) { self.run_with_outages(cluster) } else { self.run(cluster) }
    }

    pub fn run_with_outages(&mut self, primary: &Cluster) {
        self.begin_history(primary);
        self.work_until_outage();
        self.crash(primary);
        self.work_until_outage();
        self.restore(primary);

        let standby = primary.start_standby(&[]);
        self.driver.clock.share_with(&standby, &self.database);
        self.work_until_outage();
        self.pop_behind_open_pop();
        self.flush_log();
        self.log("-- failover");
        self.observer.wait_for("SELECT flush_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication");
        primary.stop_immediate();
        standby.promote();
        self.reconnect(&standby);
        self.check_views();
        self.make_steps(STEPS_BETWEEN_OUTAGES);
        self.drain();
    }

    /// Leaves a flow with members that are counted, members that have only ended, and unfinished ones.
    fn work_until_outage(&mut self) {
        self.make_steps(STEPS_BETWEEN_OUTAGES);
        for step in
            "push_to_flow push_to_flow consume fire_timers push_to_flow consume cancel_jobs push_to_flow seal_flow"
                .split(' ')
        {
            self.make_named_step(step);
            self.autocommit();
            self.check_views();
        }
    }

    /// A crash keeps every commit, except that it may undo the last pops and renewals.
    fn crash(&mut self, cluster: &Cluster) {
        self.pop_behind_open_pop();
        // The seed decides what reaches the disk, and not the moment at which the WAL writer wakes up.
        let wal_writer = Frozen::when(self.observer.session(), "wait_event = 'WalWriterMain'");
        let wal_writer = self.driver.runtime.block_on(wal_writer);
        self.flush_log();
        for durable_step in [Self::push_batch, Self::ack, Self::ack_with_result, Self::fire_timers] {
            durable_step(self);
            self.autocommit();
            self.check_views();
        }
        let (before, tickets) = (self.committed.clone(), self.tickets.len());
        // The lease tells whether the pop has survived, so the pop must do nothing else.
        let is_plain = |(queue, group): &(&'static str, &'static str)| {
            before.queues[queue].groups[group].reads_all && only_delivers(&before, queue, group)
        };
        if let Some((queue, group)) = before.groups().into_iter().find(is_plain) {
            self.pop_with(&Pop { lease_seconds: Some(3600), ..Pop::plain(queue, group, 2) });
            self.autocommit();
        }
        if self.random.once_in(2) {
            self.flush_log();
        }
        self.log("-- crash");
        cluster.kill();
        drop(wal_writer);
        cluster.restart();
        self.reconnect(cluster);
        let survives = self.tickets.get(tickets).is_some_and(|ticket| {
            self.observer
                .read(&format!("SELECT count(*) > 0 FROM queen.renew_leases('{{{}}}', 1)", ticket.lease))
                .is_true()
        });
        if !survives {
            self.committed = before;
        }
        self.check_views();
    }

    /// A dump has only what is committed.
    fn restore(&mut self, cluster: &Cluster) {
        // The dump may have a message, but not its predecessor.
        self.current = 0;
        let overlap = self.seed.is_multiple_of(2).then(|| self.begin_overlap()).flatten();
        if overlap.is_none() {
            self.pop_behind_open_pop();
        }
        self.log("-- dump and restore");
        let dump = cluster.pg_dump(&self.database, &[]);
        if let Some(overlap) = overlap {
            self.end_overlap(overlap, false);
            self.autocommit();
        }
        self.end_watcher();
        self.database = cluster.empty_database();
        self.driver.clock.share_with(cluster, &self.database);
        cluster.pg_restore(&dump, &self.database, &[]);
        self.sessions.iter_mut().for_each(|session| session.forget_transaction());
        self.theme.queues.iter().for_each(|queue| self.forget_deliveries(queue));
        self.reconnect(cluster);
        self.check_views();
    }

    /// Leaves a pop uncommitted, and commits a later pop of the same group.
    fn pop_behind_open_pop(&mut self) {
        self.current = 1;
        if self.session().mode != Mode::Autocommit {
            self.end_transaction();
            self.check_views();
        }
        self.begin();
        let pop = Pop { partition: None, starts_late: false, ..self.random_pop() };
        for session in [1, 0] {
            self.current = 0;
            self.push_many();
            self.autocommit();
            self.current = session;
            let group = self.theme.groups[0];
            self.pop_with(&Pop { group, auto_ack: pop.auto_ack && group != crate::themes::NEWEST, ..pop.clone() });
            self.autocommit();
            self.check_views();
        }
    }

    fn flush_log(&self) {
        self.observer.read("SELECT pg_logical_emit_message(true, 'model', '')");
    }

    /// Open transactions have rolled back. Prepared ones have survived.
    fn reconnect(&mut self, cluster: &Cluster) {
        self.sessions.iter_mut().filter(|session| session.mode != Mode::Prepared).for_each(|s| s.forget_transaction());
        self.connect(cluster);
        self.verify();
    }
}
