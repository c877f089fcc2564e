//! `set_compatibility('0.0.1')` gives a database the behaviour of that release.

use crate::support::{Db, ack_items, move_dead_letter, push_and_file_dead_letter};
use queen_tests::defaults;
use queen_tests::shared_cluster;

const ON: &str = "SELECT queen.set_compatibility('0.0.1')";
const OFF: &str = "SELECT queen.set_compatibility(NULL)";
const STATE: &str = "SELECT queen.compatibility()";

async fn first_release() -> Db {
    let db = Db::new().await;
    db.run(ON).await;
    db
}

/// Calls `configure` with these arguments, and returns one of the resulting options.
async fn option(db: &Db, arguments: &str, name: &str) -> String {
    db.rows(&format!("SELECT queen.configure({arguments}) ->> '{name}'")).await
}

#[queen_tests::on_both_engines]
async fn only_the_first_release_has_a_behaviour_of_its_own() {
    let db = Db::new().await;
    assert_eq!(db.rows(STATE).await, "~");
    for current in ["NULL", "'0.1.0'", "'0.2.0'", "(SELECT extversion FROM pg_extension WHERE extname = 'queen')"] {
        assert_eq!(db.rows(&format!("{ON}; {ON}; {STATE}")).await, "0.0.1\n0.0.1\n0.0.1");
        assert_eq!(db.rows(&format!("SELECT queen.set_compatibility({current}); {STATE}")).await, "~\n~");
    }
    db.run(ON).await;
    for unknown in ["", "on", "0.0.2"] {
        let (state, message) = db.error(&format!("SELECT queen.set_compatibility('{unknown}')")).await;
        assert_eq!(state, "22023");
        assert!(message.starts_with(&format!("unknown release \"{unknown}\"; use '0.0.1'")), "{message}");
    }
    assert_eq!(db.rows(STATE).await, "0.0.1");
}

#[queen_tests::on_both_engines]
async fn other_sessions_follow_at_the_commit_and_a_rollback_undoes_the_choice() {
    let db = Db::new().await;
    let other = db.session().await;
    assert_eq!(other.rows(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {STATE}")).await, "~");
    db.run(&format!("BEGIN; {ON}")).await;
    assert_eq!([db.rows(STATE).await, other.rows(STATE).await], ["0.0.1", "~"]);
    assert_eq!(db.rows(&format!("ROLLBACK; {STATE}")).await, "~");
    db.run(&format!("BEGIN; {ON}; SAVEPOINT s; {OFF}; {STATE}")).await;
    assert_eq!(db.rows(&format!("ROLLBACK TO s; {STATE}; COMMIT")).await, "0.0.1");
    assert_eq!(other.rows(STATE).await, "0.0.1");
    db.run(OFF).await;
    assert_eq!(other.rows(STATE).await, "~");
}

#[queen_tests::on_both_engines]
async fn a_restore_brings_the_choice_to_sessions_that_are_already_open() {
    let dump = shared_cluster().pg_dump(&first_release().await.name, &["--data-only"]);
    for options in [&[][..], &["--disable-triggers"]] {
        let restored = Db::new().await;
        assert_eq!(restored.rows(STATE).await, "~");
        shared_cluster().pg_restore(
            &dump,
            &restored.name,
            &[options, &["--data-only", "-t", "compatible_release"]].concat(),
        );
        assert_eq!(restored.rows(STATE).await, "0.0.1", "{options:?}");
    }
}

#[queen_tests::on_both_engines]
async fn a_dump_keeps_the_choice() {
    let cluster = shared_cluster();
    for (db, expected) in [(first_release().await, "0.0.1"), (Db::new().await, "current")] {
        let restored = cluster.empty_database();
        cluster.pg_restore(&cluster.pg_dump(&db.name, &[]), &restored, &[]);
        assert_eq!(cluster.psql(&restored, "SELECT coalesce(queen.compatibility(), 'current')").trim(), expected);
    }
}

#[tokio::test]
async fn an_admin_who_is_bound_to_a_tenant_may_not_choose_for_all() {
    let db = Db::new().await;
    for login in ["compatibility_admin", "compatibility_tenant"] {
        shared_cluster().create_login(login, &["queen_admin"]);
    }
    db.run("ALTER ROLE compatibility_tenant SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    let bound = db.session_as("compatibility_tenant").await;
    assert_eq!(bound.sqlstate(ON).await, "42501");
    db.session_as("compatibility_admin").await.run(ON).await;
    assert_eq!(bound.rows(STATE).await, "0.0.1");
    db.run(&format!("SET queen.tenant = '00000000-0000-0000-0000-000000000002'; {OFF}")).await;
    assert_eq!(bound.rows(STATE).await, "~");
}

#[tokio::test]
async fn new_queues_are_ordered_unless_a_user_chooses_otherwise() {
    let db = Db::new().await;
    assert_eq!(option(&db, "'before'", "parallel").await, "default");

    db.run(ON).await;
    assert_eq!(option(&db, "'before'", "parallel").await, "default");
    assert_eq!(option(&db, "'configured'", "parallel").await, "none");
    db.push("pushed", "a b c").await;
    let batch = db.pop("'pushed', batch => 3").await;
    db.ack(&batch, "c", "completed").await;
    assert_eq!(db.rows("SELECT string_agg(DISTINCT status, ' ') FROM queen.messages('pushed')").await, "completed");

    assert_eq!(option(&db, r#"'chosen', '{"parallel": "all"}'"#, "parallel").await, "all");
    for (setting, expected) in [("'default'", "default"), ("'all'", "all"), ("''", "none"), ("DEFAULT", "none")] {
        db.run(&format!("SET queen.default_parallel = {setting}; SELECT queen.drop_queue('q')")).await;
        db.push("q", "a").await;
        assert_eq!(option(&db, "'q'", "parallel").await, expected, "{setting}");
    }
    db.run(OFF).await;
    assert_eq!(option(&db, "'after'", "parallel").await, "default");
}

#[queen_tests::on_both_engines]
async fn a_failed_message_comes_again_at_once() {
    defaults::pin_original("retryBackoff");
    let db = Db::new().await;
    assert_eq!(option(&db, "'before'", "retryBackoff").await, "exponential");
    db.run(ON).await;
    db.push("q", "a").await;
    db.ack(&db.pop("'q'").await, "a", "failed").await;
    assert_eq!(db.pop("'q'").await.ids, "a");
    assert_eq!(option(&db, "'before'", "retryBackoff").await, "exponential");
    assert_eq!(option(&db, "'before', '{}', 'replace'", "retryBackoff").await, "none");
    assert_eq!(option(&db, r#"'q', '{"retryBackoff": "fixed"}'"#, "retryBackoff").await, "fixed");
}

#[queen_tests::on_both_engines]
async fn a_retention_period_alone_deletes_nothing() {
    defaults::pin_original("completedRetentionSeconds");
    let db = first_release().await;
    for period in ["retentionSeconds", "completedRetentionSeconds"] {
        let arguments = format!(r#"'{period}', '{{"{period}": 5}}'"#);
        let notices = db.notices(&format!("SELECT queen.configure({arguments})"));
        assert!(notices.contains(&format!("option {period} has no effect: retentionEnabled is false")), "{notices}");
        db.push(period, "a").await;
        db.pop(&format!("'{period}', auto_ack => true")).await;
        db.age(period, 10).await;
        db.run("SELECT queen.maintain()").await;
        assert_eq!(db.stored_ids(period).await, "a");

        db.configure(period, r#"{"retentionEnabled": true}"#).await;
        assert_eq!(option(&db, &arguments, "retentionEnabled").await, "true");
        assert_eq!(option(&db, &format!("{arguments}, 'replace'"), "retentionEnabled").await, "false");
    }
    db.run(OFF).await;
    assert_eq!(option(&db, r#"'q', '{"retentionSeconds": 5}'"#, "retentionEnabled").await, "true");
}

#[queen_tests::on_both_engines]
async fn an_emptied_partition_keeps_its_id_and_offsets() {
    for (choice, expected) in [(ON, "t|2"), (OFF, "f|0")] {
        let db = Db::new().await;
        db.run(choice).await;
        db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 500}"#).await;
        db.push_to("q", "p", "a b").await;
        let id = db.partition_id("q", "p").await;
        db.age("q", 1000).await;
        db.run("SELECT queen.maintain()").await;
        db.run("UPDATE queen.maintenance_progress SET due_at = '-infinity'").await;
        db.run("CALL queen.run_maintenance(60000)").await;
        db.push_to("q", "p", "c").await;
        assert_eq!(
            db.rows(&format!("SELECT partition_id = '{id}', \"offset\" FROM queen.messages('q')")).await,
            expected
        );
    }
}

#[queen_tests::on_both_engines]
async fn an_unknown_status_is_a_failure_with_a_warning() {
    let db = first_release().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    for id in ["ack", "nack", "ack_batch", "transaction"] {
        db.push("q", id).await;
        let batch = db.pop("'q'").await;
        let (partition, lease) = (&batch.partition_id, &batch.lease);
        let call = match id {
            "ack" => format!("SELECT queen.ack('{partition}', '{id}', 'done', lease_id => '{lease}')"),
            "nack" => format!("SELECT queen.nack('{lease}', '{id}', status => 'done')"),
            "ack_batch" => format!("SELECT queen.ack_batch('{}')", ack_items(&batch, &[(id, "done")])),
            _ => format!(
                r#"SELECT queen.transaction('[{{"type": "ack", "partitionId": "{partition}", "transactionId": "{id}",
                                               "leaseId": "{lease}", "status": "done"}}]')"#
            ),
        };
        db.run(OFF).await;
        assert_eq!(db.sqlstate(&call).await, "22023", "{id}");
        db.run(ON).await;
        let notices = db.notices(&call);
        assert!(notices.contains(r#"WARNING:  unknown status "done" counts as failed"#), "{id}: {notices}");
        assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.dlq('q') WHERE transaction_id = '{id}'")).await, "1");
    }
}

#[queen_tests::on_both_engines]
async fn null_as_the_limit_of_messages_means_200() {
    let db = first_release().await;
    db.run("SELECT queen.push('q', '1') FROM generate_series(1, 201)").await;
    let count = |limit: &str| format!("SELECT count(*) FROM queen.messages('q', max_rows => {limit})");
    assert_eq!(db.rows(&count("NULL")).await, "200");
    assert!(db.notices(&count("NULL")).contains("pass max_rows => 2147483647 to get all"));
    assert_eq!(db.rows(&count("2147483647")).await, "201");
    db.run(OFF).await;
    assert_eq!(db.rows(&count("NULL")).await, "201");
}

#[queen_tests::on_both_engines]
async fn a_replay_is_a_duplicate_even_without_a_deduplication_window() {
    let db = first_release().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.configure("there", r#"{"dedupWindowSeconds": 0}"#).await;
    db.push("there", &format!("dlq:{id}")).await;
    for (choice, expected) in [(ON, "duplicate"), (OFF, "moved")] {
        db.run(choice).await;
        assert_eq!(move_dead_letter(&db, &format!("'{id}', 'there'")).await["result"], expected);
    }
}

#[queen_tests::on_both_engines]
async fn too_many_deliveries_keep_the_error_text_that_stored_fingerprints_have() {
    for (choice, word) in [(ON, "settled"), (OFF, "acknowledged")] {
        let db = Db::new().await;
        db.run(choice).await;
        db.configure("q", r#"{"maxDeliveries": 1}"#).await;
        db.push("q", "a").await;
        db.pop("'q'").await;
        db.expire_leases().await;
        db.pop("'q'").await;
        assert_eq!(db.rows("SELECT error FROM queen.dlq()").await, format!("delivered 1 times and never {word}"));
    }
}
