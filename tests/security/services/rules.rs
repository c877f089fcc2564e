//! Whom grants limit, what a refusal says, and the indirect ways to another's queue.

use super::{Scene, refusal};
use crate::{rows, try_rows};
use queen_tests::shared_cluster;

const PUSH: &str = "SELECT status FROM queen.push('q', '1')";

#[tokio::test]
async fn the_hint_of_a_refusal_grants_the_right_and_does_not_tell_whether_the_queue_exists() {
    let scene = Scene::new().await;
    let calls = [r"push('it''s a \q', '1')", r"pop('it''s a \q', 'g')", r"declare_jobs('it''s a \q')"];
    for call in calls.map(|call| format!("SELECT queen.{call}")) {
        let missing = scene.refused(&call).await;
        scene.admin(&call).await;
        assert_eq!(scene.refused(&call).await, missing);
        assert_eq!(scene.admin(missing.hint().expect("a hint")).await, "1");
        scene.allowed(&call).await;
        scene.admin(r"SELECT queen.drop_queue('it''s a \q')").await;
    }
    assert!(scene.refused("SELECT queen.push('*', '1')").await.hint().is_some_and(|hint| !hint.contains('*')));
}

#[tokio::test]
async fn grants_are_checked_listed_and_audited() {
    let scene = Scene::new().await;
    for (arguments, state) in [
        ("'read', 'q', 'queen_service'", "22023"),
        ("'', 'q', 'queen_service'", "22023"),
        ("'push', 'q', 'queen_service', 'g'", "22023"),
        ("'push', ' ', 'queen_service'", "QN001"),
        ("'push', 'q', 'public'", "42704"),
        ("'push', 'q', repeat('r', 999)", "42704"),
    ] {
        assert_eq!(try_rows(&scene.admin, &format!("SELECT queen.grant({arguments})")).await, Err(state.to_owned()));
    }
    let grant = "SELECT queen.grant('Consume , push,push', 'q*', '<role>', 'g')";
    assert_eq!([scene.admin(grant).await, scene.admin(grant).await], ["2", "0"]);
    let listed = "SELECT privilege, queue, consumer_group FROM queen.grants WHERE role = '<role>' ORDER BY 1";
    assert_eq!(scene.admin(listed).await, "consume|q*|g\npush|q*|~");
    assert_eq!(
        scene.admin("SELECT queen.revoke('consume', 'q', '<role>'), queen.revoke('consume', 'q*', '<role>')").await,
        "0|1"
    );
    assert_eq!(
        scene.admin("SELECT action, queue, detail -> 'rights' FROM queen.dlq_events() ORDER BY seq").await,
        "rights_granted|q*|[\"push\", \"consume\"]\nrights_revoked|q*|[\"consume\"]"
    );
}

#[tokio::test]
async fn a_grant_belongs_to_one_tenant() {
    let scene = Scene::new().await;
    let other_tenant = "SET queen.tenant = '00000000-0000-0000-0000-0000000000ee'";
    scene.admin(&format!("SELECT queen.grant('push', 'q', '<role>'); SET ROLE <role>; {PUSH}; RESET ROLE")).await;
    assert_eq!(scene.admin(&format!("{other_tenant}; TABLE queen.grants; SET ROLE <role>")).await, "");
    refusal(&scene.admin, PUSH).await;
}

#[tokio::test]
async fn a_definer_pushes_with_the_grants_of_its_owner() {
    let scene = Scene::new().await;
    let publisher = "CREATE ROLE <role>_owner IN ROLE queen_service; SELECT queen.grant('push', 'q', '<role>_owner');
        CREATE FUNCTION publish(q text) RETURNS text LANGUAGE sql SECURITY DEFINER RETURN (queen.push(q, '1')).status;
        ALTER FUNCTION publish OWNER TO <role>_owner";
    scene.admin(publisher).await;
    scene.allowed("SELECT publish('q')").await;
    scene.refused(&format!("SELECT publish('q'); {PUSH}")).await;
    refusal(&scene.admin, "SELECT publish('other')").await;
    assert_eq!(scene.admin("SELECT count(*) FROM queen.messages('q')").await, "1");
}

#[tokio::test]
async fn a_cursor_does_not_outlast_its_limits() {
    let scene = Scene::new().await;
    scene.admin("ALTER ROLE <role> NOINHERIT; REVOKE queen_service FROM <role>; GRANT queen_service TO <role>").await;
    scene.allowed(&format!("BEGIN; SET ROLE queen_service; DECLARE c CURSOR FOR {PUSH}; RESET ROLE")).await;
    scene.refused("FETCH c").await;
    scene.allowed("ROLLBACK").await;

    // Without services, a definer can hand its cursor to a login that has no rights.
    scene.admin("REVOKE queen_service FROM <role>").await;
    let body = format!("DECLARE c refcursor := 'c'; BEGIN OPEN c FOR {PUSH}; RETURN c; END");
    scene
        .admin(&format!("CREATE FUNCTION opened() RETURNS refcursor LANGUAGE plpgsql SECURITY DEFINER AS $${body}$$"))
        .await;
    assert_eq!(scene.allowed("SELECT opened(); FETCH c").await, "c\nqueued");
}

#[tokio::test]
async fn a_wide_right_widens_only_its_own_functions_and_checkup_names_it() {
    let scene = Scene::new().await;
    let finding = "SELECT statement FROM queen.checkup() WHERE kind = 'wide_service'";
    assert_eq!(scene.admin(&format!("SELECT queen.grant('push', 'own', '<role>'); {finding}")).await, "1");
    scene.admin("GRANT queen_producer TO <role>; GRANT EXECUTE ON FUNCTION queen.pop_jobs TO <role>").await;
    scene.allowed(r#"SELECT queen.transaction('[{"type": "push", "items": [{"queue": "q", "payload": 1}]}]')"#).await;
    let ack = "json_build_array(json_build_object('type', 'ack', 'partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id))";
    let ack = scene.allowed(&format!("SELECT {ack} FROM queen.pop_jobs('q', settings => '{{}}')")).await;
    assert_eq!(scene.admin("SELECT queen.job_setup('q') -> 'isDeclared'").await, "false");
    scene.refused(&format!("SELECT queen.transaction('{ack}')")).await;
    scene.refused("SELECT queen.pop('q')").await;

    scene.admin(&scene.admin(finding).await).await;
    assert_eq!(scene.admin(finding).await, "");
    scene.refused(PUSH).await;
    scene.admin("SELECT queen.grant('consume, declare', 'q', '<role>')").await;
    scene.allowed("SELECT queen.pop_jobs('q', settings => '{}')").await;
    assert_eq!(scene.admin("SELECT queen.job_setup('q') -> 'isDeclared'").await, "true");
}

#[tokio::test]
async fn limit_to_takes_only_a_service_and_lasts_for_the_transaction() {
    let scene = Scene::new().await;
    scene.admin("CREATE ROLE <role>_super SUPERUSER IN ROLE queen_service; CREATE ROLE <role>_plain").await;
    for role in ["<role>_super", "<role>_plain", "<role>_missing", queen_tests::SUPERUSER, "queen_admin", "none", ""] {
        refusal(&scene.admin, &format!("SELECT queen.limit_to('{}')", role.replace("<role>", &scene.role))).await;
    }
    scene.admin("SELECT queen.grant('push', 'own', '<role>'); SELECT queen.limit_to('<role>', '{own}')").await;
    refusal(&scene.admin, &format!("SELECT queen.limit_to('{}', '{{own,q}}')", scene.role)).await;
    for call in [PUSH, "SELECT queen.messages()", "SELECT queen.limit_to('queen_service')"] {
        scene.admin("BEGIN; SAVEPOINT s; SELECT queen.limit_to('<role>'); ROLLBACK TO s").await;
        refusal(&scene.admin, call).await;
        rows(&scene.admin, &format!("ROLLBACK; {call}")).await;
    }
}

#[tokio::test]
async fn under_limit_to_a_wide_role_neither_declares_in_a_pop_nor_has_more_privileges() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.grant('consume', 'q', '<role>'); GRANT queen_admin TO <role>").await;
    let questions = "SELECT queen.has_privilege('consume', 'q', '<role>'), queen.has_privilege('push', 'q', '<role>')";
    scene.admin("BEGIN; SELECT queen.limit_to('<role>'); SELECT queen.pop_jobs('q', settings => '{}')").await;
    assert_eq!(scene.admin(&format!("{questions}; COMMIT; {questions}")).await, "t|f\nt|t");
    assert_eq!(scene.admin("SELECT queen.job_setup('q') -> 'isDeclared'").await, "false");
}

#[tokio::test]
async fn all_groups_of_ones_own_queue_allow_no_mark_for_a_neighbour_in_a_shared_one() {
    let scene = Scene::new().await;
    scene
        .admin("SELECT queen.grant('consume', 'own', '<role>'), queen.grant('consume', 'q', '<role>', 'billing')")
        .await;
    let own = scene.admin("SELECT message_id FROM queen.push('own', '1')").await;
    assert_eq!(scene.allowed(&format!("SELECT queen.process_once('event', '{own}', 'mail')")).await, "t");
    let shared = scene.admin("SELECT message_id FROM queen.push('q', '1')").await;
    scene.admin("SELECT queen.pop('q', 'mail')").await;
    scene.refused(&format!("SELECT queen.process_once('event', '{shared}', 'mail')")).await;
    scene.refused(&format!("SELECT queen.process_once('event', '{shared}')")).await;
    scene.refused(&format!("SELECT queen.begin_once('event', '{{{own},{shared}}}', 'mail')")).await;
    assert_eq!(scene.allowed(&format!("SELECT queen.process_once('event', '{shared}', 'billing')")).await, "t");
    assert_eq!(scene.allowed(&format!("SELECT queen.process_once('event', '{own}', 'mail')")).await, "f");
}

#[tokio::test]
async fn a_pop_of_a_namespace_reads_and_holds_only_the_granted_queues() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.grant('consume', 'shop.own*', '<role>')").await;
    let pop = "SELECT queue FROM queen.pop_matching('shop', NULL, 'g', 9, 9, subscription_mode => 'new')";
    scene.allowed(pop).await;
    for call in [
        r#"configure(q, '{"namespace": "shop", "completedRetentionSeconds": 1}')"#,
        "push(q, '1')",
        "pop(q, 'reader', auto_ack => true)",
    ] {
        scene.admin(&format!("SELECT queen.{call} FROM unnest('{{shop.own,shop.other}}'::text[]) q")).await;
    }
    scene.admin("SELECT pg_sleep(1.1)").await;
    scene.admin("SELECT queen.maintain()").await;
    assert_eq!(scene.admin("SELECT queue FROM queen.messages()").await, "shop.own");
    assert_eq!(scene.allowed(pop).await, "shop.own");
    assert_eq!(scene.admin("SELECT queue FROM queen.consumer_groups WHERE consumer_group = 'g'").await, "shop.own");
}

#[tokio::test]
async fn a_pop_suggests_only_names_that_the_service_may_know() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.configure('orders'), queen.grant('consume', 'orderz*', '<role>')").await;
    let notice = |queue: &str| {
        let pop = format!("SET client_min_messages = notice; SET ROLE {}; SELECT queen.pop('{queue}')", scene.role);
        String::from_utf8_lossy(&shared_cluster().try_psql(&scene.database, &pop).stderr).into_owned()
    };
    assert!(notice("orderz").trim_end().ends_with("has created it"));
    assert!(notice("orderzz").contains("did you mean \"orderz\""));
}

#[tokio::test]
async fn an_ack_for_a_dropped_group_is_no_matter_of_rights() {
    let scene = Scene::new().await;
    scene.admin(&format!("SELECT queen.grant('consume', 'q', '<role>', 'g'); {PUSH}")).await;
    let ack = "json_build_object('partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id)";
    let ack = scene.allowed(&format!("SELECT {ack} FROM queen.pop('q', 'g', subscription_mode => 'all')")).await;
    scene.admin("SELECT queen.drop_consumer_group('g')").await;
    assert_eq!(scene.allowed(&format!("SELECT success FROM queen.ack_batch('[{ack}]')")).await, "f");
}

#[tokio::test]
async fn a_parallel_worker_can_tell_who_its_caller_is() {
    let scene = Scene::new().await;
    let force = "SELECT set_config(name, 'on', false) FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query')";
    scene.allowed(force).await;
    let call = "SELECT queen.current_tenant()";
    assert!(scene.allowed(&format!("EXPLAIN {call}")).await.contains("Gather"));
    assert_eq!(scene.allowed(call).await, scene.admin(call).await);
}

#[tokio::test]
async fn a_grant_for_one_group_changes_a_queue_only_while_no_other_group_reads_it() {
    let scene = Scene::new().await;
    scene
        .admin(
            r#"SELECT queen.grant('declare', 'q', '<role>', 'a'), queen.configure('q', '{"deadLetterTo": "central"}')"#,
        )
        .await;
    let declare = r#"SELECT queen.declare_jobs('q', 'a', '{"deadLetterTo": "central"}')"#;
    scene.allowed(declare).await;
    scene.admin("SELECT queen.pop('q', 'b')").await;
    scene.admin(scene.refused(declare).await.hint().expect("a hint")).await;
    scene.allowed(declare).await;
}

#[tokio::test]
async fn the_hint_grants_in_the_tenant_of_the_service() {
    let scene = Scene::new().await;
    scene.admin("ALTER ROLE <role> SET queen.tenant = '11111111-1111-1111-1111-111111111111'").await;
    let service = queen_tests::shared_cluster().client_as(&scene.database, &scene.role).await;
    scene.admin(refusal(&service, PUSH).await.hint().expect("a hint")).await;
    crate::rows(&service, PUSH).await;
    scene.refused(PUSH).await;
}
