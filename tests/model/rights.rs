//! The law: **a service's call succeeds exactly if a committed grant of its own, or of a role that it is in, covers it.**
//!
//! An administrator changes grants and memberships, with savepoints, rollbacks and two-phase commit. Meanwhile the service
//! pushes, pops and acknowledges in one long session.

use crate::random::Random;
use queen_tests::Cluster;
use queen_tests::session::Session;
use std::collections::BTreeSet;

const STEPS: usize = 200;
/// The names of both queues and groups.
const NAMES: [&str; 3] = ["a", "ab", "b"];
/// Each pattern with the names that it covers.
const PATTERNS: [Pattern; 4] = [("a", &["a"]), ("a*", &["a", "ab"]), ("b", &["b"]), ("*", &NAMES)];

type Pattern = (&'static str, &'static [&'static str]);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    role: &'static str,
    right: &'static str,
    queue: Pattern,
    group: Option<Pattern>,
}

#[derive(Clone, Default)]
struct Rights {
    grants: BTreeSet<Grant>,
    is_in_team: bool,
}

impl Rights {
    fn allow(&self, right: &str, queue: &str, group: &str) -> bool {
        self.grants.iter().filter(|grant| grant.role == "service" || self.is_in_team).any(|grant| {
            grant.right == right
                && grant.queue.1.contains(&queue)
                && grant.group.is_none_or(|(_, names)| names.contains(&group))
        })
    }

    /// Makes a change, and returns its statement.
    fn change(&mut self, random: &mut Random) -> String {
        if random.once_in(6) {
            self.is_in_team = !self.is_in_team;
            return if self.is_in_team { "GRANT team TO service" } else { "REVOKE team FROM service" }.to_owned();
        }
        let right = random.pick(&["push", "consume", "consume"]);
        let mut grant = Grant {
            role: random.pick(&["service", "team"]),
            right,
            queue: random.pick(&PATTERNS),
            group: (right != "push").then(|| random.pick(&PATTERNS)),
        };
        let function = if random.below(10) < self.grants.len() {
            grant = random.pick(&Vec::from_iter(self.grants.iter().copied()));
            self.grants.remove(&grant);
            "revoke"
        } else {
            self.grants.insert(grant);
            "grant"
        };
        let group = grant.group.map(|(pattern, _)| format!(", '{pattern}'")).unwrap_or_default();
        format!("SELECT queen.{function}('{}', '{}', '{}'{group})", grant.right, grant.queue.0, grant.role)
    }
}

struct Play {
    seed: u64,
    random: Random,
    admin: Session,
    service: Session,
    committed: Rights,
    /// Each lease with its queue and its group.
    leases: Vec<(String, &'static str, &'static str)>,
    refused_acks: usize,
}

/// Plays a seed. Returns how many acknowledgments came after a revoke.
pub async fn play(cluster: &Cluster, seed: u64) -> usize {
    let database = cluster.fresh_database_blocking();
    let (admin, service) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    admin.run("DROP ROLE IF EXISTS team, service; CREATE ROLE team; CREATE ROLE service IN ROLE queen_service").await;
    service.run("SET ROLE service").await;
    let (random, committed) = (Random::new(seed), Rights::default());
    let mut play = Play { seed, random, admin, service, committed, leases: Vec::new(), refused_acks: 0 };
    for _ in 0..STEPS {
        play.step().await;
    }
    let refused_acks = play.refused_acks;
    drop(play);
    cluster.drop_database(&database);
    refused_acks
}

impl Play {
    async fn step(&mut self) {
        let mut changed = self.committed.clone();
        self.admin.run(&format!("BEGIN; SAVEPOINT s; {}", changed.change(&mut self.random))).await;
        self.ask_admin(&changed).await;
        let end = self.random.pick(&["COMMIT", "COMMIT PREPARED 'p'", "ROLLBACK", "ROLLBACK TO s; COMMIT"]);
        if end.contains("PREPARED") {
            self.admin.run("PREPARE TRANSACTION 'p'").await;
        }
        self.use_queue().await;
        self.admin.run(end).await;
        if end.starts_with("COMMIT") {
            self.committed = changed;
        }
        self.ask_admin(&self.committed.clone()).await;
        self.use_queue().await;
    }

    async fn ask_admin(&mut self, expected: &Rights) {
        let (right, queue, group) =
            (self.random.pick(&["push", "consume"]), self.random.pick(&NAMES), self.random.pick(&NAMES));
        let sql = format!("SELECT queen.has_privilege('{right}', '{queue}', 'service', '{group}')");
        assert_eq!(
            self.admin.one(&sql).await == "t",
            expected.allow(right, queue, group),
            "QUEEN_MODEL_SEED={}: {sql}",
            self.seed
        );
    }

    async fn use_queue(&mut self) {
        let (queue, group) = (self.random.pick(&NAMES), self.random.pick(&NAMES));
        if self.random.once_in(3) {
            let push = format!("SELECT queen.push('{queue}', '1', '{}')", self.random.pick(&["Default", "ordered"]));
            self.call(&push, self.committed.allow("push", queue, group)).await;
        } else if self.leases.is_empty() || !self.random.once_in(4) {
            let pop = format!(
                "SELECT lease_id FROM queen.pop('{queue}', '{group}', lease_seconds => 3600, subscription_mode => 'all')"
            );
            let lease = self.call(&pop, self.committed.allow("consume", queue, group)).await;
            self.leases.extend(lease.map(|lease| (lease, queue, group)));
        } else {
            let (lease, queue, group) = self.leases.remove(0);
            match self
                .call(&format!("SELECT queen.ack_lease('{lease}')"), self.committed.allow("consume", queue, group))
                .await
            {
                Some(completed) => assert_eq!(completed, "1", "QUEEN_MODEL_SEED={}: a lease was lost", self.seed),
                None => {
                    self.refused_acks += 1;
                    self.leases.push((lease, queue, group));
                }
            }
        }
    }

    /// Returns the first value of the answer.
    async fn call(&self, sql: &str, is_allowed: bool) -> Option<String> {
        let answer = self.service.try_rows(sql).await;
        let state = answer.as_ref().err().map(|error| error.code().map_or("none", |code| code.code()));
        assert_eq!(state, (!is_allowed).then_some("42501"), "QUEEN_MODEL_SEED={}: {sql}", self.seed);
        answer.ok()?.first().and_then(|row| row[0].clone())
    }
}
