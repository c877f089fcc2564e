//! The first pop of a group while others push, and many consumers at the same time. Each group gets every message once.

use crate::many_producers::Random;
use queen_tests::session::{Session, batch};
use queen_tests::shared_cluster;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

/// Subscribes a new group in the pop's own transaction. With the mode `all`, a background worker would subscribe the group.
const FROM_BEGINNING: &str = "subscription_from => '2000-01-01'";

/// Opens `n` sessions in a new database.
pub async fn sessions(n: usize) -> Vec<Session> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..n {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '20s'").await;
        sessions.push(session);
    }
    sessions
}

/// Pops and completes all messages that the group can get, and returns their transaction ids.
pub async fn drain(session: &Session, queue: &str, group: &str) -> Vec<String> {
    let mut found = Vec::new();
    loop {
        let got = session.pop(&format!("'{queue}', '{group}', 10, max_partitions => 0, auto_ack => true")).await;
        if got.is_empty() {
            return found;
        }
        found.extend(got.into_iter().map(|m| m.transaction_id));
    }
}

/// Runs a group's first pop and the first push to a partition in two transactions that overlap in every order.
async fn first_pop_during_first_push(mode: &str) {
    let s = sessions(3).await;
    let mut n = 0;
    for pop_begins in [true, false] {
        for pop_ends_first in [true, false] {
            for (pop_end, push_end) in
                [("COMMIT", "COMMIT"), ("COMMIT", "ROLLBACK"), ("ROLLBACK", "COMMIT"), ("ROLLBACK", "ROLLBACK")]
            {
                n += 1;
                let queue = format!("q{n}");
                s[0].append(&queue, "old", &["before"]).await;
                // With the mode `all`, this transaction takes the message of the old partition. The new partition is
                // left.
                let pop = format!(
                    "BEGIN; SELECT transaction_id FROM queen.pop('{queue}', 'g', 10, max_partitions => 0, auto_ack => true,
                                                              subscription_mode => '{mode}')"
                );
                let push = format!("BEGIN; SELECT queen.push_batch({})", batch(&queue, "new", &["first"]));
                let mut popped = Vec::new();
                if !pop_begins {
                    s[2].run(&push).await;
                }
                popped.extend(s[1].rows(&pop).await);
                if pop_begins {
                    s[2].run(&push).await;
                }
                if pop_ends_first {
                    s[1].run(pop_end).await;
                    s[2].run(push_end).await;
                } else {
                    s[2].run(push_end).await;
                    s[1].run(pop_end).await;
                }
                let story = format!(
                    "{mode}: pop ({pop_end}) beside push ({push_end}); {} begins, {} ends first",
                    if pop_begins { "pop" } else { "push" },
                    if pop_ends_first { "pop" } else { "push" },
                );
                let mut expected: Vec<&str> = Vec::new();
                // The group does not get messages from before its subscription, or from a committed pop, again.
                let popped = popped.len();
                assert_eq!(popped, usize::from(mode == "all"), "{story}");
                if mode == "all" && pop_end == "ROLLBACK" {
                    expected.push("before");
                }
                if push_end == "COMMIT" {
                    expected.push("first");
                }
                if pop_end == "ROLLBACK" {
                    // The subscription was rolled back, too, so the next pop is the group's first one.
                    let got = s[0]
                        .pop(&format!(
                            "'{queue}', 'g', 10, max_partitions => 0, auto_ack => true, subscription_mode => '{mode}'"
                        ))
                        .await;
                    let mut ids: Vec<String> = got.into_iter().map(|m| m.transaction_id).collect();
                    ids.sort();
                    let expected = if mode == "all" { expected } else { vec![] };
                    assert_eq!(ids, expected, "{story}");
                } else if mode == "new" && !pop_begins {
                    // The message was pushed before the subscription and committed afterwards, so the group may get it
                    // or not.
                    let found = drain(&s[0], &queue, "g").await;
                    assert!(found.len() <= expected.len(), "{story}: {found:?}");
                } else {
                    assert_eq!(drain(&s[0], &queue, "g").await, expected, "{story}");
                }
                s[0].append(&queue, "new", &["next"]).await;
                assert_eq!(drain(&s[0], &queue, "g").await, ["next"], "{story}: the next message");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_pop_with_mode_all_misses_no_concurrent_first_push() {
    first_pop_during_first_push("all").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_pop_with_mode_new_misses_no_later_push() {
    first_pop_during_first_push("new").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_pop_misses_no_concurrent_push_to_an_old_partition() {
    let s = sessions(3).await;
    for (n, mode) in ["all", "new"].into_iter().enumerate() {
        let queue = format!("q{n}");
        s[0].append(&queue, "p", &["before"]).await;
        s[1].run(&format!(
            "BEGIN; SELECT queen.pop('{queue}', 'g', 10, auto_ack => true, subscription_mode => '{mode}')"
        ))
        .await;
        s[2].run(&format!("BEGIN; SELECT queen.push_batch({})", batch(&queue, "p", &["beside"]))).await;
        s[1].run("COMMIT").await;
        assert_eq!(drain(&s[0], &queue, "g").await.len(), 0, "{mode}: the push is not committed");
        s[2].run("COMMIT").await;
        assert_eq!(drain(&s[0], &queue, "g").await, ["beside"], "{mode}");
    }
}

/// The seek sees only committed partitions. The group must still find one that another transaction is creating.
#[tokio::test(flavor = "multi_thread")]
async fn seek_that_creates_a_group_misses_no_concurrent_first_push() {
    let s = sessions(3).await;
    s[0].append("q", "old", &["before"]).await;
    s[2].run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "new", &["first"]))).await;
    assert_eq!(s[1].number("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await, 1);
    assert_eq!(drain(&s[0], "q", "g").await, ["before"]);
    s[2].run("COMMIT").await;
    assert_eq!(drain(&s[0], "q", "g").await, ["first"]);
    s[0].append("q", "new", &["next"]).await;
    assert_eq!(drain(&s[0], "q", "g").await, ["next"]);
}

/// Pushes write delivery hints also for a group whose registration is not committed yet. Maintenance must not take them
/// for leftovers of a registration that was rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn maintenance_keeps_the_hints_of_an_uncommitted_registration() {
    let s = sessions(3).await;
    s[0].append("q", "p", &["before"]).await;
    s[1].run("BEGIN").await;
    let got = s[1].pop("'q', 'g', 10, auto_ack => true, subscription_mode => 'all'").await;
    assert_eq!(got.len(), 1);
    s[0].append("q", "p", &["first"]).await;
    s[0].append("q", "new", &["second"]).await;
    assert_eq!(s[2].number("SELECT (queen.maintain()->>'orphansRemoved')::int").await, 0);
    s[1].run("COMMIT").await;
    assert_eq!(drain(&s[0], "q", "g").await, ["first", "second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_removes_the_hints_of_a_rolled_back_registration() {
    let s = sessions(2).await;
    s[0].append("q", "p", &["before"]).await;
    s[1].run(&format!("BEGIN; SELECT queen.pop('q', 'g', 10, auto_ack => true, {FROM_BEGINNING})")).await;
    s[0].append("q", "p", &["first"]).await;
    s[1].run("ROLLBACK").await;
    assert_eq!(s[0].number("SELECT (queen.maintain()->>'orphansRemoved')::int").await, 1);
    assert_eq!(s[0].number("SELECT count(*) FROM queen.ready").await, 0);
}

/// What a consumer completes of the messages that it has popped.
enum Completed {
    All,
    FirstOfEachPartition,
    Nothing,
}

/// Producers and the consumers of three groups use random partitions and calls.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_producers_and_consumers_deliver_every_message_once_per_group() {
    const PARTITIONS: u64 = 12;
    const PRODUCERS: u64 = 3;
    const EACH: usize = 400;
    const GROUPS: [&str; 3] = ["a", "b", "late"];
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let first = Session::open(cluster, &db).await;
    for group in &GROUPS[..2] {
        first.pop(&format!("'q', '{group}', subscription_mode => 'all'")).await;
    }
    let done = Arc::new(AtomicBool::new(false));
    let pushed = Arc::new(AtomicUsize::new(0));

    let mut consumers = Vec::new();
    for (n, group) in GROUPS.into_iter().cycle().take(6).enumerate() {
        let session = Session::open(cluster, &db).await;
        let (done, pushed) = (done.clone(), pushed.clone());
        consumers.push((
            group,
            tokio::spawn(async move {
                let mut random = Random(n as u64 + 100);
                let mut completed: Vec<(String, i64, String)> = Vec::new();
                while group == "late" && pushed.load(SeqCst) < EACH {
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
                loop {
                    let producers_are_done = done.load(SeqCst);
                    let rolls_back = random.below(8) == 0;
                    if rolls_back {
                        session.run("BEGIN").await;
                    }
                    let style = random.below(5);
                    let got = session
                        .pop(&format!(
                            "'q', '{group}', {}, max_partitions => {}, auto_ack => {}, \
                             subscription_mode => 'all', lease_seconds => 3600",
                            1 + random.below(20),
                            random.below(4),
                            style == 0,
                        ))
                        .await;
                    let lease = got.first().and_then(|m| m.lease.clone());
                    let mut result = Completed::All;
                    match (&lease, style) {
                        (None, _) => {}
                        (Some(lease), 1) => {
                            session.run(&format!("SELECT queen.release('{lease}')")).await;
                            result = Completed::Nothing;
                        }
                        (Some(lease), 2) => {
                            let mut firsts: HashMap<&str, &str> = HashMap::new();
                            for m in &got {
                                firsts.entry(&m.partition_id).or_insert(&m.transaction_id);
                            }
                            for (partition, id) in firsts {
                                let ack = format!("'{partition}', '{id}', 'completed', '{group}', '{lease}'");
                                session.run(&format!("SELECT queen.ack({ack})")).await;
                            }
                            session.run(&format!("SELECT queen.release('{lease}')")).await;
                            result = Completed::FirstOfEachPartition;
                        }
                        (Some(lease), _) => session.run(&format!("SELECT queen.ack_lease('{lease}')")).await,
                    }
                    if rolls_back {
                        session.run("ROLLBACK").await;
                        continue;
                    }
                    if got.is_empty() && producers_are_done {
                        return completed;
                    }
                    let messages = got.into_iter().map(|m| (m.partition, m.offset, m.transaction_id));
                    match result {
                        Completed::All => completed.extend(messages),
                        Completed::FirstOfEachPartition => {
                            let mut seen = HashSet::new();
                            completed.extend(messages.filter(|(partition, ..)| seen.insert(partition.clone())));
                        }
                        Completed::Nothing => {}
                    }
                }
            }),
        ));
    }

    let mut producers = Vec::new();
    for n in 0..PRODUCERS {
        let session = Session::open(cluster, &db).await;
        let pushed = pushed.clone();
        producers.push(tokio::spawn(async move {
            let mut random = Random(n);
            for i in 0..EACH {
                let (one, two) = (random.below(PARTITIONS), random.below(PARTITIONS));
                let id = format!("{n}-{i}");
                let deferred = format!(
                    "SELECT queen.push('q', '0', 'p{one}', '{id}a'); SELECT queen.push('q', '0', 'p{two}', '{id}b')"
                );
                match random.below(4) {
                    0 => session.run(&format!("BEGIN; {deferred}; ROLLBACK; BEGIN; {deferred}; COMMIT")).await,
                    1 => {
                        session.append("q", &format!("p{one}"), &[&format!("{id}a")]).await;
                        session.append("q", &format!("p{two}"), &[&format!("{id}b")]).await;
                    }
                    _ => session.run(&format!("BEGIN; {deferred}; COMMIT")).await,
                }
                pushed.fetch_add(1, SeqCst);
            }
        }));
    }
    for producer in producers {
        producer.await.expect("a producer");
    }
    done.store(true, SeqCst);

    let mut completed: HashMap<&str, Vec<(String, i64, String)>> = HashMap::new();
    for (group, consumer) in consumers {
        completed.entry(group).or_default().extend(consumer.await.expect("a consumer"));
    }
    let mut expected: Vec<(String, i64, String)> = Vec::new();
    for (partition, ids) in first.stored_ids("q").await {
        for (offset, id) in ids.into_iter().enumerate() {
            expected.push((partition.clone(), offset as i64, id));
        }
    }
    expected.sort();
    assert_eq!(expected.len(), PRODUCERS as usize * EACH * 2);
    for group in GROUPS {
        // Consumers may have released messages shortly before they stopped.
        let mut all = completed.remove(group).unwrap_or_default();
        loop {
            let got = first.pop(&format!("'q', '{group}', 100, max_partitions => 0, auto_ack => true")).await;
            if got.is_empty() {
                break;
            }
            all.extend(got.into_iter().map(|m| (m.partition, m.offset, m.transaction_id)));
        }
        all.sort();
        assert_eq!(all.len(), expected.len(), "group {group}");
        assert!(all == expected, "group {group}: some messages were delivered twice, and others not at all");
    }
    assert_eq!(first.rows("SELECT * FROM queen.verify()").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_first_pop_of_a_group_does_not_block_other_pops() {
    for end in ["COMMIT", "ROLLBACK"] {
        let s = sessions(3).await;
        s[2].run("SET queen.default_subscription_mode = 'new'").await;
        s[0].append("q", "a", &["first"]).await;
        s[0].append("q", "b", &["second"]).await;
        s[0].run(r#"SELECT queen.configure('q', '{"namespace": "n"}')"#).await;
        s[1].run("BEGIN").await;
        let taken = s[1].pop(&format!("'q', 'g', {FROM_BEGINNING}")).await;
        assert_eq!(taken.len(), 1);
        for (call, found) in [
            ("pop('q', 'g', subscription_mode => 'all')", 0),
            ("pop('q', 'g', partition => 'b', subscription_mode => 'all')", 0),
            ("pop_matching('n', consumer_group => 'g', subscription_mode => 'all')", 0),
            ("pop('q', 'other', subscription_mode => 'all')", 1),
            ("pop('q', 'named', partition => 'a', subscription_mode => 'all')", 1),
            ("pop_matching('n', consumer_group => 'matching', subscription_mode => 'all')", 1),
        ] {
            let (popped, waits) = s[2].start_and_watch(&s[0], &format!("SELECT * FROM queen.{call}")).await;
            assert!(!waits, "{call} waits");
            assert_eq!(popped.result().await.len(), found, "{call}");
        }
        s[1].run(end).await;
        let left = drain(&s[2], "q", "g").await;
        // After a rollback, this is the group's first pop, so the group starts at the end.
        assert_eq!(left.len(), usize::from(end == "COMMIT"), "{end}: {left:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_first_pop_of_a_queue_does_not_block_other_pops() {
    let s = sessions(3).await;
    s[1].run("BEGIN; SELECT queen.pop('q', 'g')").await;
    for group in ["g", "other"] {
        let (popped, waits) = s[2].start_and_watch(&s[0], &format!("SELECT * FROM queen.pop('q', '{group}')")).await;
        assert!(!waits, "{group} waits");
        assert_eq!(popped.result().await.len(), 0);
    }
    s[1].run("COMMIT").await;
    s[0].append("q", "p", &["first"]).await;
    assert_eq!(drain(&s[2], "q", "g").await, ["first"]);
}

/// If several workers start together, one makes the group's first pop. The others find nothing and wait. The end of the
/// first pop's transaction must wake them, whether it commits or rolls back.
#[tokio::test(flavor = "multi_thread")]
async fn wait_returns_when_the_transaction_of_the_groups_first_pop_ends() {
    for end in ["COMMIT", "ROLLBACK"] {
        let s = sessions(3).await;
        s[0].append("q", "a", &["first"]).await;
        s[0].append("q", "b", &["second"]).await;
        s[1].run(&format!("BEGIN; SELECT queen.pop('q', 'g', {FROM_BEGINNING})")).await;
        assert_eq!(s[2].one("CALL queen.wait('q', 'g', 200)").await, "f", "a pop would find nothing");
        assert_eq!(s[2].one(r#"SELECT queen.due_json('[["q", "g"], ["q", "g", "b"]]')"#).await, "[null,null]");
        let waiter = s[2].start("CALL queen.wait('q', 'g', 15000)");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        assert!(!waiter.is_finished());
        s[1].run(end).await;
        assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]], "{end}");
        assert_eq!(s[2].pop("'q', 'g', subscription_mode => 'all'").await.len(), 1, "{end}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_that_start_together_in_a_new_group_get_each_message_once() {
    const MESSAGES: usize = 60;
    let s = sessions(11).await;
    for n in 0..MESSAGES {
        s[0].append("q", &format!("p{}", n % 12), &[&format!("m{n}")]).await;
    }
    let done = Arc::new(AtomicUsize::new(0));
    let workers: Vec<_> = s[1..]
        .iter()
        .map(|session| {
            let (session, done) = (session.clone(), done.clone());
            tokio::spawn(async move {
                let mut found = Vec::new();
                while done.load(SeqCst) < MESSAGES {
                    session.run("BEGIN").await;
                    let got = session.pop("'q', 'g', 2, subscription_mode => 'all'").await;
                    if let Some(lease) = got.first().and_then(|m| m.lease.clone()) {
                        session.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
                    }
                    session.run("COMMIT").await;
                    done.fetch_add(got.len(), SeqCst);
                    if got.is_empty() {
                        session.run("CALL queen.wait('q', 'g', 500)").await;
                    }
                    found.extend(got.into_iter().map(|m| m.transaction_id));
                }
                found
            })
        })
        .collect();
    let mut found = Vec::new();
    for worker in workers {
        found.extend(worker.await.expect("a worker"));
    }
    found.sort();
    let mut expected: Vec<String> = (0..MESSAGES).map(|n| format!("m{n}")).collect();
    expected.sort();
    assert_eq!(found, expected);
}

/// Returns a call of `push_batch` with these queues, partitions and transaction ids.
fn push_batch(items: &[(&str, &str, &str)]) -> String {
    let items: Vec<_> = items
        .iter()
        .map(|(queue, partition, id)| {
            serde_json::json!({"queue": queue, "partition": partition, "payload": "secret", "transactionId": id})
        })
        .collect();
    format!("SELECT queen.push_batch('{}')", serde_json::Value::Array(items))
}

/// A batch for two partitions waits for the second one. A group that registers meanwhile must get the messages that are
/// stored afterwards.
async fn register_while_a_batch_waits(held: &str) {
    let s = sessions(4).await;
    let [holder, waiter, consumer, observer] = s.as_slice() else { panic!("four sessions") };
    observer.append("q", "a", &["a0"]).await;
    observer.append("q", "b", &["b0"]).await;
    holder.run(&format!("BEGIN; {}", push_batch(&[("q", "b", held)]))).await;
    let both = push_batch(&[("q", "a", "a1"), ("q", "b", "b2")]);
    let (pushed, waits) = waiter.start_and_watch(observer, &both).await;
    assert!(waits, "the batch waits for partition b");
    let first = consumer.pop("'q', 'g', 10, max_partitions => 0, subscription_mode => 'new'").await;
    assert_eq!(first, []);
    holder.run("COMMIT").await;
    pushed.result().await;
    // a1 and b1 were pushed before the group registered and committed afterwards, so it may get them or not.
    let mut found = drain(consumer, "q", "g").await;
    found.retain(|id| id != "a1" && id != "b1");
    assert_eq!(found, ["b2"]);
    for (partition, id) in [("b", "b3"), ("a", "a2")] {
        observer.append("q", partition, &[id]).await;
        assert_eq!(drain(consumer, "q", "g").await, [id], "the next message");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_group_gets_messages_of_a_batch_that_waits_for_an_append() {
    register_while_a_batch_waits("b1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_group_gets_messages_of_a_batch_that_waits_for_a_duplicate() {
    register_while_a_batch_waits("b0").await;
}

#[queen_tests::on_both_engines]
async fn reports_show_a_group_once_while_it_is_dropped_and_created_again() {
    let (cluster, pop) = (shared_cluster(), "queen.pop('q', 'g', auto_ack => true, subscription_mode => 'all')");
    let database = cluster.database_with_stopped_clock();
    let (operator, viewer) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    operator.run("SELECT queen.push('q', '1')").await;
    operator.run(&format!("SELECT {pop}")).await;
    operator.run("BEGIN; SELECT queen.drop_consumer_group('g', 'q', true); SELECT queen.seek('q', 'g', to_timestamp => 'infinity')").await;
    for report in
        ["queen.partition p, queen.message_outcomes(p.partition_id, 0)", "queen.depths()", "queen.group_lag('q')"]
    {
        let rows = viewer.number(&format!("SELECT count(*) FROM {report} WHERE consumer_group = 'g'")).await;
        assert_eq!(rows, 1, "{report}");
    }
}
