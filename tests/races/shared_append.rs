//! Small pushes that wait for the same partition are appended together by one of their sessions (shared append). Each
//! message is still stored if and only if its own transaction commits, and each push can be cancelled. The disturbed
//! producers also run where appends overlap instead.

use crate::first_contact::sessions;
use crate::many_producers::Random;
use queen_tests::frozen::Frozen;
use queen_tests::session::{Session, WAIT_TIMEOUT, batch, sqlstate};
use queen_tests::shared_cluster;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

pub const WITHOUT_OVERLAP: &str = r#"SELECT queen.configure('q', '{"overlappingPushes": "none"}')"#;
/// Lets the engine of a test choose between the two ways to append.
pub const OVERLAP_IF_PARALLEL: &str = r#"SELECT queen.configure('q', '{"overlappingPushes": "parallel"}')"#;

/// The pushes of one session whose result is known.
#[derive(Default)]
struct Outcome {
    /// Names and message ids.
    stored: Vec<(String, String)>,
    /// Names.
    cancelled: Vec<String>,
}

/// The sessions that push, and how they are disturbed.
struct DisturbedProducers {
    producers: usize,
    /// Pushes of each session. With `None`, sessions push until enough pushes were cancelled.
    each: Option<usize>,
    isolation: &'static str,
    /// The function that is called for random backends: `pg_cancel_backend` or `pg_terminate_backend`.
    disturb: &'static str,
}

/// Returns the `i`-th push of a session, whose result is its message id. Other sessions cannot append some of these
/// pushes, so that these sessions lock the partition themselves.
fn push(name: &str, i: usize) -> String {
    let push = format!("SELECT message_id FROM queen.push('q', '\"{name}\"')");
    let undone = "SELECT queen.push('q', '\"undone\"')";
    match i % 7 {
        0 => format!("BEGIN; SELECT message_id, queen.flush() FROM queen.push('q', '\"{name}\"'); COMMIT"),
        1 => format!("BEGIN; SAVEPOINT s; {undone}; ROLLBACK TO s; {push}; COMMIT"),
        2 => format!("BEGIN; SAVEPOINT s; {undone}; SELECT queen.flush(); ROLLBACK TO s; {push}; COMMIT"),
        3 => format!("BEGIN; SELECT queen.push('q', '1', 'other'); {push}; COMMIT"),
        5 => format!("BEGIN; SAVEPOINT s; {push}; RELEASE s; COMMIT"),
        _ => push,
    }
}

/// Pushes to one partition from many sessions, disturbs them, and checks that exactly the successful pushes are stored.
async fn push_while_disturbed(producers: DisturbedProducers) {
    let DisturbedProducers { producers: count, each, isolation, disturb } = producers;
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let admin = Session::open(cluster, &db).await;
    admin.run(OVERLAP_IF_PARALLEL).await;
    let overlaps = queen_tests::by_engine(false, true);
    admin.append("q", "Default", &["first"]).await;
    admin.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    let stop = Arc::new(AtomicBool::new(false));
    let (hits, successes) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let mut producers = Vec::new();
    for n in 0..count {
        let (db, stop, hits, successes) = (db.clone(), stop.clone(), hits.clone(), successes.clone());
        producers.push(tokio::spawn(async move {
            let mut outcome = Outcome::default();
            let mut numbers = 0..each.unwrap_or(usize::MAX);
            'connect: loop {
                let session = Session::open(cluster, &db).await;
                let setting = format!("SET default_transaction_isolation = '{isolation}'");
                if session.try_rows(&setting).await.is_err() {
                    continue;
                }
                for i in numbers.by_ref() {
                    if stop.load(SeqCst) {
                        break;
                    }
                    let name = format!("{n}-{i}");
                    match session.try_rows(&push(&name, i)).await {
                        Ok(rows) => {
                            outcome.stored.push((name, rows[0][0].clone().expect("a message id")));
                            successes.fetch_add(1, SeqCst);
                        }
                        Err(e) if sqlstate(&e) == "57014" => {
                            outcome.cancelled.push(name);
                            hits.fetch_add(1, SeqCst);
                            let _ = session.try_rows("ROLLBACK").await;
                        }
                        Err(_) => continue 'connect,
                    }
                }
                return outcome;
            }
        }));
    }
    let mut random = Random(7);
    // A burst is short, and most pushes end before they are cancelled, so cancel several at once.
    let at_once = if each.is_some() { 6 } else { 1 };
    for round in 0.. {
        let over = match each {
            Some(_) => producers.iter().all(|p| p.is_finished()),
            // Continue until enough pushes were stored and cancelled, which depends on the speed of the machine.
            None if successes.load(SeqCst) <= 500 && round < 40_000 => false,
            None => round >= 400 && (disturb != "pg_cancel_backend" || hits.load(SeqCst) > 20 || round >= 4000),
        };
        if over {
            break;
        }
        let victim = format!(
            "SELECT {disturb}(pid) FROM pg_stat_activity
              WHERE datname = '{db}' AND query LIKE '%queen.push%' AND state = 'active' AND pid <> pg_backend_pid()
              ORDER BY md5(pid::text || '{}') LIMIT {at_once}",
            random.below(1000)
        );
        admin.run(&victim).await;
        tokio::time::sleep(Duration::from_micros(random.below(3000))).await;
    }
    stop.store(true, SeqCst);
    let (mut stored, mut cancelled) = (Vec::new(), Vec::new());
    for producer in producers {
        let outcome = producer.await.expect("a producer");
        stored.extend(outcome.stored);
        cancelled.extend(outcome.cancelled);
    }
    let rows = admin
        .rows("SELECT payload #>> '{}', message_id FROM queen.messages('q', 'Default', max_rows => 1000000)")
        .await;
    let messages: HashMap<String, String> =
        rows.iter().map(|row| (row[0].clone().expect("a payload"), row[1].clone().expect("a message id"))).collect();
    assert_eq!(messages.len(), rows.len(), "a message is stored twice");
    assert_eq!(messages.values().collect::<HashSet<_>>().len(), rows.len(), "an id is stored twice");
    assert_eq!(admin.stored_ids("q").await["Default"].len(), rows.len(), "a message is missing");
    for (name, id) in &stored {
        assert_eq!(messages.get(name), Some(id), "the push of {name} succeeded");
    }
    for name in &cancelled {
        assert!(!messages.contains_key(name), "the push of {name} was cancelled, but is stored");
    }
    assert!(!messages.contains_key("undone"), "a push that was rolled back with its savepoint is stored");
    assert!(stored.len() > 500, "too few pushes: {}", stored.len());
    if disturb == "pg_cancel_backend" {
        assert!(cancelled.len() > 20, "too few cancelled pushes: {}", cancelled.len());
        // No session was terminated, so the result of every push is known.
        assert_eq!(stored.len() + 1, messages.len());
        if let Some(each) = each {
            assert_eq!(stored.len() + cancelled.len(), count * each);
        }
    }
    assert_eq!(admin.rows("SELECT * FROM queen.verify()").await.len(), 0);
    let have_met = if overlaps { "open_from IS NOT NULL" } else { "frames > 1" };
    assert!(
        admin.number(&format!("SELECT count(*) FROM queen.segment WHERE {have_met}")).await > 0,
        "no two pushes have met"
    );
    // The group gets every message.
    let pending = messages.len() as i64 - 1;
    let pop = "SELECT count(*) FROM queen.pop('q', 'g', 1000000, 'Default', auto_ack => true)";
    let mut got = admin.number(pop).await;
    // A batch ends before a hole.
    while overlaps && let more @ 1.. = admin.number(pop).await {
        got += more;
    }
    assert_eq!(got, pending);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn successful_pushes_are_stored_and_cancelled_ones_are_not() {
    push_while_disturbed(DisturbedProducers {
        producers: 6,
        each: None,
        isolation: "read committed",
        disturb: "pg_cancel_backend",
    })
    .await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn successful_serializable_pushes_are_stored_and_cancelled_ones_are_not() {
    push_while_disturbed(DisturbedProducers {
        producers: 6,
        each: None,
        isolation: "serializable",
        disturb: "pg_cancel_backend",
    })
    .await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn burst_of_pushes_to_one_partition_stores_exactly_the_successful_ones() {
    push_while_disturbed(DisturbedProducers {
        producers: 16,
        each: Some(1000),
        isolation: "read committed",
        disturb: "pg_cancel_backend",
    })
    .await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn terminated_producers_lose_no_pushes_of_others() {
    push_while_disturbed(DisturbedProducers {
        producers: 6,
        each: None,
        isolation: "read committed",
        disturb: "pg_terminate_backend",
    })
    .await;
}

/// A session that appends a message of another one must not wait for a second partition before it stores the message.
/// Otherwise the other push could not be cancelled, and PostgreSQL would not detect deadlocks between such sessions.
#[tokio::test(flavor = "multi_thread")]
async fn push_can_be_cancelled_while_the_appending_session_waits_for_another_partition() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut s = Vec::new();
    for _ in 0..5 {
        s.push(Session::open(cluster, &db).await);
    }
    let [first, second, both, single, observer] = s.as_slice() else { panic!("five sessions") };
    for partition in ["a", "b"] {
        observer.append("q", partition, &["before"]).await;
    }
    let hold =
        |partition: &str| format!("BEGIN; SELECT queen.push('q', '0', '{partition}', 'held'); SELECT queen.flush()");
    first.run(&hold("a")).await;
    second.run(&hold("b")).await;
    let push_both = "BEGIN; SELECT queen.push('q', '0', 'a'); SELECT queen.push('q', '0', 'b'); COMMIT";
    let (pushed_both, waits) = both.start_and_watch(observer, push_both).await;
    assert!(waits, "the push waits for partition a");
    let (pushed, frozen) = Frozen::offering(observer, single, "SELECT queen.push('q', '\"single\"', 'a')").await;
    first.run("COMMIT").await;
    // The other push now waits for partition b.
    observer.wait_for(&format!("SELECT {} = ANY (pg_blocking_pids({}))", second.pid, both.pid)).await;
    observer.run(&format!("SELECT pg_cancel_backend({})", single.pid)).await;
    drop(frozen);
    let outcome = tokio::time::timeout(WAIT_TIMEOUT, pushed.try_result()).await;
    assert_eq!(sqlstate(&outcome.expect("the push can be cancelled").expect_err("cancelled")), "57014");
    second.run("COMMIT").await;
    pushed_both.result().await;
    let stored = "SELECT count(*) FROM queen.messages('q', 'a') WHERE payload_text = '\"single\"'";
    assert_eq!(observer.number(stored).await, 0);
}

/// A NOTIFY can still make the commit fail, so another session must not have stored the message by then.
#[tokio::test]
async fn push_with_a_pending_notify_is_not_shared() {
    let s = sessions(2).await;
    let [holder, producer] = s.as_slice() else { panic!("two sessions") };
    producer.run(WITHOUT_OVERLAP).await;
    producer.append("q", "Default", &["first"]).await;
    holder.run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "Default", &["held"]))).await;
    producer.run("BEGIN; NOTIFY x; SELECT queen.push('q', '1')").await;
    let (commit, waits) = producer.start_and_watch(holder, "COMMIT").await;
    assert!(waits, "the push waits for the partition");
    holder.run("COMMIT").await;
    commit.result().await;
    assert_eq!(producer.stored_ids("q").await["Default"].len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn small_batches_share_a_segment_and_all_batches_stay_in_order() {
    // The number of messages and the bytes of each: within the limits of a shared append, at them, and beyond them.
    let batches = [(2, 10), (3, 10), (16, 253), (17, 10), (2, 2025)];
    let s = sessions(batches.len() + 2).await;
    s[0].run(WITHOUT_OVERLAP).await;
    s[0].append("q", "Default", &["first"]).await;
    s[1].run("BEGIN; SELECT queen.push('q', '0'), queen.flush()").await;
    let mut pushes = Vec::new();
    for (n, (session, (count, bytes))) in s[2..].iter().zip(batches).enumerate() {
        let payloads = format!("ARRAY(SELECT to_jsonb(rpad(n::text, {bytes} - 2)) FROM generate_series(1, {count}) n)");
        let push = format!("SELECT message_id FROM queen.push_many('q', {payloads})");
        if n < 3 {
            let (call, frozen) = Frozen::offering(&s[0], session, &push).await;
            pushes.push((call, Some(frozen)));
        } else {
            let (call, waits) = session.start_and_watch(&s[0], &push).await;
            assert!(waits, "the push waits for the partition");
            pushes.push((call, None));
        }
    }
    let segments_before = s[1].number("SELECT count(*) FROM queen.segment; COMMIT").await;
    // The large batches end first. The first small one that goes on then finds the offers of the others.
    for ((push, frozen), (count, bytes)) in pushes.into_iter().zip(batches).rev() {
        drop(frozen);
        let ids = push.result().await.concat();
        let stored = r#"SELECT message_id, payload FROM queen.messages('q') ORDER BY "offset""#;
        let expected: Vec<_> =
            (1..).zip(ids).map(|(n, id)| vec![id, Some(format!("\"{n:<width$}\"", width = bytes - 2))]).collect();
        assert!(s[0].rows(stored).await.windows(count).any(|rows| rows == expected), "{count} of {bytes} bytes");
    }
    assert_eq!(s[0].stored_ids("q").await["Default"].len(), 2 + batches.iter().map(|b| b.0).sum::<usize>());
    assert!(s[0].number("SELECT count(*) FROM queen.segment").await - segments_before <= 3);
    assert!(s[0].rows("SELECT * FROM queen.verify()").await.is_empty());
}

// A push cannot be cancelled once another session has taken it over, so that session must not wait for a lock any more.
#[tokio::test(flavor = "multi_thread")]
async fn no_push_is_taken_over_by_a_session_that_then_waits_for_an_index() {
    let s = sessions(5).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all", "retentionSeconds": 3600}')"#).await;
    s[0].run(WITHOUT_OVERLAP).await;
    s[0].pop("'q'").await;
    s[0].append("q", "Default", &["first"]).await;
    let indexes = "SELECT indexname FROM pg_indexes WHERE schemaname = 'queen' AND tablename <> 'partition'";
    for index in s[0].rows(indexes).await.concat().into_iter().flatten() {
        s[1].run("BEGIN; SELECT FROM queen.partition FOR UPDATE").await;
        s[2].run(&format!("BEGIN; ALTER INDEX queen.{index} SET TABLESPACE pg_default")).await;
        let pushes = [&s[3], &s[4]].map(|session| session.start("SELECT queen.push('q', '1')"));
        let both = format!("SELECT count(*) = 2 FROM pg_stat_activity WHERE pid IN ({}, {})", s[3].pid, s[4].pid);
        s[0].wait_for(&format!("{both} AND wait_event_type IN ('Extension', 'Lock')")).await;
        s[1].run("COMMIT").await;
        s[0].wait_for(&format!("{both} AND (state = 'idle' OR wait_event_type = 'Lock') -- {index}")).await;
        s[2].run("ROLLBACK").await;
        for push in pushes {
            push.result().await;
        }
    }
}
