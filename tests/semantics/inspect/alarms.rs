//! Which problems raise an alarm, how severe it is, and which comes first.

use crate::dead_letters::plans::create_plan;
use crate::support::Db;

const PROBLEMS: &str = "SELECT severity, kind, queue, count FROM queen.problems()";
const DESCRIPTION: &str = "SELECT description FROM queen.problems()";
const RESTS: &str = "delay => '1 hour'";
const DIES: &str = "status => 'dlq'";

/// Pushes `count` messages to new partitions, and fails them. `%s` in `error` is the number of the message.
async fn fail(db: &Db, queue: &str, count: i32, error: &str, how: &str) {
    let push = format!("queen.push('{queue}', to_jsonb(n), partition => gen_random_uuid()::text)");
    db.run(&format!("SELECT {push} FROM generate_series(1, {count}) n")).await;
    let nack = format!("queen.nack(lease_id, transaction_id, format('{error}', payload), {how})");
    let one = format!("PERFORM {nack} FROM queen.pop('{queue}', 'g', subscription_mode => 'all')");
    db.run(&format!("DO $$ BEGIN FOR n IN 1..{count} LOOP {one}; END LOOP; END $$")).await;
}

#[queen_tests::on_both_engines]
async fn many_failing_jobs_are_reported_with_their_commonest_error() {
    let db = Db::new().await;
    fail(&db, "q", 9, "order %s: HTTP 503", RESTS).await;
    assert_eq!(db.rows(PROBLEMS).await, "");
    fail(&db, "q", 2, "no mailbox", RESTS).await;
    assert_eq!(db.rows(PROBLEMS).await, "warning|failing|q|11");
    assert_eq!(db.rows(DESCRIPTION).await, "order #: HTTP 503");
    fail(&db, "q", 89, "no mailbox", RESTS).await;
    assert_eq!(db.rows(PROBLEMS).await, "critical|failing|q|100");
    assert_eq!(db.rows(DESCRIPTION).await, "no mailbox");
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    assert_eq!(db.rows(PROBLEMS).await, "");
    assert_eq!(db.rows("SELECT failing, retries FROM queen.depths() WHERE consumer_group = 'g'").await, "0|100");
}

#[queen_tests::on_both_engines]
async fn problems_are_ranked_by_severity_size_and_growth() {
    let db = Db::new().await;
    fail(&db, "old", 5, "boom", DIES).await;
    db.run("UPDATE queen.dlq_tally SET minute = '-infinity'").await;
    fail(&db, "growing", 2, "boom", DIES).await;
    fail(&db, "secret", 1, r#"{"class": "policy"}"#, DIES).await;
    fail(&db, "outage", 12, "boom", DIES).await;
    db.configure("limited", r#"{"rateLimit": 1, "ratePeriodSeconds": 3600}"#).await;
    db.run("SELECT queen.push_many('limited', array_fill('1'::jsonb, '{2001}'))").await;
    db.pop("'limited', 'g', subscription_mode => 'all', auto_ack => true").await;
    db.age("limited", 7200).await;
    db.run(r#"SELECT queen.declare_jobs('forsaken', settings => '{"copies": false, "keepSeconds": 86400}')"#).await;
    db.push("forsaken", "a b c").await;
    db.age("forsaken", 61).await;
    let expected = [
        "critical|dead_letters|outage|12",
        "critical|behind|forsaken|3",
        "critical|dead_letters|secret|1",
        "warning|dead_letters|growing|2",
        "warning|dead_letters|old|5",
        "info|behind|limited|2000",
    ];
    assert_eq!(db.rows(PROBLEMS).await, expected.join("\n"));
    let hours = "round(extract(epoch FROM (details ->> 'endsAt')::timestamptz - now()) / 3600)";
    assert_eq!(db.rows(&format!("SELECT {hours} FROM queen.problems() WHERE queue = 'limited'")).await, "2000");
}

#[tokio::test]
async fn dead_letters_are_no_alarm_while_a_replay_of_all_runs() {
    let db = Db::new().await;
    fail(&db, "q", 3, "order %s: HTTP 503", DIES).await;
    assert_eq!(db.rows(DESCRIPTION).await, "order #: HTTP 503");
    let shown = "SELECT severity, details ->> 'planId' FROM queen.problems()";
    let plan = create_plan(&db, "").await;
    assert_eq!(db.rows(shown).await, "warning|~");
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    assert_eq!(db.rows(shown).await, format!("info|{plan}"));
    fail(&db, "q", 1, "order %s: HTTP 503", DIES).await;
    assert_eq!(db.rows(shown).await, format!("warning|{plan}"));
}

#[queen_tests::on_both_engines]
async fn a_schedule_is_reported_while_its_last_run_has_died_or_expired() {
    let db = Db::new().await;
    db.run("SELECT queen.schedule('q', 'nightly', '0 0 29 2 *', '1')").await;
    let shown = "SELECT severity, details ->> 'name', details ->> 'outcome' FROM queen.problems() WHERE kind = 'schedule_failed'";
    let (shown, dead) =
        (&format!("{shown} AND since <= now() AND details ->> 'messageId' <> ''"), "critical|nightly|dead");
    for (while_it_runs, status, expected) in [("", "dlq", dead), (dead, "completed", "")] {
        db.run("SELECT queen.run_schedule('q', 'nightly')").await;
        let run = db.pop("'q', 'g', subscription_mode => 'all'").await;
        assert_eq!(db.rows(shown).await, while_it_runs);
        db.ack(&run, &run.ids, status).await;
        assert_eq!(db.rows(shown).await, expected);
    }
    db.configure("q", r#"{"maxWaitTimeSeconds": 3600}"#).await;
    db.run("SELECT queen.run_schedule('q', 'nightly')").await;
    db.age("q", 7200).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(shown).await, "critical|nightly|expired");
}

#[tokio::test]
async fn a_flow_that_stays_open_for_a_day_is_reported() {
    let db = Db::new().await;
    let flow = db.rows("SELECT queen.open_flow('q', '1')").await;
    assert_eq!(db.rows(PROBLEMS).await, "");
    db.run("UPDATE queen.flow SET created_at = now() - interval '25 hours'").await;
    assert_eq!(db.rows(PROBLEMS).await, "warning|unsealed_flow|q|1");
    db.run(&format!("SELECT queen.seal_flow('{flow}')")).await;
    assert_eq!(db.rows(PROBLEMS).await, "");
}
