//! The effect of a call is on disk as soon as the call has returned. Each call here is the last one before a crash.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};
use std::sync::Arc;

struct Call {
    name: &'static str,
    /// Statements that run before the call.
    preparation: &'static [&'static str],
    call: &'static str,
    /// The expected result of the call.
    result: &'static str,
    /// Returns `effect` after the call, and something else before it.
    effect_query: &'static str,
    effect: &'static str,
}

const MESSAGE: &str = r#"SELECT queen.push_batch('[{"queue": "{q}", "payload": 1}]')"#;
const DEAD_LETTER: &str = "SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq')
                             FROM queen.pop('{q}', 'g', subscription_mode => 'all')";
const DEAD_LETTERS: &str = "SELECT count(*) FROM queen.dlq('{q}')";
const LEASE_TIME: &str = "SELECT options->>'leaseTime' FROM queen.queues WHERE queue = '{q}'";
const GROUP: &str = "SELECT s.mode FROM queen.subscription s JOIN queen.queue q USING (qid)
                      WHERE q.name = '{q}' AND s.name = 'g'";

const CALLS: &[Call] = &[
    Call {
        name: "configure of a new queue",
        preparation: &[],
        call: r#"SELECT queen.configure('{q}', '{"leaseTime": 77}')->>'leaseTime'"#,
        result: "77",
        effect_query: LEASE_TIME,
        effect: "77",
    },
    Call {
        name: "configure of an existing queue",
        preparation: &["SELECT queen.configure('{q}')"],
        call: r#"SELECT queen.configure('{q}', '{"leaseTime": 77}')->>'leaseTime'"#,
        result: "77",
        effect_query: LEASE_TIME,
        effect: "77",
    },
    Call {
        name: "drop_queue",
        preparation: &[MESSAGE, DEAD_LETTER],
        call: "SELECT queen.drop_queue('{q}')",
        result: "t",
        effect_query: "SELECT (SELECT count(*) FROM queen.queues WHERE queue = '{q}') + (SELECT count(*) FROM queen.dlq('{q}'))",
        effect: "0",
    },
    Call {
        name: "dlq_delete",
        preparation: &[MESSAGE, DEAD_LETTER],
        call: "SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq('{q}')",
        result: "1",
        effect_query: DEAD_LETTERS,
        effect: "0",
    },
    Call {
        name: "dlq_delete_row",
        preparation: &[MESSAGE, DEAD_LETTER],
        call: "SELECT queen.dlq_delete_row(id) FROM queen.dlq('{q}')",
        result: "1",
        effect_query: DEAD_LETTERS,
        effect: "0",
    },
    Call {
        name: "dlq_purge",
        preparation: &[MESSAGE, DEAD_LETTER],
        call: "SELECT queen.dlq_purge('{q}')",
        result: "1",
        effect_query: DEAD_LETTERS,
        effect: "0",
    },
    Call {
        name: "dlq_move_v1",
        preparation: &[MESSAGE, DEAD_LETTER],
        call: "SELECT queen.dlq_move_v1(id)->>'result' FROM queen.dlq('{q}')",
        result: "moved",
        effect_query: "SELECT (SELECT count(*) FROM queen.dlq('{q}')) || ' ' || (SELECT count(*) FROM queen.messages('{q}'))",
        effect: "0 2",
    },
    Call {
        name: "first pop of a group",
        preparation: &[MESSAGE],
        call: "SELECT count(*) FROM queen.pop('{q}', 'g', subscription_mode => 'new')",
        result: "0",
        effect_query: GROUP,
        effect: "new",
    },
    Call {
        name: "first pop of a group, from a named partition",
        preparation: &[MESSAGE],
        call: "SELECT count(*) FROM queen.pop('{q}', 'g', 1, 'Default', subscription_mode => 'new')",
        result: "0",
        effect_query: GROUP,
        effect: "new",
    },
    Call {
        name: "first pop from any partition by a group that has popped only from named ones",
        preparation: &[MESSAGE, "SELECT queen.pop('{q}', 'g', 1, 'Default', subscription_mode => 'new')"],
        call: "SELECT count(*) FROM queen.pop('{q}', 'g')",
        result: "0",
        effect_query: "SELECT registered FROM queen.subscription s JOIN queen.queue q USING (qid) WHERE q.name = '{q}'",
        effect: "t",
    },
    Call {
        name: "first pop of a group, from an unknown queue",
        preparation: &[],
        call: "SELECT count(*) FROM queen.pop('{q}', 'g', subscription_mode => 'new')",
        result: "0",
        effect_query: GROUP,
        effect: "new",
    },
    Call {
        name: "first pop_matching of a group",
        preparation: &[r#"SELECT queen.configure('{q}', '{"namespace": "{q}"}')"#],
        call: "SELECT count(*) FROM queen.pop_matching('{q}', consumer_group => 'g', subscription_mode => 'new')",
        result: "0",
        effect_query: GROUP,
        effect: "new",
    },
    Call {
        name: "seek",
        preparation: &[MESSAGE, "SELECT queen.pop('{q}', 'g', auto_ack => true, subscription_mode => 'all')"],
        call: "SELECT queen.seek('{q}', 'g', to_timestamp => '-infinity')",
        result: "1",
        effect_query: "SELECT pending FROM queen.consumer_groups WHERE queue = '{q}'",
        effect: "1",
    },
    Call {
        name: "drop_consumer_group",
        preparation: &[MESSAGE, "SELECT queen.pop('{q}', 'g', subscription_mode => 'all')"],
        call: "SELECT queen.drop_consumer_group('g', '{q}')",
        result: "1",
        effect_query: GROUP,
        effect: "",
    },
];

/// Makes the call, crashes PostgreSQL, and returns the result of the `effect_query` after the restart. Returns `None`
/// if PostgreSQL has flushed its log although no commit required it, because then this proves nothing.
async fn effect_after_crash(cluster: &Arc<Cluster>, db: &str, call: &Call, queue: &str) -> Option<String> {
    let session = Session::open(cluster, db).await;
    // Make the call for another queue first, so that this one writes little to the log. The first change of a page
    // after a checkpoint logs the whole page, and PostgreSQL may flush the log when it has written much.
    let other_queue = format!("twin of {queue}");
    for name in [&other_queue, queue] {
        for sql in call.preparation {
            session.run(&sql.replace("{q}", name)).await;
        }
    }
    session.run(&call.call.replace("{q}", &other_queue)).await;
    let effect_query = call.effect_query.replace("{q}", queue);
    assert_ne!(session.one(&effect_query).await, call.effect, "{}: before the call", call.name);
    session.run(&format!("INSERT INTO control VALUES ('before {queue}')")).await;
    assert_eq!(session.one(&call.call.replace("{q}", queue)).await, call.result, "{}: result of the call", call.name);
    assert_eq!(session.one(&effect_query).await, call.effect, "{}: after the call", call.name);
    session.run("SET synchronous_commit = off").await;
    session.run(&format!("INSERT INTO control VALUES ('not flushed {queue}')")).await;
    let crashed = cluster.clone();
    tokio::task::spawn_blocking(move || {
        crashed.stop_immediate();
        crashed.restart();
    })
    .await
    .expect("a crash");
    let session = Session::open(cluster, db).await;
    let count = |name: &str| format!("SELECT count(*) FROM control WHERE name = '{name} {queue}'");
    assert_eq!(session.number(&count("before")).await, 1, "a synchronous commit was lost");
    if session.number(&count("not flushed")).await > 0 {
        return None;
    }
    Some(session.one(&effect_query).await)
}

/// PostgreSQL may lose an ordinary pop in a crash, so pops commit without a flush of the log. All calls of this test
/// must require one, even though most of them neither push nor complete messages.
#[tokio::test(flavor = "multi_thread")]
async fn effect_of_a_call_survives_a_crash_right_after_its_result() {
    // The commit of a worker would also flush a call that has not flushed itself.
    let cluster = Arc::new(Cluster::durable_with(&[NO_BACKGROUND_WORKER]));
    // Only commits flush the log.
    cluster.configure(&[("wal_writer_delay", "10s"), ("autovacuum", "off")]);
    cluster.restart();
    let db = cluster.fresh_database().await;
    cluster.psql(&db, "CREATE TABLE control (name text)");
    let mut lost = Vec::new();
    for (n, call) in CALLS.iter().enumerate() {
        let mut effect = None;
        for attempt in 0..6 {
            effect = effect_after_crash(&cluster, &db, call, &format!("q{n}.{attempt}")).await;
            if effect.is_some() {
                break;
            }
        }
        let effect = effect.unwrap_or_else(|| panic!("{}: PostgreSQL flushed its log in every attempt", call.name));
        if effect != call.effect {
            lost.push((call.name, effect));
        }
    }
    assert_eq!(lost, [], "calls whose effect was lost");
    let session = Session::open(&cluster, &db).await;
    assert_eq!(session.rows("SELECT * FROM queen.verify()").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_synchronous_commit_a_crash_takes_a_message_and_its_row_together() {
    let cluster = Cluster::durable_with(&[NO_BACKGROUND_WORKER]);
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    let order = |n: i32| format!("INSERT INTO orders VALUES ({n}); SELECT queen.push('q', '{n}')");
    session.run(&format!("CREATE TABLE orders (n int); {}", order(0))).await;
    session.run("SET synchronous_commit = off").await;
    for n in 1..100 {
        session.run(&order(n)).await;
    }
    cluster.stop_immediate();
    cluster.restart();
    let messages = cluster.psql(&db, "SELECT payload FROM queen.pop('q', batch => 100)");
    assert_eq!(messages, cluster.psql(&db, "SELECT n FROM orders ORDER BY n"));
    assert!(messages.starts_with('0'));
}
