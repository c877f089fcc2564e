//! The rights of each role on functions, views and tables.

use crate::calls::{self, Call};
use crate::recorded::Surface;
use crate::{database, rows, try_rows};
use queen_tests::{Cluster, headers, shared_cluster};
use std::collections::BTreeSet;

const PRODUCER: &str = "queen_producer";
const CONSUMER: &str = "queen_consumer";
const VIEWER: &str = "queen_viewer";
const OPERATOR: &str = "queen_operator";
const ADMIN: &str = "queen_admin";
const SIDECAR: &str = "queen_sidecar";
const ROLES: [&str; 6] = [PRODUCER, CONSUMER, VIEWER, OPERATOR, ADMIN, SIDECAR];

/// Checks all rights of a role with a login that has only this role.
async fn check_rights(role: &'static str) {
    let (db, admin) = database().await;
    let surface = Surface::read();
    let views = surface.names("view");
    let login = format!("login_{role}");
    shared_cluster().create_login(&login, &[role]);
    let client = shared_cluster().client_as(&db, &login).await;
    for call in calls::prepare(&admin).await {
        let name = &call.function;
        // The function transaction also checks the rights of producer and consumer. Only the admin has both.
        let is_refused_inside = name == "transaction" && role != ADMIN;
        let response = try_rows(&client, &call.sql).await;
        if !surface.may_call(role, name) {
            for response in [response, try_rows(&client, &call.with_nulls).await] {
                assert_eq!(response, Err("42501".to_owned()), "surface.txt says that {role} may not call {name}");
            }
        } else if is_refused_inside {
            assert_eq!(response, Err("42501".to_owned()), "{role} may not call {name}");
        } else {
            call.assert_ran(&response, &format!("for {role}"));
        }
    }
    for view in &views {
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
    for relation in relations.lines().filter(|r| !views.contains(r)) {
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
        "2",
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
    let mut tested: BTreeSet<String> = headers::all().into_iter().map(|header| header.function).collect();
    // These stand beside their table or type, and have no header.
    tested
        .extend(["dlq_tally_change", "grantee_in", "grantee_out", "grantee_receive", "grantee_send"].map(String::from));
    let all: BTreeSet<String> =
        rows(&admin, "SELECT DISTINCT proname FROM pg_proc WHERE pronamespace = 'queen'::regnamespace")
            .await
            .lines()
            .map(str::to_owned)
            .collect();
    let unmatched: Vec<_> = tested.symmetric_difference(&all).collect();
    assert!(unmatched.is_empty(), "give each of these functions its own file in sql/functions/: {unmatched:?}");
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
    let calls = calls::prepare(&admin).await;
    let messages = rows(&admin, "SELECT count(*) FROM queen.messages()").await;
    for call in calls {
        assert_eq!(try_rows(&client, &call.sql).await, Err("42501".to_owned()), "{}", call.function);
    }
    for view in Surface::read().names("view") {
        assert_eq!(try_rows(&client, &format!("SELECT * FROM queen.{view}")).await, Err("42501".to_owned()), "{view}");
    }
    assert_eq!(rows(&admin, "SELECT count(*) FROM queen.messages()").await, messages);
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
                 OR a.grantee::regrole::text NOT IN ('queen_producer', 'queen_consumer', 'queen_viewer', 'queen_operator', 'queen_admin', 'queen_sidecar', 'queen_service'))",
    )
    .await;
    assert_eq!(unexpected, "");
    let roles = rows(
        &admin,
        "SELECT count(*), bool_or(rolcanlogin OR rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls OR rolreplication)
           FROM pg_roles WHERE rolname LIKE 'queen\\_%'",
    )
    .await;
    assert_eq!(roles, "7|f", "the six for all queues, and queen_service");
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
    let calls = calls::prepare(&primary.client(&db).await).await;
    let standby = primary.start_standby(&[]);
    let client = standby.client(&db).await;
    let surface = Surface::read();
    for Call { function: name, file, sql, is_read_only, .. } in calls {
        assert!(is_read_only || !surface.may_call(VIEWER, &name), "a viewer may call {name}, so it must be read-only");
        let response = try_rows(&client, &sql).await;
        if is_read_only {
            // QN020 means "unknown plan".
            assert!(
                response.is_ok() || response == Err("QN020".to_owned()),
                "{file} says `Read-only: yes`: {response:?}"
            );
        } else if name == "dlq_request_discard" {
            assert_eq!(response, Err("QN027".to_owned()), "it selects no dead letter, and so writes nothing");
        } else if ROLES.iter().any(|role| surface.may_call(role, &name)) && name != "dlq_note" {
            // `dlq_note` finds no dead letter, and so refuses the note before it writes.
            assert_eq!(response, Err("25006".to_owned()), "{file} says `Read-only: no`");
        }
    }
    for view in Surface::read().names("view") {
        assert!(try_rows(&client, &format!("SELECT * FROM queen.{view}")).await.is_ok(), "{view}");
    }
}
