//! The rights of each role on functions, views and tables.

use crate::{database, rows, try_rows};
use queen_tests::{Cluster, shared_cluster};
use std::collections::BTreeSet;

const ID: &str = "'0190aaaa-0000-7000-8000-00000000000f'";

/// The id of an existing partition.
const PARTITION_ID: &str = "'0190aaaa-0000-7000-8000-0000000000aa'";

const PRODUCER: &str = "queen_producer";
const CONSUMER: &str = "queen_consumer";
const VIEWER: &str = "queen_viewer";
const OPERATOR: &str = "queen_operator";
const ADMIN: &str = "queen_admin";
const SIDECAR: &str = "queen_sidecar";
const ROLES: [&str; 6] = [PRODUCER, CONSUMER, VIEWER, OPERATOR, ADMIN, SIDECAR];

/// Returns every function with a harmless call, and the roles that may make it.
fn calls() -> Vec<(&'static str, String, Vec<&'static str>)> {
    let produce = vec![PRODUCER, ADMIN];
    let consume = vec![CONSUMER, ADMIN];
    let view = vec![VIEWER, OPERATOR, ADMIN];
    let admin = vec![ADMIN];
    let sidecar = vec![SIDECAR];
    // The sidecar may call these too.
    let consume_or_serve = vec![CONSUMER, ADMIN, SIDECAR];
    let view_or_serve = vec![VIEWER, OPERATOR, ADMIN, SIDECAR];
    let operate_or_serve = vec![OPERATOR, ADMIN, SIDECAR];
    let admin_or_serve = vec![ADMIN, SIDECAR];
    let nobody = vec![];
    let unknown_id = "'0190aaaa-0000-7000-8000-00000000000e'";
    let call = |name, arguments: &str, roles: &Vec<&'static str>| {
        (name, format!("SELECT queen.{name}({arguments})"), roles.clone())
    };
    vec![
        call("push", "'r', '1'", &produce),
        call("push_many", "'r', ARRAY['1']::jsonb[]", &produce),
        call("push_items", "'[]'", &produce),
        call("push_batch", "'[]'", &produce),
        call("flush", "", &produce),
        call("cancel_timer", "'r', 'k'", &produce),
        call("schedule", "'r', 's', '0 0 29 2 *', '1'", &vec![PRODUCER, ADMIN, SIDECAR]),
        call("unschedule", "'r', 's'", &vec![PRODUCER, OPERATOR, ADMIN, SIDECAR]),
        call("run_schedule", "'r', 'none'", &operate_or_serve),
        call("job_state", &format!("'r', {unknown_id}"), &vec![PRODUCER, VIEWER, OPERATOR, ADMIN, SIDECAR]),
        call("cancel", &format!("'r', {ID}"), &vec![PRODUCER, OPERATOR, ADMIN, SIDECAR]),
        call("run_now", &format!("'r', {ID}"), &operate_or_serve),
        call("has_handler", "'r', NULL, 'job', 'w'", &consume),
        call("has_work", "'r'", &consume),
        call("keep_schedule", "'w', true, 'r', 'kept', '0 0 29 2 *', '1'", &vec![PRODUCER, ADMIN]),
        call("keep_rate", "'w', true, 'limited', 1, 1", &vec![ADMIN]),
        call("report_worker", "'w', 'x', '{r}'", &consume),
        call("jobs", "'retrying'", &view_or_serve),
        call("job", &format!("'r', {ID}"), &view_or_serve),
        call("job_counts", "", &view_or_serve),
        call("job_json", "NULL", &view_or_serve),
        call("find_jobs", "'a'", &view_or_serve),
        call("list_jobs", r#"'{"queue": "r", "job": "none"}'"#, &view_or_serve),
        call("count_jobs", r#"'{"queue": "r", "job": "none"}'"#, &view_or_serve),
        call("cancel_jobs", r#"'{"queue": "r", "job": "none"}'"#, &operate_or_serve),
        call("run_jobs_now", r#"'{"queue": "r", "job": "none"}'"#, &operate_or_serve),
        call("job_type_of", "'1'", &nobody),
        call("locate_message", &format!("'r', {ID}"), &nobody),
        call("next_timers", "NULL, NULL, 1", &nobody),
        call("received_jobs", "", &nobody),
        call("received_ranges", "NULL, NULL, NULL", &nobody),
        call("scheduled_job", "'r', 'k', false", &nobody),
        call("time_key", "now()", &nobody),
        call("timer", "'r', 'k'", &view_or_serve),
        ("run_timers", "CALL queen.run_timers(0)".to_owned(), operate_or_serve.clone()),
        call("job_result", &format!("'nowhere', {ID}"), &ROLES.to_vec()),
        ("wait_job", format!("CALL queen.wait_job('nowhere', {ID}, 0)"), ROLES.to_vec()),
        call("ack_with_result", &format!("{ID}, 'a', '1'"), &consume),
        call("set_progress", &format!("{ID}, 'a', '1'"), &consume_or_serve),
        call("message_outcomes", &format!("{ID}, 0"), &view_or_serve),
        call("run_state", &format!("'r', {ID}"), &view_or_serve),
        call("open_flow", "'last', '1'", &produce),
        call("push_to_flow", "queen.open_flow('last', '1'), 'member', '1'", &produce),
        call("seal_flow", "queen.open_flow('last', '1')", &produce),
        call("flow_state", ID, &vec![PRODUCER, VIEWER, OPERATOR, ADMIN, SIDECAR]),
        call("pop", "'r', 'x'", &consume),
        call("pop_jobs", "'nowhere'", &consume),
        call("pop_each", "'nowhere'", &consume),
        call("pop_matching", "'nowhere'", &consume),
        ("next", "CALL queen.next('r', 'x', timeout_ms => 0)".to_owned(), consume.clone()),
        ("wait", "CALL queen.wait('r', 'x', 0)".to_owned(), consume_or_serve.clone()),
        ("wait_any", "CALL queen.wait_any('{r}', 'x', 0)".to_owned(), consume_or_serve.clone()),
        call("ack", &format!("{ID}, 'a'"), &consume),
        call("ack_batch", "'[]'", &consume),
        call("ack_lease", ID, &consume),
        call("nack", &format!("{ID}, 'a'"), &consume),
        call("release", ID, &consume_or_serve),
        call("renew_lease", ID, &consume_or_serve),
        call("renew_leases", &format!("ARRAY[{ID}]::uuid[]"), &consume),
        // This needs the rights of producer and consumer. Only the admin has both.
        call("transaction", "'[{\"type\":\"push\",\"queue\":\"r\"}]'", &admin),
        call("dlq", "", &view_or_serve),
        call("dlq_list", "", &view_or_serve),
        call("dlq_list_json", "", &view_or_serve),
        call("dlq_record_json", "gen_random_uuid()", &view_or_serve),
        call("dlq_count", "", &view_or_serve),
        call("dlq_stats", "", &view_or_serve),
        // Trigger functions.
        call("dlq_tally_change", "", &vec![]),
        call("refuse_truncate", "", &vec![]),
        call("messages", "", &view_or_serve),
        call("message", &format!("{ID}, 'a'"), &view_or_serve),
        call("read", &format!("{ID}, 0"), &view),
        call("verify", "", &view),
        call("decode_segment", "NULL", &admin),
        call("dlq_move_v1", ID, &operate_or_serve),
        call("dlq_delete", &format!("{ID}, 'a'"), &operate_or_serve),
        call("dlq_delete_row", ID, &operate_or_serve),
        call("dlq_purge", "'nowhere'", &admin_or_serve),
        call("dlq_list", "", &view_or_serve),
        call("dlq_count", "", &view_or_serve),
        call("dlq_stats", "", &view_or_serve),
        call("dlq_list_json", "", &view_or_serve),
        call("dlq_record_json", "gen_random_uuid()", &view_or_serve),
        call("dlq_plan", &format!("'r', 'c', ids => ARRAY[{ID}]::uuid[]"), &operate_or_serve),
        call("dlq_plan_for", &format!("'group', 'r', 'c', ids => ARRAY[{ID}]::uuid[]"), &operate_or_serve),
        call("dlq_approve", unknown_id, &operate_or_serve),
        call("dlq_run", unknown_id, &operate_or_serve),
        call("dlq_widen", unknown_id, &operate_or_serve),
        call("dlq_pause_plan", unknown_id, &operate_or_serve),
        call("dlq_resume_plan", unknown_id, &operate_or_serve),
        call("dlq_cancel_plan", unknown_id, &operate_or_serve),
        ("run_replays", "CALL queen.run_replays(0)".to_owned(), operate_or_serve.clone()),
        call("dlq_repair", &format!("{unknown_id}, '1', 'r'"), &operate_or_serve),
        call("dlq_send_repair", unknown_id, &operate_or_serve),
        call("dlq_plan_repair", unknown_id, &view_or_serve),
        call("dlq_export", "", &view_or_serve),
        call("dlq_matches", "NULL, NULL, NULL, NULL", &view_or_serve),
        call("payload_filter", "'$'", &view_or_serve),
        call("dlq_record_reveal", "'{}'", &operate_or_serve),
        call("dlq_discard", "'{}', 'test', 'n'", &operate_or_serve),
        call("dlq_request_discard", "'{}', 'test', 'n'", &operate_or_serve),
        call("dlq_approve_discard", unknown_id, &operate_or_serve),
        call("dlq_reject_discard", unknown_id, &operate_or_serve),
        call("is_same_person", "'a', 'b'", &nobody),
        call("dlq_effect", "'{}'", &operate_or_serve),
        call("dlq_selected", "'{}', NULL, 1", &operate_or_serve),
        call("dlq_note", "'r', 'x', 'f', 'n'", &operate_or_serve),
        call("record_reveal", &format!("{unknown_id}, 0"), &operate_or_serve),
        call("dlq_plan_status", unknown_id, &view_or_serve),
        call("dlq_plan_records", unknown_id, &view_or_serve),
        call("dlq_failures", "", &view_or_serve),
        call("dlq_overtaken", "'{}'", &nobody),
        call("status", "", &view_or_serve),
        call("problems", "", &view_or_serve),
        call("common_error", "'{}'", &nobody),
        call("commonest_failure", "1", &nobody),
        call("queue_status", "'r'", &view_or_serve),
        call("group_lag", "'r'", &view_or_serve),
        call("history", "", &view_or_serve),
        call("record_counts", "", &admin_or_serve),
        call("oldest_transaction", "", &view_or_serve),
        call("find_names", "'r'", &view_or_serve),
        call("find_messages", "'a'", &view_or_serve),
        call("search_messages", "'$'", &view_or_serve),
        call("tail_messages", "'r'", &view_or_serve),
        call("messages_at", "'{}', '{}'", &view_or_serve),
        call("message_life", &format!("{ID}, 0"), &view_or_serve),
        call("message_groups", &format!("{ID}, 0"), &view_or_serve),
        call("seek_preview", "'r', 'x', to_end => true", &view_or_serve),
        call("dlq_events", "", &view_or_serve),
        call("dlq_ancestry", ID, &view_or_serve),
        call("process_once", &format!("'c', {ID}"), &consume_or_serve),
        call("actor", "", &view_or_serve),
        call("dlq_event_refuse", "", &nobody),
        call("dlq_select", "gen_random_uuid(), '{}', NULL, 1", &nobody),
        call("refuse_truncate", "", &nobody),
        call("key_problems", "", &view_or_serve),
        call("shorten_texts", "'1', 1", &view_or_serve),
        call("check_note", "'a', 'b'", &nobody),
        call("plain_name", "'a'", &nobody),
        call("queued_commits", "", &nobody),
        call("added_columns", "", &nobody),
        call("note_restore", "", &nobody),
        call("hold_reason", "", &nobody),
        call("cancel_after", "0", &nobody),
        call("resolve_job", "'r', gen_random_uuid()", &nobody),
        call("begin_background_work", "", &nobody),
        call("background_problems", "", &nobody),
        call("needed_keys", "", &nobody),
        call("replay_group_queues", "NULL", &nobody),
        call("replay_audience", "NULL", &nobody),
        call("keys_of", "'1', false", &nobody),
        call("recorded_filter", "'{}', '{}'", &nobody),
        call("finish_restore", "", &nobody),
        call("verify_tables", "NULL, NULL", &nobody),
        call("replay_failed_again", "", &nobody),
        call("dlq_payload", "'', false", &nobody),
        call("read_time", "'now', 'from'", &nobody),
        call("replay_destination", "'q'", &nobody),
        call("dlq_tally_change", "", &nobody),
        call("replay_canary", &format!("{ID}, 1"), &nobody),
        call("replay_digest", "NULL, NULL", &nobody),
        call("may_expire", "NULL, NULL", &nobody),
        call("replay_conflating_groups", "NULL, NULL, NULL", &nobody),
        call("replay_other_groups", "NULL, NULL, NULL", &nobody),
        call("seal_repair", "NULL, NULL, NULL", &nobody),
        call("configure", "'r'", &admin_or_serve),
        call("configure_group", "'grouped', 'g'", &admin),
        call("declare_events", "'events', 'g', '{\"handlers\": [{\"types\": [\"a\"]}]}'", &consume),
        call("pop_events", "'events', 'g', '{\"handlers\": [{\"types\": [\"a\"]}]}'", &consume),
        call("erase", "'q', 'nobody', 'test'", &admin),
        call("stalls", "", &view_or_serve),
        call("configure_flow", "queen.open_flow('last', '1')", &produce),
        call("flow_members", "queen.configure_flow(queen.open_flow('last', '1'), true)", &produce),
        call("cancel_flow", "queen.open_flow('last', '1')", &produce),
        call("refuse_job", "gen_random_uuid(), 't', 'w', 'j'", &consume),
        call("job_setup", "'jobs'", &consume),
        call("declare_jobs", "'jobs'", &admin),
        call("configure_json", "'r', '{}'", &sidecar),
        call("drop_queue", "'nowhere'", &admin_or_serve),
        call("pause_group", "'r', 'nobody'", &operate_or_serve),
        call("resume_group", "'r', 'nobody'", &operate_or_serve),
        call("actor", "", &view_or_serve),
        call("seek", "'r', 'x', to_end => true", &admin_or_serve),
        call("drop_consumer_group", "'nobody'", &admin_or_serve),
        call("maintain", "", &admin_or_serve),
        ("run_maintenance", "CALL queen.run_maintenance(0)".to_owned(), admin_or_serve.clone()),
        call("depth", "1, NULL", &view_or_serve),
        call("depths", "", &view_or_serve),
        call("partition_list", "'r'", &view_or_serve),
        call("rate", "'r'", &view),
        call("help", "", &ROLES.to_vec()),
        call("offset_before", "1, -1, 0, now()", &view_or_serve),
        call("set_subscription", "'nobody', now()", &admin_or_serve),
        call("record_trace", &format!("{PARTITION_ID}, 'a', '1'"), &consume_or_serve),
        call("traces", &format!("{ID}, 'a'"), &view_or_serve),
        call("traces_by_name", "'a'", &view_or_serve),
        call("trace_names", "", &view_or_serve),
        call("delete_traces", "'1 day'", &admin),
        call("set_actor_name", "'a', 'Ada'", &sidecar),
        call("push_batch_json", "'[]'", &sidecar),
        call("timers_json", "'[]'", &sidecar),
        call("pop_json", "'r', 'x'", &sidecar),
        call("pop_matching_json", "'nowhere'", &sidecar),
        call("ack_batch_json", "'[]', 'x'", &sidecar),
        call("renew_lease_json", "gen_random_uuid()", &sidecar),
        call("ack_many_json", "'[]'", &sidecar),
        call("transaction_json", "'[{\"type\":\"push\",\"queue\":\"r\"}]'", &sidecar),
        ("wait_changes", "CALL queen.wait_changes(NULL, 0)".to_owned(), sidecar.clone()),
        call("due_json", "'[[\"r\", \"x\"]]'", &sidecar),
        call("current_tenant", "", &ROLES.to_vec()),
        call("compatibility", "", &ROLES.to_vec()),
        call("defaults", "", &ROLES.to_vec()),
        call("checkup", "", &admin_or_serve),
        call("use_defaults", "NULL", &admin),
        call("set_compatibility", "NULL", &admin),
        call("compatibility_changed", "", &nobody),
    ]
}

const VIEWS: [&str; 16] = [
    "flows",
    "schedule_runs",
    "timers",
    "schedules",
    "queues",
    "partitions",
    "consumer_groups",
    "group_partitions",
    "dlq_depth",
    "dlq_classes",
    "discard_requests",
    "actor_names",
    "dlq_partitions",
    "replay_plans",
    "workers",
    "maintenance",
];

/// Checks all rights of a role with a login that has only this role.
async fn check_rights(role: &'static str) {
    let (db, admin) = database().await;
    rows(&admin, "SELECT queen.push('r', '1')").await;
    rows(&admin, &format!("UPDATE queen.partition p SET partition_id = {PARTITION_ID} FROM queen.queue q WHERE q.qid = p.qid AND q.name = 'r'")).await;
    let login = format!("login_{role}");
    shared_cluster().create_login(&login, &[role]);
    let client = shared_cluster().client_as(&db, &login).await;
    for (name, sql, allowed_roles) in calls() {
        let response = try_rows(&client, &sql).await;
        if allowed_roles.contains(&role) {
            // The error "unknown plan" or "unknown dead letter" shows that the role may call the function.
            let was_called = response.as_ref().is_err_and(|state| state == "QN020" || state == "QN027");
            assert!(response.is_ok() || was_called, "{role} may call {name}: {response:?}");
        } else {
            assert_eq!(response, Err("42501".to_owned()), "{role} may not call {name}");
        }
    }
    for view in VIEWS {
        let response = try_rows(&client, &format!("SELECT * FROM queen.{view}")).await;
        if [VIEWER, OPERATOR, ADMIN, SIDECAR].contains(&role) {
            assert!(response.is_ok(), "{role} may read {view}: {response:?}");
        } else {
            assert_eq!(response, Err("42501".to_owned()), "{role} may not read {view}");
        }
    }
    // No role may use tables, sequences and internal views directly.
    let relations = rows(
        &admin,
        "SELECT relname FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind IN ('r', 'p', 'v', 'm', 'S')",
    )
    .await;
    let mut refused = 0;
    for relation in relations.lines().filter(|r| !VIEWS.contains(r)) {
        for sql in [
            format!("SELECT * FROM queen.{relation}"),
            format!("SELECT FROM queen.{relation} LIMIT 0"),
            format!("INSERT INTO queen.{relation} DEFAULT VALUES"),
            format!("DELETE FROM queen.{relation}"),
            format!("TRUNCATE queen.{relation}"),
            format!("COPY queen.{relation} TO STDOUT"),
        ] {
            let response = try_rows(&client, &sql).await;
            // Some statements fail because a sequence or view is the wrong kind of object.
            let state = response.as_ref().err().map_or("", String::as_str);
            assert!(["42501", "42809", "55000"].contains(&state), "{role}: {sql}: {response:?}");
            refused += usize::from(response == Err("42501".to_owned()));
        }
    }
    assert!(refused > 60, "only {refused} statements were refused for missing rights");
    for sql in [
        "SELECT nextval('queen.queue_qid_seq')",
        "CREATE TABLE queen.mine (n int)",
        "CREATE FUNCTION queen.mine() RETURNS int LANGUAGE sql AS 'SELECT 1'",
        "CREATE OR REPLACE VIEW queen.queues AS SELECT 1",
        "DROP FUNCTION queen.flush()",
        "DROP EXTENSION queen",
        "ALTER EXTENSION queen UPDATE",
        "UPDATE queen.queue SET name = name",
    ] {
        assert_eq!(try_rows(&client, sql).await, Err("42501".to_owned()), "{role}: {sql}");
    }
    assert_eq!(
        rows(&admin, "SELECT count(*) FROM queen.dlq()").await,
        "1",
        "no statement has changed the dead letters"
    );
}

#[tokio::test]
async fn a_producer_can_only_push() {
    check_rights(PRODUCER).await;
}

#[tokio::test]
async fn a_consumer_can_only_pop_wait_and_acknowledge() {
    check_rights(CONSUMER).await;
}

#[tokio::test]
async fn a_viewer_can_only_read() {
    check_rights(VIEWER).await;
}

#[tokio::test]
async fn an_operator_can_read_and_handle_dead_letters() {
    check_rights(OPERATOR).await;
}

#[tokio::test]
async fn an_admin_can_call_everything_except_the_sidecars_functions() {
    check_rights(ADMIN).await;
}

#[tokio::test]
async fn the_sidecar_can_call_the_functions_that_its_routes_need() {
    check_rights(SIDECAR).await;
}

#[tokio::test]
async fn the_tested_calls_include_every_function_of_the_extension() {
    let (_, admin) = database().await;
    let tested: BTreeSet<String> = calls().into_iter().map(|(name, _, _)| name.to_owned()).collect();
    let all: BTreeSet<String> =
        rows(&admin, "SELECT DISTINCT proname FROM pg_proc WHERE pronamespace = 'queen'::regnamespace")
            .await
            .lines()
            .map(str::to_owned)
            .collect();
    assert_eq!(tested, all);
}

#[tokio::test]
async fn queen_transaction_needs_the_roles_producer_and_consumer() {
    let (db, _) = database().await;
    let sql = "SELECT queen.transaction('[{\"type\":\"push\",\"queue\":\"r\"}]') ->> 'success'";
    shared_cluster().create_login("bundles", &[PRODUCER, CONSUMER]);
    let both = shared_cluster().client_as(&db, "bundles").await;
    assert_eq!(rows(&both, sql).await, "true");
    for (login, role, missing) in [("only_push", PRODUCER, "queen.ack"), ("only_ack", CONSUMER, "queen.push")] {
        shared_cluster().create_login(login, &[role]);
        let client = shared_cluster().client_as(&db, login).await;
        let error = client.simple_query(sql).await.unwrap_err();
        let error = error.as_db_error().unwrap();
        assert_eq!(error.code().code(), "42501");
        assert!(error.message().contains(missing), "{}", error.message());
    }
}

#[tokio::test]
async fn a_login_without_a_role_can_call_and_read_nothing() {
    let (db, admin) = database().await;
    shared_cluster().create_login("nobody_special", &[]);
    let client = shared_cluster().client_as(&db, "nobody_special").await;
    for (name, sql, _) in calls() {
        assert_eq!(try_rows(&client, &sql).await, Err("42501".to_owned()), "{name}");
    }
    for view in VIEWS {
        assert_eq!(try_rows(&client, &format!("SELECT * FROM queen.{view}")).await, Err("42501".to_owned()), "{view}");
    }
    assert_eq!(rows(&admin, "SELECT count(*) FROM queen.messages()").await, "2");
}

#[tokio::test]
async fn nothing_is_granted_to_public() {
    let (_, admin) = database().await;
    // Functions without an access list can be called by PUBLIC.
    let public = rows(
        &admin,
        "SELECT 'function ' || oid::regprocedure FROM pg_proc p
          WHERE pronamespace = 'queen'::regnamespace
            AND (proacl IS NULL OR EXISTS (SELECT FROM aclexplode(proacl) a WHERE a.grantee = 0))
         UNION ALL
         SELECT 'relation ' || oid::regclass FROM pg_class c
          WHERE relnamespace = 'queen'::regnamespace AND EXISTS (SELECT FROM aclexplode(relacl) a WHERE a.grantee = 0)
         UNION ALL
         SELECT 'column ' || attrelid::regclass || '.' || attname FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
          WHERE relnamespace = 'queen'::regnamespace AND attacl IS NOT NULL
         UNION ALL
         SELECT 'schema' FROM pg_namespace n
          WHERE nspname = 'queen' AND EXISTS (SELECT FROM aclexplode(nspacl) a WHERE a.grantee = 0)",
    )
    .await;
    assert_eq!(public, "");
}

#[tokio::test]
async fn only_the_six_roles_have_rights_and_none_can_grant_them() {
    let (_, admin) = database().await;
    let unexpected = rows(
        &admin,
        "SELECT what, a.grantee::regrole, a.privilege_type FROM (
           SELECT oid::regprocedure::text AS what, proacl AS acl FROM pg_proc WHERE pronamespace = 'queen'::regnamespace
           UNION ALL SELECT oid::regclass::text, relacl FROM pg_class WHERE relnamespace = 'queen'::regnamespace
           UNION ALL SELECT nspname::text, nspacl FROM pg_namespace WHERE nspname = 'queen') o
          CROSS JOIN aclexplode(acl) a
          WHERE a.grantee <> a.grantor
            AND (a.is_grantable OR a.privilege_type NOT IN ('EXECUTE', 'SELECT', 'USAGE')
                 OR a.grantee::regrole::text NOT IN ('queen_producer', 'queen_consumer', 'queen_viewer', 'queen_operator', 'queen_admin', 'queen_sidecar'))",
    )
    .await;
    assert_eq!(unexpected, "");
    let roles = rows(
        &admin,
        "SELECT count(*), bool_or(rolcanlogin OR rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls OR rolreplication)
           FROM pg_roles WHERE rolname LIKE 'queen\\_%'",
    )
    .await;
    assert_eq!(roles, "6|f");
}

#[tokio::test]
async fn security_definer_functions_have_a_fixed_search_path() {
    let (_, admin) = database().await;
    let path = "search_path=pg_catalog, pg_temp";
    let without_path = rows(
        &admin,
        &format!(
            "SELECT oid::regprocedure FROM pg_proc
              WHERE pronamespace = 'queen'::regnamespace AND (prosecdef OR prolang <> (SELECT oid FROM pg_language WHERE lanname = 'c'))
                AND NOT coalesce('{path}' = ANY (proconfig), false)"
        ),
    )
    .await;
    assert_eq!(without_path, "");
}

#[tokio::test]
async fn no_role_can_change_the_audit_log() {
    let (db, admin) = database().await;
    rows(&admin, "SELECT queen.dlq_purge('q')").await;
    for role in ROLES {
        let login = format!("audited_{role}");
        shared_cluster().create_login(&login, &[role]);
        let client = shared_cluster().client_as(&db, &login).await;
        for sql in [
            "UPDATE queen.dlq_event SET actor = 'nobody'",
            "DELETE FROM queen.dlq_event",
            "TRUNCATE queen.dlq_event",
            "DROP TABLE queen.dlq_event",
            "ALTER TABLE queen.dlq_event DISABLE TRIGGER ALL",
            "DROP TRIGGER dlq_event_append_only ON queen.dlq_event",
            "CREATE OR REPLACE FUNCTION queen.dlq_event_refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
            "INSERT INTO queen.dlq_event (tenant, actor, action, detail) VALUES (gen_random_uuid(), 'a', 'b', '{}')",
            "SET session_replication_role = replica",
        ] {
            assert_eq!(try_rows(&client, sql).await, Err("42501".to_owned()), "{role}: {sql}");
        }
        // Only the sidecar may act for other persons.
        let set_actor = try_rows(&client, "SET queen.actor = 'somebody else'").await;
        assert_eq!(set_actor.is_ok(), role == SIDECAR, "{role}: {set_actor:?}");
    }
    assert_eq!(rows(&admin, "SELECT action FROM queen.dlq_events()").await, "purged");
}

#[tokio::test]
async fn an_operator_cannot_act_for_another_person() {
    let (db, _) = database().await;
    shared_cluster().create_login("forger", &["queen_operator"]);
    let client = shared_cluster().client_as(&db, "forger").await;
    assert_eq!(try_rows(&client, "SET queen.actor = 'ada'").await, Err("42501".to_owned()));
    assert_eq!(rows(&client, "SELECT queen.actor()").await, "forger");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_answers_functions_that_only_read_and_refuses_the_others() {
    let primary = Cluster::start();
    let db = primary.fresh_database().await;
    rows(&primary.client(&db).await, "SELECT queen.push('r', '1')").await;
    let standby = primary.start_standby(&[]);
    let client = standby.client(&db).await;
    for (name, sql, allowed_roles) in calls() {
        let only_reads = allowed_roles.contains(&VIEWER)
            || ["wait", "wait_any", "wait_changes", "due_json", "decode_segment", "dlq_effect", "dlq_selected"]
                .contains(&name)
            || ["job_setup", "checkup"].contains(&name)
            || name.starts_with("has_");
        let response = try_rows(&client, &sql).await;
        if only_reads {
            // QN020 means "unknown plan".
            assert!(response.is_ok() || response == Err("QN020".to_owned()), "{name}: {response:?}");
        } else if name == "dlq_request_discard" {
            assert_eq!(response, Err("QN027".to_owned()), "it selects no dead letter, and so writes nothing");
        } else if !allowed_roles.is_empty() && name != "dlq_note" {
            // `dlq_note` finds no dead letter, and so refuses the note before it writes.
            assert_eq!(response, Err("25006".to_owned()), "{name}");
        }
    }
    for view in VIEWS {
        assert!(try_rows(&client, &format!("SELECT * FROM queen.{view}")).await.is_ok(), "{view}");
    }
}
