//! Makes random calls for parallel partitions in several transactions at once, and compares their results with a model
//! that has the state of each message. The model accepts any order of delivery, because pops choose it randomly. So a
//! seed does not always repeat a history, and the test prints its calls.

use crate::environment_number;
use crate::random::Random;
use queen_tests::Cluster;
use queen_tests::session::{Session, WAIT_TIMEOUT};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

const RETRY_LIMIT: u32 = 1;
const MAX_OPEN_TRANSACTIONS: usize = 4;
const STEPS_BETWEEN_FAULTS: usize = 300;

#[derive(Clone, Debug, PartialEq)]
enum State {
    Available,
    /// The lease ends after this many calls of [`History::pass_an_hour`].
    Leased {
        lease: String,
        hours: u32,
    },
    /// The consumer has asked for a pause of less than an hour.
    Delayed,
    InOpenTransaction,
    Settled,
}

/// A message as a pop has returned it.
#[derive(Clone)]
struct Popped {
    id: String,
    partition_id: String,
    lease: String,
}

/// A transaction that has popped and completed messages.
struct OpenTransaction {
    session: Session,
    messages: Vec<Popped>,
    is_prepared: bool,
}

struct History {
    random: Random,
    session: Session,
    idle: Vec<Session>,
    open: Vec<OpenTransaction>,
    /// The state and the number of failures of each stored message, by transaction id.
    messages: BTreeMap<String, (State, u32)>,
    pushed: usize,
    /// The results of committed pops, including those whose leases have ended.
    popped: Vec<Popped>,
    dead_letters: BTreeSet<String>,
}

async fn call(session: &Session, sql: &str) -> Vec<Vec<String>> {
    let rows = session.rows(sql).await;
    let rows: Vec<Vec<String>> =
        rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect();
    println!("{}: {sql} → {rows:?}", session.pid);
    rows
}

impl History {
    async fn new(cluster: &Cluster, db: &str, seed: u64) -> History {
        let mut history = History {
            random: Random::new(seed),
            session: Session::open(cluster, db).await,
            idle: Vec::new(),
            open: Vec::new(),
            messages: BTreeMap::new(),
            pushed: 0,
            popped: Vec::new(),
            dead_letters: BTreeSet::new(),
        };
        let options = serde_json::json!({
            "parallel": "all", "retryLimit": RETRY_LIMIT, "retryBackoff": "none", "maxDeliveries": 0, "leaseTime": 1800,
            "completedRetentionSeconds": 3600,
        });
        history.session.run(&format!("SELECT queen.configure('q', '{options}')")).await;
        history.session.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
        history.connect(cluster, db).await;
        history
    }

    /// Opens new sessions. The open transactions of the old sessions count as rolled back.
    async fn connect(&mut self, cluster: &Cluster, db: &str) {
        self.session = Session::open(cluster, db).await;
        self.idle.clear();
        for _ in 0..MAX_OPEN_TRANSACTIONS {
            self.idle.push(Session::open(cluster, db).await);
        }
        for session in self.idle.iter().chain([&self.session]) {
            session.run("SET lock_timeout = '20s'").await;
        }
        for row in call(&self.session, "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()").await {
            call(&self.session, &format!("ROLLBACK PREPARED '{}'", row[0])).await;
        }
        for transaction in std::mem::take(&mut self.open) {
            self.set(&transaction.messages, &State::Available);
        }
    }

    fn set(&mut self, messages: &[Popped], state: &State) {
        for message in messages {
            self.messages.get_mut(&message.id).expect("a stored message").0 = state.clone();
        }
    }

    fn count(&self, is_counted: impl Fn(&State) -> bool) -> usize {
        self.messages.values().filter(|(state, _)| is_counted(state)).count()
    }

    /// Makes random calls, and ends with a committed pop that has followed the pop of an open transaction.
    async fn make_calls(&mut self) {
        for _ in 0..STEPS_BETWEEN_FAULTS {
            match self.random.below(100) {
                0..10 => self.push().await,
                10..30 => self.lease().await,
                30..40 => self.begin_transaction().await,
                40..48 => self.end_transaction().await,
                48..80 => self.acknowledge().await,
                80..92 => self.change_lease().await,
                92..96 => self.pass_an_hour().await,
                96..99 => self.apply_retention().await,
                _ => self.seek().await,
            }
        }
        self.push().await;
        self.begin_transaction().await;
        self.push().await;
        self.lease().await;
    }

    async fn push(&mut self) {
        let (first, partition) = (self.pushed + 1, self.random.below(2));
        self.pushed += 1 + self.random.below(6);
        let numbers = format!("generate_series({first}, {}) n", self.pushed);
        call(&self.session, &format!("SELECT count(queen.push('q', '1', 'p{partition}', n::text)) FROM {numbers}"))
            .await;
        self.messages.extend((first..=self.pushed).map(|n| (n.to_string(), (State::Available, 0))));
    }

    /// Pops messages, checks that they were available, and marks them as leased.
    async fn pop(&mut self, session: &Session) -> Vec<Popped> {
        let sql = format!(
            "SELECT transaction_id, partition_id, lease_id, failures FROM queen.pop('q', 'g', {}, max_partitions => 2)",
            1 + self.random.below(5)
        );
        let mut popped = Vec::new();
        for row in call(session, &sql).await {
            let [id, partition_id, lease, failures] = row.try_into().expect("four columns");
            let message = self.messages.get_mut(&id).expect("a stored message");
            assert_eq!(*message, (State::Available, failures.parse().expect("a number")), "message {id}");
            message.0 = State::Leased { lease: lease.clone(), hours: 1 };
            popped.push(Popped { id, partition_id, lease });
        }
        popped
    }

    async fn lease(&mut self) {
        let popped = self.pop(&self.session.clone()).await;
        self.popped.extend(popped);
    }

    async fn begin_transaction(&mut self) {
        let Some(session) = self.idle.pop() else { return };
        call(&session, "BEGIN").await;
        if self.random.once_in(4) {
            call(&session, "SAVEPOINT s").await;
            let messages = self.pop(&session).await;
            call(&session, "ROLLBACK TO s").await;
            self.set(&messages, &State::Available);
        }
        let messages = self.pop(&session).await;
        if let Some(first) = messages.first() {
            let completed = call(&session, &format!("SELECT queen.ack_lease('{}')", first.lease)).await;
            assert_eq!(completed, [[messages.len().to_string()]]);
        }
        let is_prepared = self.random.once_in(4);
        if is_prepared {
            call(&session, &format!("PREPARE TRANSACTION '{}'", session.pid)).await;
        }
        self.set(&messages, &State::InOpenTransaction);
        self.open.push(OpenTransaction { session, messages, is_prepared });
    }

    async fn end_transaction(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let OpenTransaction { session, messages, is_prepared } = self.open.remove(self.random.below(self.open.len()));
        let (end, state) =
            if self.random.once_in(2) { ("COMMIT", State::Settled) } else { ("ROLLBACK", State::Available) };
        let name = if is_prepared { format!("PREPARED '{}'", session.pid) } else { String::new() };
        call(&session, &format!("{end} {name}")).await;
        self.set(&messages, &state);
        self.idle.push(session);
    }

    async fn end_all_transactions(&mut self) {
        while !self.open.is_empty() {
            self.end_transaction().await;
        }
    }

    fn pick_recently_popped(&mut self) -> Option<Popped> {
        self.popped.iter().rev().nth(self.random.below(6)).cloned()
    }

    async fn acknowledge(&mut self) {
        let Some(Popped { id, partition_id, lease }) = self.pick_recently_popped() else { return };
        let Some((state, failures)) = self.messages.get_mut(&id) else { return };
        let status = *self.random.pick(&["completed", "completed", "failed", "failed", "failed", "retry", "dlq"]);
        let is_delayed = matches!(status, "failed" | "retry") && self.random.once_in(3);
        let item = serde_json::json!({
            "partitionId": partition_id, "transactionId": id, "leaseId": lease, "status": status,
            "delay": is_delayed.then_some(1800),
        });
        let ack = format!("queen.ack_batch('[{item}]', 'g')");
        let result = call(&self.session, &format!("SELECT (success AND NOT noop)::text, dlq::text FROM {ack}")).await;
        let is_valid = matches!(state, State::Leased { lease: current, .. } if *current == lease);
        let is_final = status == "dlq" || (status == "failed" && !is_delayed && *failures >= RETRY_LIMIT);
        assert_eq!(result, [[is_valid.to_string(), (is_valid && is_final).to_string()]]);
        if !is_valid {
            return;
        }
        *failures += u32::from(status == "failed");
        *state = match status {
            "completed" => State::Settled,
            _ if is_final => State::Settled,
            _ if is_delayed => State::Delayed,
            _ => State::Available,
        };
        if is_final {
            self.dead_letters.insert(id);
        }
    }

    /// Completes, renews or releases a lease.
    async fn change_lease(&mut self) {
        let Some(Popped { lease, .. }) = self.pick_recently_popped() else { return };
        let is_in_lease = |state: &State| matches!(state, State::Leased { lease: current, .. } if *current == lease);
        let messages = self.count(is_in_lease);
        let (sql, expected, after) = match self.random.below(3) {
            0 => (format!("queen.ack_lease('{lease}')"), messages, State::Settled),
            1 => (format!("least(queen.release('{lease}'), 1)"), messages.min(1), State::Available),
            _ => (
                format!(
                    "coalesce(sum(last_offset - first_offset + 1), 0) FROM queen.renew_leases('{{{lease}}}', 5400)"
                ),
                messages,
                State::Leased { lease: lease.clone(), hours: 2 },
            ),
        };
        assert_eq!(call(&self.session, &format!("SELECT {sql}")).await, [[expected.to_string()]]);
        for (state, _) in self.messages.values_mut().filter(|(state, _)| is_in_lease(state)) {
            *state = after.clone();
        }
    }

    /// Lets all leases and pauses end an hour earlier.
    async fn pass_an_hour(&mut self) {
        self.end_all_transactions().await;
        let earlier = "SET due_at = greatest(now(), due_at - interval '1 hour') WHERE due_at > now()";
        call(&self.session, &format!("UPDATE queen.delivery {earlier}; UPDATE queen.ready {earlier}")).await;
        for (state, _) in self.messages.values_mut() {
            match state {
                State::Delayed | State::Leased { hours: 1, .. } => *state = State::Available,
                State::Leased { hours, .. } => *hours -= 1,
                _ => {}
            }
        }
    }

    async fn apply_retention(&mut self) {
        self.session.run("UPDATE queen.segment SET created_at = created_at - interval '2 hours'").await;
        call(&self.session, "SELECT queen.maintain()").await;
        let stored =
            call(&self.session, "SELECT transaction_id FROM queen.messages('q', max_rows => NULL)").await.concat();
        self.messages.retain(|id, (state, _)| {
            assert!(stored.contains(id) || *state == State::Settled, "message {id} was deleted in state {state:?}");
            stored.contains(id)
        });
    }

    async fn seek(&mut self) {
        self.check().await;
        let targets = [("to_end => true", State::Settled), ("to_timestamp => '-infinity'", State::Available)];
        let (target, state) = self.random.pick(&targets);
        call(&self.session, &format!("SELECT queen.seek('q', 'g', {target})")).await;
        self.messages.values_mut().for_each(|message| *message = (state.clone(), 0));
    }

    /// Compares the group's counts and dead letters with the model, and checks that pops find all available messages.
    async fn check(&mut self) {
        self.end_all_transactions().await;
        let pending = self.count(|state| matches!(state, State::Available | State::Delayed));
        let processing = self.count(|state| matches!(state, State::Leased { .. }));
        let counts = call(&self.session, "SELECT pending, processing FROM queen.consumer_groups").await;
        assert_eq!(counts, [[pending.to_string(), processing.to_string()]]);
        let mut filed = call(&self.session, "SELECT transaction_id FROM queen.dead_letter_record").await.concat();
        filed.sort_unstable();
        assert_eq!(filed, Vec::from_iter(self.dead_letters.clone()));
        assert_eq!(call(&self.session, "SELECT problem FROM queen.verify()").await.len(), 0);
        let begun = Instant::now();
        while self.count(|state| *state == State::Available) > 0 {
            assert!(begun.elapsed() < WAIT_TIMEOUT, "pops miss available messages: {:?}", self.messages);
            self.session.run("CALL queen.wait('q', 'g', 1000)").await;
            self.lease().await;
        }
    }

    /// Continues after a crash. Lets all leases end, because a crash may undo pops and renewals.
    async fn recover(&mut self, cluster: &Cluster, db: &str) {
        self.connect(cluster, db).await;
        self.pass_an_hour().await;
        self.pass_an_hour().await;
        self.check().await;
    }
}

/// `QUEEN_PARALLEL_SEEDS=50` runs this many histories instead of one.
#[tokio::test(flavor = "multi_thread")]
async fn parallel_partitions_match_the_model_through_a_crash_a_restore_and_a_failover() {
    for seed in 0..environment_number("QUEEN_PARALLEL_SEEDS").unwrap_or(1) {
        let primary = Cluster::start_with(&[("queen.default_parallel", "none"), queen_tests::NO_BACKGROUND_WORKER]);
        let db = primary.fresh_database().await;
        let mut history = History::new(&primary, &db, seed).await;
        history.make_calls().await;

        println!("crash");
        primary.stop_immediate();
        primary.restart();
        history.recover(&primary, &db).await;
        history.make_calls().await;

        println!("dump and restore");
        let copy = primary.empty_database();
        primary.pg_restore(&primary.pg_dump(&db, &[]), &copy, &[]);
        history.connect(&primary, &copy).await;
        history.check().await;
        let standby = primary.start_standby(&[]);
        history.make_calls().await;

        println!("failover");
        history.session.wait_for("SELECT flush_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication").await;
        primary.stop_immediate();
        standby.promote();
        history.recover(&standby, &copy).await;
        history.make_calls().await;
        history.check().await;
    }
}
