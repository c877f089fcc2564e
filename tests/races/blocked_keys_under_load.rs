//! A producer, consumers that fail and operators that free keys all work at once.

use queen_tests::session::{Session, WAIT_TIMEOUT, describe, sqlstate};
use queen_tests::{is_long, shared_cluster};
use std::time::{Duration, Instant};

const KEYS: i64 = 4;

/// `ledger` gets a row when an event is completed or discarded, in the same transaction.
const SET_UP: &str = r#"
    SELECT queen.configure('q', '{"leaseTime": 3600, "replayTo": "group", "overlappingPushes": "all"}');
    SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}');
    CREATE TABLE ledger (seq serial, key text, n int);

    CREATE FUNCTION consume(turn int) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE m queen.message;
    BEGIN
        FOR m IN SELECT * FROM queen.pop('q', 'g', 1 + turn % 2) LOOP
            IF (turn + m."offset") % 3 = 0 THEN
                ASSERT (SELECT dlq FROM queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq'));
                RETURN;
            END IF;
            INSERT INTO ledger (key, n) VALUES (m.partition, m.payload::int);
            ASSERT (SELECT success FROM queen.ack(m.partition_id, m.transaction_id, 'completed', 'g', m.lease_id));
        END LOOP;
    END $$;

    CREATE FUNCTION decide(turn int) RETURNS void LANGUAGE plpgsql AS $$
    DECLARE d record;
    BEGIN
        FOR d IN SELECT * FROM queen.dlq('q', max_rows => 1) LOOP
            IF turn % 3 = 0 THEN
                PERFORM queen.dlq_move_v1(d.id);
            ELSIF turn % 3 = 1 THEN
                PERFORM queen.dlq_repair(d.id, d.payload::json, 'corrected');
            ELSIF queen.dlq_discard(ARRAY[d.id], 'test', 'a note') = 1 THEN
                INSERT INTO ledger (key, n) VALUES (d.partition, d.payload::int);
            END IF;
        END LOOP;
    END $$"#;

/// Calls the function until the ledger has all events. Every seventh transaction rolls back.
async fn work(session: Session, function: &str, isolation: &str, events: i64) {
    let (mut done, mut progressed_at) = (0, Instant::now());
    for turn in 1.. {
        let end = if turn % 7 == 0 { "ROLLBACK" } else { "COMMIT" };
        let sql = format!("BEGIN ISOLATION LEVEL {isolation}; SELECT {function}({turn}); {end}");
        if let Err(error) = session.try_rows(&sql).await {
            let was_second = function == "decide" && ["QN027", "40001"].contains(&sqlstate(&error));
            assert!(was_second, "{function}: {}", describe(&error));
            session.run("ROLLBACK").await;
        }
        match session.number("SELECT count(*) FROM ledger").await {
            count if count >= events => return,
            count if count > done => {
                done = count;
                progressed_at = Instant::now();
            }
            _ => tokio::time::sleep(Duration::from_millis(2) + progressed_at.elapsed() / 10).await,
        }
        assert!(progressed_at.elapsed() < WAIT_TIMEOUT, "a key is stuck after {done} of {events} events");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_key_keeps_its_order_while_events_fail_and_are_replayed() {
    let database = shared_cluster().fresh_database().await;
    let open = async || Session::open(shared_cluster(), &database).await;
    let (producer, events) = (open().await, if is_long() { 4000 } else { 160 });
    producer.run(SET_UP).await;
    let mut tasks = Vec::new();
    for function in ["consume", "decide"] {
        for isolation in ["READ COMMITTED", "REPEATABLE READ"] {
            tasks.push(tokio::spawn(work(open().await, function, isolation, events)));
        }
    }
    for n in 0..events {
        producer.run(&format!("SELECT queen.push('q', '{}', 'key {}')", 1 + n / KEYS, n % KEYS)).await;
        // A short backlog lets keys run empty, where a lost delivery hint shows.
        producer.wait_for(&format!("SELECT count(*) > {n} - 2 * {KEYS} FROM ledger")).await;
    }
    for task in tasks {
        task.await.expect("a consumer or an operator");
    }
    let misplaced = "SELECT min(l::text) FROM (SELECT *, rank() OVER (PARTITION BY key ORDER BY seq) FROM ledger) l WHERE n <> rank";
    assert_eq!(producer.one(misplaced).await, "");
    assert_eq!(producer.pop("'q', 'g'").await, []);
    assert_eq!(producer.one("SELECT problem FROM queen.verify()").await, "");
    let replays = producer.number("SELECT count(*) FROM queen.messages('q', max_rows => 100000)").await - events;
    assert!(replays > events / 20, "only {replays} replays");
}
