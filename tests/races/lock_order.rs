//! All calls lock cursors in the same order, by group name and partition key, so they do not deadlock (SQLSTATE 40P01).

use crate::first_contact::{drain, sessions};
use queen_tests::session::{Session, batch, describe, quote};
use queen_tests::shared_cluster;
use queen_tests::sidecar_sql::acknowledge;
use serde_json::{Value, json};

/// Calls that lock all cursors of a lease or of a group.
const CALLS: [&str; 9] = [
    "SELECT queen.ack_batch({items}, 'g')",
    "SELECT queen.transaction({operations})",
    "SELECT queen.ack_many_json({requests})",
    "SELECT queen.ack_many_json({reversed})",
    "SELECT queen.ack_lease({lease})",
    "SELECT queen.renew_lease({lease}, 7200)",
    "SELECT queen.release({lease})",
    "SELECT queen.nack({lease}, 'unknown')",
    "SELECT queen.drop_consumer_group('g', delete_metadata => false)",
];

/// Runs each pair of calls at the same time. `key` is a column of `queen.cursor`. A lock on the cursor with the lowest
/// or highest key stops the first call, then the second.
async fn check_pairs(sessions: &[Session], calls: &[String], key: &str) {
    let [observer, holder, one, other] = sessions else { panic!("four sessions") };
    for first in calls {
        for second in calls {
            for order in ["ASC", "DESC"] {
                let lock = format!("BEGIN; SELECT 1 FROM queen.cursor ORDER BY {key} {order} LIMIT 1 FOR UPDATE");
                holder.run(&lock).await;
                // Each call is rolled back, so that all pairs start with the same rows.
                let (first_call, waits) = one.start_and_watch(observer, &format!("BEGIN; {first}; ROLLBACK")).await;
                assert!(waits, "locks no cursor: {first}");
                let (second_call, waits) = other.start_and_watch(observer, &format!("BEGIN; {second}; ROLLBACK")).await;
                assert!(waits, "locks no cursor: {second}");
                holder.run("ROLLBACK").await;
                for call in [first_call, second_call] {
                    if let Err(e) = call.try_result().await {
                        panic!("{first} beside {second}, {order}: {}", describe(&e));
                    }
                }
            }
        }
    }
}

struct LeaseOfTwoQueues {
    sessions: Vec<Session>,
    /// The placeholders of the calls with their values.
    values: Vec<(&'static str, String)>,
}

/// Leases messages of two queues. The partition of one queue has the lower key, and the group in the other.
async fn lease_two_queues() -> LeaseOfTwoQueues {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..4 {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '20s'").await;
        sessions.push(session);
    }
    sessions[0].append("ns.b", "Default", &["b1", "b2"]).await;
    sessions[0].append("ns.a", "Default", &["a1", "a2"]).await;
    let rows = sessions[0]
        .rows(
            "SELECT partition_id, transaction_id, lease_id
               FROM queen.pop_matching('ns', NULL, 'g', 9, 0, 3600, subscription_mode => 'all')",
        )
        .await;
    let column = |n: usize| rows.iter().map(|r| r[n].clone().unwrap_or_default()).collect::<Vec<_>>();
    let (mut partitions, leases) = (column(0), column(2));
    partitions.dedup();
    assert_eq!(partitions.len(), 2, "a lease over two queues");
    let acks = |extra: &str| {
        let item = |id: &String| {
            format!(r#"{{"transactionId": "unknown", "partitionId": "{id}", "leaseId": "{}"{extra}}}"#, leases[0])
        };
        format!("[{}]", partitions.iter().map(item).collect::<Vec<_>>().join(", "))
    };
    // One request per partition, so that the caller decides about their order.
    let requests = |partitions: Vec<&String>| {
        let request = |id: &&String| {
            format!(
                r#"{{"consumerGroup": "g", "acknowledgments": [{{"transactionId": "unknown", "partitionId": "{id}", "leaseId": "{}"}}]}}"#,
                leases[0]
            )
        };
        quote(&format!("[{}]", partitions.iter().map(request).collect::<Vec<_>>().join(", ")))
    };
    let values = vec![
        ("{requests}", requests(partitions.iter().collect())),
        ("{reversed}", requests(partitions.iter().rev().collect())),
        ("{items}", quote(&acks(""))),
        ("{operations}", quote(&acks(r#", "type": "ack", "consumerGroup": "g""#))),
        ("{lease}", quote(&leases[0])),
    ];
    LeaseOfTwoQueues { sessions, values }
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn calls_that_lock_cursors_of_several_queues_do_not_deadlock() {
    let LeaseOfTwoQueues { sessions, values } = lease_two_queues().await;
    let call = |sql: &str| values.iter().fold(sql.to_owned(), |sql, (name, value)| sql.replace(name, value));
    check_pairs(&sessions, &CALLS.map(call), "pid").await;
}

// `queen.transaction` sorts its groups by name, so `queen.ack_many_json` and `queen.renew_leases` must do the same.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn requests_of_several_groups_do_not_deadlock() {
    let sessions = sessions(4).await;
    let db = &sessions[0];
    db.append("q", "Default", &["a", "b"]).await;
    let (mut partition, mut leases) = (String::new(), Vec::new());
    // The older group is the later one by name.
    for group in ["h", "g"] {
        let got = db.pop(&format!("'q', '{group}', subscription_mode => 'all', lease_seconds => 3600")).await;
        partition = got[0].partition_id.clone();
        leases.extend(got[0].lease.clone());
    }
    let item = |group: &str| {
        format!(r#""transactionId": "a", "partitionId": "{partition}", "type": "ack", "consumerGroup": "{group}""#)
    };
    let requests = |groups: [&str; 2]| {
        let request = |g: &&str| format!(r#"{{"consumerGroup": "{g}", "acknowledgments": [{{{}}}]}}"#, item(g));
        let list = groups.iter().map(request).collect::<Vec<_>>().join(", ");
        format!("SELECT queen.ack_many_json('[{list}]')")
    };
    let operations = ["h", "g"].map(|g| format!("{{{}}}", item(g))).join(", ");
    let mut calls =
        vec![requests(["g", "h"]), requests(["h", "g"]), format!("SELECT queen.transaction_json('[{operations}]')")];
    calls.extend(renew_in_both_orders(leases));
    check_pairs(&sessions, &calls, "gid").await;
}

/// Returns two calls of `renew_leases`, the second one with the leases in reverse order.
fn renew_in_both_orders(mut leases: Vec<String>) -> [String; 2] {
    let renew = |leases: &[String]| format!("SELECT queen.renew_leases('{{{}}}', 7200)", leases.join(","));
    let first = renew(&leases);
    leases.reverse();
    [first, renew(&leases)]
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn renewing_several_leases_does_not_deadlock() {
    let sessions = sessions(4).await;
    let db = &sessions[0];
    db.append("ordered", "a", &["a"]).await;
    db.append("ordered", "b", &["b"]).await;
    db.run(r#"SELECT queen.configure('parallel', '{"parallel": "all"}')"#).await;
    db.append("parallel", "Default", &["c"]).await;
    let (mut items, mut leases) = (Vec::new(), Vec::new());
    for queue in ["ordered", "ordered", "parallel"] {
        let got = db.pop(&format!("'{queue}', 'g', subscription_mode => 'all', lease_seconds => 3600")).await;
        let (id, partition, lease) = (&got[0].transaction_id, &got[0].partition_id, got[0].lease.clone().unwrap());
        items.push(format!(r#"{{"transactionId": "{id}", "partitionId": "{partition}", "leaseId": "{lease}"}}"#));
        leases.push(lease);
    }
    let mut calls = vec![
        format!("SELECT queen.ack_batch('[{}]', 'g')", items.join(", ")),
        "SELECT queen.drop_consumer_group('g', 'ordered', delete_metadata => false)".to_owned(),
    ];
    calls.extend(renew_in_both_orders(leases));
    check_pairs(&sessions, &calls, "pid").await;
}

/// Leases four messages of each partition to the groups `g` and `h`, and completes the second one in `Default`. This
/// partition is parallel, and has the lowest key. Returns calls that lock the leased messages.
async fn calls_for_ordered_and_parallel_partitions(db: &Session) -> Vec<String> {
    db.run(r#"SELECT queen.configure('q', '{"parallel": "default"}')"#).await;
    let mut acks = Vec::new();
    for (partition, batches) in [("Default", &[3, 1][..]), ("ordered", &[4])] {
        db.append("q", partition, &["a", "b", "c", "d"]).await;
        for group in ["h", "g"] {
            // The later lease ends earlier.
            for batch in batches {
                let pop = format!("'q', '{group}', {batch}, '{partition}', lease_seconds => {batch} * 3600");
                for message in db.pop(&format!("{pop}, subscription_mode => 'all'")).await {
                    acks.push(json!({
                        "type": "ack", "consumerGroup": group, "transactionId": message.transaction_id,
                        "partitionId": message.partition_id, "leaseId": message.lease,
                    }));
                }
            }
        }
    }
    // Split the first lease of each group into two rows.
    db.run(&format!("SELECT queen.transaction('{}')", json!([acks.remove(5), acks.remove(1)]))).await;
    acks.reverse();
    let requests: Value =
        acks.iter().map(|ack| json!({"consumerGroup": ack["consumerGroup"], "acknowledgments": [ack]})).collect();
    let of_group: Value = acks.iter().filter(|ack| ack["consumerGroup"] == "g").cloned().collect();
    let mut one_without_lease = of_group.clone();
    one_without_lease[4]["leaseId"] = Value::Null;
    let leases: Vec<&str> = acks.iter().filter_map(|ack| ack["leaseId"].as_str()).collect();
    vec![
        format!("SELECT queen.ack_leases('{{{}}}')", leases.join(",")),
        format!("SELECT queen.ack_batch('{of_group}', 'g')"),
        format!("SELECT {}", acknowledge(one_without_lease, "g")),
        format!("SELECT queen.ack_many_json('{requests}')"),
        format!("SELECT queen.transaction('{}')", Value::from(acks)),
        "SELECT queen.seek('q', 'g', to_end => true)".to_owned(),
        "SELECT queen.drop_consumer_group('g')".to_owned(),
        "SELECT queen.drop_queue('q')".to_owned(),
    ]
}

/// Stops each call at each row that it locks, and checks that the call has not locked a later row yet.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn calls_lock_cursors_then_deliveries_then_partitions() {
    let sessions = sessions(3).await;
    let [observer, holder, caller] = sessions.as_slice() else { panic!("three sessions") };
    let calls = calls_for_ordered_and_parallel_partitions(observer).await;
    let mut locks = Vec::new();
    for (table, order) in [
        ("cursor", "JOIN queen.subscription s USING (gid) ORDER BY s.name, pid"),
        ("delivery", "JOIN queen.subscription s USING (gid) ORDER BY s.name, pid, lease_id, first_offset"),
        ("partition", "ORDER BY name"),
    ] {
        for row in observer.rows(&format!("SELECT t.ctid FROM queen.{table} t {order}")).await {
            let place = row[0].as_deref().expect("a ctid");
            locks.push(format!("SELECT FROM queen.{table} WHERE ctid = '{place}' FOR UPDATE NOWAIT"));
        }
    }
    let mut wrong = Vec::new();
    for call in &calls {
        let mut stops = 0;
        for (n, lock) in locks.iter().enumerate() {
            holder.run(&format!("BEGIN; {lock}")).await;
            let (started, waits) = caller.start_and_watch(observer, &format!("BEGIN; {call}; ROLLBACK")).await;
            stops += usize::from(waits);
            if let Err(e) = holder.try_rows(&locks[n..].join(";")).await {
                wrong.push(format!("{call:.32} waits for row {n}: {}", describe(&e)));
            }
            holder.run("ROLLBACK").await;
            started.result().await;
        }
        assert!(stops >= 4, "locks too few rows: {call}");
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// A call waits for a delivery that another transaction replaces. A third transaction may lock the replacement first,
/// so the call must not lock later deliveries before it has the replacement.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn calls_lock_the_replacement_of_a_delivery_before_later_deliveries() {
    let sessions = sessions(4).await;
    let [observer, holder, renewer, caller] = sessions.as_slice() else { panic!("four sessions") };
    calls_for_ordered_and_parallel_partitions(observer).await;
    let lock = |offset: i64| {
        format!(
            "SELECT lease_id FROM queen.delivery d JOIN queen.subscription s USING (gid)
              WHERE s.name = 'g' AND first_offset = {offset} FOR UPDATE OF d SKIP LOCKED"
        )
    };
    let lease = observer.one(&lock(0)).await;
    for call in [
        format!("queen.ack_lease('{lease}')"),
        format!("queen.ack_leases('{{{lease}}}')"),
        "queen.drop_consumer_group('g')".to_owned(),
    ] {
        holder.run(&format!("BEGIN; {}", lock(2))).await;
        renewer.run(&format!("BEGIN; SELECT queen.renew_lease('{lease}', 86400)")).await;
        let (started, _) = caller.start_and_watch(observer, &format!("BEGIN; SELECT {call}; ROLLBACK")).await;
        renewer.run("COMMIT").await;
        observer.wait_for(&format!("SELECT {} = ANY (pg_blocking_pids({}))", holder.pid, caller.pid)).await;
        assert_eq!(observer.one(&lock(0)).await, "", "{call} has not locked the replacement");
        holder.run("ROLLBACK").await;
        started.result().await;
    }
}

/// A queue is dropped and created again while pushes to it and another queue wait for a partition of the other one.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pushes_to_several_queues_do_not_deadlock_when_one_of_them_is_dropped() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut s = Vec::new();
    for _ in 0..5 {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '20s'").await;
        s.push(session);
    }
    let push = |queues: &[&str]| {
        let items: Vec<String> =
            queues.iter().map(|q| format!(r#"{{"queue": "{q}", "partition": "p", "payload": 1}}"#)).collect();
        format!("SELECT count(*) FROM queen.push_batch({})", quote(&format!("[{}]", items.join(", "))))
    };
    s[0].run(&push(&["a", "b"])).await;
    s[1].run(&format!("BEGIN; {}", push(&["a"]))).await;
    let first = s[2].start_and_watch(&s[0], &push(&["a", "b"])).await.0;
    let drop = s[3].start_and_watch(&s[0], "SELECT queen.drop_queue('b')").await.0;
    let second = s[4].start_and_watch(&s[0], &push(&["a", "b"])).await.0;
    s[1].run("COMMIT").await;
    for (name, call) in [("first", first), ("second", second), ("drop", drop)] {
        if let Err(error) = call.try_result().await {
            panic!("{name}: {}", describe(&error));
        }
    }
}

/// The session that files the message has already inserted an index entry when it looks for an older record. The
/// session that discards records changes one after the other. If each waited for the other, they would deadlock.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn filing_a_dead_letter_again_does_not_wait_for_its_discard() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let s = [Session::open(cluster, &db).await, Session::open(cluster, &db).await, Session::open(cluster, &db).await];
    s[0].append("q", "Default", &["one"]).await;
    let fail = "SELECT (queen.nack(p.lease_id, p.transaction_id, 'broken', 'dlq')).dlq
                  FROM queen.pop('q', 'g', subscription_mode => 'all') p";
    assert_eq!(s[0].one(fail).await, "t");
    s[0].run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    s[1].run("BEGIN; SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'obsolete', 'no order any more')")
        .await;
    let (again, waits) = s[2].start_and_watch(&s[0], fail).await;
    assert!(!waits, "filing waits for the discard");
    again.result().await;
    s[1].run("COMMIT").await;
    assert_eq!(s[0].one("SELECT string_agg(status, ',') FROM queen.dead_letter_record").await, "discarded");
}

/// A pop from an unknown queue locks its name until the end of the transaction. A push to that queue and another one
/// must not wait for the name while it has locked a partition.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_that_creates_a_queue_does_not_deadlock_with_a_push_to_it() {
    let s = sessions(4).await;
    let [popper, pusher, holder, observer] = s.as_slice() else { panic!("four sessions") };
    let mut n = 0;
    // The new queue comes before or after the known one in the order in which partitions are locked.
    for (known, new) in [("apples", "pears"), ("pears", "apples")] {
        for held in [false, true] {
            for popper_first in [true, false] {
                n += 1;
                let (known, new) = (format!("{known} {n}"), format!("{new} {n}"));
                let story = format!("{new} beside {known}; popper first: {popper_first}, partition locked: {held}");
                observer.append(&known, "Default", &["before"]).await;
                popper.run(&format!("BEGIN; SELECT queen.pop('{new}', 'g')")).await;
                popper.run(&format!("SELECT queen.push('{known}', '0', transaction_id => 'popper')")).await;
                pusher.run(&format!("BEGIN; SELECT queen.push('{known}', '0', transaction_id => 'pusher')")).await;
                pusher.run(&format!("SELECT queen.push('{new}', '0', transaction_id => 'pusher')")).await;
                if held {
                    let append = batch(&known, "Default", &["held"]);
                    holder.run(&format!("BEGIN; SELECT queen.push_batch({append})")).await;
                }
                let mut commits = Vec::new();
                for session in if popper_first { [popper, pusher] } else { [pusher, popper] } {
                    let (commit, waits) = session.start_and_watch(observer, "COMMIT").await;
                    if held {
                        assert!(waits, "{story}: another session has locked the partition");
                    }
                    commits.push(commit);
                }
                holder.run("COMMIT").await;
                for commit in commits {
                    commit.try_result().await.unwrap_or_else(|e| panic!("{story}: {}", describe(&e)));
                }
                let mut stored = observer.stored_ids(&known).await.remove("Default").expect("messages");
                stored.sort();
                let wanted: &[&str] =
                    if held { &["before", "held", "popper", "pusher"] } else { &["before", "popper", "pusher"] };
                assert_eq!(stored, wanted, "{story}");
                assert_eq!(drain(observer, &new, "g").await, ["pusher"], "{story}");
            }
        }
    }
}
