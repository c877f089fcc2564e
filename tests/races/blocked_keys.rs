//! An operator's call meets a pop, a push or a failure at a key of a group with `blockOnDeadLetter`. The group must then
//! complete the events as if the two calls had come one after the other.

use queen_tests::frozen::Frozen;
use queen_tests::session::{Session, describe, sqlstate};
use queen_tests::shared_cluster;
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Call {
    Lease,
    Fail,
    Pop,
    PopByName,
    Push,
    Replay,
    Repair,
    Discard,
    Purge,
    SeekBack,
    SeekToEnd,
    Erase,
    OptionOff,
}
use Call::{Discard, Erase, Fail, Lease, OptionOff, Pop, PopByName, Purge, Push, Repair, Replay, SeekBack, SeekToEnd};

const OF_OPERATORS: [Call; 8] = [Replay, Repair, Discard, Purge, SeekBack, SeekToEnd, Erase, OptionOff];

/// The calls before the race, and the one that meets the operator's. The key begins with the event 1.
const SCENES: [(&[Call], Call); 9] = [
    (&[Push, Lease, Fail], PopByName),
    // This push leaves a delivery hint, which leads the pop to the blocked key.
    (&[Lease, Fail, Push], Pop),
    (&[Lease, Fail], Push),
    (&[Push, Lease], Fail),
    (&[Push, Lease, Fail, Repair], Pop),
    (&[Push, Lease, Fail, Repair, Lease], Fail),
    // The dead letter of the first failure is still open.
    (&[Push, Lease, Fail, SeekBack, Lease], Fail),
    (&[Push, Lease, Fail], Repair),
    (&[Push, Lease, Fail], Discard),
];

impl Call {
    fn sql(self, queue: &str, lease: &str) -> String {
        let pop = |arguments: &str| format!("SELECT payload_text FROM queen.pop('{queue}', 'g', {arguments})");
        let decide = |call: &str| format!("SELECT queen.{call} FROM queen.dlq('{queue}')");
        match self {
            Lease => format!("SELECT format('%L, %L', lease_id, transaction_id) FROM queen.pop('{queue}', 'g')"),
            Fail => format!("SELECT queen.nack({lease}, 'no', 'dlq')"),
            Pop => pop("auto_ack => true"),
            PopByName => pop("auto_ack => true, partition => 'key'"),
            Push => format!("SELECT queen.push('{queue}', '2', 'key'); SELECT queen.flush()"),
            Replay => decide("dlq_move_v1(id)"),
            Repair => decide("dlq_repair(id, '9', 'corrected', if_overtaken => 'replay')"),
            Discard => decide("dlq_discard(ARRAY[id], 'test', 'a note')"),
            Purge => format!("SELECT queen.dlq_purge('{queue}')"),
            SeekBack => format!("SELECT queen.seek('{queue}', 'g', to_timestamp => '-infinity')"),
            SeekToEnd => format!("SELECT queen.seek('{queue}', 'g', to_end => true)"),
            Erase => format!("SELECT queen.erase('{queue}', 'key', 'a request')"),
            OptionOff => format!(r#"SELECT queen.configure_group('{queue}', 'g', '{{"blockOnDeadLetter": false}}')"#),
        }
    }
}

/// What the calls do to a key without a race.
#[derive(Default)]
struct Key {
    events: Vec<char>,
    next: usize,
    dead_letter: Option<char>,
    /// The events as they were when the lease began, if a decision has changed them since.
    leased_events: Option<Vec<char>>,
    is_leased: bool,
    is_blocked: bool,
    is_option_off: bool,
    completed: String,
}

impl Key {
    /// Returns the events that the group completes, with `!` where it needs a further replay.
    fn story_of(calls: &[Call]) -> String {
        let mut key = Self { events: vec!['1'], ..Self::default() };
        calls.iter().for_each(|&call| key.apply(call));
        key.completed.extend(key.is_blocked.then_some('!'));
        key.completed.extend(&key.events[key.next..]);
        key.completed
    }

    /// Returns whether the decision stands in the place of the dead event, which is always the first.
    fn decide(&mut self) -> bool {
        self.leased_events = self.is_leased.then(|| self.events.clone());
        std::mem::take(&mut self.is_blocked) || (self.next == 0 && !self.is_option_off)
    }

    fn apply(&mut self, call: Call) {
        match call {
            Lease => self.is_leased = true,
            Fail if std::mem::take(&mut self.is_leased) => {
                if let Some(events) = self.leased_events.take() {
                    self.events = events;
                }
                self.dead_letter = Some(self.events[self.next]);
                self.is_blocked = !self.is_option_off;
                self.next += usize::from(self.is_option_off);
            }
            Pop | PopByName if !self.is_blocked && self.next < self.events.len() => {
                self.completed.push(self.events[self.next]);
                self.next += 1;
            }
            Fail | Pop | PopByName => {}
            Push => self.events.push('2'),
            Replay | Repair => {
                let Some(dead) = self.dead_letter.take() else { return };
                let event = if call == Repair { '9' } else { dead };
                match self.decide() {
                    true => self.events[self.next] = event,
                    false => self.events.push(event),
                }
            }
            Discard | Purge => {
                if self.dead_letter.take().is_some() && self.decide() {
                    self.events.remove(self.next);
                }
            }
            SeekBack | SeekToEnd => {
                self.next = if call == SeekBack { 0 } else { self.events.len() };
                self.is_blocked = false;
                self.is_leased = false;
            }
            Erase => *self = Self { completed: self.completed.clone(), ..Self::default() },
            OptionOff => {
                self.is_option_off = true;
                self.next += usize::from(std::mem::take(&mut self.is_blocked));
            }
        }
    }
}

/// What the transaction of the first call does.
#[derive(Clone, Copy, PartialEq, Debug)]
enum First {
    CommitsLater,
    RollsBack,
    /// After the second transaction has taken its snapshot, and before its call.
    CommitsAtOnce,
}

async fn sessions() -> [Session; 3] {
    let database = shared_cluster().fresh_database().await;
    let open = async || Session::open(shared_cluster(), &database).await;
    [open().await, open().await, open().await]
}

/// Creates the queue and makes the calls. Returns the arguments that name the last leased message.
async fn set_up(session: &Session, queue: &str, calls: &[Call]) -> String {
    let create = format!(
        r#"SELECT queen.configure('{queue}', '{{"leaseTime": 3600, "replayTo": "group"}}');
           SELECT queen.configure_group('{queue}', 'g', '{{"blockOnDeadLetter": true}}');
           SELECT queen.push('{queue}', '1', 'key')"#
    );
    session.run(&create).await;
    let mut lease = String::new();
    for &call in calls {
        let answer = session.one(&call.sql(queue, &lease)).await;
        if call == Lease {
            lease = answer;
        }
    }
    lease
}

/// Completes what `wait` reports, replays a dead letter that blocks the key, and goes on. See [`Key::story_of`].
async fn finish_story(session: &Session, queue: &str) -> String {
    let mut story = String::new();
    for _ in 0..20 {
        if session.one(&format!("CALL queen.wait('{queue}', 'g', 0)")).await == "t" {
            story += &session.one(&Pop.sql(queue, "")).await;
            continue;
        }
        let free = format!("SELECT queen.dlq_move_v1(dlq_id) FROM queen.blocked_keys WHERE queue = '{queue}'");
        if session.rows(&free).await.is_empty() {
            session.run(&Push.sql(queue, "")).await;
            let is_free = session.one(&Pop.sql(queue, "")).await == "2";
            return if is_free { story } else { story + ", and a new event is not the next" };
        }
        story.push('!');
    }
    story + ", and wait goes on returning"
}

async fn race(
    [one, other, observer]: &[Session; 3],
    queue: &str,
    before: &[Call],
    calls: [Call; 2],
    isolation: &str,
    first: First,
) -> Result<(), String> {
    let lease = set_up(observer, queue, before).await;
    for session in [one, other] {
        session.run(&format!("BEGIN ISOLATION LEVEL {isolation}; SELECT 1")).await;
    }
    let first_answer = one.try_rows(&calls[0].sql(queue, &lease)).await;
    if first == First::CommitsAtOnce {
        one.run("COMMIT; BEGIN").await;
    }
    let (second, _) = other.start_and_watch(observer, &format!("{}; COMMIT", calls[1].sql(queue, &lease))).await;
    one.run(if first == First::RollsBack { "ROLLBACK" } else { "COMMIT" }).await;
    let answers = [first_answer, second.try_result().await];
    if answers[1].is_err() {
        other.run("ROLLBACK").await;
    }

    let (mut story, mut committed) = (String::new(), Vec::new());
    for (call, answer) in calls.into_iter().zip(answers).skip(usize::from(first == First::RollsBack)) {
        match answer {
            // A pop never waits, so it may find nothing.
            Ok(rows) if matches!(call, Pop | PopByName) => {
                committed.extend((!rows.is_empty()).then_some(call));
                story.extend(rows.into_iter().flatten().flatten());
            }
            Ok(_) => committed.push(call),
            Err(error) => match (call, sqlstate(&error)) {
                (Repair, "QN027") => {}
                (Erase, "22023") | (Replay | Repair | Discard | Purge, "40001") if isolation == "REPEATABLE READ" => {}
                // It would have to reopen a dead letter that was closed after its snapshot.
                (Fail, "40001") if before.contains(&SeekBack) && isolation == "REPEATABLE READ" => {}
                _ => return Err(format!("{call:?} fails: {}", describe(&error))),
            },
        }
    }
    let (lease_id, _) = lease.split_once(',').expect("each scene has a lease");
    observer.run(&format!("SELECT queen.release({lease_id})")).await;
    story += &finish_story(observer, queue).await;
    let reversed = committed.iter().rev().copied().collect();
    let allowed = BTreeSet::from([committed, reversed].map(|order| Key::story_of(&[before, &order[..]].concat())));
    if allowed.contains(&story) { Ok(()) } else { Err(format!("the group gets {story:?}, not one of {allowed:?}")) }
}

async fn race_all(isolation: &str, first: First) {
    let (sessions, mut failures, mut queues) = (sessions().await, Vec::new(), 0);
    for (before, call) in SCENES {
        for calls in OF_OPERATORS.into_iter().flat_map(|other| [[call, other], [other, call]]) {
            queues += 1;
            if let Err(text) = race(&sessions, &format!("q{queues}"), before, calls, isolation, first).await {
                failures.push(format!("q{queues}: after {before:?}, the race of {calls:?}: {text}"));
            }
        }
    }
    failures.extend(sessions[0].rows("SELECT v::text FROM queen.verify() v").await.into_iter().flatten().flatten());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn order_holds_if_the_first_call_commits() {
    race_all("READ COMMITTED", First::CommitsLater).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn order_holds_if_the_first_call_rolls_back() {
    race_all("READ COMMITTED", First::RollsBack).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn order_holds_if_the_second_call_has_an_old_snapshot() {
    race_all("REPEATABLE READ", First::CommitsAtOnce).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn order_holds_at_repeatable_read_if_the_first_call_commits() {
    race_all("REPEATABLE READ", First::CommitsLater).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn order_holds_at_repeatable_read_if_the_first_call_rolls_back() {
    race_all("REPEATABLE READ", First::RollsBack).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whatever_frees_a_key_wakes_a_waiting_consumer() {
    let [operator, consumer, observer] = sessions().await;
    for call in [Replay, Repair, Discard, Purge, SeekBack, OptionOff] {
        let queue = format!("{call:?}");
        set_up(&operator, &queue, &[Push, Lease, Fail, Pop]).await;
        let wait = consumer.start(&format!("CALL queen.wait('{queue}', 'g', 60000)"));
        let frozen = Frozen::asleep(&observer, consumer.pid).await;
        operator.run(&call.sql(&queue, "")).await;
        assert!(frozen.is_woken(), "{call:?}");
        drop(frozen);
        assert_eq!(wait.result().await, [[Some("t".to_owned())]], "{call:?}");
    }
}
