//! `CALL queen.wait` is woken by commits, and holds no snapshot while it sleeps.

use queen_tests::frozen::Frozen;
use queen_tests::session::{BackgroundCall, Session, sqlstate};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, shared_cluster};
use std::time::{Duration, Instant};

/// A timeout that no test waits for.
const LONG_TIMEOUT: Duration = Duration::from_secs(40);

async fn sessions(n: usize) -> Vec<Session> {
    sessions_in(shared_cluster(), n).await
}

async fn sessions_in(cluster: &Cluster, n: usize) -> Vec<Session> {
    sessions_of(cluster, &cluster.fresh_database().await, n).await
}

async fn sessions_of(cluster: &Cluster, db: &str, n: usize) -> Vec<Session> {
    let mut sessions = Vec::new();
    for _ in 0..n {
        sessions.push(Session::open(cluster, db).await);
    }
    sessions[0].append("q", "Default", &["old"]).await;
    sessions[0].pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    sessions
}

fn call(timeout: Duration) -> String {
    format!("CALL queen.wait('q', 'g', {})", timeout.as_millis())
}

/// Waits until the backend sleeps in a procedure of queen.
pub async fn wait_until_asleep(observer: &Session, pid: i32) {
    observer.wait_for(&format!("SELECT wait_event_type = 'Extension' FROM pg_stat_activity WHERE pid = {pid}")).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn commit_wakes_a_consumer_for_each_message_long_before_its_timeout() {
    let s = sessions(4).await;
    let (first, second) = (s[1].start(&call(LONG_TIMEOUT)), s[2].start(&call(LONG_TIMEOUT)));
    wait_until_asleep(&s[0], s[1].pid).await;
    wait_until_asleep(&s[0], s[2].pid).await;
    let begun = Instant::now();
    s[3].run("SELECT count(*) FROM queen.push_many('q', ARRAY['{}', '{}']::jsonb[])").await;
    for waiter in [first, second] {
        assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    }
    assert!(begun.elapsed() < LONG_TIMEOUT / 4, "{:?} from the commit to the results", begun.elapsed());
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn wait_any_returns_when_one_of_its_queues_gets_a_message() {
    let s = sessions(2).await;
    let wait =
        |timeout: Duration| format!("CALL queen.wait_any('{{p,q,r,q}}', '__QUEUE_MODE__', {})", timeout.as_millis());
    for queue in ["p", "q", "r"] {
        s[0].append(queue, "Default", &["old"]).await;
    }
    assert_eq!(s[1].one(&wait(LONG_TIMEOUT)).await, "{p,q,r}");
    for queue in ["p", "q", "r"] {
        s[0].pop(&format!("'{queue}', auto_ack => true")).await;
    }
    assert_eq!(s[1].one(&wait(Duration::from_millis(50))).await, "{}");
    for queue in ["r", "p"] {
        let waiter = s[1].start(&wait(LONG_TIMEOUT));
        wait_until_asleep(&s[0], s[1].pid).await;
        let begun = Instant::now();
        s[0].append(queue, "Default", &["new"]).await;
        assert_eq!(waiter.result().await, vec![vec![Some(format!("{{{queue}}}"))]]);
        assert!(begun.elapsed() < LONG_TIMEOUT / 4);
        s[0].pop(&format!("'{queue}', auto_ack => true")).await;
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn wait_any_notices_new_queues() {
    let s = sessions(2).await;
    let waiter = s[1].start(&format!("CALL queen.wait_any('{{q,new}}', 'g', {})", LONG_TIMEOUT.as_millis()));
    wait_until_asleep(&s[0], s[1].pid).await;
    s[0].append("new", "Default", &["first"]).await;
    assert_eq!(waiter.result().await, vec![vec![Some("{new}".to_owned())]]);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn uncommitted_and_rolled_back_pushes_wake_no_waiter() {
    let s = sessions(3).await;
    s[1].run("BEGIN; SELECT queen.push('q', '{}')").await;
    let waiter = s[2].start(&call(Duration::from_secs(3)));
    wait_until_asleep(&s[0], s[2].pid).await;
    s[1].run("ROLLBACK").await;
    assert_eq!(waiter.result().await, vec![vec![Some("f".to_owned())]]);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn wait_without_messages_returns_false_after_its_timeout() {
    let s = sessions(1).await;
    let timeout = Duration::from_millis(300);
    let begun = Instant::now();
    assert_eq!(s[0].one(&call(timeout)).await, "f");
    assert!(begun.elapsed() >= timeout);
    // With a timeout of zero, the call checks once and does not wait.
    assert_eq!(s[0].one(&call(Duration::ZERO)).await, "f");
    s[0].append("q", "Default", &["new"]).await;
    assert_eq!(s[0].one(&call(Duration::ZERO)).await, "t");
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_with_a_timeout_of_zero_sees_the_rest_of_a_parallel_partition() {
    let s = sessions(1).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].run("SELECT count(*) FROM queen.push_many('q', ARRAY['1', '2']::jsonb[])").await;
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 1);
    assert_eq!(s[0].one(&call(Duration::ZERO)).await, "t");
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 1);
    assert_eq!(s[0].one(&call(Duration::ZERO)).await, "f");
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn waiter_claims_no_message_and_holds_no_snapshot_and_no_lock() {
    let s = sessions(3).await;
    let waiter = s[1].start(&call(LONG_TIMEOUT));
    wait_until_asleep(&s[0], s[1].pid).await;
    let row = s[0]
        .rows(&format!(
            "SELECT backend_xmin, backend_xid,
                    (SELECT count(*) FROM pg_locks WHERE pid = {0} AND locktype <> 'virtualxid')
               FROM pg_stat_activity WHERE pid = {0}",
            s[1].pid
        ))
        .await;
    assert_eq!(row, vec![vec![None, None, Some("0".to_owned())]]);
    s[2].append("q", "Default", &["new"]).await;
    assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    // Another session can pop the message.
    assert_eq!(s[2].pop("'q', 'g'").await.len(), 1);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn released_lease_wakes_a_waiter() {
    let s = sessions(3).await;
    s[0].append("q", "Default", &["new"]).await;
    let leased = s[0].pop("'q', 'g', lease_seconds => 3600").await;
    let waiter = s[1].start(&call(LONG_TIMEOUT));
    wait_until_asleep(&s[0], s[1].pid).await;
    let begun = Instant::now();
    let lease = leased[0].lease.clone().expect("a lease");
    s[0].run(&format!("SELECT queen.release('{lease}')")).await;
    assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    assert!(begun.elapsed() < LONG_TIMEOUT / 4);
}

// Regression: a consumer did not wake the next one if a commit had woken a third one during its sleep.
//
// The first consumer finds the message when its sleep ends, because a rollback wakes no consumer.
#[tokio::test(flavor = "multi_thread")]
async fn consumer_that_finds_a_message_after_its_sleep_wakes_another_one() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 4).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    let pop = "'q', 'g', auto_ack => true";
    // The first pop after this change searches all partitions of the queue. Until then, waiting consumers do not sleep.
    assert_eq!(s[0].pop(pop).await.len(), 0);
    // This commit wakes one of two consumers, which is returned last. The other one sleeps on.
    let push_to = async |consumers: [usize; 2]| {
        let mut waiting = Vec::new();
        for i in consumers {
            waiting.push((i, s[i].start(&call(LONG_TIMEOUT)), Frozen::asleep(&s[3], s[i].pid).await));
        }
        s[3].run("SELECT queen.push('q', '{}')").await;
        waiting.sort_by_key(|(_, _, frozen)| frozen.is_woken());
        waiting
    };
    // PostgreSQL's version decides which. It must not be the first to wait, which watches the clock, and hands that over.
    let mut order = Vec::new();
    for (i, waiter, frozen) in push_to([1, 2]).await {
        drop(frozen);
        waiter.result().await;
        order.push(i);
    }
    s[0].run("BEGIN").await;
    assert_eq!(s[0].pop(pop).await.len(), 1);
    let (session, mut waiting) = (&s[order[1]], push_to([order[0], order[1]]).await);
    let (_, woken, frozen) = waiting.pop().expect("two consumers");
    assert!(frozen.is_woken());
    drop(frozen);
    woken.result().await;
    s[3].pop(pop).await;
    let (i, first, mut first_frozen) = waiting.pop().expect("two consumers");
    // The consumer that has left may have woken it. It then finds nothing, and sleeps again.
    while first_frozen.is_woken() {
        drop(first_frozen);
        s[3].run("SELECT pg_sleep(0.05)").await;
        first_frozen = Frozen::asleep(&s[3], s[i].pid).await;
    }
    let second = session.start(&call(LONG_TIMEOUT));
    let second_frozen = Frozen::asleep(&s[3], session.pid).await;
    s[0].run("ROLLBACK").await;
    assert!(!first_frozen.is_woken() && !second_frozen.is_woken());
    drop(first_frozen);
    assert_eq!(first.result().await, vec![vec![Some("t".to_owned())]]);
    assert!(second_frozen.is_woken());
    drop(second_frozen);
    assert_eq!(second.result().await, vec![vec![Some("t".to_owned())]]);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn waiter_can_be_cancelled_and_its_session_stays_usable() {
    let s = sessions(2).await;
    let waiter = s[1].start(&call(LONG_TIMEOUT));
    wait_until_asleep(&s[0], s[1].pid).await;
    s[0].run(&format!("SELECT pg_cancel_backend({})", s[1].pid)).await;
    let error = waiter.try_result().await.expect_err("cancelled");
    assert_eq!(sqlstate(&error), "57014");
    s[0].append("q", "Default", &["new"]).await;
    assert_eq!(s[1].one(&call(LONG_TIMEOUT)).await, "t");
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn waiter_reads_options_that_are_stored_in_the_toast_table() {
    let s = sessions(1).await;
    // These options cannot be compressed, and are too long for the row.
    s[0].run(
        "SELECT queen.configure('q', jsonb_build_object(
             'namespace', (SELECT string_agg(chr(131072 + (n * 7919) % 40000), '') FROM generate_series(1, 255) n),
             'task', (SELECT string_agg(chr(131072 + (n * n * 31) % 40000), '') FROM generate_series(1, 255) n)))",
    )
    .await;
    let toast = "SELECT pg_relation_size(reltoastrelid) FROM pg_class WHERE oid = 'queen.queue'::regclass";
    assert!(s[0].number(toast).await > 0, "the options are stored in the row");
    // Long enough for the periodic check, which reads the options again.
    assert_eq!(s[0].one(&call(Duration::from_millis(1200))).await, "f");
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn wait_inside_a_transaction_block_is_rejected() {
    let s = sessions(1).await;
    s[0].run("BEGIN").await;
    let error = s[0].try_rows(&call(LONG_TIMEOUT)).await.expect_err("the call is in a transaction block");
    assert_eq!(sqlstate(&error), "25001");
    s[0].run("ROLLBACK").await;
    let error = s[0]
        .try_rows("DO $$ DECLARE ready boolean; BEGIN CALL queen.wait('q', 'g', 10, ready); END $$; SELECT 1")
        .await
        .expect_err("the call is in an implicit transaction block");
    assert_eq!(sqlstate(&error), "25001");
}

// The group has not read the messages that retention removes, so their delivery hint looks valid. The pop that finds
// the partition empty must delete the hint.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn partition_emptied_by_retention_is_not_ready_after_a_pop() {
    for read in [0, 1] {
        let s = sessions(1).await;
        s[0].run(r#"SELECT queen.configure('q', '{"maxWaitTimeSeconds": 100}')"#).await;
        // The group has a cursor only if it has read something.
        let group = "'h', 1, max_partitions => 0, auto_ack => true, subscription_mode => 'all'";
        s[0].pop(&format!("'empty', {group}")).await;
        s[0].run(r#"SELECT queen.configure('empty', '{"maxWaitTimeSeconds": 100}')"#).await;
        s[0].append("empty", "Default", &["one"]).await;
        s[0].append("empty", "Default", &["two"]).await;
        for _ in 0..read {
            assert_eq!(s[0].pop(&format!("'empty', {group}")).await.len(), 1);
        }
        s[0].run("UPDATE queen.segment SET created_at = created_at - interval '1 hour'; SELECT queen.maintain()").await;
        assert_eq!(s[0].pop(&format!("'empty', {group}")).await, []);
        let ready = "CALL queen.wait('empty', 'h', 0)";
        assert_eq!(s[0].one(ready).await, "f", "{read} of 2 read");
        s[0].append("empty", "Default", &["three"]).await;
        assert_eq!(s[0].one(ready).await, "t");
        assert_eq!(s[0].pop(&format!("'empty', {group}")).await[0].transaction_id, "three");
    }
}

/// Returns how often a backend has gone to sleep so far.
/// The test needs a cluster of its own, because the drop of any database wakes all processes.
fn count_sleeps(pid: i32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the backend's status");
    let line =
        status.lines().find(|l| l.starts_with("voluntary_ctxt_switches")).expect("the number of context switches");
    line.split_whitespace().last().and_then(|n| n.parse().ok()).expect("a number")
}

// If each commit woke all consumers of a group, nine of ten would look for a message that the tenth has received.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn commit_of_one_message_wakes_one_consumer_of_each_group() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 9).await;
    // The woken consumers go on waiting, because no message can be delivered yet.
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 3600}')"#).await;
    let mut waiting = Vec::new();
    for session in &s[1..] {
        waiting.push(session.start(&call(LONG_TIMEOUT)));
        wait_until_asleep(&s[0], session.pid).await;
    }
    let all = || s[1..].iter().map(|session| count_sleeps(session.pid)).sum::<u64>();
    let before = all();
    let pushes = 400;
    for _ in 0..pushes {
        s[0].run("SELECT queen.push('q', '{}')").await;
    }
    let woken = all() - before;
    assert!(woken < 3 * pushes, "{woken} times for {pushes} pushes");
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 0}')"#).await;
    for waiter in waiting {
        assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    }
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn acknowledgment_of_an_ordered_partition_wakes_one_consumer_of_each_group() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 9).await;
    let acks = 400;
    s[0].run(&format!("SELECT count(queen.push('q', '1', 'p')) FROM generate_series(0, {acks})")).await;
    let mut lease = s[0].one("SELECT lease_id FROM queen.pop('q', 'g')").await;
    let mut waiting = Vec::new();
    for session in &s[1..] {
        waiting.push(session.start(&call(LONG_TIMEOUT)));
        wait_until_asleep(&s[0], session.pid).await;
    }
    let all = || s[1..].iter().map(|session| count_sleeps(session.pid)).sum::<u64>();
    let before = all();
    for _ in 0..acks {
        // The woken consumers go on waiting, because the same transaction leases the partition again.
        s[0].run(&format!("BEGIN; SELECT queen.ack_lease('{lease}')")).await;
        lease = s[0].one("SELECT lease_id FROM queen.pop('q', 'g'); COMMIT").await;
    }
    let woken = all() - before;
    assert!(woken < 3 * acks, "{woken} times for {acks} acknowledgments");
    s[0].run(&format!("SELECT queen.release('{lease}')")).await;
    for waiter in waiting {
        assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    }
}

// Each waiter has a slot in shared memory. If a terminated waiter did not free its slot, every commit would wake the
// slot's next owner.
#[tokio::test(flavor = "multi_thread")]
async fn slot_of_a_terminated_waiter_is_not_woken() {
    let cluster = queen_tests::Cluster::start();
    let db = cluster.fresh_database().await;
    let (pusher, waiter) = (Session::open(&cluster, &db).await, Session::open(&cluster, &db).await);
    pusher.append("q", "Default", &["old"]).await;
    pusher.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    let pid = waiter.pid;
    let waiting = waiter.start(&call(LONG_TIMEOUT));
    wait_until_asleep(&pusher, pid).await;
    pusher.terminate(pid).await;
    waiting.try_result().await.expect_err("terminated");
    // New sessions reuse free slots, including that of the terminated waiter.
    let mut idle = Vec::new();
    for _ in 0..8 {
        idle.push(Session::open(&cluster, &db).await);
    }
    let all = || idle.iter().map(|s| count_sleeps(s.pid)).sum::<u64>();
    let before = all();
    let pushes = 200;
    for _ in 0..pushes {
        pusher.run("SELECT queen.push('q', '{}')").await;
    }
    let woken = all() - before;
    assert!(woken < pushes / 10, "{woken} times for {pushes} pushes");
}

// A waiter that is not woken sleeps for up to a second, even if the retry is due earlier.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn failure_with_a_delay_wakes_one_waiter() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 5).await;
    let failures = 100;
    s[0].run(&format!("SELECT queen.push('q', '{{}}', n::text) FROM generate_series(1, {failures}) n")).await;
    let messages = s[0].pop("'q', 'g', batch => 100, max_partitions => 0, lease_seconds => 600").await;
    // `wait` returns at once if many leased partitions have a due delivery hint, so let a pop postpone the hints.
    assert!(s[0].pop("'q', 'g'").await.is_empty());
    let waiting = start_waiting(&s).await;
    let (begun, before) = (Instant::now(), sleeps_of(&s[1..]));
    for message in &messages {
        let (lease, id) = (message.lease.as_ref().expect("a lease"), &message.transaction_id);
        let sleeps = sleeps_of(&s[1..]);
        s[0].run(&format!("SELECT queen.nack('{lease}', '{id}', 'no', delay => '1 hour')")).await;
        while sleeps_of(&s[1..]) == sleeps && !waiting[0].is_finished() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    // Each waiter also wakes up by itself, once per second.
    let by_itself = 4 * (begun.elapsed().as_secs() + 1);
    assert!(by_itself < failures, "the timeout woke the waiters");
    assert!(sleeps_of(&s[1..]) - before < 3 * failures + by_itself);
}

/// Lets all sessions but the first wait, one after the other.
async fn start_waiting(s: &[Session]) -> Vec<BackgroundCall> {
    let mut waiting = Vec::new();
    for session in &s[1..] {
        waiting.push(session.start(&call(LONG_TIMEOUT)));
        wait_until_asleep(&s[0], session.pid).await;
    }
    waiting
}

fn sleeps_of(sessions: &[Session]) -> u64 {
    sessions.iter().map(|session| count_sleeps(session.pid)).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgment_at_the_limit_wakes_one_consumer() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 9).await;
    let acks = 400;
    s[0].run(r#"SELECT queen.configure('q', '{"concurrency": 1}')"#).await;
    s[0].run(&format!("SELECT count(queen.push('q', '1')) FROM generate_series(0, {acks})")).await;
    let mut lease = s[0].one("SELECT lease_id FROM queen.pop('q', 'g')").await;
    let waiting = start_waiting(&s).await;
    let before = sleeps_of(&s[1..]);
    for _ in 0..acks {
        // The woken consumers go on waiting, because the same transaction takes the free place.
        s[0].run(&format!("BEGIN; SELECT queen.ack_lease('{lease}')")).await;
        lease = s[0].one("SELECT lease_id FROM queen.pop('q', 'g'); COMMIT").await;
    }
    let woken = sleeps_of(&s[1..]) - before;
    assert!(woken < 3 * acks, "{woken} times for {acks} acknowledgments");
    s[0].run(&format!("SELECT queen.release('{lease}')")).await;
    for waiter in waiting {
        assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_consumer_watches_the_clock_for_its_group() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 9).await;
    let waiting = start_waiting(&s).await;
    // Hints without messages, as acknowledged leases leave them: each makes a consumer look, and sleep on.
    let hints = 200;
    s[0].run(&format!(
        "INSERT INTO queen.ready SELECT gid, clock_timestamp() + interval '1.5 s' + n * interval '10 ms', pid
           FROM queen.subscription, queen.partition, generate_series(1, {hints}) n;
         SELECT queen.configure('q', '{{\"rateLimit\": 1000000}}')"
    ))
    .await;
    let before = sleeps_of(&s[1..]);
    s[0].wait_for("SELECT max(due_at) < now() FROM queen.ready").await;
    let woken = sleeps_of(&s[1..]) - before;
    assert!(woken < 3 * hints, "{woken} times for {hints} hints");
    drop(waiting);
}

// If `wait` returned true, the consumer would pop in vain and wait again, thousands of times a second.
#[tokio::test(flavor = "multi_thread")]
async fn parallel_partition_is_not_ready_during_an_open_seek_or_an_open_ack_of_an_expired_lease() {
    let s = sessions_of(shared_cluster(), &shared_cluster().database_with_stopped_clock(), 2).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].append("q", "Default", &["a"]).await;
    let lease = s[0].pop("'q', 'g', lease_seconds => 3").await[0].lease.clone().expect("a lease");
    assert_eq!(s[0].one(&format!("BEGIN; SELECT queen.ack_lease('{lease}')")).await, "1");
    s[1].run("SELECT pg_sleep(3)").await;
    assert_eq!(s[1].one(&call(Duration::from_millis(300))).await, "f");
    s[0].run("COMMIT").await;

    s[0].append("q", "other", &["b", "c"]).await;
    assert_eq!(s[0].pop("'q', 'g', auto_ack => true").await.len(), 1);
    s[0].run(
        "BEGIN; SELECT queen.seek('q', 'g', partition => 'Default', to_timestamp => 'infinity', allow_skip => true)",
    )
    .await;
    assert_eq!(s[1].one(&call(Duration::ZERO)).await, "f");
    s[0].run("ROLLBACK").await;
    assert_eq!(s[1].one(&call(LONG_TIMEOUT)).await, "t");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_check_does_not_take_the_time_to_look_again_for_a_message() {
    let s = sessions(3).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].run(r#"SELECT queen.configure('r', '{"rateLimit": 1, "ratePeriodSeconds": 3600}')"#).await;
    for queue in ["q", "r"] {
        s[0].append(queue, "Default", &["a", "b"]).await;
        assert_eq!(s[0].pop(&format!("'{queue}', 'g', auto_ack => true, subscription_mode => 'all'")).await.len(), 1);
    }
    // The seek is in the way in the first queue, and the lock stops the check at the second one.
    s[0].run("BEGIN; SELECT queen.seek('q', 'g', partition => 'Default', to_timestamp => '-infinity')").await;
    s[2].run("BEGIN; LOCK TABLE queen.rate_window").await;
    let (waiter, is_stopped) = s[1].start_and_watch(&s[2], "CALL queen.wait_any('{q,r}', 'g', 1000)").await;
    assert!(is_stopped);
    s[2].run("SELECT pg_sleep(1.1); COMMIT").await;
    assert_eq!(waiter.result().await, vec![vec![Some("{}".to_owned())]]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn partition_that_becomes_parallel_is_ready_when_its_ordered_lease_has_ended() {
    let s = sessions(2).await;
    s[0].append("q", "x", &["a", "b"]).await;
    s[1].run("BEGIN").await;
    let lease = s[1].one("SELECT lease_id FROM queen.pop('q', 'g')").await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    let is_ready_after_pop = async || {
        assert_eq!(s[0].pop("'q', 'g'").await.len(), 0);
        s[0].one(&call(Duration::ZERO)).await
    };
    assert_eq!(is_ready_after_pop().await, "f", "the ordered pop is not committed");
    s[1].run("COMMIT").await;
    assert_eq!(is_ready_after_pop().await, "f", "the lease has not ended");
    s[1].run(&format!("SELECT queen.nack('{lease}', 'a', delay => '1 hour')")).await;
    assert_eq!(s[0].one(&call(Duration::ZERO)).await, "t");
    assert_eq!(s[0].pop("'q', 'g'").await[0].transaction_id, "b");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_leaves_an_event_wakes_the_process_that_knows_its_type() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions_in(&cluster, 3).await;
    let pop = |name: &str| {
        format!(r#"SELECT count(*) FROM queen.pop_events('q', 'g', '{{"handlers": [{{"types": ["{name}"]}}]}}')"#)
    };
    s[0].run(r#"SELECT queen.configure('q', '{}')"#).await;
    assert_eq!((s[0].number(&pop("old")).await, s[1].number(&pop("new")).await), (0, 0));
    let mut waiting = Vec::new();
    for session in &s[1..] {
        waiting.push((session.start(&call(LONG_TIMEOUT)), Frozen::asleep(&s[0], session.pid).await));
    }
    let woken = || waiting.iter().filter(|(_, frozen)| frozen.is_woken()).count();
    s[0].run(r#"SELECT queen.push('q', '{"type": "new"}')"#).await;
    assert_eq!(woken(), 1);
    s[0].run(r#"SELECT queen.report_worker('canary', 'g', '{q}', '{"jobTypes": ["new"]}')"#).await;
    assert_eq!(s[0].number(&pop("old")).await, 0);
    assert_eq!(woken(), 2);
    for (waiter, frozen) in waiting {
        drop(frozen);
        waiter.result().await;
    }
    assert_eq!(s[1].number(&pop("new")).await, 1);
}
