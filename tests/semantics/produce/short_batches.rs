//! Background work and delayed jobs use few statements, in batches of a limited size.

use crate::support::Db;

/// Starts the replay of dead letters with these payloads at the highest rate, an hour late.
async fn start_replay(db: &Db, count: u32, payload: &str) {
    db.run(&format!("SELECT count(queen.push('q', {payload})) FROM generate_series(1, {count}) n")).await;
    db.run(
        "SELECT count(*) FROM queen.ack_batch((
             SELECT json_agg(json_build_object('partitionId', partition_id, 'transactionId', transaction_id,
                                               'leaseId', lease_id, 'status', 'dlq'))
               FROM queen.pop('q', batch => 1000)))",
    )
    .await;
    db.run("SELECT queen.dlq_run((queen.dlq_plan('r', 'c', ids => ARRAY(SELECT id FROM queen.dead_letter_record), rate => 100000, canary => 0) ->> 'planId')::uuid)")
        .await;
    db.run("UPDATE queen.replay_plan SET due_at = due_at - interval '1 hour'").await;
}

async fn finish_replay(db: &Db) {
    while db.rows("SELECT state FROM queen.replay_plans").await != "done" {
        db.run("CALL queen.run_replays()").await;
    }
}

/// The most dead letters that one transaction has replayed.
const LARGEST_BATCH: &str = "SELECT max(n) FROM (SELECT count(*) AS n FROM queen.replay_item GROUP BY done_at) b";

#[tokio::test]
async fn a_fast_replay_goes_in_short_batches_with_one_append_each() {
    let db = Db::new().await;
    start_replay(&db, 600, "to_jsonb(n)").await;
    finish_replay(&db).await;
    assert!((50..=250).contains(&db.rows(LARGEST_BATCH).await.parse::<i32>().expect("a number")));
    let appends = "SELECT count(*) = (SELECT count(DISTINCT done_at) FROM queen.replay_item) FROM queen.segment WHERE base >= 600";
    assert_eq!(db.rows(appends).await, "t");
    assert_eq!(db.rows("SELECT count(DISTINCT payload) FROM queen.pop('q', batch => 1000)").await, "600");
    db.verify().await;
}

#[tokio::test]
async fn large_dead_letters_make_batches_shorter() {
    let db = Db::new().await;
    start_replay(&db, 8, "to_jsonb(repeat('x', 1000000))").await;
    finish_replay(&db).await;
    assert_eq!(db.rows(LARGEST_BATCH).await, "3");
}

#[tokio::test]
async fn one_failing_replay_does_not_fail_its_batch() {
    let db = Db::new().await;
    start_replay(&db, 120, "to_jsonb(n)").await;
    db.run("ALTER TABLE queen.dead_letter_record ADD CHECK (status <> 'replayed' OR at_offset <> 70)").await;
    finish_replay(&db).await;
    assert_eq!(db.rows("SELECT moved, failed FROM queen.replay_plan").await, "119|1");
    assert_eq!(db.rows("SELECT count(*), count(DISTINCT payload) FROM queen.pop('q', batch => 1000)").await, "119|119");
}

#[tokio::test]
async fn delayed_items_are_written_together_without_the_jit_compiler_and_keep_their_order() {
    let db = Db::new().await;
    db.run(
        "SET jit = on; CREATE TABLE seen (jit text);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
             AS $$ BEGIN INSERT INTO public.seen VALUES (current_setting('jit')); RETURN NULL; END $$;
         CREATE TRIGGER note AFTER INSERT ON queen.timer FOR EACH STATEMENT EXECUTE FUNCTION note()",
    )
    .await;
    let items = "json_agg(json_build_object('queue', 'q', 'partition', 'p', 'payload', n, 'deliverAt', '2020-01-01T00:00:00Z'))";
    let push = format!("queen.push_items((SELECT {items}::text FROM generate_series(1, 1500) n))");
    assert_eq!(db.rows(&format!("SELECT count(DISTINCT message_id), min(status) FROM {push}")).await, "1500|scheduled");
    assert_eq!(db.rows("SELECT count(*), max(jit), current_setting('jit') FROM seen").await, "2|off|on");
    db.run("CALL queen.run_timers(600000)").await;
    let in_order = r#"SELECT count(*) FROM queen.pop('q', batch => 2000) WHERE payload = to_jsonb("offset" + 1)"#;
    assert_eq!(db.rows(in_order).await, "1500");
}
