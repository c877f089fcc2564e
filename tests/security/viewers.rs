//! With default options, secrets reach no viewer, and no producer through an error.

use crate::{rows, try_rows};
use queen_tests::{Client, shared_cluster};
use std::collections::BTreeSet;

const SECRETS: [&str; 3] = ["hunter2", "sk_live_", "4111111111111111"];

/// Each view that a viewer may read, and each function with the names of its required arguments.
const READERS: &str = "
    SELECT relname, '~' FROM pg_class
     WHERE relnamespace = 'queen'::regnamespace AND relkind IN ('r', 'v') AND has_any_column_privilege('queen_viewer', oid, 'SELECT')
     UNION ALL
    SELECT proname, coalesce(array_to_string(proargnames[1:pronargs - pronargdefaults], ' '), '') FROM pg_proc
     WHERE pronamespace = 'queen'::regnamespace AND prokind = 'f' AND has_function_privilege('queen_viewer', oid, 'EXECUTE')";

/// Returns an argument that leads to the message `m`. A function with a new argument needs a value here.
fn argument(name: &str) -> &'static str {
    match name {
        "queue" => "'q'",
        "consumer_group" => "'__QUEUE_MODE__'",
        "partition" | "transaction_id" | "timer_key" | "search" | "prefix" => "m.key",
        "message_id" => "m.message_id",
        "partition_id" => "m.partition_id",
        "partition_ids" => "ARRAY[m.partition_id]",
        "offsets" => "'{0}'",
        "at_offset" | "from_offset" => "0",
        "dlq_id" => "(SELECT id FROM queen.dlq())",
        "plan_id" => "(SELECT plan_id FROM queen.replay_plans)",
        "flow_id" => "(SELECT flow_id FROM queen.flows)",
        "filter" => "'{\"queue\": \"q\"}'",
        "name" => "'n'",
        "condition" | "path" => "'$'",
        "privilege" => "'push'",
        "id" => "'0190aaaa-0000-7000-8000-00000000000f'",
        "item" | "items" | "of_qid" | "of_gid" | "of_pid" | "low" | "high" => "'1'",
        "listed" | "data" | "job" | "error" | "start_at" => "NULL",
        name => panic!("add a value for the argument {name}"),
    }
}

/// Returns the sessions of a superuser, and of a login with these roles.
async fn scene(login: &str, roles: &[&str]) -> (Client, Client) {
    let db = shared_cluster().fresh_database().await;
    let admin = shared_cluster().client(&db).await;
    for statement in include_str!("viewers.sql").split(";\n") {
        admin.batch_execute(statement).await.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    }
    shared_cluster().create_login(login, roles);
    (admin, shared_cluster().client_as(&db, login).await)
}

/// Returns the functions and views that show one of the texts to this session.
async fn showing(client: &Client, texts: &[&str]) -> BTreeSet<String> {
    let messages = "(SELECT partition AS key, message_id, partition_id FROM queen.messages('q')
                      UNION ALL SELECT timer_key, message_id, gen_random_uuid() FROM queen.timers) m";
    let mut found = BTreeSet::new();
    for reader in rows(client, READERS).await.lines() {
        let (name, arguments) = reader.split_once('|').unwrap();
        let sql = match arguments {
            "~" => format!("SELECT * FROM queen.{name}"),
            _ => {
                let arguments = Vec::from_iter(arguments.split_whitespace().map(argument)).join(", ");
                let target = if name == "seek_preview" { ", to_end => true" } else { "" };
                format!("SELECT f.* FROM {messages}, queen.{name}({arguments}{target}) f")
            }
        };
        let shown = rows(client, &sql).await;
        if texts.iter().any(|text| shown.contains(text)) {
            found.insert(name.to_owned());
        }
    }
    found
}

#[tokio::test]
async fn no_function_or_view_shows_a_secret_or_its_hash_to_a_viewer() {
    let (admin, viewer) = scene("only_views", &["queen_viewer"]).await;
    let hashes = "SELECT d.payload_hash, p.repair_hash, p.digest FROM queen.dlq() d, queen.replay_plan p";
    let hashes = rows(&admin, hashes).await;
    let hidden = Vec::from_iter(hashes.split('|').chain(SECRETS));
    assert_eq!(showing(&viewer, &hidden).await, BTreeSet::new());

    rows(&admin, "SET ROLE queen_operator").await;
    let with_secrets = "discard_requests dlq dlq_events dlq_export_v2 dlq_failures_v2 dlq_list_json dlq_list_v2 dlq_plan_repair \
                        dlq_plan_status dlq_record_json flow_members job job_result key_history list_jobs message message_life \
                        messages messages_at read replay_plans timer traces traces_by_name";
    assert_eq!(Vec::from_iter(showing(&admin, &SECRETS).await).join(" "), with_secrets, "operators see everything");
    rows(&admin, "SET ROLE queen_viewer").await;
    assert_eq!(showing(&admin, &hidden).await, BTreeSet::new(), "SET ROLE counts, also within a definer");
}

#[tokio::test]
async fn a_masked_record_says_so_and_its_replay_has_the_original() {
    let (admin, viewer) = scene("reads_masked", &["queen_viewer"]).await;
    let masked = r#"{"card": "[REDACTED]", "text": "use [REDACTED] for [REDACTED]", "order": 7, "job_type": "charge", "password": "[REDACTED]", "max_tokens": 4096}"#;
    let record = "SELECT payload, headers ->> 'Authorization', redaction, payload_hash FROM queen.dlq()";
    assert_eq!(rows(&viewer, record).await, format!("{masked}|[REDACTED]|masked|~"));
    let message = "SELECT is_redacted, payload_bytes = octet_length(payload_text) FROM queen.messages('q', 'dead')";
    assert_eq!(rows(&viewer, message).await, "t|t");

    rows(&admin, "SELECT queen.dlq_move_v1(id, 'again') FROM queen.dlq()").await;
    let replayed = "SELECT payload = data(), headers @> headers() FROM queen.pop('again')";
    assert_eq!(rows(&admin, replayed).await, "t|t");

    rows(&admin, r#"SELECT queen.push('plain', '{"order":  1.50}')"#).await;
    rows(&admin, "SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('plain')").await;
    let plain = "SELECT * FROM queen.dlq('plain') d, queen.messages('plain') m";
    assert_eq!(rows(&viewer, plain).await, rows(&admin, plain).await, "a record without secrets is the same for all");
}

#[tokio::test]
async fn the_filters_of_a_viewer_cannot_test_a_guess() {
    let (admin, viewer) = scene("guesses", &["queen_viewer"]).await;
    for (path, text, wanted) in
        [("$.password == \"hunter2\"", "hunter2", "f|f|f|f"), ("$.order == 7", "4096", "t|t|t|t")]
    {
        let filter = format!(r#"'{{"queue": "q", "text": "{text}"}}'"#);
        let finds = format!(
            "SELECT (SELECT offsets <> '{{}}' FROM queen.search_messages('{path}')),
                    EXISTS (SELECT FROM queen.dlq_export_v2(payload => '{path}')),
                    queen.count_jobs({filter}) ->> 'total' <> '0', json_array_length(queen.list_jobs({filter}) -> 'jobs') > 0"
        );
        assert_eq!(rows(&viewer, &finds).await, wanted);
        assert_eq!(rows(&admin, &finds).await, "t|t|t|t");
    }
}

#[tokio::test]
async fn an_action_on_jobs_matches_the_stored_payload() {
    let (admin, client) = scene("only_cancels", &[]).await;
    rows(
        &admin,
        "GRANT EXECUTE ON FUNCTION queen.cancel_jobs TO only_cancels; GRANT USAGE ON SCHEMA queen TO only_cancels",
    )
    .await;
    let matched =
        r#"SELECT queen.cancel_jobs('{"queue": "q", "text": "hunter2", "state": "retrying"}', true) ->> 'matched'"#;
    assert_eq!(rows(&client, matched).await, "1");
}

#[tokio::test]
async fn a_viewer_who_also_pushes_or_pops_gets_whole_results() {
    let (admin, client) = scene("views_and_pushes", &["queen_viewer"]).await;
    let is_whole = "SELECT r.result = data() FROM queen.messages('q', 'done') m, queen.job_result('q', m.message_id) r";
    for (change, wanted) in [
        ("", "f"),
        ("GRANT queen_producer TO views_and_pushes", "t"),
        // The last job of a flow can have another queue than the members.
        ("REVOKE queen_producer FROM views_and_pushes; GRANT queen_service TO views_and_pushes", "t"),
    ] {
        rows(&admin, change).await;
        assert_eq!(rows(&client, is_whole).await, wanted, "{change}");
    }
}

#[tokio::test]
async fn a_producer_reads_no_row_or_key_of_a_table_in_an_error() {
    let (admin, producer) = scene("awaits_results", &["queen_service"]).await;
    rows(&admin, "SELECT queen.grant('push', 'q', 'awaits_results')").await;
    let stored = "SELECT count(*) FROM (SELECT r::text FROM (SELECT error, reason, traceback FROM queen.dead_letter_record) r
                                        UNION ALL SELECT a::text FROM queen.failed_attempt a) t (stored) WHERE stored ~ 'hunter2'";
    assert_eq!(rows(&admin, stored).await, "0", "no row is stored");

    // 0.8.0 has stored rows, too.
    let error = r#"E'invalid input syntax for type date: "Ada"\nKey (email)=(ada@example.com) already exists.\nFailing row contains (7, hunter2).'"#;
    for table in ["dead_letter_record", "failed_attempt"] {
        rows(&admin, &format!("UPDATE queen.{table} SET error = {error}, traceback = {error}")).await;
    }
    let ids = "SELECT array_agg(message_id), (SELECT flow_id FROM queen.flows) FROM queen.messages('q')";
    let ids = rows(&admin, ids).await;
    let (jobs, flow) = ids.split_once('|').unwrap();
    let errors = format!(
        "SELECT DISTINCT e FROM (SELECT unnest(ARRAY[r.error, r.traceback]) FROM unnest('{jobs}'::uuid[]) id, queen.job_result('q', id) r
                                 UNION ALL SELECT error FROM queen.flow_members('{flow}')) t (e) WHERE e IS NOT NULL"
    );
    let masked = "invalid input syntax for type date: \"[REDACTED]\"\n\
                  Key (email)=([REDACTED]) already exists.\nFailing row contains ([REDACTED]).";
    assert_eq!(try_rows(&producer, &errors).await.as_deref(), Ok(masked));
    rows(&admin, "SET ROLE queen_producer").await;
    assert_eq!(rows(&admin, &errors).await, masked);
    rows(&admin, "SET ROLE queen_operator").await;
    assert!(rows(&admin, &errors).await.contains("ada@example.com"));
}
