//! Nothing grows without a way to bound it. The header of each table in `sql/tables/` names that way.

use crate::support::Db;

const ROUND: &str = "UPDATE queen.maintenance_progress SET due_at = '-infinity', tidied_at = NULL";

pub async fn run_round(db: &Db) {
    db.run(ROUND).await;
    db.run("CALL queen.run_maintenance(600000)").await;
}

#[tokio::test]
async fn traces_expire_only_with_the_setting() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let trace =
        "SELECT count(queen.record_trace(partition_id, 'a', '{}', trace_names => '{x,y}')) FROM queen.partitions";
    db.run(&format!("{trace}, generate_series(1, 2500)")).await;
    db.run("UPDATE queen.trace SET created_at = '2020-01-01'; UPDATE queen.trace_name SET created_at = '2020-01-01'")
        .await;
    db.run(trace).await;
    let left = "SELECT (SELECT count(*) FROM queen.trace), (SELECT count(*) FROM queen.trace_name)";
    run_round(&db).await;
    assert_eq!(db.rows(left).await, "2501|5002");
    db.run("SET queen.trace_days = 30").await;
    run_round(&db).await;
    assert_eq!(db.rows(left).await, "1|2");
}

#[tokio::test]
async fn the_audit_log_loses_only_old_routine_entries_and_records_the_setting() {
    let db = Db::new().await;
    db.run(
        "INSERT INTO queen.dlq_event (at, tenant, actor, action, detail)
         SELECT '2020-01-01', queen.current_tenant(), 'ada', action, '{}'
           FROM generate_series(1, 700), unnest('{approved,message_cancelled,replay_moved,discarded}'::text[]) action",
    )
    .await;
    db.run("SELECT queen.cancel('q', message_id) FROM queen.push('q', '1', delay => '1 h')").await;
    for _ in 0..2 {
        db.run("SELECT queen.dlq_cancel_plan((queen.dlq_plan('r', 'c', '{}') ->> 'planId')::uuid)").await;
    }
    db.run("UPDATE queen.replay_plan SET ended_at = '2020-01-01' WHERE plan_id = (SELECT plan_id FROM queen.replay_plan LIMIT 1)").await;
    let count =
        async |action: &str| db.rows(&format!("SELECT count(*) FROM queen.dlq_event WHERE action ~ '{action}'")).await;
    run_round(&db).await;
    assert_eq!([count("message_cancelled").await, count("audit").await], ["701", "0"]);
    assert_eq!(db.sqlstate("DELETE FROM queen.dlq_event WHERE false").await, "42501");
    assert_eq!(db.sqlstate("SET ROLE queen_admin; SET queen.audit_log_days = 30").await, "42501");

    db.run("SET queen.audit_log_days = 30").await;
    for rows in ["action = 'approved'", "action = 'discarded'", "action = 'message_cancelled' AND at > '2021-01-01'"] {
        assert_eq!(db.sqlstate(&format!("DELETE FROM queen.dlq_event WHERE {rows}")).await, "42501", "{rows}");
    }
    let as_replica = "SET session_replication_role = replica; DELETE FROM queen.dlq_event WHERE action = 'approved'";
    assert_eq!(db.sqlstate(as_replica).await, "42501");
    run_round(&db).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!([count("message_cancelled").await, count("^(approved|replay_moved|discarded)").await], ["1", "2100"]);
    assert_eq!(db.rows("SELECT count(*) FROM queen.replay_plans").await, "1");
    let change = "SELECT detail FROM queen.dlq_events(action => 'audit_retention_changed')";
    assert_eq!(db.rows(change).await, r#"{"to": 30, "from": 0}"#);
}

#[tokio::test]
async fn a_message_stays_cancelled_without_its_entry_in_the_audit_log() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
    db.run(&format!("SELECT queen.cancel('q', '{id}'); SET queen.audit_log_days = 1")).await;
    let state = format!("SELECT s, r.outcome FROM queen.job_state('q', '{id}') s, queen.job_result('q', '{id}') r");
    assert_eq!(db.rows(&state).await, "unknown|cancelled");
    db.run("SET statement_timeout = 0; SELECT pg_sleep(200000)").await;
    run_round(&db).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_events(action => 'message_cancelled')").await, "0");
    assert_eq!(db.rows(&state).await, "unknown|cancelled");
}

#[tokio::test]
async fn a_wait_with_a_misspelt_group_is_reported_and_ends_its_effect() {
    let db = Db::new().await;
    let attention = "SELECT a ->> 'kind', a ->> 'group' FROM json_array_elements(queen.status() -> 'attention') a";
    let age = "UPDATE queen.first_wait SET at = at - interval '2 days'";
    for (queue, group) in [("q", "wrokers"), ("r", "patient")] {
        db.run(&format!("CALL queen.wait('{queue}', '{group}', 0)")).await;
    }
    for _ in 0..3 {
        db.run(age).await;
        db.run("CALL queen.wait('r', 'patient', 0)").await;
    }
    let rows =
        "SELECT count(*), min(at) < now() - interval '5 days' FROM queen.first_wait WHERE queue = 'r' AND isfinite(at)";
    assert_eq!(db.rows(rows).await, "2|t");
    assert_eq!(db.rows(attention).await, "abandoned_wait|wrokers");
    let modes = "SELECT queen.declare_jobs('q', 'w') ->> 'mode', queen.declare_jobs('r', 'w') ->> 'mode'";
    assert_eq!(db.rows(modes).await, "parallel|ordered");

    for queue in ["q", "r"] {
        db.configure(queue, r#"{"groupIdleSeconds": 60}"#).await;
    }
    run_round(&db).await;
    assert_eq!(db.rows("SELECT DISTINCT consumer_group FROM queen.first_wait").await, "patient");
}

#[tokio::test]
async fn status_names_the_resting_job_that_holds_retention_back() {
    check_held_retention(run_round).await;
}

#[tokio::test]
async fn status_names_held_retention_without_automatic_maintenance() {
    check_held_retention(async |db| db.run("SET queen.automatic_maintenance = off; SELECT queen.maintain()").await)
        .await;
}

async fn check_held_retention(run_round: impl AsyncFn(&Db)) {
    let db = Db::new().await;
    db.configure("q", r#"{"completedRetentionSeconds": 500}"#).await;
    db.run("SELECT count(*) FROM queen.push_many('q', array_fill('1'::jsonb, '{12000}'))").await;
    let rest = "SELECT message_id FROM queen.pop('q') m, queen.nack(lease_id, transaction_id, 'no', delay => '1 day')";
    let resting = db.rows(rest).await;
    let consume = "SELECT count(*) FROM queen.pop('q', batch => 20000, auto_ack => true)";
    assert_eq!(db.rows(consume).await, "11999");
    let held = "SELECT a ->> 'queue', a ->> 'count', a ->> 'partition', a ->> 'offset'
                  FROM json_array_elements(queen.status() -> 'attention') a WHERE a ->> 'kind' = 'retention_held'";
    run_round(&db).await;
    assert_eq!(db.rows(held).await, "");
    db.age("q", 1000).await;
    for _ in 0..2 {
        run_round(&db).await;
        assert_eq!(db.rows(held).await, "q|12000|Default|0");
    }
    let other = db.session().await;
    other.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    assert_eq!(other.rows("SELECT held FROM queen.maintenance").await, "[]");
    run_round(&other).await;
    assert_eq!(db.rows(held).await, "q|12000|Default|0");

    db.run(&format!("SELECT queen.run_now('q', '{resting}'); {consume}")).await;
    run_round(&db).await;
    assert_eq!([db.rows(held).await, db.rows("SELECT messages FROM queen.queues").await], ["", "0"]);
}
