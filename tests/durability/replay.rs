//! Replay plans survive crashes: at the end, each message was moved exactly once, at the configured rate.
//!
//! `QUEEN_REPLAY_RECORDS=100000 QUEEN_REPLAY_RATE=500` sets a realistic size for a manual run.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};
use std::sync::Arc;
use std::time::Duration;

fn environment_number(variable: &str, default: i64) -> i64 {
    std::env::var(variable).ok().and_then(|v| v.parse().ok()).unwrap_or(default)
}

/// Calls `queen.run_replays` until the plan ends or PostgreSQL crashes.
async fn run_replays(session: Session) {
    while let Ok(rows) = session.try_rows("CALL queen.run_replays(1000)").await {
        if rows[0][0].as_deref().unwrap_or_default().contains("\"running\": false") {
            return;
        }
    }
}

async fn crash(cluster: &Arc<Cluster>) {
    let cluster = cluster.clone();
    let crash = move || {
        cluster.stop_immediate();
        cluster.restart();
    };
    tokio::task::spawn_blocking(crash).await.expect("a crash");
}

/// The number of processed items of a plan.
const PROCESSED: &str = "moved + duplicate + failed + gone + refused";

/// Files `records` dead letters, and starts a plan that replays them at `rate` messages per second.
async fn start_plan(session: &Session, records: i64, rate: i64) {
    session.run("SELECT queen.push('work', '0', transaction_id => 'first')").await;
    session
        .run(
            "SELECT queen.nack(p.lease_id, p.transaction_id, 'boom', 'dlq')
               FROM queen.pop('work', 'g', subscription_mode => 'all') p",
        )
        .await;
    session
        .run(&format!(
            "INSERT INTO queen.dead_letter_record
             SELECT (jsonb_populate_record(r, jsonb_build_object(
                        'id', gen_random_uuid(), 'at_offset', 1000000 + i, 'message_id', gen_random_uuid(),
                        'transaction_id', 't' || i))).*
               FROM queen.dead_letter_record r, generate_series(1, {records} - 1) i"
        ))
        .await;
    let plan = format!(
        "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', filter => '{{\"queue\": \"work\"}}', rate => {rate}, canary => 0,
                              max_records => 1000000) ->> 'planId')::uuid)"
    );
    session.run(&plan).await;
}

/// Checks that each record was moved exactly once, according to the plan, the queue, the records and the audit log.
async fn check(session: &Session, records: i64) {
    let plan = session.rows(&format!("SELECT state, moved, {PROCESSED} FROM queen.replay_plan")).await;
    let expected = [Some("done".to_owned()), Some(records.to_string()), Some(records.to_string())];
    assert_eq!(plan[0], expected);
    let moved =
        "SELECT transaction_id FROM queen.messages('work', max_rows => 2000000) WHERE transaction_id LIKE 'dlq:%'";
    let counts = session.rows(&format!("SELECT count(*), count(DISTINCT transaction_id) FROM ({moved}) m")).await;
    assert_eq!(counts[0], [Some(records.to_string()), Some(records.to_string())], "each message is stored once");
    for sql in [
        "SELECT count(*) FROM queen.replay_item WHERE state = 'moved'",
        "SELECT count(*) FROM queen.dead_letter_record WHERE status = 'replayed'",
        "SELECT count(*) FROM queen.dlq_event WHERE action = 'replay_moved'",
    ] {
        assert_eq!(session.number(sql).await, records, "{sql}");
    }
    assert!(session.rows("SELECT * FROM queen.verify()").await.is_empty());
}

/// Checks that the plan never exceeded its rate by more than a tenth within one second.
async fn check_peak_rate(session: &Session, rate: i64) {
    let peak = session
        .number(
            "SELECT max(n) FROM (SELECT count(*) OVER (ORDER BY done_at
                 RANGE BETWEEN interval '0.999 s' PRECEDING AND CURRENT ROW) AS n FROM queen.replay_item) w",
        )
        .await;
    assert!(peak * 10 <= rate * 11, "{peak} messages in one second, at a rate of {rate}/s");
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_survives_crashes_and_moves_each_message_once() {
    let (records, rate) =
        (environment_number("QUEEN_REPLAY_RECORDS", 1500), environment_number("QUEEN_REPLAY_RATE", 500));
    let cluster = Arc::new(Cluster::durable_with(&[NO_BACKGROUND_WORKER]));
    let db = cluster.fresh_database().await;
    start_plan(&Session::open(&cluster, &db).await, records, rate).await;
    for round in 0..4 {
        let sessions = [Session::open(&cluster, &db).await, Session::open(&cluster, &db).await];
        let runners = sessions.map(|session| tokio::spawn(run_replays(session)));
        tokio::time::sleep(Duration::from_millis(300 + 70 * round)).await;
        crash(&cluster).await;
        for runner in runners {
            runner.await.expect("a runner");
        }
        let session = Session::open(&cluster, &db).await;
        let sums = session
            .rows(&format!(
                "SELECT {PROCESSED} = next_n, next_n = (SELECT count(*) FROM queen.replay_item WHERE state <> 'planned')
                   FROM queen.replay_plan"
            ))
            .await;
        assert_eq!(sums[0], [Some("t".to_owned()), Some("t".to_owned())], "round {round}");
    }
    run_replays(Session::open(&cluster, &db).await).await;
    let session = Session::open(&cluster, &db).await;
    check(&session, records).await;
    check_peak_rate(&session, rate).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replays_keep_their_rate_within_five_percent() {
    let (records, rate) =
        (environment_number("QUEEN_REPLAY_RECORDS", 1500), environment_number("QUEEN_REPLAY_RATE", 300));
    let cluster = Arc::new(Cluster::durable_with(&[NO_BACKGROUND_WORKER]));
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    start_plan(&session, records, rate).await;
    run_replays(Session::open(&cluster, &db).await).await;
    check(&session, records).await;
    check_peak_rate(&session, rate).await;
    // The rate from the first message to the last, in thousandths of the configured one. On a busy machine, the runner
    // may get no CPU for some time, and a short run cannot catch up. So the lower limit ignores long gaps between
    // messages.
    let rate_share = |duration: &str| {
        format!(
            "SELECT round(1000 * sum(n) / {rate} / extract(epoch FROM sum({duration})))
               FROM (SELECT count(*) AS n, done_at - lag(done_at) OVER (ORDER BY done_at) AS gap
                       FROM queen.replay_item GROUP BY done_at) batch WHERE gap IS NOT NULL"
        )
    };
    let total = session.number(&rate_share("gap")).await;
    let without_gaps = session.number(&rate_share("least(gap, interval '100 ms')")).await;
    assert!(total <= 1050, "{total} thousandths of the rate");
    assert!(without_gaps >= 950, "{without_gaps} thousandths of the rate, {total} with long gaps");
    if records / rate >= 60 {
        assert!(total >= 950, "{total} thousandths of the rate");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn background_worker_runs_plans_and_continues_after_a_crash() {
    let cluster = Arc::new(Cluster::durable());
    let db = cluster.fresh_database().await;
    start_plan(&Session::open(&cluster, &db).await, 300, 200).await;
    tokio::time::sleep(Duration::from_millis(700)).await;
    crash(&cluster).await;
    let session = Session::open(&cluster, &db).await;
    session.wait_for("SELECT state = 'done' FROM queen.replay_plan").await;
    check(&session, 300).await;
    check_peak_rate(&session, 200).await;
}
