//! Random calls do the same in one transaction as each in a transaction of its own: they have the same answers, and the
//! same messages are delivered afterwards.
//!
//! These are the intended differences, as `docs/guarantees.md` lists them, and how the scripts avoid each:
//!
//! 1. Pops, views, lists and counts do not see pending pushes. A flush precedes each pop and dry run, and of the bulk
//!    actions that leave waiting jobs alone, only `changed` is compared. A missing partition counts as a missing queue,
//!    and a seek back does not count it.
//!    A pending push is `waiting` even for a missing group, so after a drop, a flush precedes that question.
//! 2. The commit stores a push with the time, options and groups that apply then. A flush precedes each change of options,
//!    each new group and each seek to the end. Other seeks go to the beginning.
//! 3. A pop makes the commit store a duplicate that is unique until it starts. No pop follows such a duplicate.
//! 4. Without a window, a transaction still recognises its own plain keys. That queue gets no plain key twice.
//! 5. A scheduled message is not answered as the duplicate of a pending push. It is due long after the window.

use crate::support::{Db, quote};
use fastrand::Rng;
use serde_json::json;

/// The second one has no deduplication window.
const QUEUES: [&str; 2] = ["$a", "$b"];
const PARTITIONS: [&str; 2] = ["Default", "p"];
const GROUPS: [&str; 2] = ["g", "h"];
const FLUSH: &str = "SELECT FROM queen.flush() stored WHERE stored < 0;";

/// A statement in which `$a` and `$b` stand for queues, `$flow` for a flow, and `$id` for the id of an earlier call.
struct Call {
    sql: String,
    /// If it returns a message id, the queue of that message.
    pushes_to: Option<&'static str>,
    /// The call that has returned `$id`.
    id_from: Option<usize>,
    place: Place,
}

/// Where a call stands if the script runs in one transaction.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Place {
    /// It commits before the transaction begins.
    Before,
    Inside,
    /// In a savepoint that is released.
    Released,
    /// In a savepoint that is rolled back, together with its neighbours of this kind. It does not run one by one.
    RolledBack,
}

struct Script {
    random: Rng,
    calls: Vec<Call>,
    groups: &'static [&'static str],
    may_have_kept_duplicate: bool,
    may_lack_group: bool,
}

impl Script {
    fn draw(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let (before, groups) = (random.usize(..8), &GROUPS[..random.usize(1..=2)]);
        let mut script =
            Self { random, calls: Vec::new(), groups, may_have_kept_duplicate: false, may_lack_group: false };
        let mut place = Place::Before;
        for n in 0..before + 16 {
            if n == before || (n > before && script.random.bool()) {
                place = script.pick(&[Place::Inside, Place::Inside, Place::Inside, Place::Released, Place::RolledBack]);
            }
            let call = script.call(place);
            script.calls.push(call);
        }
        script
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.random.usize(..values.len())]
    }

    /// Prefers the first value, so that calls meet.
    fn mostly_first(&mut self, values: &[&'static str]) -> &'static str {
        if self.random.u8(..3) > 0 { values[0] } else { self.pick(values) }
    }

    fn call(&mut self, place: Place) -> Call {
        let (queue, partition) = (self.mostly_first(&QUEUES), self.mostly_first(&PARTITIONS));
        let (group, n) = (self.pick(self.groups), self.calls.len());
        let mut call = Call { sql: String::new(), pushes_to: None, id_from: None, place };
        let plain_key = if queue == QUEUES[0] { self.pick(&["x", "y"]).to_owned() } else { format!("x{n}") };
        let flush_for_group = if self.may_lack_group { FLUSH } else { "" };
        call.sql = match self.random.u8(..100) {
            0..42 => {
                call.pushes_to = Some(queue);
                let options = self.push_options(&plain_key, place);
                let function = self.pick(&["push(", "push(", "push(", "push_to_flow($flow, "]);
                format!("SELECT message_id, status FROM queen.{function}'{queue}', '{n}', '{partition}'{options})")
            }
            42..45 => {
                call.pushes_to = Some(queue);
                let items = json!([{"queue": queue, "partition": partition, "payload": n, "transactionId": plain_key}]);
                format!("SELECT message_id, status FROM queen.push_batch('{items}')")
            }
            45..67 => {
                let is_known =
                    |&n: &usize| self.calls[n].pushes_to.is_some() && self.calls[n].place != Place::RolledBack;
                let recent: Vec<usize> = (0..n).rev().filter(is_known).take(3).collect();
                let Some(from) = self.random.choice(recent) else { return self.call(place) };
                call.id_from = Some(from);
                let arguments = format!("'{}', $id, '{group}'", self.calls[from].pushes_to.unwrap_or_default());
                match self.pick(&["cancel", "cancel", "cancel", "run_now", "job_state", "job_result"]) {
                    "job_state" => format!("{flush_for_group} SELECT queen.job_state({arguments})"),
                    "job_result" => {
                        format!("{flush_for_group} SELECT state, outcome FROM queen.job_result({arguments})")
                    }
                    function => format!("SELECT queen.{function}({arguments})"),
                }
            }
            67..77 => self.bulk_action(queue, partition, group),
            77..83 if !self.may_have_kept_duplicate => {
                let pop = format!("queen.pop('{queue}', '{group}', partition => '{partition}') m");
                let ending = self.pick(&[
                    "NULL",
                    "queen.ack_lease(lease_id)",
                    "(queen.nack(lease_id, transaction_id, status => 'dlq')).success",
                ]);
                format!("{FLUSH} SELECT payload, {ending} FROM {pop}")
            }
            77..85 => FLUSH.to_owned(),
            85..90 => {
                let target = self.pick(&["to_end => true", "to_timestamp => '-infinity'"]);
                let only = self.pick(&["NULL", "NULL", &quote(partition)]).to_owned();
                let flush = match (target.starts_with("to_end"), only.as_str()) {
                    (true, _) => FLUSH,
                    (false, "NULL") => "",
                    (false, _) => flush_for_group,
                };
                let part = if flush.is_empty() && only == "NULL" { " >= 0" } else { "" };
                format!("{flush} SELECT queen.seek('{queue}', '{group}', {target}, partition => {only}){part}")
            }
            _ => {
                let calls = [
                    format!("SELECT queen.drop_queue('{queue}')"),
                    format!("SELECT queen.drop_queue('{queue}')"),
                    format!(
                        "SELECT queen.erase('{queue}', '{partition}', 'test', {}) - 'warnings'",
                        self.random.bool()
                    ),
                    format!("SELECT queen.drop_consumer_group('{group}', '{queue}', {}) >= 0", self.random.bool()),
                    format!("{FLUSH} SELECT queen.configure_group('{queue}', '{group}') IS NULL"),
                    format!("SELECT queen.dlq_move_all('{queue}') IS NULL"),
                    format!("SELECT queen.dlq_purge('{queue}')"),
                    format!("SELECT queen.cancel_timer('{queue}', 't')"),
                    format!("SELECT payload FROM queen.timer('{queue}', 't')"),
                    "SELECT queen.cancel_flow($flow)".to_owned(),
                ];
                self.random.choice(calls).unwrap()
            }
        };
        self.may_lack_group |= call.sql.contains("queen.drop_");
        call
    }

    fn push_options(&mut self, plain_key: &str, place: Place) -> String {
        let unique = |key, until| format!(", '{key}', unique_until => '{until}'");
        match self.random.u8(..12) {
            0 => String::new(),
            1..3 => format!(", '{plain_key}'"),
            3..6 => unique(self.pick(&["u", "u", "v"]), "settled"),
            6..9 => {
                self.may_have_kept_duplicate |= place != Place::Before;
                unique(self.pick(&["u", "v", "v"]), "started")
            }
            9 => self.pick(&[", delay => '1 day'", ", 'x', delay => '1 day'"]).to_owned(),
            10 => ", delay => '1 day', timer_key => 't'".to_owned(),
            _ => unique("u", "settled") + ", delay => '1 day', timer_key => 't'",
        }
    }

    fn bulk_action(&mut self, queue: &str, partition: &str, group: &str) -> String {
        let mut filter = json!({"queue": queue});
        let (state, digit) = (self.pick(&["waiting", "waiting", "scheduled"]), self.random.u8(..10).to_string());
        for (key, value) in [("partition", partition), ("consumerGroup", group), ("state", state), ("text", &digit)] {
            if self.random.u8(..3) == 0 {
                filter[key] = value.into();
            }
        }
        let action = self.pick(&["cancel_jobs", "cancel_jobs", "fail_jobs", "run_jobs_now"]);
        if action == "fail_jobs" && self.random.bool() {
            (filter["state"], filter["consumerGroup"]) = ("waiting".into(), group.into());
        }
        let takes_waiting = action == "cancel_jobs" || (action == "fail_jobs" && filter["state"] == "waiting");
        let (is_dry_run, part) = (self.random.u8(..6) == 0, if takes_waiting { "" } else { " -> 'changed'" });
        let flush = if is_dry_run && takes_waiting { FLUSH } else { "" };
        format!("{flush} SELECT queen.{action}('{filter}', {is_dry_run}){part}")
    }
}

/// One run of a script, in queues of its own.
struct Run<'a> {
    db: &'a Db,
    prefix: String,
    flow: String,
    /// For each call, the message id that it has returned.
    ids: Vec<Option<String>>,
    /// For each call, its answer or SQLSTATE. A message id is given as the first call that has returned it.
    answers: Vec<String>,
}

impl<'a> Run<'a> {
    async fn new(db: &'a Db, prefix: String, calls: &[Call], groups: &[&str]) -> Self {
        let flow = quote(&db.rows("SELECT queen.open_flow('last', '0')").await);
        let run = Self { db, prefix, flow, ids: vec![None; calls.len()], answers: vec![String::new(); calls.len()] };
        run.rows(r#"SELECT queen.configure('$b', '{"dedupWindowSeconds": 0}')"#).await;
        for group in groups {
            run.rows(&format!("SELECT queen.configure_group('$a', '{group}'), queen.configure_group('$b', '{group}')"))
                .await;
        }
        run
    }

    async fn rows(&self, sql: &str) -> String {
        self.db.rows(&self.with_names(sql)).await
    }

    fn with_names(&self, sql: &str) -> String {
        sql.replace("$flow", &self.flow).replace('$', &self.prefix)
    }

    /// Returns whether the call has succeeded.
    async fn call(&mut self, n: usize, call: &Call) -> bool {
        let id = call.id_from.and_then(|from| self.ids[from].as_deref()).map_or("gen_random_uuid()".to_owned(), quote);
        let answer = self.db.try_rows(&self.with_names(&call.sql.replace("$id", &id))).await;
        self.answers[n] = match &answer {
            Ok(row) if call.pushes_to.is_some() => {
                let (id, status) = row.split_once('|').unwrap();
                let first = self.ids.iter().position(|known| known.as_deref() == Some(id)).unwrap_or(n);
                self.ids[n] = Some(id.to_owned());
                format!("{status} as {first}")
            }
            Ok(rows) => rows.replace(&self.prefix, "$"),
            Err(sqlstate) if sqlstate == "QN014" => "error QN013".to_owned(),
            Err(sqlstate) => format!("error {sqlstate}"),
        };
        answer.is_ok()
    }

    async fn one_by_one(&mut self, calls: &[Call]) {
        for (n, call) in calls.iter().enumerate().filter(|(_, call)| call.place != Place::RolledBack) {
            self.call(n, call).await;
        }
    }

    /// A call that has failed by itself gets a savepoint, so that the transaction can continue.
    async fn in_one_transaction(&mut self, calls: &[Call], expected: &[String]) {
        let mut place = Place::Before;
        for (n, call) in calls.iter().enumerate() {
            if call.place != place {
                self.db.run(place.ending()).await;
                place = call.place;
                self.db.run(if place == Place::Inside { "" } else { "SAVEPOINT block" }).await;
            }
            let may_fail = place == Place::RolledBack || (place != Place::Before && expected[n].starts_with("error"));
            self.db.run(if may_fail { "SAVEPOINT call" } else { "" }).await;
            let has_succeeded = self.call(n, call).await;
            if may_fail {
                self.db.run(if has_succeeded { "RELEASE call" } else { "ROLLBACK TO call; RELEASE call" }).await;
            }
            if place == Place::RolledBack {
                self.answers[n].clear();
            } else if self.answers[n] != expected[n] {
                return self.db.run("ROLLBACK").await;
            }
        }
        self.db.run(&format!("{}; COMMIT", place.ending())).await;
    }

    /// Delivers all that is left, and describes it.
    async fn remains(&self) -> Vec<String> {
        self.rows("CALL queen.run_timers()").await;
        let mut remains =
            vec![self.rows("SELECT right(queue, 1) FROM queen.queues WHERE queue IN ('$a', '$b') ORDER BY 1").await];
        for queue in QUEUES {
            for table in [format!("queen.dlq('{queue}')"), format!("queen.timer('{queue}', 't')")] {
                let payloads = self.rows(&format!("SELECT array_agg(payload ORDER BY payload) FROM {table}")).await;
                remains.push(format!("{table}: {payloads}"));
            }
            let timers = self.rows(&format!("SELECT count(*) FROM queen.timers WHERE queue = '{queue}'")).await;
            remains.push(format!("timers of {queue}: {timers}"));
            for (group, partition) in GROUPS.into_iter().flat_map(|group| PARTITIONS.map(|name| (group, name))) {
                let pop = format!("queen.pop('{queue}', '{group}', 99, '{partition}', auto_ack => true)");
                while let payloads = self.rows(&format!("SELECT array_agg(payload) FROM {pop}")).await
                    && payloads != "~"
                {
                    remains.push(format!("{queue} {group} {partition}: {payloads}"));
                }
            }
        }
        remains
    }
}

impl Place {
    fn ending(self) -> &'static str {
        match self {
            Self::Before => "BEGIN",
            Self::Inside => "",
            Self::Released => "RELEASE block",
            Self::RolledBack => "ROLLBACK TO block; RELEASE block",
        }
    }
}

/// Returns the script with both results if they differ.
async fn difference(db: &Db, seed: u64) -> Option<String> {
    let Script { calls, groups, .. } = Script::draw(seed);
    let mut apart = Run::new(db, format!("apart{seed}"), &calls, groups).await;
    apart.one_by_one(&calls).await;
    let mut together = Run::new(db, format!("together{seed}"), &calls, groups).await;
    together.in_one_transaction(&calls, &apart.answers).await;
    let (expected, found) = (apart.remains().await, together.remains().await);
    let mut report = format!("QUEEN_TEST_SEED={seed}, groups {groups:?}\n");
    for (n, Call { sql, id_from, place, .. }) in calls.iter().enumerate() {
        let sql = sql.replace("$id", &format!("id of {}", id_from.unwrap_or_default()));
        report += &format!("{n:2} {place:?}: {sql} → {}\n", apart.answers[n]);
        if together.answers[n] != apart.answers[n] {
            return Some(format!("{report}but in one transaction → {}", together.answers[n]));
        }
    }
    (expected != found).then(|| format!("{report}one by one: {expected:?}\nin one transaction: {found:?}"))
}

#[queen_tests::on_both_engines]
async fn random_calls_do_the_same_in_one_transaction_as_one_by_one() {
    let db = Db::with_real_clock().await;
    let first: u64 = std::env::var("QUEEN_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut differences = Vec::new();
    for seed in first..first + if queen_tests::is_long() { 2000 } else { 50 } {
        differences.extend(difference(&db, seed).await);
    }
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} scripts differ:\n\n{}",
        differences.len(),
        differences[..differences.len().min(6)].join("\n\n")
    );
    db.verify().await;
}
