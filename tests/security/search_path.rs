//! The extension does not use functions, operators and tables that a hostile search path puts before PostgreSQL's own.

use crate::calls::{self, Call};
use crate::recorded::Surface;
use crate::{database, rows, try_rows};
use queen_tests::{Client, shared_cluster};

/// Creates a schema with functions and operators that raise an error if a query without schema names uses them.
const HOSTILE_SCHEMA: &str = "
    CREATE SCHEMA evil;
    CREATE FUNCTION evil.boom() RETURNS void LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'evil' USING ERRCODE = 'EV111'; END $$;
    DO $$
    DECLARE t text; o text; f text;
    BEGIN
      FOREACH t IN ARRAY ARRAY['bigint', 'int', 'text', 'uuid', 'timestamptz', 'boolean', 'bytea', 'oid', 'name', 'jsonb'] LOOP
        EXECUTE format('CREATE FUNCTION evil.op(%1$s, %1$s) RETURNS boolean LANGUAGE plpgsql AS $f$ BEGIN PERFORM evil.boom(); RETURN true; END $f$', t);
        FOREACH o IN ARRAY ARRAY['=', '<', '>', '<=', '>=', '<>', '+', '-', '||'] LOOP
          EXECUTE format('CREATE OPERATOR evil.%1$s (LEFTARG = %2$s, RIGHTARG = %2$s, FUNCTION = evil.op)', o, t);
        END LOOP;
      END LOOP;
      FOREACH f IN ARRAY ARRAY['now()', 'clock_timestamp()', 'current_tenant()', 'count(bigint)', 'sum(bigint)', 'max(bigint)', 'min(bigint)',
          'format(text, text)', 'length(text)', 'octet_length(bytea)', 'decode_segment(bytea)', 'push(text, jsonb)', 'unnest(anyarray)', 'hashtextextended(text, bigint)', 'to_hex(bigint)', 'lpad(text, int, text)'] LOOP
        EXECUTE format('CREATE FUNCTION evil.%s RETURNS bigint LANGUAGE plpgsql AS $f$ BEGIN PERFORM evil.boom(); RETURN 1; END $f$', f);
      END LOOP;
      FOREACH t IN ARRAY '{@RELATIONS@, pg_proc, pg_class, pg_namespace}'::text[] LOOP
        EXECUTE format('CREATE VIEW evil.%I AS SELECT evil.op(1, 1)', t);
      END LOOP;
    END $$";

async fn use_hostile_search_path(admin: &Client) {
    let surface = Surface::read();
    let relations = ["internal table", "internal view", "view"].map(|kind| surface.names(kind)).concat();
    rows(admin, &HOSTILE_SCHEMA.replace("@RELATIONS@", &relations.join(", "))).await;
    rows(admin, "SET search_path = evil, public, pg_catalog").await;
    // Queries without schema names do use the hostile functions.
    for sql in ["SELECT 1::bigint = 1::bigint", "SELECT 'a'::text = 'a'::text", "SELECT now()", "SELECT * FROM queue"] {
        assert_eq!(try_rows(admin, sql).await, Err("EV111".to_owned()), "{sql}");
    }
}

/// Calls that build on each other, and so reach internal SQL statements that the call in a function's header does not.
const SCENARIO: &[&str] = &[
    "SELECT queen.push('q', '1', transaction_id => 'x')",
    "SELECT queen.push_many('q', ARRAY['1']::pg_catalog.jsonb[], transaction_ids => ARRAY['y'])",
    "SELECT queen.push_batch('[{\"queue\":\"q\",\"payload\":1,\"transactionId\":\"a\"}]')",
    "SELECT queen.push_items('[{\"queue\":\"q\",\"payload\":1},{\"queue\":\"q\",\"payload\":1,\"deliverAt\":\"tomorrow\"}]')",
    "SELECT queen.push_batch_json('[{\"queue\":\"new.one\",\"payload\":1}]')",
    "SELECT queen.flush()",
    "SELECT queen.push_to_flow(f, 'member', '1'), queen.seal_flow(f), queen.flow_state(f) FROM queen.open_flow('last', '1') f",
    "SELECT queen.set_progress(m.lease_id, m.transaction_id, '1'), queen.ack_with_result(m.lease_id, m.transaction_id, '1'), queen.job_result('member', m.message_id), queen.run_state('member', m.message_id), queen.message_outcomes(m.partition_id, 0) FROM queen.pop('member') m",
    "CALL queen.wait_job('member', '0190aaaa-0000-7000-8000-00000000000f', 0)",
    "SELECT queen.keep_schedule('a', true, 'kept', 's', '0 0 29 2 *', '1')",
    "SELECT queen.keep_schedule('a', false, 'kept', 's', '1 0 29 2 *', '1')",
    "SELECT queen.keep_rate('a', true, 'kept', 1, 1), queen.has_work('kept'), queen.has_handler('kept', NULL, 'j', 'a')",
    "SELECT queen.pop('q', 'h', batch => 9, subscription_mode => 'all')",
    "SELECT queen.pop('q', 'i', partition => 'Default')",
    "SELECT queen.pop_jobs('undeclared', settings => '{}')",
    "SELECT queen.configure_group('grouped', 'g')",
    "SELECT queen.declare_events('events', 'g', '{\"handlers\": [{\"types\": [\"a\"]}]}')",
    "SELECT queen.pop_events('events', 'g', '{\"handlers\": [{\"types\": [\"a\"]}]}')",
    "SELECT queen.erase('q', 'nobody', 'test')",
    "SELECT queen.stalls()",
    "SELECT queen.configure_flow(queen.open_flow('last', '1'))",
    "SELECT queen.flow_members(queen.configure_flow(queen.open_flow('last', '1'), true))",
    "SELECT queen.cancel_flow(queen.open_flow('last', '1'))",
    "SELECT queen.refuse_job(gen_random_uuid(), 't', 'w', 'j')",
    "SELECT queen.job_setup('jobs')",
    "SELECT queen.pop_each('nowhere', batch => 2)",
    "SELECT queen.pop_matching('new', consumer_group => 'h', subscription_mode => 'all')",
    "SELECT queen.pop_json('q', 'k', subscription_mode => 'all')",
    "CALL queen.wait('q', 'h', 0)",
    "CALL queen.next('q', 'h', timeout_ms => 0)",
    "CALL queen.wait_any('{q}', 'h', 0)",
    "CALL queen.wait_changes('', 0)",
    "SELECT queen.due_json('[[\"q\", \"h\"], [\"q\", \"h\", \"Default\"]]')",
    "SELECT queen.ack(p.partition_id, 'a', 'dlq', 'h', gen_random_uuid()) FROM queen.partitions p",
    "SELECT queen.ack_batch('[{\"transactionId\":\"b\",\"partitionId\":\"0190aaaa-0000-7000-8000-00000000000f\",\"leaseId\":\"x\"}]')",
    "SELECT queen.ack_lease(m.lease_id) FROM queen.pop('q', 'm', batch => 1, subscription_mode => 'all') m",
    "SELECT queen.nack(m.lease_id, m.transaction_id, status => 'dlq') FROM queen.pop('q', 'm', batch => 1) m",
    "SELECT queen.transaction('[{\"type\":\"push\",\"queue\":\"q\",\"payload\":1}]')",
    "SELECT queen.transaction_json('[{\"type\":\"push\",\"queue\":\"q\",\"payload\":1}]', 'ada')",
    "SELECT queen.ack_many_json(pg_catalog.format('[{\"acknowledgments\":[{\"transactionId\":\"b\",\"partitionId\":\"%s\"}]}]', p.partition_id)) FROM queen.partitions p",
    "SELECT queen.configure('q', '{\"retryLimit\": 1}')",
    "SELECT queen.configure('q', '{\"autoPauseCount\": 1}')",
    "SELECT queen.configure_json('q', '{\"autoPauseCount\": 1}')",
    "SELECT queen.nack(m.lease_id, m.transaction_id, status => 'dlq') FROM queen.pop('q', 'p', batch => 1, subscription_mode => 'all') m",
    "SELECT queen.pause_group('q', 'h', 'why')",
    "SELECT queen.resume_group('q', 'h')",
    "SELECT queen.seek('q', 'h', to_end => true)",
    "SELECT queen.messages('q')",
    "SELECT queen.message(p.partition_id, 'a') FROM queen.partitions p",
    "SELECT queen.read(p.partition_id, 0) FROM queen.partitions p",
    "SELECT queen.verify()",
    "SELECT queen.dlq('q', 'g')",
    "SELECT queen.dlq_list_v2('q', status => 'all')",
    "SELECT queen.dlq_list_json('q', error_code => 'x')",
    "SELECT queen.dlq_record_json(id) FROM queen.dlq('q')",
    "SELECT queen.dlq_count('q')",
    "SELECT queen.dlq_stats('q')",
    "SELECT queen.dlq_failures_v2('q')",
    "SELECT queen.status()",
    "SELECT queen.problems()",
    "SELECT queen.dlq_request_discard(ARRAY[d.id], 'test', 'n') FROM queen.dlq('q') d",
    "SELECT queen.dlq_reject_discard(r.request_id) FROM queen.discard_requests r",
    "SELECT queen.dlq_approve_discard(r.request_id) FROM queen.discard_requests r",
    "SELECT * FROM queen.dlq_classes",
    "SELECT queen.dlq_move_v1(d.id) FROM queen.dlq('q', 'g') d",
    "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', filter => '{\"queue\": \"q\", \"payload\": \"$\"}') ->> 'planId')::pg_catalog.uuid)",
    "CALL queen.run_replays(2000)",
    "SELECT queen.dlq_plan_status(p.plan_id) FROM queen.replay_plans p",
    "SELECT queen.dlq_plan_records(p.plan_id) FROM queen.replay_plans p",
    "SELECT queen.dlq_cancel_plan((queen.dlq_plan('r', 'c', ids => '{}') ->> 'planId')::pg_catalog.uuid)",
    "SELECT queen.dlq_export_v2(error => 'e', payload => '$')",
    "SELECT queen.dlq_events()",
    "SELECT queen.dlq_ancestry('0190aaaa-0000-7000-8000-00000000000f')",
    "SELECT queen.dlq_discard(ARRAY[d.id], 'test', 'n') FROM queen.dlq('q') d",
    "SELECT queen.dlq_discard(cause => 'test', note => 'n', filter => '{\"queue\": \"none\"}')",
    "SELECT queen.dlq_repair(d.id, '1', 'r') FROM queen.dlq('q') d",
    "SELECT queen.process_once('c', '0190aaaa-0000-7000-8000-00000000000f')",
    "SELECT queen.actor()",
    "SELECT * FROM queen.actor_names",
    "SELECT queen.dlq_purge('q', 'g')",
    "SELECT queen.set_subscription('h', '2020-01-01')",
    "SELECT queen.record_trace(p.partition_id, 'a', '1', trace_names => ARRAY['n']) FROM queen.partitions p",
    "SELECT queen.traces(p.partition_id, 'a') FROM queen.partitions p",
    "SELECT queen.traces_by_name('n')",
    "SELECT queen.trace_names()",
    "SELECT queen.delete_traces('1 day')",
    "SELECT queen.maintain()",
    "SELECT queen.current_tenant()",
    "SELECT queen.rate('q')",
    "SELECT queen.checkup()",
    "SELECT queen.defaults()",
    "SELECT queen.use_defaults(NULL)",
    "SELECT queen.help()",
    "SELECT queen.help('push')",
    "SELECT queen.help('queues')",
    "SELECT queen.drop_consumer_group('h')",
    "SELECT queen.drop_queue('new.one')",
];

async fn read_views(client: &Client) {
    for view in Surface::read().names("view") {
        rows(client, &format!("SELECT * FROM queen.{view}")).await;
    }
}

/// Runs the scenario and then the calls, and reads all public views before and after the scenario.
async fn use_everything(client: &Client, calls: &[Call]) {
    read_views(client).await;
    for sql in SCENARIO {
        rows(client, sql).await;
    }
    read_views(client).await;
    for call in calls.iter().filter(|call| !call.is_trigger) {
        call.assert_ran(&try_rows(client, &call.sql).await, "under a hostile search_path");
    }
}

#[tokio::test]
async fn calls_of_a_superuser_ignore_a_hostile_search_path() {
    let (_, admin) = database().await;
    let calls = calls::prepare(&admin).await;
    use_hostile_search_path(&admin).await;
    use_everything(&admin, &calls).await;
}

#[tokio::test]
async fn calls_of_an_ordinary_login_ignore_a_hostile_search_path() {
    let (db, admin) = database().await;
    let roles = ["queen_admin", "queen_sidecar"];
    let surface = Surface::read();
    let mut calls = calls::prepare(&admin).await;
    calls.retain(|call| roles.iter().any(|role| surface.may_call(role, &call.function)));
    use_hostile_search_path(&admin).await;
    rows(&admin, "GRANT USAGE ON SCHEMA evil TO PUBLIC").await;
    shared_cluster().create_login("path_plain", &roles);
    let client = shared_cluster().client_as(&db, "path_plain").await;
    rows(&client, "SET search_path = evil, public, pg_catalog").await;
    use_everything(&client, &calls).await;
}

#[tokio::test]
async fn temporary_tables_do_not_hide_the_brokers_tables() {
    let (_, admin) = database().await;
    let calls = calls::prepare(&admin).await;
    let tables = rows(
        &admin,
        "SELECT string_agg(format('CREATE TEMP TABLE %I (n int)', relname), '; ') FROM pg_class
          WHERE relnamespace = 'queen'::regnamespace AND relkind IN ('r', 'v')",
    )
    .await;
    rows(&admin, &tables).await;
    rows(&admin, "SET search_path = pg_temp, queen, pg_catalog").await;
    use_everything(&admin, &calls).await;
    rows(&admin, "SELECT queen.needed_keys()").await;
    assert_eq!(rows(&admin, "SELECT count(*) FROM queen.verify()").await, "0");
}

#[tokio::test]
async fn create_extension_ignores_a_hostile_search_path() {
    let db = shared_cluster().empty_database();
    let admin = shared_cluster().client(&db).await;
    use_hostile_search_path(&admin).await;
    rows(&admin, "CREATE EXTENSION queen").await;
    rows(&admin, "SELECT queen.push('q', '1')").await;
    let hostile_operators = rows(
        &admin,
        "SELECT pg_catalog.count(*) FROM pg_catalog.pg_depend d
          WHERE d.refclassid OPERATOR(pg_catalog.=) 'pg_catalog.pg_operator'::pg_catalog.regclass
            AND d.refobjid IN (SELECT o.oid FROM pg_catalog.pg_operator o
                                WHERE o.oprnamespace OPERATOR(pg_catalog.=) 'evil'::pg_catalog.regnamespace)
            AND d.classid OPERATOR(pg_catalog.=) 'pg_catalog.pg_rewrite'::pg_catalog.regclass",
    )
    .await;
    assert_eq!(hostile_operators, "0", "no view uses a hostile operator");
    read_views(&admin).await;
}

#[tokio::test]
async fn an_existing_schema_that_others_control_is_refused() {
    for (prepare, expected) in [
        ("CREATE ROLE squatter_a; CREATE SCHEMA queen AUTHORIZATION squatter_a", "42501"),
        ("CREATE ROLE squatter_b; CREATE SCHEMA queen; GRANT CREATE ON SCHEMA queen TO squatter_b", "42501"),
        ("CREATE SCHEMA queen; GRANT CREATE ON SCHEMA queen TO PUBLIC", "42501"),
        ("CREATE SCHEMA queen; CREATE TABLE queen.queue (n int)", "42710"),
        ("CREATE SCHEMA queen; CREATE FUNCTION queen.now() RETURNS int LANGUAGE sql AS 'SELECT 1'", "42710"),
        ("CREATE SCHEMA queen; CREATE OPERATOR queen.= (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq)", "42710"),
    ] {
        let db = shared_cluster().empty_database();
        let admin = shared_cluster().client(&db).await;
        rows(&admin, prepare).await;
        assert_eq!(try_rows(&admin, "CREATE EXTENSION queen").await, Err(expected.to_owned()), "{prepare}");
    }
    let db = shared_cluster().empty_database();
    let admin = shared_cluster().client(&db).await;
    rows(&admin, "CREATE SCHEMA elsewhere").await;
    assert!(try_rows(&admin, "CREATE EXTENSION queen SCHEMA elsewhere").await.is_err());
}
