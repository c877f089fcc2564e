//! Replay plans: selection, approval, canary, rate and results.

use crate::support::{Db, push_and_file_dead_letter, quote};
use serde_json::{Value, json};

/// Files `n` dead letters of group `g` in queue `q`, with payloads 0, 1, ...
pub async fn file_dead_letters(db: &Db, n: usize) {
    push_and_file_dead_letter(db, "g").await;
    // The others are copied in the table, because that is faster than filing them.
    db.run(&format!(
        "INSERT INTO queen.dead_letter_record
         SELECT (jsonb_populate_record(r, jsonb_build_object(
                    'id', gen_random_uuid(), 'at_offset', 1000000 + i, 'message_id', gen_random_uuid(), 'transaction_id', 't' || i,
                    'payload', '\\x' || encode(convert_to(i::text, 'UTF8'), 'hex')))).*
           FROM queen.dead_letter_record r, generate_series(1, {n} - 1) i;
         UPDATE queen.dlq_tally SET n = n * {n}, filed = filed * {n}"
    ))
    .await;
}

/// Returns the first column as JSON.
pub async fn query_json(db: &Db, sql: &str) -> Value {
    let text = db.rows(sql).await;
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e} in {text}"))
}

/// Creates a plan for all dead letters of queue `q`, and returns its id. The additional arguments are written as in
/// SQL.
pub async fn create_plan(db: &Db, arguments: &str) -> String {
    let plan = query_json(
        db,
        &format!(
            "SELECT queen.dlq_plan('down', 'change 1', filter => '{{\"queue\": \"q\"}}', rate => 10000 {arguments})"
        ),
    )
    .await;
    plan["planId"].as_str().expect("a plan").to_owned()
}

/// Returns the status of a plan, and checks that its counts add up.
pub async fn status(db: &Db, plan: &str) -> Value {
    let status = query_json(db, &format!("SELECT queen.dlq_plan_status('{plan}')")).await;
    let n = |key: &str| status[key].as_i64().unwrap();
    let sum: i64 = ["moved", "duplicate", "failed", "gone", "refused", "remaining"].iter().map(|key| n(key)).sum();
    assert_eq!(sum, n("planned"), "{status}");
    status
}

pub async fn set_actor(db: &Db, name: &str) {
    db.run(&format!("SET queen.actor = {}", quote(name))).await;
}

/// Calls a function that changes a plan, such as `dlq_run`, and returns the plan's new state.
async fn change_plan(db: &Db, function: &str, plan: &str) -> String {
    db.rows(&format!("SELECT queen.{function}('{plan}') ->> 'state'")).await
}

pub async fn run_replays(db: &Db) {
    db.run("CALL queen.run_replays(60000)").await;
}

async fn require_approval(db: &Db) {
    let sql =
        "UPDATE queen.queue SET options = (options::jsonb || '{\"requireApproval\": true}')::text WHERE name = 'q'";
    db.run(sql).await;
}

#[queen_tests::on_both_engines]
async fn a_dry_run_returns_count_queues_and_sample_and_writes_nothing() {
    let db = Db::new().await;
    file_dead_letters(&db, 8).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', dry_run => true)").await;
    assert_eq!(plan["planId"], Value::Null);
    assert_eq!(plan["planned"], 8);
    assert_eq!(plan["queues"], json!([{"queue": "q", "records": 8, "needsApproval": false}]));
    assert_eq!(plan["sample"].as_array().unwrap().len(), 5);
    assert_eq!(plan["sample"][1]["payload"], 1);
    let rows = "SELECT (SELECT count(*) FROM queen.replay_plan), (SELECT count(*) FROM queen.replay_item), (SELECT count(*) FROM queen.dlq_event)";
    assert_eq!(db.rows(rows).await, "0|0|0");
}

#[queen_tests::on_both_engines]
async fn a_plan_counts_its_dead_letters_that_are_also_in_other_plans() {
    let db = Db::new().await;
    file_dead_letters(&db, 5).await;
    let plan_all = |arguments: &str| {
        format!(
            "SELECT p -> 'planned', p -> 'heldElsewhere' FROM queen.dlq_plan('r', 'c', filter => '{{\"queue\": \"q\"}}' {arguments}) p"
        )
    };
    assert_eq!(db.rows(&plan_all(", dry_run => true")).await, "5|0");
    let two = "SELECT queen.dlq_plan('r', 'c', ids => (SELECT array_agg(id) FROM (SELECT id FROM queen.dead_letter_record LIMIT 2) r)) ->> 'planId'";
    let (first, second) = (db.rows(two).await, db.rows(two).await);
    assert_eq!(
        db.rows(&plan_all(", dry_run => true")).await,
        "5|2",
        "two dead letters are in both other plans, and are counted once"
    );
    assert_eq!(db.rows(&plan_all("")).await, "5|2", "the plan does not count itself");
    let all = db.rows("SELECT plan_id FROM queen.replay_plans WHERE planned = 5").await;
    for plan in [&first, &all] {
        change_plan(&db, "dlq_cancel_plan", plan).await;
    }
    db.run(&format!("UPDATE queen.replay_plan SET expires_at = now() WHERE plan_id = '{second}'")).await;
    assert_eq!(db.rows(&plan_all(", dry_run => true")).await, "5|0", "ended and expired plans do not count");
    let sql = "SELECT detail -> 'heldElsewhere' FROM queen.dlq_events() WHERE action = 'plan_created' ORDER BY seq";
    assert_eq!(db.rows(sql).await, "0\n2\n2");
}

#[queen_tests::on_both_engines]
async fn a_filter_selects_by_each_of_its_keys() {
    let db = Db::new().await;
    file_dead_letters(&db, 10).await;
    db.run("UPDATE queen.dead_letter_record SET failure_class = 'transient', error_code = 'E7', fingerprint = 'f' WHERE transaction_id IN ('t1', 't2')").await;
    for (filter, n) in [
        (r#"{"queue": "q"}"#, 10),
        (r#"{"queue": "other"}"#, 0),
        (r#"{"consumerGroup": "g"}"#, 10),
        (r#"{"consumerGroup": "h"}"#, 0),
        (r#"{"class": "transient"}"#, 2),
        (r#"{"code": "E7"}"#, 2),
        (r#"{"fingerprint": "f", "queue": "q"}"#, 2),
        (r#"{"from": "2000-01-01T00:00:00Z"}"#, 10),
        (r#"{"to": "2000-01-01T00:00:00Z"}"#, 0),
        (r#"{"payload": "$ ? (@ > 6)"}"#, 3),
        (r#"{"payload": "$ > 6"}"#, 3),
        (r#"{"payload": "$.no.such"}"#, 0),
    ] {
        let sql = format!("SELECT queen.dlq_plan('r', 'c', filter => '{filter}', dry_run => true) ->> 'planned'");
        assert_eq!(db.rows(&sql).await, n.to_string(), "{filter}");
    }
    for (arguments, state) in [
        ("'r', 'c'", "22023"),
        ("'r', 'c', filter => '{}'", "22023"),
        ("'r', 'c', filter => '[]'", "22023"),
        ("'r', 'c', filter => '{\"colour\": \"red\"}'", "22023"),
        ("'r', 'c', filter => '{\"queue\": 1}'", "22023"),
        ("'r', 'c', filter => '{\"from\": \"never\"}'", "22007"),
        ("'r', 'c', filter => '{\"payload\": \"$[\"}'", "42601"),
        ("' ', 'c', filter => '{\"queue\": \"q\"}'", "22023"),
        ("'r', NULL, filter => '{\"queue\": \"q\"}'", "22023"),
        ("'r', 'c', ids => '{}', filter => '{\"queue\": \"q\"}'", "22023"),
        ("'r', 'c', ids => '{}', rate => 0", "22023"),
        ("'r', 'c', ids => '{}', rate => 'NaN'", "22023"),
        // At this rate, the time of the next message exceeds the range of a timestamp. The error would stop all plans.
        ("'r', 'c', ids => '{}', rate => 1e-14", "22023"),
        ("'r', 'c', ids => '{}', canary => -1", "22023"),
        ("'r', 'c', ids => '{}', expires_in => '-1 s'", "22023"),
        ("'r', 'c', ids => '{}', max_records => 0", "22023"),
        ("'r', 'c', ids => '{}', to_queue => ' '", "QN001"),
        ("'r', 'c', filter => '{\"queue\": \"q\"}', max_records => 9", "QN025"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_plan({arguments})")).await, state, "{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn a_plan_replays_only_dead_letters_that_existed_when_it_was_created() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    let plan = create_plan(&db, ", canary => 0").await;
    db.run("INSERT INTO queen.dead_letter_record SELECT (jsonb_populate_record(r, jsonb_build_object('id', gen_random_uuid(), 'at_offset', 99))).* FROM queen.dead_letter_record r LIMIT 1").await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    let done = status(&db, &plan).await;
    assert_eq!((&done["state"], &done["moved"]), (&json!("done"), &json!(3)));
    assert_eq!(
        db.rows("SELECT status, count(*) FROM queen.dead_letter_record GROUP BY 1 ORDER BY 1").await,
        "pending|1\nreplayed|3"
    );
    // A plan that is done cannot be changed.
    run_replays(&db).await;
    for function in ["dlq_run", "dlq_widen", "dlq_pause_plan", "dlq_resume_plan", "dlq_cancel_plan"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{function}('{plan}')")).await, "QN021", "{function}");
        let unknown = format!("SELECT queen.{function}('0190aaaa-0000-7000-8000-00000000000f')");
        assert_eq!(db.sqlstate(&unknown).await, "QN020", "{function}");
    }
}

#[queen_tests::on_both_engines]
async fn a_plan_must_be_approved_by_another_person_than_its_planner() {
    let db = Db::new().await;
    file_dead_letters(&db, 2).await;
    require_approval(&db).await;
    set_actor(&db, "ada").await;
    let plan = create_plan(&db, "").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_approve('{plan}', 'me')")).await, "QN026");
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_run('{plan}')")).await, "QN022");
    set_actor(&db, "bob").await;
    assert_eq!(change_plan(&db, "dlq_approve", &plan).await, "approved");
    assert_eq!(db.rows("SELECT DISTINCT status FROM queen.dead_letter_record").await, "approved");
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_approve('{plan}')")).await, "QN021");
    assert_eq!(change_plan(&db, "dlq_run", &plan).await, "running");
    run_replays(&db).await;
    let done = status(&db, &plan).await;
    assert_eq!((&done["moved"], &done["plannedBy"], &done["approvedBy"]), (&json!(2), &json!("ada"), &json!("bob")));
}

#[queen_tests::on_both_engines]
async fn the_same_name_in_another_spelling_cannot_approve_a_plan() {
    let db = Db::new().await;
    file_dead_letters(&db, 1).await;
    set_actor(&db, "Ann Ø. Strauß").await;
    let plan = create_plan(&db, "").await;
    for same in
        ["Ann Ø. Strauß", " ann ø. strauß\u{a0}", "ANN Ø. STRAUSS", "Ａｎｎ  Ø. Strauß", "Ann\u{200b} Ø. Strauß"]
    {
        set_actor(&db, same).await;
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_approve('{plan}')")).await, "QN026", "{same}");
    }
    set_actor(&db, " Anne Ø. Strauß").await;
    assert_eq!(change_plan(&db, "dlq_approve", &plan).await, "approved");
    let by = status(&db, &plan).await["approvedBy"].clone();
    assert_eq!(by, " Anne Ø. Strauß", "the name is stored as it was given");
}

#[queen_tests::on_both_engines]
async fn a_planner_cannot_approve_after_changing_the_role() {
    let db = Db::new().await;
    file_dead_letters(&db, 2).await;
    let cluster = queen_tests::shared_cluster();
    cluster.create_login("plan_ada", &["queen_operator"]);
    cluster.create_login("plan_bob", &["queen_operator"]);
    cluster.create_login("plan_eve", &["queen_viewer"]);
    let (ada, bob, eve) =
        (db.session_as("plan_ada").await, db.session_as("plan_bob").await, db.session_as("plan_eve").await);
    let plan = create_plan(&ada, "").await;
    ada.run("SET ROLE queen_operator").await;
    assert_eq!(ada.sqlstate(&format!("SELECT queen.dlq_approve('{plan}')")).await, "QN026");
    assert_eq!(ada.sqlstate("SET queen.actor = 'bob'").await, "42501");
    assert_eq!(eve.sqlstate(&format!("SELECT queen.dlq_approve('{plan}')")).await, "42501");
    assert_eq!(status(&eve, &plan).await["state"], "planned");
    assert_eq!(change_plan(&bob, "dlq_approve", &plan).await, "approved");
    assert_eq!(
        db.rows(&format!("SELECT actor, action FROM queen.dlq_events(plan_id => '{plan}') WHERE dlq_id IS NULL")).await,
        "plan_ada|plan_created\nplan_bob|plan_approved"
    );
}

#[queen_tests::on_both_engines]
async fn an_expired_too_large_or_altered_plan_can_be_neither_approved_nor_run() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    set_actor(&db, "ada").await;
    let alterations = [
        ("QN023", "UPDATE queen.replay_plan SET expires_at = now() - interval '1 s' WHERE plan_id = '$'"),
        ("QN025", "UPDATE queen.replay_plan SET max_records = 2 WHERE plan_id = '$'"),
        ("QN024", "UPDATE queen.replay_plan SET rate = 20000 WHERE plan_id = '$'"),
        ("QN024", "UPDATE queen.replay_plan SET to_queue = 'mine' WHERE plan_id = '$'"),
        ("QN024", "DELETE FROM queen.replay_item WHERE plan_id = '$' AND n = 2"),
        ("QN024", "UPDATE queen.replay_item SET dlq_id = gen_random_uuid() WHERE plan_id = '$' AND n = 2"),
    ];
    for (state, alter) in alterations {
        let before = create_plan(&db, "").await;
        let after = create_plan(&db, "").await;
        set_actor(&db, "bob").await;
        change_plan(&db, "dlq_approve", &after).await;
        for plan in [&before, &after] {
            db.run(&alter.replace('$', plan)).await;
        }
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_approve('{before}')")).await, state, "{alter}");
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_run('{after}')")).await, state, "{alter}");
        set_actor(&db, "ada").await;
        db.run(&format!(
            "UPDATE queen.replay_plan SET expires_at = now() - interval '1 s' WHERE plan_id IN ('{before}', '{after}')"
        ))
        .await;
        db.run("CALL queen.run_replays(0)").await;
        // Dead letters whose item was deleted or changed above are still approved.
        db.run("UPDATE queen.dead_letter_record SET status = 'pending'").await;
    }
    // A plan needs approval even if the queue's option was set after the plan was created.
    let plan = create_plan(&db, "").await;
    require_approval(&db).await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_run('{plan}')")).await, "QN022");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, "1", "nothing was moved");
}

#[queen_tests::on_both_engines]
async fn a_queue_that_requires_approval_refuses_unapproved_moves_and_repairs() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    require_approval(&db).await;
    set_actor(&db, "ada").await;
    let (moves, repairs) =
        (format!("SELECT queen.dlq_move_v1('{id}')"), format!("SELECT queen.dlq_repair('{id}', '1', 'r')"));
    assert_eq!(db.sqlstate(&moves).await, "QN022");
    assert_eq!(db.sqlstate(&repairs).await, "QN022");
    let plan = create_plan(&db, "").await;
    set_actor(&db, "bob").await;
    change_plan(&db, "dlq_approve", &plan).await;
    assert_eq!(db.sqlstate(&repairs).await, "QN022", "the approval is for the original payload");
    assert_eq!(db.rows(&format!("{moves} ->> 'result'")).await, "moved");
}

#[queen_tests::on_both_engines]
async fn an_approval_of_a_repair_is_only_valid_for_its_payload() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    require_approval(&db).await;
    set_actor(&db, "ada").await;
    let plan = query_json(
        &db,
        &format!("SELECT queen.dlq_plan('r', 'c', ids => ARRAY['{id}'::uuid], repair => '{{\"sum\": 1}}')"),
    )
    .await;
    assert_eq!(Value::from(db.rows("SELECT encode(sha256('{\"sum\": 1}'), 'hex')").await), plan["repairHash"]);
    let plan = plan["planId"].as_str().unwrap();
    let repair = |payload: &str| format!("SELECT queen.dlq_repair('{id}', '{payload}', 'r') ->> 'result'");
    let approved_repair = repair("{\"sum\": 1}");
    assert_eq!(db.sqlstate(&approved_repair).await, "QN022", "not approved yet");
    set_actor(&db, "bob").await;
    assert_eq!(change_plan(&db, "dlq_approve", plan).await, "approved");
    for other in ["{\"sum\": 2}", "{\"sum\":1}", "{\"sum\": 1, \"sum\": 1}", "null"] {
        assert_eq!(db.sqlstate(&repair(other)).await, "QN022", "{other}");
    }
    // The approval does not allow a replay of the original payload.
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1('{id}')")).await, "QN022");
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_run('{plan}')")).await, "QN021");
    let elsewhere = format!("SELECT queen.dlq_repair('{id}', '{{\"sum\": 1}}', 'r', 'elsewhere')");
    assert_eq!(db.sqlstate(&elsewhere).await, "QN022");
    // The digest of the plan covers the hash of the payload.
    db.run(&format!(
        "BEGIN; UPDATE queen.replay_plan SET repair_hash = encode(sha256('2'), 'hex') WHERE plan_id = '{plan}'"
    ))
    .await;
    assert_eq!(db.sqlstate(&repair("2")).await, "QN024");
    db.run("ROLLBACK").await;
    assert_eq!(db.rows(&approved_repair).await, "repaired");
    let done = status(&db, plan).await;
    assert_eq!(
        (&done["state"], &done["moved"], &done["canary"]["stillPending"]),
        (&json!("done"), &json!(1), &json!(1))
    );
    assert_eq!(
        db.rows(&format!("SELECT actor, action FROM queen.dlq_events(plan_id => '{plan}')")).await,
        "ada|plan_created\nbob|plan_approved\nbob|approved\nbob|repaired\nbob|plan_done"
    );
    for (arguments, state) in [
        (format!("ids => ARRAY['{id}', '{plan}']::uuid[], repair => '1'"), "22023"),
        ("filter => '{\"queue\": \"q\"}', repair => '1'".to_owned(), "22023"),
        (format!("ids => ARRAY['{id}'::uuid], repair => '\"[REDACTED]\"'"), "QN002"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_plan('r', 'c', {arguments})")).await, state, "{arguments}");
    }
}

#[queen_tests::on_both_engines]
async fn an_approval_is_only_valid_for_its_destination_and_until_it_expires() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    require_approval(&db).await;
    set_actor(&db, "ada").await;
    let plan = create_plan(&db, ", to_queue => 'there'").await;
    set_actor(&db, "bob").await;
    change_plan(&db, "dlq_approve", &plan).await;
    set_actor(&db, "ada").await;
    for elsewhere in ["", ", 'elsewhere'", ", 'there', 'another'"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1('{id}'{elsewhere})")).await, "QN022", "{elsewhere}");
    }
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_repair('{id}', '1', 'r')")).await, "QN022");
    // The plan has expired, but its dead letter still has the status approved.
    db.run("UPDATE queen.replay_plan SET expires_at = now() - interval '1 s'").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_move_v1('{id}', 'there')")).await, "QN022");
    assert_eq!(db.rows("SELECT status FROM queen.dead_letter_record").await, "approved");
    db.run("UPDATE queen.replay_plan SET expires_at = now() + interval '1 h'").await;
    assert_eq!(db.rows(&format!("SELECT queen.dlq_move_v1('{id}', 'there') ->> 'result'")).await, "moved");
}

#[queen_tests::on_both_engines]
async fn pausing_and_resuming_a_plan_does_not_exceed_its_rate() {
    let db = Db::new().await;
    file_dead_letters(&db, 20).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', rate => 0.5, canary => 0)")
            .await;
    let plan = plan["planId"].as_str().unwrap();
    change_plan(&db, "dlq_run", plan).await;
    for _ in 0..10 {
        db.run("CALL queen.run_replays(0)").await;
        change_plan(&db, "dlq_pause_plan", plan).await;
        change_plan(&db, "dlq_resume_plan", plan).await;
    }
    assert_eq!(status(&db, plan).await["moved"], 1);
}

#[queen_tests::on_both_engines]
async fn dead_letters_become_pending_again_when_their_approval_ends() {
    let db = Db::new().await;
    file_dead_letters(&db, 4).await;
    let statuses = "SELECT status, count(*) FROM queen.dead_letter_record GROUP BY 1 ORDER BY 1";
    set_actor(&db, "ada").await;
    let (first, second) = (create_plan(&db, "").await, create_plan(&db, ", expires_in => '1 hour'").await);
    set_actor(&db, "bob").await;
    change_plan(&db, "dlq_approve", &first).await;
    change_plan(&db, "dlq_approve", &second).await;
    change_plan(&db, "dlq_cancel_plan", &first).await;
    assert_eq!(db.rows(statuses).await, "approved|4", "they are approved by the other plan too");
    db.run("UPDATE queen.replay_plan SET expires_at = now() - interval '1 s' WHERE state = 'approved'").await;
    assert_eq!(status(&db, &second).await["state"], "expired", "the status is correct even before maintenance");
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(statuses).await, "pending|4");
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_run('{second}')")).await, "QN023");
    assert_eq!(
        db.rows(&format!("SELECT action, count(*) FROM queen.dlq_events(plan_id => '{second}') GROUP BY 1 ORDER BY 1"))
            .await,
        "approval_ended|4\nplan_approved|1\nplan_created|1\nplan_expired|1"
    );
}

#[queen_tests::on_both_engines]
async fn a_plan_stops_after_its_canary_and_reports_the_canarys_results() {
    let db = Db::new().await;
    file_dead_letters(&db, 9).await;
    db.push("q", "later").await;
    let plan = create_plan(&db, ", canary => 3").await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    let now = status(&db, &plan).await;
    assert_eq!((&now["state"], &now["moved"], &now["remaining"]), (&json!("canary_done"), &json!(3), &json!(6)));
    let canary = |settled: i32, again: i32, pending: i32| {
        json!({"size": 3, "replayed": 3, "duplicate": 0, "failed": 0, "gone": 0, "refused": 0, "remaining": 0,
               "settled": settled, "failedAgain": again, "stillPending": pending})
    };
    assert_eq!(now["canary"], canary(0, 0, 3));
    // The consumer completes the earlier message and one of the canary, and fails with the next.
    let batch = db.pop("'q', 'g', batch => 3").await;
    assert!(batch.ids.starts_with("later dlq:"), "{}", batch.ids);
    let ids: Vec<&str> = batch.ids.split(' ').collect();
    db.ack_all(&batch, &[(ids[0], "completed"), (ids[1], "completed"), (ids[2], "dlq")]).await;
    assert_eq!(status(&db, &plan).await["canary"], canary(1, 1, 1));
    run_replays(&db).await;
    assert_eq!(status(&db, &plan).await["state"], "canary_done", "the plan waits for dlq_widen");
    assert_eq!(change_plan(&db, "dlq_widen", &plan).await, "running");
    run_replays(&db).await;
    let done = status(&db, &plan).await;
    assert_eq!((&done["state"], &done["moved"], &done["phase"]), (&json!("done"), &json!(9), &json!("rest")));
}

#[queen_tests::on_parallel_engine]
async fn canary_counts_as_settled_while_an_older_message_still_runs() {
    let db = Db::new().await;
    file_dead_letters(&db, 4).await;
    let plan = create_plan(&db, ", canary => 2").await;
    change_plan(&db, "dlq_run", &plan).await;
    db.run("CALL queen.run_replays(100)").await;
    let _slow = db.pop("'q', 'g', lease_seconds => 3600").await;
    let fast = db.pop("'q', 'g', lease_seconds => 3600").await;
    let counts = async || {
        let canary = status(&db, &plan).await["canary"].clone();
        (canary["settled"].clone(), canary["stillPending"].clone())
    };
    assert_eq!(counts().await, (json!(0), json!(2)));
    db.ack(&fast, &fast.ids, "completed").await;
    assert_eq!(counts().await, (json!(1), json!(1)));
}

#[queen_tests::on_both_engines]
async fn with_auto_widen_a_plan_continues_when_its_canary_has_succeeded() {
    let db = Db::new().await;
    file_dead_letters(&db, 4).await;
    let plan = create_plan(&db, ", canary => 2, auto_widen => true").await;
    change_plan(&db, "dlq_run", &plan).await;
    db.run("CALL queen.run_replays(100)").await;
    assert_eq!(status(&db, &plan).await["state"], "canary_done", "the canary is not acknowledged yet");
    let batch = db.pop("'q', 'g', batch => 9").await;
    let items: Vec<(&str, &str)> = batch.ids.split(' ').map(|id| (id, "completed")).collect();
    db.ack_all(&batch, &items).await;
    run_replays(&db).await;
    assert_eq!(status(&db, &plan).await["moved"], 4);
    assert_eq!(
        db.rows("SELECT detail ->> 'automatic' FROM queen.dlq_events() WHERE action = 'plan_widened'").await,
        "true"
    );
}

#[queen_tests::on_both_engines]
async fn a_failed_canary_still_counts_after_its_dead_letter_is_removed() {
    for removal in [
        "SELECT queen.dlq_delete_row(id) FROM queen.dlq('q')",
        "SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq('q')",
        "SELECT queen.dlq_purge('q', 'g')",
        "SELECT queen.dlq_purge('q')",
        "SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq('q')), 'test', 'n')",
        "SELECT queen.dlq_move_v1(id) FROM queen.dlq('q')",
        "SELECT queen.dlq_repair(id, '1', 'r') FROM queen.dlq('q')",
    ] {
        let db = Db::new().await;
        file_dead_letters(&db, 3).await;
        let plan = create_plan(&db, ", canary => 2, auto_widen => true").await;
        change_plan(&db, "dlq_run", &plan).await;
        db.run("CALL queen.run_replays(100)").await;
        let batch = db.pop("'q', 'g', batch => 9").await;
        let ids: Vec<&str> = batch.ids.split(' ').collect();
        db.ack_all(&batch, &[(ids[0], "completed"), (ids[1], "dlq")]).await;
        let wanted = (json!(1), json!(1), json!(0));
        let canary = async || {
            let canary = status(&db, &plan).await["canary"].clone();
            (canary["settled"].clone(), canary["failedAgain"].clone(), canary["stillPending"].clone())
        };
        assert_eq!(canary().await, wanted, "{removal}");
        db.run(removal).await;
        assert_eq!(canary().await, wanted, "{removal}");
        db.run("CALL queen.run_replays(100)").await;
        assert_eq!(status(&db, &plan).await["state"], "canary_done", "the plan does not continue: {removal}");
    }
}

#[queen_tests::on_both_engines]
async fn with_auto_widen_a_plan_does_not_continue_if_its_canary_fails() {
    let db = Db::new().await;
    file_dead_letters(&db, 4).await;
    let plan = create_plan(&db, ", canary => 1, auto_widen => true").await;
    change_plan(&db, "dlq_run", &plan).await;
    db.run("CALL queen.run_replays(50)").await;
    let batch = db.pop("'q', 'g'").await;
    db.ack(&batch, &batch.ids, "dlq").await;
    db.run("CALL queen.run_replays(2500)").await;
    let now = status(&db, &plan).await;
    assert_eq!(
        (&now["state"], &now["canary"]["failedAgain"], &now["moved"]),
        (&json!("canary_done"), &json!(1), &json!(1))
    );
}

#[queen_tests::on_both_engines]
async fn a_plan_can_be_paused_resumed_and_cancelled() {
    let db = Db::new().await;
    file_dead_letters(&db, 6).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', rate => 20, canary => 0)")
            .await;
    let plan = plan["planId"].as_str().unwrap().to_owned();
    change_plan(&db, "dlq_run", &plan).await;
    db.run("CALL queen.run_replays(0)").await;
    assert_eq!(change_plan(&db, "dlq_pause_plan", &plan).await, "paused");
    let moved = status(&db, &plan).await["moved"].clone();
    run_replays(&db).await;
    assert_eq!(status(&db, &plan).await["moved"], moved, "a paused plan moves nothing");
    assert_eq!(change_plan(&db, "dlq_resume_plan", &plan).await, "running");
    db.run("CALL queen.run_replays(0)").await;
    assert_eq!(change_plan(&db, "dlq_cancel_plan", &plan).await, "cancelled");
    let end = status(&db, &plan).await;
    assert!(end["remaining"].as_i64() > Some(0), "{end}");
    run_replays(&db).await;
    assert_eq!(status(&db, &plan).await["remaining"], end["remaining"]);
    let actions = format!(
        "SELECT string_agg(action, ' ' ORDER BY seq) FROM queen.dlq_events(plan_id => '{plan}') WHERE dlq_id IS NULL"
    );
    assert_eq!(db.rows(&actions).await, "plan_created plan_started plan_paused plan_resumed plan_cancelled");
}

#[queen_tests::on_both_engines]
async fn a_failed_replay_does_not_stop_the_plan_and_every_outcome_is_counted() {
    let db = Db::new().await;
    file_dead_letters(&db, 6).await;
    let id = |t: &str| format!("(SELECT id FROM queen.dead_letter_record WHERE transaction_id = '{t}')");
    // t1 cannot be decrypted, t2 is a duplicate, t3 is discarded and t4 is deleted.
    db.run("UPDATE queen.dead_letter_record SET is_encrypted = true WHERE transaction_id = 't1'").await;
    db.run(&format!("SELECT queen.push('q', '1', transaction_id => 'dlq:' || {}::text)", id("t2"))).await;
    let plan = create_plan(&db, ", canary => 0").await;
    db.run(&format!("SELECT queen.dlq_discard(ARRAY[{}], 'test', 'made up')", id("t3"))).await;
    db.run(&format!("SELECT queen.dlq_delete_row({})", id("t4"))).await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    let done = status(&db, &plan).await;
    for (key, n) in [("moved", 2), ("duplicate", 1), ("failed", 1), ("gone", 2), ("refused", 0), ("remaining", 0)] {
        assert_eq!(done[key], n, "{key}: {done}");
    }
    let errors = done["errors"].to_string();
    assert!(errors.contains("QN009"), "{errors}");
    let items = "SELECT state, count(*) FROM queen.replay_item GROUP BY 1 ORDER BY 1";
    assert_eq!(db.rows(items).await, "duplicate|1\nfailed|1\ngone|2\nmoved|2");
    assert_eq!(db.rows("SELECT status FROM queen.dead_letter_record WHERE transaction_id = 't1'").await, "pending");
    // t2 stays pending, because the message with its transaction id may come from any producer.
    assert_eq!(db.rows("SELECT status FROM queen.dead_letter_record WHERE transaction_id = 't2'").await, "pending");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q') WHERE transaction_id LIKE 'dlq:%'").await, "3");
    assert_eq!(
        db.rows("SELECT problem FROM queen.verify()").await,
        "a value among the dead letters of queue \"q\" (1 in all) is encrypted with a key that is not configured"
    );
}

#[queen_tests::on_both_engines]
async fn two_runners_together_keep_the_rate_and_move_each_dead_letter_once() {
    let db = Db::with_real_clock().await;
    file_dead_letters(&db, 150).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', rate => 100, canary => 0)")
            .await;
    change_plan(&db, "dlq_run", plan["planId"].as_str().unwrap()).await;
    let (one, two) = (db.session().await, db.session().await);
    tokio::join!(run_replays(&one), run_replays(&two));
    // In no second are more messages moved than the rate plus 10 percent.
    let most = "SELECT max(n) <= 110 FROM (SELECT count(*) OVER (ORDER BY done_at RANGE BETWEEN interval '0.999 s' PRECEDING AND CURRENT ROW) AS n FROM queen.replay_item) w";
    assert_eq!(db.rows(most).await, "t");
    assert_eq!(db.rows("SELECT count(*), count(DISTINCT transaction_id) FROM queen.messages('q', max_rows => 1000) WHERE transaction_id LIKE 'dlq:%'").await, "150|150");
}

#[tokio::test]
async fn after_a_long_interruption_a_plan_does_not_exceed_its_rate() {
    let db = Db::new().await;
    file_dead_letters(&db, 400).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', rate => 100, canary => 0)")
            .await;
    change_plan(&db, "dlq_run", plan["planId"].as_str().unwrap()).await;
    // As if no runner had run for an hour.
    db.run("UPDATE queen.replay_plan SET due_at = due_at - interval '1 hour', next_at = next_at - interval '1 hour'")
        .await;
    run_replays(&db).await;
    let most = db.rows("SELECT max(n) FROM (SELECT count(*) OVER (ORDER BY done_at RANGE BETWEEN interval '0.999 s' PRECEDING AND CURRENT ROW) AS n FROM queen.replay_item) w").await;
    assert!(most.parse::<i64>().unwrap() <= 110, "{most} in one second");
    assert_eq!(
        db.rows("SELECT max(n) <= 10 FROM (SELECT count(*) AS n FROM queen.replay_item GROUP BY done_at) w").await,
        "t"
    );
}

#[queen_tests::on_both_engines]
async fn a_plan_keeps_a_rate_below_one_per_second() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    let plan =
        query_json(&db, "SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', rate => 0.8, canary => 0)")
            .await;
    change_plan(&db, "dlq_run", plan["planId"].as_str().unwrap()).await;
    run_replays(&db).await;
    // A plan that is late catches up, so a gap can be shorter than 1.25 s.
    let gaps = "SELECT count(gap), min(gap) >= interval '1.07 s', max(done_at) - min(planned_at) >= interval '2.5 s'
                  FROM (SELECT done_at, planned_at, done_at - lag(done_at) OVER (ORDER BY n) AS gap
                          FROM queen.replay_item JOIN queen.replay_plan USING (plan_id)) w";
    assert_eq!(db.rows(gaps).await, "2|t|t");
}

#[queen_tests::on_both_engines]
async fn only_roles_that_may_use_every_tenant_can_run_all_plans() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    let plan = create_plan(&db, ", canary => 0").await;
    change_plan(&db, "dlq_run", &plan).await;
    let cluster = queen_tests::shared_cluster();
    cluster.create_login("runs_theirs", &["queen_operator"]);
    let operator = db.session_as("runs_theirs").await;
    assert_eq!(operator.sqlstate("CALL queen.run_replays(1000, true)").await, "42501");
    assert_eq!(status(&db, &plan).await["moved"], 0);
    db.run("SET queen.tenant = '00000000-0000-0000-0000-0000000000aa'").await;
    run_replays(&db).await;
    db.run("RESET queen.tenant").await;
    assert_eq!(status(&db, &plan).await["moved"], 0, "another tenant does not run the plan");
    db.run("SET queen.tenant = '00000000-0000-0000-0000-0000000000aa'").await;
    db.run("CALL queen.run_replays(60000, all_tenants => true)").await;
    db.run("RESET queen.tenant").await;
    assert_eq!(status(&db, &plan).await["moved"], 3);
}

#[queen_tests::on_both_engines]
async fn plans_of_another_tenant_are_invisible() {
    let db = Db::new().await;
    file_dead_letters(&db, 2).await;
    let plan = create_plan(&db, ", canary => 0").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    for function in ["dlq_plan_status", "dlq_approve", "dlq_run", "dlq_pause_plan", "dlq_cancel_plan"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{function}('{plan}')")).await, "QN020", "{function}");
    }
    run_replays(&db).await;
    assert_eq!(db.rows("SELECT (SELECT count(*) FROM queen.replay_plans), (SELECT count(*) FROM queen.dlq_events()), (SELECT sum(moved) FROM queen.replay_plan)").await, "0|0|0");
    assert_eq!(query_json(&db, &format!("SELECT queen.dlq_plan('r', 'c', ids => (SELECT array_agg(dlq_id) FROM queen.replay_item WHERE plan_id = '{plan}'))")).await["planned"], 0);
}

#[queen_tests::on_both_engines]
async fn several_plans_run_in_parallel_at_their_own_rates() {
    let db = Db::new().await;
    file_dead_letters(&db, 60).await;
    let plan = |rate: i32, from: i32, to: i32| {
        format!(
            "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', rate => {rate}, canary => 0, to_queue => 'q{rate}',
                 filter => '{{\"payload\": \"$ ? (@ >= {from} && @ < {to})\"}}') ->> 'planId')::uuid)"
        )
    };
    db.run(&plan(40, 0, 40)).await;
    db.run(&plan(20, 40, 60)).await;
    run_replays(&db).await;
    let spans = "SELECT p.rate, count(*), extract(epoch FROM max(i.done_at) - min(p.planned_at)) >= 0.94
                   FROM queen.replay_plan p JOIN queen.replay_item i USING (plan_id) GROUP BY 1 ORDER BY 1";
    assert_eq!(db.rows(spans).await, "20|20|t\n40|40|t");
}

#[queen_tests::on_both_engines]
async fn a_plan_without_dead_letters_finishes() {
    let db = Db::new().await;
    let plan = create_plan(&db, "").await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    assert_eq!(status(&db, &plan).await["state"], "done");
}

#[queen_tests::on_both_engines]
async fn dlq_stats_counts_replays_that_failed_again_even_after_their_removal() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g").await;
    let figures = "SELECT replays_ok, replays_failed_again FROM queen.dlq_stats('q')";
    assert_eq!(db.rows(figures).await, "0|0");
    let plan = create_plan(&db, ", canary => 0").await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    assert_eq!(db.rows(figures).await, "1|0", "a replay counts as successful until it fails");
    let again = "WITH m AS MATERIALIZED (SELECT * FROM queen.pop('q', 'g')) \
                 SELECT (queen.ack(m.partition_id, m.transaction_id, 'dlq', 'g', m.lease_id)).dlq FROM m";
    assert_eq!(db.rows(again).await, "t");
    assert_eq!(db.rows(figures).await, "0|1");
    db.run("SELECT queen.dlq_delete_row(id) FROM queen.dlq_list_v2('q', max_rows => 1)").await;
    db.run("UPDATE queen.dlq_tally SET minute = minute - interval '2 hours'").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(figures).await, "0|1", "the count is kept after the dead letter is deleted");
}

#[queen_tests::on_both_engines]
async fn dlq_events_can_return_one_event_per_plan_or_one_per_dead_letter() {
    let db = Db::new().await;
    file_dead_letters(&db, 5).await;
    set_actor(&db, "ada").await;
    let plan = "SELECT queen.dlq_plan('r', 'c', ids => ARRAY(SELECT id FROM queen.dlq('q')), canary => 1) ->> 'planId'";
    let plan = db.rows(plan).await;
    set_actor(&db, "bob").await;
    for function in ["dlq_approve", "dlq_run"] {
        change_plan(&db, function, &plan).await;
    }
    run_replays(&db).await;
    change_plan(&db, "dlq_widen", &plan).await;
    run_replays(&db).await;
    let steps = "SELECT action, queue, (SELECT string_agg((s ->> 'actor') || ' ' || (s ->> 'action'), ', ') \
                                          FROM jsonb_array_elements(detail -> 'steps') s) \
                   FROM queen.dlq_events('q', newest_first => true, records => false)";
    assert_eq!(
        db.rows(steps).await,
        "plan_done|q|ada plan_created, bob plan_approved, bob plan_started, bob plan_canary_done, bob plan_widened, bob plan_done"
    );
    let every = "SELECT count(*), count(*) FILTER (WHERE queue = 'q'), count(dlq_id), max(seq) = \
                        (SELECT seq FROM queen.dlq_events(newest_first => true, max_rows => 1)) FROM queen.dlq_events()";
    assert_eq!(db.rows(every).await, "16|16|10|t");
    // A plan matches if one step has both the actor and the action.
    db.run("SELECT queen.pause_group('q', 'g', 'why')").await;
    for (filter, wanted) in [
        ("records => false, actor => 'ada'", "plan_done"),
        ("records => false, actor => 'bob', action => 'plan_approved'", "plan_done"),
        ("records => false, actor => 'ada', action => 'plan_approved'", ""),
        ("records => false, action => 'group_paused'", "group_paused"),
        ("actor => 'ada'", "plan_created"),
        ("max_rows => 1, newest_first => true", "group_paused"),
    ] {
        assert_eq!(db.rows(&format!("SELECT action FROM queen.dlq_events({filter})")).await, wanted, "{filter}");
    }
    let before = "SELECT max(seq) < 10 FROM queen.dlq_events(newest_first => true, before_seq => 10)";
    assert_eq!(db.rows(before).await, "t");
}

#[queen_tests::on_both_engines]
async fn the_status_of_a_plan_lists_paused_groups_that_its_canary_waits_for() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    let plan =
        db.rows("SELECT queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\"}', canary => 2) ->> 'planId'").await;
    db.run("SELECT queen.pause_group('q', 'g', 'no sku')").await;
    change_plan(&db, "dlq_run", &plan).await;
    run_replays(&db).await;
    let paused = format!("SELECT queen.dlq_plan_status('{plan}') -> 'pausedGroups'");
    assert_eq!(db.rows(&paused).await, r#"[{"queue": "q", "consumerGroup": "g"}]"#);
    db.run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(db.rows(&paused).await, "[]");
}

#[tokio::test]
async fn the_statement_of_the_guide_replays_all_jobs_of_a_rollback() {
    let guide = include_str!("../../../docs/guides/deploy-workers.md");
    let replay = guide.split('`').find(|code| code.starts_with("SELECT queen.dlq_move_all")).expect("the statement");
    let db = Db::new().await;
    db.run("SELECT queen.push('emails', '1', n::text) FROM generate_series(1, 150) n").await;
    db.run(
        r#"SELECT queen.nack(lease_id, transaction_id, '{"class": "permanent", "code": "no_handler"}', 'dlq')
             FROM queen.pop('emails', batch => 150, max_partitions => 150)"#,
    )
    .await;
    assert_eq!(db.rows(&format!("SET ROLE queen_operator; SELECT ({replay}) ->> 'moved'")).await, "150");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('emails')").await, "0");
}
