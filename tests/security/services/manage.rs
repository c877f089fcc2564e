//! What the permission `manage` does, and where it ends.

use super::Scene;
use crate::try_rows;
use queen_core::options::GOVERNANCE_OPTIONS;

const OWN: &str = r#""queue": "q", "consumerGroup": "own""#;
const REPLAY: &str = "SELECT queen.dlq_move_all('q', 'own', if_overtaken => 'replay') -> 'moved'";

/// The groups `own` and `other` each have a dead letter and a retrying message in the keys `a` and `b`.
async fn failed_keys(options: &str) -> Scene {
    let scene = Scene::new().await;
    let usual = r#"{"replayTo": "group", "retryBackoff": "fixed", "retryDelay": 600000}"#;
    scene.admin(&format!("SELECT queen.configure('q', '{usual}'::jsonb || '{options}')")).await;
    for status in ["dlq", "failed"] {
        scene.admin(r#"SELECT queen.push('q', '{"card": "classified"}', k) FROM unnest('{a,b}'::text[]) k"#).await;
        let fail = format!(
            "SELECT queen.nack(lease_id, transaction_id, 'e', '{status}')
               FROM unnest('{{own,other}}'::text[]) g, unnest('{{a,b}}'::text[]) k,
                    queen.pop('q', g, partition => k, subscription_mode => 'all')"
        );
        scene.admin(&fail).await;
    }
    scene.admin("SELECT queen.grant('manage', 'q', '<role>', 'own')").await;
    scene
}

#[tokio::test]
async fn a_service_lists_and_retries_one_key_of_its_own_group() {
    let scene = failed_keys("{}").await;
    let key = format!(r#"'{{{OWN}, "partition": "a"}}'"#);
    for call in [
        &*format!("json_array_length(queen.list_jobs({key}) -> 'jobs')"),
        "count(*) FROM queen.dlq_list_v2('q', 'own', partition => 'a')",
        &format!("queen.run_jobs_now({key}) -> 'changed'"),
        r#"queen.dlq_move_all('q', 'own', '{"partition": "a"}', if_overtaken => 'replay') -> 'moved'"#,
        "queen.dlq_discard(array_agg(id), 'test', 'n') FROM queen.dlq('q', 'own')",
        &format!(r#"queen.fail_jobs('{{{OWN}, "partition": "b"}}') -> 'changed'"#),
    ] {
        assert_eq!(scene.allowed(&format!("SELECT {call}")).await, "1", "{call}");
    }
    assert_eq!(scene.admin("SELECT * FROM queen.backlog('q', 'own')").await, "2|2|0");
    assert_eq!(
        scene.admin("SELECT *, queen.dlq_count('q', 'other') FROM queen.backlog('q', 'other')").await,
        "2|0|0|2"
    );
    assert_eq!(scene.admin("SELECT actor FROM queen.dlq_events() WHERE action = 'discarded'").await, scene.role);
}

#[tokio::test]
async fn a_backlog_can_start_the_first_worker() {
    let scene = Scene::new().await;
    let backlog = "SELECT * FROM queen.backlog('q')";
    scene.admin(scene.refused(backlog).await.hint().expect("a hint")).await;
    assert_eq!(scene.allowed(backlog).await, "0|0|0");
    scene.admin("SELECT queen.push_many('q', '{1,2,3}')").await;
    assert_eq!(scene.allowed(backlog).await, "3|3|0");
    scene.allowed("SELECT queen.pop('q', NULL, 1, lease_seconds => 3600)").await;
    assert_eq!(scene.allowed(backlog).await, "2|2|1");
}

#[tokio::test]
async fn a_replay_to_all_groups_needs_the_grant_for_all() {
    let scene = failed_keys(r#"{"replayTo": "all"}"#).await;
    scene.admin("SELECT queen.grant('manage', 'q', '<role>', g) FROM unnest('{other,**}'::text[]) g").await;
    scene.refused(r#"SELECT queen.fail_jobs('{"queue": "q"}')"#).await;
    scene.admin(scene.refused(REPLAY).await.hint().expect("a hint")).await;
    assert_eq!(scene.allowed(REPLAY).await, "2");
}

#[tokio::test]
async fn no_grant_gets_round_an_approval() {
    let scene = failed_keys(r#"{"requireApproval": true, "requireDiscardApproval": true}"#).await;
    scene.admin("SELECT queen.grant('push, consume, manage', '*', '<role>')").await;
    for call in [REPLAY, &format!("SELECT queen.dlq_discard(NULL, 'test', 'n', '{{{OWN}}}')")] {
        assert_eq!(try_rows(&scene.service, call).await, Err("QN022".to_owned()), "{call}");
    }
    scene.refused("SELECT queen.seek('q', 'own', to_timestamp => '2020-01-01Z')").await;
    scene.refused("SELECT queen.drop_consumer_group('own', 'q')").await;
    for option in GOVERNANCE_OPTIONS {
        for queue in ["q", "new"] {
            scene.refused(&format!(r#"SELECT queen.configure('{queue}', '{{"{option}": null}}')"#)).await;
        }
    }
    scene.allowed("SELECT queen.seek('q', 'own', to_end => true)").await;
    assert_eq!(scene.allowed("SELECT queen.dlq_count('q', 'own')").await, "2");
}

#[tokio::test]
async fn a_protected_payload_is_neither_shown_nor_searched() {
    let scene = failed_keys("{}").await;
    let search = format!(r#"'{{{OWN}, "text": "classified"}}'"#);
    let questions = format!(
        "SELECT queen.list_jobs('{{{OWN}}}')::text ~ 'classified', queen.count_jobs({search}) -> 'total',
                queen.run_jobs_now({search}, true) -> 'matched',
                (SELECT bool_or(payload_text ~ 'classified') FROM queen.dlq('q', 'own'))"
    );
    assert_eq!(scene.allowed(&questions).await, "t|2|2|t");
    scene.admin(r#"SELECT queen.configure('q', '{"deadLetterPayload": "redact"}')"#).await;
    // This server has no key, and the mark alone decides who sees the payload.
    scene.admin("UPDATE queen.dead_letter_record SET redaction = 'encrypted'").await;
    assert_eq!(scene.admin(&questions).await, "t|2|2|t");
    assert_eq!(scene.allowed(&questions).await, "f|0|0|f");
    scene.admin("BEGIN; SELECT queen.limit_to('<role>')").await;
    assert_eq!(scene.admin(&questions).await, "f|0|0|f");
    scene.admin("COMMIT; GRANT queen_viewer TO <role>").await;
    assert!(!scene.allowed("SELECT queen.dlq('q'); SELECT queen.dlq_export_v2('q')").await.contains("classified"));
}

#[tokio::test]
async fn scheduled_jobs_need_push() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.push('q', '1', delay => '1 day'), queen.grant('manage', 'q', '<role>')").await;
    let calls =
        r#"SELECT queen.count_jobs('{"queue": "q"}') -> 'total', queen.cancel_jobs('{"queue": "q"}') -> 'changed'"#;
    assert_eq!(scene.allowed(r#"SELECT queen.count_jobs('{"queue": "q"}') -> 'total'"#).await, "0");
    let refusal = scene.refused(r#"SELECT queen.list_jobs('{"queue": "q", "state": "scheduled"}')"#).await;
    scene.admin(refusal.hint().expect("a hint")).await;
    assert_eq!(scene.allowed(calls).await, "1|1");
}

#[tokio::test]
async fn a_cancel_leaves_scheduled_jobs_only_if_its_filter_says_so() {
    let scene = Scene::new().await;
    let push = "SELECT queen.push('q', '1')";
    scene.admin(&format!("{push}, queen.grant('manage', 'q', '<role>')")).await;
    let cancel = |more: &str| format!(r#"SELECT queen.cancel_jobs('{{"queue": "q"{more}}}') -> 'changed'"#);
    assert_eq!(scene.allowed(&cancel("")).await, "1");

    scene.admin(&format!("{push}, queen.push('q', '2', delay => '1 day')")).await;
    let refusal = scene.refused(&cancel("")).await;
    assert!(refusal.message().contains("name the other states"), "{refusal}");
    assert_eq!(scene.allowed(&cancel(r#", "state": ["waiting", "running", "retrying"]"#)).await, "1");
    scene.admin(refusal.hint().expect("a hint")).await;
    assert_eq!(scene.allowed(&cancel("")).await, "1");
}

#[tokio::test]
async fn a_cancel_for_one_of_several_groups_needs_no_right_to_scheduled_jobs() {
    let scene = failed_keys(r#"{"parallel": "all"}"#).await;
    scene.admin("SELECT queen.push('q', '2', delay => '1 day')").await;
    assert_eq!(scene.allowed(&format!("SELECT queen.cancel_jobs('{{{OWN}}}') -> 'changed'")).await, "2");
}

#[tokio::test]
async fn no_other_grant_or_role_implies_manage() {
    let scene = failed_keys("{}").await;
    let widen = "SELECT queen.revoke('manage', 'q', '<role>'), queen.grant('push, consume, declare', '*', '<role>');
        GRANT queen_viewer, queen_producer, queen_consumer TO <role>; GRANT EXECUTE ON FUNCTION queen.pause_group TO <role>";
    scene.admin(widen).await;
    scene.allowed("SELECT queen.dlq(), queen.list_jobs('{}'), queen.pause_group('q', 'other')").await;
    let discard = "SELECT queen.dlq_discard(array_agg(id), 'test', 'n') FROM queen.dlq()";
    let cancel = format!("SELECT queen.cancel_jobs('{{{OWN}}}')");
    let of_operators = [REPLAY, discard, &cancel, "SELECT queen.resume_group('q', 'other')"];
    for call in of_operators {
        scene.refused(call).await;
    }
    scene.admin("GRANT queen_operator TO <role>").await;
    for call in of_operators {
        scene.allowed(call).await;
    }
    for call in [
        "seek('q', 'own', true)",
        "drop_consumer_group('own', 'q')",
        "configure_group('q', 'own')",
        r#"configure('q', '{"leaseTime": 5}')"#,
    ] {
        scene.refused(&format!("SELECT queen.{call}")).await;
    }
    assert_eq!(scene.allowed("SELECT queen.has_privilege('manage', 'q')").await, "f");
}

#[tokio::test]
async fn a_call_without_a_group_is_pointed_to_the_granted_one() {
    let scene = failed_keys("{}").await;
    assert!(scene.refused("SELECT queen.dlq('q')").await.message().contains("its own group needs no new grant"));
    assert!(scene.refused("SELECT queen.dlq('r')").await.message().ends_with("for all groups"));
}

#[tokio::test]
async fn a_definer_hands_over_its_cursor_and_nothing_else() {
    let scene = failed_keys("{}").await;
    let others = "SELECT count(*) FROM queen.dlq('q', 'other')";
    let define = |query: &str, security: &str| {
        format!(
            "CREATE OR REPLACE FUNCTION opened() RETURNS refcursor LANGUAGE plpgsql SECURITY {security}
             AS $$ DECLARE c refcursor := 'c'; BEGIN OPEN c FOR {query}; RETURN c; END $$"
        )
    };
    for query in [others, "SELECT queen.dlq_count('q', 'other')"] {
        scene.admin(&define(query, "DEFINER")).await;
        assert_eq!(scene.allowed("SELECT opened(); FETCH c").await, "c\n2");
        scene.refused(&format!("SELECT opened(), ({query})")).await;
        scene.refused(&format!("SELECT opened(); CLOSE c; {query}")).await;
        scene.admin(&define(query, "INVOKER")).await;
        scene.refused("SELECT opened(); FETCH c").await;
    }
    scene
        .admin(&format!("CREATE FUNCTION own() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN ({others}); END $$"))
        .await;
    for query in ["SELECT own()", "SELECT queen.push('q', '1')"] {
        scene.admin(&define(query, "DEFINER")).await;
        scene.refused("SELECT opened(); FETCH c").await;
    }
}

#[tokio::test]
async fn the_permission_to_push_cancels_a_dead_letter() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.grant('push', 'q', '<role>')").await;
    let id = scene.allowed("SELECT message_id FROM queen.push('q', '1')").await;
    scene.admin("SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('q')").await;
    assert_eq!(scene.allowed(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
    scene.admin("SELECT queen.dlq_move_all('q')").await;
    assert_eq!(scene.allowed(&format!("SELECT queen.job_state('q', '{id}')")).await, "dead");
}
