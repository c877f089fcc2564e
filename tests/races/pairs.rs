//! Tests every pair of calls. One session makes the first call in a transaction that stays open, and another one makes
//! the second call. Then the first transaction commits or rolls back. Both calls must succeed, and no message may be
//! lost or hidden from a group. `pairs.out` lists which calls wait for which transactions.

use queen_tests::compare::expect_file;
use queen_tests::session::{Session, describe, sqlstate};
use queen_tests::shared_cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The name and the SQL of each call. `{session}` is the session's letter, so that both sessions push different ids.
const CALLS: &[(&str, &str)] = &[
    ("push", "SELECT queen.push('{q}', '0', 'main', '{session} push')"),
    (
        "push_batch",
        r#"SELECT queen.push_batch('[{"queue": "{q}", "partition": "other", "payload": 0, "transactionId": "{session} batch"},
                                     {"queue": "{q}", "partition": "main", "payload": 0, "transactionId": "{session} batch"}]')"#,
    ),
    ("flush", "SELECT queen.push('{q}', '0', 'main', '{session} flush'); SELECT queen.flush()"),
    ("pop named", "SELECT queen.pop('{q}', 'g', 5, 'other')"),
    ("pop any", "SELECT queen.pop('{q}', 'g', 5)"),
    ("ack", "SELECT queen.ack('{main}', 'm0', 'completed', 'g', '{lease}')"),
    (
        "ack_batch",
        r#"SELECT queen.ack_batch('[{"transactionId": "m0", "partitionId": "{main}", "leaseId": "{lease}"},
                                    {"transactionId": "m1", "partitionId": "{main}", "leaseId": "{lease}"}]', 'g')"#,
    ),
    ("ack_lease", "SELECT queen.ack_lease('{lease}')"),
    ("nack", "SELECT queen.nack('{lease}', 'm0', 'no')"),
    ("release", "SELECT queen.release('{lease}')"),
    ("renew_lease", "SELECT queen.renew_lease('{lease}', 7200)"),
    ("seek", "SELECT queen.seek('{q}', 'g', to_timestamp => '-infinity')"),
    ("maintain", "SELECT queen.maintain()"),
    ("drop_queue", "SELECT queen.drop_queue('{q}')"),
    ("dlq_move_v1", "SELECT queen.dlq_move_v1('{dead}')"),
    ("pause_group", "SELECT queen.pause_group('{q}', 'g', '{session}')"),
    ("resume_group", "SELECT queen.pause_group('{q}', 'g', '{session}'); SELECT queen.resume_group('{q}', 'g')"),
    ("configure", r#"SELECT queen.configure('{q}', '{"retryLimit": 5}')"#),
    (
        "transaction",
        r#"SELECT queen.transaction('[{"type": "push", "queue": "{q}", "partition": "main", "payload": 0, "transactionId": "{session} transaction"},
                                      {"type": "ack", "transactionId": "m0", "partitionId": "{main}", "leaseId": "{lease}", "consumerGroup": "g"}]')"#,
    ),
    ("ack and push", "SELECT queen.ack_lease('{lease}'); SELECT queen.push('{q}', '0', 'main', '{session} result')"),
    (
        "pop, ack and push",
        "DO $$ DECLARE m queen.message; BEGIN
             FOR m IN SELECT * FROM queen.pop('{q}', 'g') LOOP
                 PERFORM queen.ack_lease(m.lease_id);
                 PERFORM queen.push('{q}', '0', 'main', '{session} answer');
             END LOOP;
         END $$",
    ),
];

/// Creates a queue with a leased batch, a pending message, a dead letter, and a group `h` that has completed all
/// messages. Returns the placeholders of the calls with their values.
async fn set_up(s: &Session, q: &str) -> Vec<(&'static str, String)> {
    s.run(&format!(
        r#"SELECT queen.configure('{q}', '{{"maxWaitTimeSeconds": 3600, "retryBackoff": "none", "replayTo": "all"}}')"#
    ))
    .await;
    for group in ["g", "h"] {
        s.run(&format!("SELECT queen.pop('{q}', '{group}', subscription_mode => 'all')")).await;
    }
    s.append(q, "dead", &["d0"]).await;
    let got = s.pop(&format!("'{q}', 'g'")).await;
    s.run(&format!("SELECT queen.nack('{}', 'd0', 'no', 'dlq')", got[0].lease.as_deref().expect("a lease"))).await;
    // Old enough for maintain() to remove it.
    s.run(&format!(
        "UPDATE queen.segment SET created_at = created_at - interval '2 hours'
          WHERE pid = (SELECT p.pid FROM queen.partition p JOIN queen.queue q USING (qid) WHERE q.name = '{q}')"
    ))
    .await;
    s.append(q, "main", &["m0", "m1", "m2"]).await;
    let got = s.pop(&format!("'{q}', 'g', 2, lease_seconds => 3600")).await;
    assert_eq!(got.len(), 2);
    s.append(q, "other", &["o0"]).await;
    s.run(&format!("SELECT queen.pop('{q}', 'h', 100, max_partitions => 0, auto_ack => true)")).await;
    vec![
        ("{q}", q.to_owned()),
        ("{main}", got[0].partition_id.clone()),
        ("{lease}", got[0].lease.clone().expect("a lease")),
        ("{dead}", s.one(&format!("SELECT id FROM queen.dlq('{q}')")).await),
    ]
}

fn fill(sql: &str, values: &[(&str, String)], session: &str) -> String {
    let sql = sql.replace("{session}", session);
    values.iter().fold(sql, |sql, (name, value)| sql.replace(name, value))
}

/// Returns the messages that a call pushes in this session.
fn pushed(name: &str, session: &str) -> Vec<String> {
    let ids: &[(&str, &str)] = match name {
        "push" => &[("main", "push")],
        "push_batch" => &[("main", "batch"), ("other", "batch")],
        "flush" => &[("main", "flush")],
        "transaction" => &[("main", "transaction")],
        "ack and push" => &[("main", "result")],
        "pop, ack and push" => &[("main", "answer")],
        _ => &[],
    };
    ids.iter().map(|(partition, id)| format!("{partition}: {session} {id}")).collect()
}

/// Releases the group's leases, and returns all messages that it gets from pops of any partition.
async fn drain(s: &Session, q: &str, group: &str) -> BTreeSet<String> {
    s.run(&format!(
        "SELECT queen.release(c.lease_id) FROM queen.cursor c JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid)
          WHERE q.name = '{q}' AND s.name = '{group}' AND c.lease_id IS NOT NULL"
    ))
    .await;
    let mut found = BTreeSet::new();
    loop {
        let got = s
            .pop(&format!("'{q}', '{group}', 100, max_partitions => 0, auto_ack => true, subscription_mode => 'all'"))
            .await;
        if got.is_empty() {
            return found;
        }
        for m in got {
            let name = format!("{}: {}", m.partition, m.transaction_id);
            assert!(found.insert(name.clone()), "{group} got {name} twice");
        }
    }
}

/// Returns the stored messages that the group has not completed, according to its cursors.
async fn pending(s: &Session, q: &str, group: &str) -> BTreeSet<String> {
    let rows = s
        .rows(&format!(
            "SELECT m.partition || ': ' || m.transaction_id FROM queen.messages('{q}', max_rows => 1000) m
               JOIN queen.partition p USING (partition_id)
               LEFT JOIN queen.subscription s ON s.qid = p.qid AND s.name = '{group}'
              WHERE m.\"offset\" > coalesce((SELECT c.committed FROM queen.cursor c WHERE c.gid = s.gid AND c.pid = p.pid
                                            ORDER BY seq DESC LIMIT 1), -1)"
        ))
        .await;
    rows.into_iter().flatten().flatten().collect()
}

/// Tests one pair, and returns whether the second call waited for the first transaction.
async fn test_pair(
    s: &[Session],
    n: usize,
    first: (&str, &str),
    second: (&str, &str),
    end: &str,
) -> Result<bool, String> {
    let [a, b, observer] = s else { panic!("three sessions") };
    let q = format!("q{n}");
    let values = set_up(observer, &q).await;
    let story = format!("{} in an open transaction, {} beside it, then {end}", first.0, second.0);
    a.run("BEGIN").await;
    a.run(&fill(first.1, &values, "A")).await;
    let (started, waits) = b.start_and_watch(observer, &fill(second.1, &values, "B")).await;
    let ended = a.try_rows(end).await;
    let dropped = first.0 == "drop_queue" || second.0 == "drop_queue";
    for outcome in [ended, started.try_result().await] {
        if let Err(e) = &outcome {
            // A call may fail only because the other one has dropped its queue.
            if !(dropped && sqlstate(e).starts_with("QN")) {
                return Err(format!("{story}: {}", describe(e)));
            }
        } else if format!("{outcome:?}").contains("db_error") {
            // `queen.transaction` reports a deadlock in its result.
            return Err(format!("{story}: {outcome:?}"));
        }
    }

    let stored: BTreeSet<String> = observer
        .rows(&format!("SELECT partition || ': ' || transaction_id FROM queen.messages('{q}', max_rows => 1000)"))
        .await
        .into_iter()
        .flatten()
        .flatten()
        .collect();
    if !dropped {
        let mut expected: BTreeSet<String> =
            ["dead: d0", "main: m0", "main: m1", "main: m2", "other: o0"].map(str::to_owned).into();
        let mut optional = BTreeSet::new();
        if first.0 == "maintain" || second.0 == "maintain" {
            expected.remove("dead: d0");
            // The second call of `maintain` may have left the old message to the first one, which is rolled back.
            if first.0 == second.0 && end == "ROLLBACK" {
                optional.insert("dead: d0".to_owned());
            }
        }
        if first.0 == "maintain" && second.0 != "maintain" && end == "ROLLBACK" {
            expected.insert("dead: d0".to_owned());
        }
        for (session, call, counts) in [("A", first.0, end == "COMMIT"), ("B", second.0, true)] {
            if !counts {
                continue;
            }
            // These calls push nothing if the other one has already completed or leased their message.
            let to = if matches!(call, "transaction" | "pop, ack and push") { &mut optional } else { &mut expected };
            to.extend(pushed(call, session));
            if call == "dlq_move_v1" {
                expected.insert(format!("dead: dlq:{}", values[3].1));
            }
        }
        assert!(expected.is_subset(&stored), "{story}: stored {stored:?}");
        expected.extend(optional);
        assert!(stored.is_subset(&expected), "{story}: stored {stored:?}");
    }
    // This fails if the queue was dropped.
    _ = observer.try_rows(&format!("SELECT queen.resume_group('{q}', 'g')")).await;
    for group in ["g", "h"] {
        let wanted = pending(observer, &q, group).await;
        assert_eq!(drain(observer, &q, group).await, wanted, "{story}: group {group}");
    }
    observer.append(&q, "main", &["next"]).await;
    for group in ["g", "h"] {
        assert_eq!(drain(observer, &q, group).await.len(), 1, "{story}: group {group}, next message");
    }
    // `maintain` processes all queues, so this one must not be left for the next pair.
    observer.run(&format!("SELECT queen.drop_queue('{q}')")).await;
    Ok(waits)
}

/// Tests all pairs, and returns for each first call the second calls that waited.
async fn test_every_pair(end: &str) -> BTreeMap<&'static str, Vec<&'static str>> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut s = Vec::new();
    for _ in 0..3 {
        s.push(Session::open(cluster, &db).await);
    }
    let mut waiting: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut refused = Vec::new();
    for (n, first) in CALLS.iter().enumerate() {
        for (m, second) in CALLS.iter().enumerate() {
            match test_pair(&s, n * CALLS.len() + m, *first, *second, end).await {
                Ok(true) => waiting.entry(first.0).or_default().push(second.0),
                Ok(false) => {}
                Err(story) => refused.push(story),
            }
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    let left = s[2]
        .number("SELECT (SELECT count(*) FROM queen.segment) + (SELECT count(*) FROM queen.cursor) + (SELECT count(*) FROM queen.ready)
                      + (SELECT count(*) FROM queen.partition) + (SELECT count(*) FROM queen.transaction_id)")
        .await;
    assert_eq!(left, 0, "rows that the dropped queues left behind");
    waiting
}

#[tokio::test(flavor = "multi_thread")]
async fn pairs_of_calls_lose_no_message_if_the_first_one_commits() {
    let waiting = test_every_pair("COMMIT").await;
    let mut text = String::from(
        "The first call was made in a transaction that is still open. The calls behind it wait until that ends.\n\n",
    );
    for (first, _) in CALLS {
        let seconds = waiting.get(first).map_or_else(|| "-".to_owned(), |s| s.join(", "));
        text.push_str(&format!("{first:18} {seconds}\n"));
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("races/pairs.out");
    expect_file(&file, &text).unwrap_or_else(|e| panic!("{e}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn pairs_of_calls_lose_no_message_if_the_first_one_rolls_back() {
    test_every_pair("ROLLBACK").await;
}

/// If both calls merged their change into the same old options, the later one would undo the earlier one.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_calls_of_configure_keep_both_changes() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let (a, b) = (Session::open(cluster, &db).await, Session::open(cluster, &db).await);
    let observer = Session::open(cluster, &db).await;
    a.run("SELECT queen.configure('q')").await;
    a.run(r#"BEGIN; SELECT queen.configure('q', '{"retryLimit": 7}')"#).await;
    let (second, waits) = b.start_and_watch(&observer, r#"SELECT queen.configure('q', '{"leaseTime": 77}')"#).await;
    assert!(waits);
    a.run("COMMIT").await;
    second.result().await;
    let options = observer
        .one("SELECT concat_ws(' ', options->>'retryLimit', options->>'leaseTime') FROM queen.queues WHERE queue = 'q'")
        .await;
    assert_eq!(options, "7 77");
}

/// Such a drop would leave rows that are newer than its snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn drop_queue_with_an_old_snapshot_is_rejected_and_drops_nothing() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let (a, b) = (Session::open(cluster, &db).await, Session::open(cluster, &db).await);
    set_up(&b, "q").await;
    for isolation in ["REPEATABLE READ", "SERIALIZABLE"] {
        a.run(&format!("BEGIN ISOLATION LEVEL {isolation}; SELECT 1")).await;
        b.append("q", isolation, &["later"]).await;
        let error = a.try_rows("SELECT queen.drop_queue('q')").await.expect_err("refused");
        assert_eq!(sqlstate(&error), "22023");
        a.run("ROLLBACK").await;
    }
    assert_eq!(b.stored_ids("q").await.len(), 5);
    a.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(b.number("SELECT count(*) FROM queen.segment").await, 0);
}
