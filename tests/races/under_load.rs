//! Patterns of applications that lose data if a race is decided wrongly. `QUEEN_LONG=1` gives them more tries.

use queen_tests::session::{Session, sqlstate};
use queen_tests::shared_cluster;
use std::cell::Cell;

fn tries(long: i64) -> i64 {
    if queen_tests::is_long() { long } else { long / 10 }
}

async fn open(parallel: &str) -> (String, Session) {
    let db = shared_cluster().fresh_database().await;
    let admin = Session::open(shared_cluster(), &db).await;
    admin.run(&format!(r#"SELECT queen.configure('q', '{{"parallel": "{parallel}"}}'); SELECT queen.pop('q')"#)).await;
    (db, admin)
}

/// Repeats a transaction in four sessions while `main` runs.
async fn beside(db: &str, transaction: &str, main: impl Future<Output = ()>) {
    let has_ended = Cell::new(false);
    let repeat = async || {
        let session = Session::open(shared_cluster(), db).await;
        while !has_ended.get() {
            if let Err(error) = session.try_rows(transaction).await {
                assert_eq!(sqlstate(&error), "40001", "{error:?}");
                session.run("ROLLBACK").await;
            }
        }
    };
    let main = async {
        main.await;
        has_ended.set(true);
    };
    tokio::join!(main, repeat(), repeat(), repeat(), repeat());
}

#[tokio::test]
async fn each_row_is_in_the_copy_after_a_subscription_or_in_its_stream() {
    let (db, admin) = open("default").await;
    admin.run("CREATE TABLE t (id bigserial PRIMARY KEY); CREATE TABLE seen (id bigint)").await;
    let produce = "SELECT pg_advisory_xact_lock_shared(1); WITH new AS (INSERT INTO t DEFAULT VALUES RETURNING id)
                   SELECT queen.push('q', to_jsonb(id), CASE id % 3 WHEN 0 THEN 'Default' WHEN 1 THEN 'one' ELSE (id / 200)::text END) FROM new";
    let pop =
        "WITH got AS (INSERT INTO seen SELECT payload::bigint FROM queen.pop('q', 'copy', 100000, max_partitions => 0,
                   auto_ack => true, subscription_mode => 'new') RETURNING 1) SELECT count(*) FROM got";
    beside(&db, produce, async {
        for _ in 0..tries(500) {
            admin.wait_for("SELECT count(*) > 4 FROM t").await;
            admin.run(pop).await;
            admin.run("INSERT INTO seen TABLE t").await;
            admin.run("SELECT pg_advisory_lock(1)").await;
            while admin.number(pop).await > 0 {}
            assert_eq!(admin.number("SELECT count(*) FROM (TABLE t EXCEPT TABLE seen) missing").await, 0);
            admin.run("DELETE FROM t; DELETE FROM seen; SELECT queen.drop_consumer_group('copy')").await;
            admin.run("SELECT pg_advisory_unlock(1)").await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_lease_is_completed_in_all_its_partitions_while_it_is_renewed() {
    for parallel in ["none", "default", "all"] {
        let (db, admin) = open(parallel).await;
        admin.run("CREATE TABLE lease AS SELECT gen_random_uuid() AS id").await;
        beside(&db, "SELECT queen.renew_lease(id, 3600) FROM lease", async {
            for _ in 0..tries(1000) {
                admin.run("SELECT queen.push('q', '1', p) FROM unnest('{a,b,Default,c,d}'::text[]) p").await;
                // A renewal of the last lease may still hold a partition.
                let mut left = 5;
                while left > 0 {
                    let messages = admin.pop("'q', batch => 5, max_partitions => 0").await;
                    let Some(lease) = messages.first().and_then(|first| first.lease.as_ref()) else { continue };
                    admin.run(&format!("UPDATE lease SET id = '{lease}'")).await;
                    admin.run("SELECT pg_sleep(0.001)").await;
                    assert_eq!(
                        admin.number(&format!("SELECT queen.ack_lease('{lease}')")).await,
                        messages.len() as i64
                    );
                    left -= messages.len();
                }
            }
        })
        .await;
    }
}

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const IS_DRAINED: &str = "SELECT total_lag = 0 FROM queen.consumer_groups";

#[tokio::test]
async fn a_job_sees_the_last_change_of_its_row() {
    for (level, parallel) in LEVELS.into_iter().flat_map(|level| [(level, "all"), (level, "none")]) {
        let (db, admin) = open(parallel).await;
        admin.run("CREATE TABLE t (id int PRIMARY KEY, version int); CREATE TABLE seen (LIKE t)").await;
        let consume = format!(
            "BEGIN ISOLATION LEVEL {level}; INSERT INTO seen SELECT m.payload::int, t.version
               FROM queen.pop('q', auto_ack => true) m LEFT JOIN t ON t.id = m.payload::int; COMMIT"
        );
        beside(&db, &consume, async {
            for id in 0..tries(1000) {
                let push = format!("SELECT queen.push('q', '{id}', transaction_id => '{id}', unique_until => 'started')");
                admin.run(&format!("BEGIN; INSERT INTO t VALUES ({id}, 1); {push}; COMMIT; UPDATE t SET version = 2 WHERE id = {id}; {push}")).await;
            }
            admin.wait_for(IS_DRAINED).await;
        })
        .await;
        assert_eq!(
            admin.number("SELECT count(*) FROM (TABLE t EXCEPT TABLE seen) missed").await,
            0,
            "{level} {parallel}"
        );
    }
}

#[tokio::test]
async fn a_message_sees_the_work_of_the_one_before_it() {
    for level in LEVELS {
        let (db, admin) = open("none").await;
        admin.run("CREATE TABLE orders (id int PRIMARY KEY, is_paid bool)").await;
        admin
            .run(&format!("SELECT queen.push('q', to_jsonb(n)) FROM generate_series(0, {} - 1) n", 2 * tries(1500)))
            .await;
        let consume = format!(
            "BEGIN ISOLATION LEVEL {level};
             WITH m AS MATERIALIZED (SELECT payload::int AS n, queen.ack_lease(lease_id) FROM queen.pop('q')),
                  created AS (INSERT INTO orders SELECT n / 2, false FROM m WHERE n % 2 = 0)
             UPDATE orders SET is_paid = true FROM m WHERE id = n / 2 AND n % 2 = 1; COMMIT"
        );
        beside(&db, &consume, admin.wait_for(IS_DRAINED)).await;
        assert_eq!(admin.number("SELECT count(*) FROM orders WHERE is_paid").await, tries(1500), "{level}");
    }
}

#[tokio::test]
async fn a_steady_stream_of_duplicates_keeps_no_job_from_its_consumer() {
    for parallel in ["all", "none"] {
        let (db, admin) = open(parallel).await;
        let consumer = Session::open(shared_cluster(), &db).await;
        let push = "SELECT queen.push('q', '1', transaction_id => 'hot', unique_until => 'started')";
        admin.run(push).await;
        // A duplicate commits after each pop has begun.
        for expected in [0, 1] {
            admin.run("SELECT pg_advisory_lock(1)").await;
            let pop = "SELECT 1 FROM queen.pop('q', batch => (SELECT 9 FROM pg_advisory_xact_lock(1)))";
            let (popping, _) = consumer.start_and_watch(&admin, pop).await;
            admin.run(push).await;
            admin.run("SELECT pg_advisory_unlock(1)").await;
            assert_eq!(popping.result().await.len(), expected, "{parallel}");
        }
    }
}

#[tokio::test]
async fn an_erasure_beside_pushes_and_pops_leaves_nothing_earlier_and_hides_nothing_later() {
    for parallel in ["none", "all"] {
        let (db, admin) = open(parallel).await;
        admin.run(r#"SELECT queen.configure('q', '{"deadLetterTo": ".dead"}'); CREATE TABLE t (id bigserial); CREATE TABLE seen (id bigint)"#).await;
        let work = "BEGIN; WITH new AS (INSERT INTO t DEFAULT VALUES RETURNING id) SELECT queen.push('q', to_jsonb(id), 'p') FROM new; COMMIT;
                    INSERT INTO seen SELECT payload::bigint FROM queen.pop('q') m
                     WHERE (queen.ack(partition_id, transaction_id, CASE payload::bigint % 3 WHEN 0 THEN 'dlq' ELSE 'completed' END, lease_id => lease_id)).success";
        beside(&db, work, async {
            for _ in 0..tries(200) {
                admin.wait_for("SELECT count(*) > 8 FROM t").await;
                let earlier = admin.one("WITH d AS (DELETE FROM t RETURNING id) SELECT array_agg(id) FROM d").await;
                admin.run("SELECT queen.erase('q', 'p', 'why')").await;
                let left = format!(
                    "SELECT count(*) FROM (SELECT payload FROM queen.messages(max_rows => 100000) UNION ALL
                                           SELECT payload FROM queen.dlq(max_rows => 1000)) m WHERE payload::bigint = ANY ('{earlier}')"
                );
                assert_eq!(admin.number(&left).await, 0);
            }
        })
        .await;
        admin
            .run("INSERT INTO seen SELECT payload::bigint FROM queen.pop('q', batch => 100000, auto_ack => true)")
            .await;
        let unexplained = "SELECT (SELECT last_value FROM t_id_seq) - (SELECT count(*) FROM seen) - erased_unread FROM queen.consumer_groups";
        assert_eq!(admin.number(unexplained).await, 0);
        assert_eq!(admin.one("SELECT problem FROM queen.verify()").await, "");
    }
}
