//! Makes each call of `calls.txt` with each kind of grant.

use super::{Scene, refusal};
use crate::{rows, try_rows};
use queen_tests::{Client, shared_cluster};
use std::collections::BTreeSet;

/// Each kind of service, with the rights, the queue and the group of its grant.
const SERVICES: [(&str, &str, &str, &str); 8] = [
    ("nothing", "", "", ""),
    ("other_queue", "push, consume, declare, manage", "shop.other", "NULL"),
    ("other_group", "consume, declare, manage", "shop.secret", "'guest'"),
    ("push", "push", "shop.secret", "NULL"),
    ("declare", "declare", "shop.secret", "NULL"),
    ("consume", "consume", "shop.secret", "'owner'"),
    ("manage", "manage", "shop.secret", "'owner'"),
    ("manage_all", "manage", "shop.secret", "NULL"),
];

/// A service reaches these, like the `_json` functions, only through the sidecar.
const FOR_TOKENS: [&str; 2] = ["dlq_move_v1", "require_grant"];

/// Statements in their order, each with the placeholder that gets its result.
const SETUP: &[(&str, &str)] = &[
    (
        "",
        r#"SELECT queen.configure(q, '{"namespace": "shop", "replayTo": "group"}') FROM unnest('{shop.secret,shop.other}'::text[]) q"#,
    ),
    ("<message>", r#"SELECT message_id FROM queen.push('shop.secret', '"classified"', 'p', 'held')"#),
    (
        "<partition>",
        "SELECT partition_id FROM queen.pop('shop.secret', 'guest', auto_ack => true, subscription_mode => 'all')",
    ),
    (
        "<lease>",
        "SELECT lease_id FROM queen.pop('shop.secret', 'owner', lease_seconds => 3600, subscription_mode => 'all')",
    ),
    (
        "<ack>",
        r#"SELECT '"partitionId": "<partition>", "transactionId": "held", "leaseId": "<lease>", "status": "completed"'"#,
    ),
    ("", r#"SELECT queen.push('shop.secret', '"classified"', 'free')"#),
    ("", r#"SELECT queen.push('shop.secret', '"classified"', 'dead')"#),
    (
        "",
        "SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('shop.secret', 'owner', partition => 'dead')",
    ),
    ("<dead>", "SELECT id FROM queen.dlq('shop.secret')"),
    ("<timer>", "SELECT message_id FROM queen.push('shop.secret', '1', delay => '1 day', timer_key => 'later')"),
    ("", "SELECT queen.schedule('shop.secret', 'yearly', '0 0 29 2 *', '1')"),
    ("<empty_flow>", "SELECT queen.configure_flow(queen.open_flow('shop.secret', '1'), true)"),
    ("<flow>", "SELECT queen.configure_flow(queen.open_flow('shop.secret', '1', consumer_group => 'owner'), true)"),
    ("<mixed_flow>", "SELECT queen.configure_flow(queen.open_flow('shop.other', '1'), true)"),
    ("", "SELECT queen.push_to_flow(f, 'shop.secret', '1') FROM unnest('{<flow>,<mixed_flow>}'::uuid[]) f"),
    ("<moved>", "SELECT message_id FROM queen.push('shop.other', '1')"),
    (
        "",
        "SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('shop.other', 'owner', subscription_mode => 'all')",
    ),
    ("", "SELECT queen.dlq_move_v1(id, 'shop.secret') FROM queen.dlq('shop.other')"),
    ("", "SELECT queen.report_worker('running', 'owner', '{shop.secret}')"),
    ("", "UPDATE queen.worker_report SET seen_at = seen_at + '1 hour'"),
];

const ALL_ROWS: &str = "
    SELECT relname, md5(query_to_xml(format('SELECT t::text FROM %s t ORDER BY 1', oid::regclass), true, true, '')::text)
      FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND relname <> 'reserve' ORDER BY 1";

struct Case {
    services: &'static str,
    function: &'static str,
    sql: &'static str,
}

impl Case {
    fn all() -> impl Iterator<Item = Case> {
        include_str!("calls.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
            let (services, sql) = line.split_once(": ").expect("SERVICES: SQL");
            Case { services, function: sql.split(['.', '(']).nth(1).expect("a function"), sql }
        })
    }

    fn allows(&self, service: &str) -> bool {
        self.services.split(' ').any(|one| one == service || one == "all")
    }
}

struct Shop {
    /// Its admin has popped the lease, so that acknowledgments take their shortcuts there.
    scene: Scene,
    sidecar: Client,
    values: Vec<(&'static str, String)>,
}

impl Shop {
    async fn new() -> Shop {
        let scene = Scene::new().await;
        for (service, rights, queue, group) in SERVICES {
            scene.admin(&format!("CREATE ROLE <role>_{service} IN ROLE queen_service")).await;
            scene
                .admin(&format!(
                    "CREATE ROLE <role>_{service}_wide IN ROLE <role>_{service}, queen_admin, queen_sidecar"
                ))
                .await;
            if !rights.is_empty() {
                scene.admin(&format!("SELECT queen.grant('{rights}', '{queue}', '<role>_{service}', {group})")).await;
            }
        }
        let sidecar = shared_cluster().client(&scene.database).await;
        let mut shop = Shop { values: vec![("<role>", scene.role.clone())], scene, sidecar };
        for &(placeholder, sql) in SETUP {
            let value = shop.scene.admin(&shop.fill(sql)).await;
            shop.values.extend((!placeholder.is_empty()).then_some((placeholder, value)));
        }
        shop
    }

    fn fill(&self, sql: &str) -> String {
        self.values.iter().fold(sql.to_owned(), |sql, (placeholder, value)| sql.replace(placeholder, value))
    }

    /// Makes the call with `SET ROLE`, and as the sidecar does, where wide roles must add nothing. Undoes it if it is no procedure.
    async fn check(&self, case: &Case, service: &str) {
        let is_procedure = case.sql.starts_with("CALL");
        let begin = if is_procedure { "" } else { "BEGIN;" };
        let as_role = (&self.scene.admin, format!("{begin} SET ROLE <role>_{service}"));
        let as_sidecar = |suffix: &str| {
            (!is_procedure)
                .then(|| (&self.sidecar, format!("BEGIN; SELECT queen.limit_to('<role>_{service}{suffix}')")))
        };
        let is_for_tokens = case.function.ends_with("_json") || FOR_TOKENS.contains(&case.function);
        let ways = [(!is_for_tokens).then_some(as_role), as_sidecar(""), as_sidecar("_wide")];
        for (client, switch) in ways.into_iter().flatten() {
            rows(client, &self.fill(&switch)).await;
            let sql = self.fill(&format!("{} -- after {switch}", case.sql));
            let (told, hidden): (String, &[&str]) = match (case.allows(service), service) {
                (true, "other_queue") => (rows(client, &sql).await, &["secret", "classified"]),
                (true, _) => (rows(client, &sql).await, &[]),
                (false, _) => (refusal(client, &sql).await.to_string(), &["secret", "classified", "owner", "guest"]),
            };
            assert!(hidden.iter().all(|word| case.sql.contains(word) || !told.contains(word)), "{sql} reveals: {told}");
            rows(client, if is_procedure { "RESET ROLE" } else { "ROLLBACK" }).await;
        }
    }

    async fn check_all(&self, is_chosen: impl Fn(&Case, &str) -> bool) {
        for case in Case::all() {
            for (service, ..) in SERVICES.into_iter().filter(|(service, ..)| is_chosen(&case, service)) {
                self.check(&case, service).await;
            }
        }
    }
}

#[queen_tests::on_both_engines]
async fn each_call_needs_its_grant_and_otherwise_changes_and_reveals_nothing() {
    let shop = Shop::new().await;
    let before = shop.scene.admin(ALL_ROWS).await;
    shop.check_all(|case, service| !case.allows(service)).await;
    assert_eq!(shop.scene.admin(ALL_ROWS).await, before);
    shop.check_all(Case::allows).await;
}

#[queen_tests::on_both_engines]
async fn an_id_of_another_service_is_unknown_under_ones_own_names() {
    let shop = Shop::new().await;
    let before = shop.scene.admin(ALL_ROWS).await;
    for (service, call, answer) in [
        ("other_queue", "state FROM queen.job_result('shop.other', '<message>')", "unknown"),
        ("other_queue", "state FROM queen.job_result('shop.other', '<timer>')", "unknown"),
        ("other_queue", "state FROM queen.job_result('shop.other', '<flow>')", "unknown"),
        ("other_queue", "queen.job_state('shop.other', '<timer>', 'owner')", "unknown"),
        ("other_queue", "queen.cancel('shop.other', '<message>', 'owner')", "unknown"),
        ("other_queue", "queen.cancel('shop.other', '<timer>', 'owner')", "unknown"),
        ("other_queue", "queen.cancel('shop.other', '<flow>', 'owner')", "unknown"),
        ("other_queue", "queen.cancel_timer('shop.other', 'later')", "f"),
        ("other_queue", "queen.unschedule('shop.other', 'yearly')", "f"),
        ("other_queue", "count(*) FROM queen.dlq('shop.other', ids => '{<dead>}')", "0"),
        ("other_group", "count(*) FROM queen.dlq('shop.secret', 'guest', ids => '{<dead>}')", "0"),
        ("other_group", "count(*) FROM queen.dlq_list_v2('shop.secret', 'guest', partition => 'dead')", "0"),
        ("other_group", "success FROM queen.ack_batch('[{<ack>}]', 'guest')", "f"),
    ] {
        let sql = shop.fill(&format!("SET ROLE <role>_{service}; SELECT {call}; RESET ROLE"));
        assert_eq!(shop.scene.admin(&sql).await, answer, "{call}");
    }
    assert_eq!(shop.scene.admin(ALL_ROWS).await, before);
}

#[tokio::test]
async fn each_function_that_a_service_can_reach_has_a_call_and_the_others_refuse_it() {
    let scene = Scene::new().await;
    let tested: BTreeSet<&str> = Case::all().map(|case| case.function).collect();
    let functions = "SELECT proname FROM pg_proc p WHERE pronamespace = 'queen'::regnamespace";
    for function in
        scene.admin(&format!("{functions} AND has_function_privilege('queen_service', oid, 'EXECUTE')")).await.lines()
    {
        assert!(tested.contains(function), "add the calls of queen.{function} to tests/security/services/calls.txt");
    }
    let views =
        "SELECT relname FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relacl::text ~ 'queen_service'";
    assert_eq!(scene.admin(views).await, "");

    // Not even a mistaken GRANT opens a function in Rust that has no checks.
    scene.admin("GRANT EXECUTE ON ALL ROUTINES IN SCHEMA queen TO queen_service").await;
    scene.admin("SELECT queen.grant('push, consume, declare, manage', '*', '<role>')").await;
    let in_rust = scene.admin(&format!("{functions} AND probin IS NOT NULL AND NOT proisstrict")).await;
    for call in crate::calls::prepare(&scene.admin).await {
        let name = call.function.as_str();
        if !call.is_trigger && !tested.contains(name) && in_rust.lines().any(|one| one == name) {
            let answer = try_rows(&scene.service, &call.with_nulls).await;
            assert_eq!(
                answer,
                Err("42501".to_owned()),
                "add the calls of queen.{name} to tests/security/services/calls.txt"
            );
        }
    }
}
