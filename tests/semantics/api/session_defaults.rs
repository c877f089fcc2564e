//! A call gives the right result or PostgreSQL's own error, whatever isolation level and formats its session has.

use crate::support::{Db, push_and_file_dead_letter};
use queen_tests::session::Session;
use queen_tests::{Cluster, UNUSUAL_DEFAULTS, alter_database, shared_cluster};

const STRICT_LEVELS: [&str; 2] = ["repeatable read", "serializable"];

#[tokio::test]
async fn wait_stores_scheduled_messages_at_each_level_and_leaves_the_level_alone() {
    let db = Db::new().await;
    for level in STRICT_LEVELS {
        db.pop(&format!("'{level}', 'g'")).await;
        db.run(&format!("SELECT queen.push('{level}', '1', delay => '0')")).await;
        db.run(&format!("SET default_transaction_isolation = '{level}'")).await;
        db.run(&format!(
            "DO $$ DECLARE ready boolean; BEGIN
                 CALL queen.wait('{level}', 'g', 30000, ready);
                 ASSERT ready AND current_setting('transaction_isolation') = '{level}';
             END $$"
        ))
        .await;
    }
}

#[tokio::test]
async fn procedures_do_their_work_in_read_committed() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.run(&format!("SELECT queen.dlq_run((queen.dlq_plan('r', 'c', '{{{id}}}') ->> 'planId')::uuid)")).await;
    db.run(
        "SELECT queen.push('q', '1', delay => '0');
         CREATE TABLE seen (name text, level text);
         CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             INSERT INTO public.seen VALUES (TG_TABLE_NAME, current_setting('transaction_isolation')); RETURN NULL;
         END $$;
         CREATE TRIGGER see AFTER DELETE ON queen.timer EXECUTE FUNCTION see();
         CREATE TRIGGER see AFTER UPDATE ON queen.replay_item EXECUTE FUNCTION see();
         CREATE TRIGGER see AFTER INSERT OR UPDATE ON queen.maintenance_progress EXECUTE FUNCTION see();
         SET default_transaction_isolation = serializable",
    )
    .await;
    for procedure in ["run_timers", "run_replays", "run_maintenance"] {
        db.run(&format!("CALL queen.{procedure}()")).await;
    }
    assert_eq!(db.rows("SELECT count(DISTINCT name), max(level) FROM seen").await, "3|read committed");
}

#[tokio::test]
async fn background_workers_ignore_the_defaults_of_their_database() {
    let cluster = Cluster::start();
    let database = cluster.fresh_database().await;
    let session = Session::open(&cluster, &database).await;
    let strict = [("default_transaction_isolation", "serializable"), ("default_transaction_read_only", "on")];
    session.run(&alter_database(&database, &[UNUSUAL_DEFAULTS, &strict].concat())).await;
    // A worker that is already running has the old defaults.
    let workers = "FROM pg_stat_activity WHERE backend_type = 'queen worker' AND datname = current_database()";
    session.wait_for(&format!("SELECT count(*) = 0 {workers}")).await;
    session
        .run(
            "CREATE FUNCTION check_level() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 ASSERT current_setting('transaction_isolation') = 'read committed'; RETURN NULL;
             END $$;
             CREATE TRIGGER check_level AFTER DELETE ON queen.timer EXECUTE FUNCTION check_level();
             SELECT queen.push('q', '1', delay => '0')",
        )
        .await;
    session.wait_for("SELECT count(*) = 1 FROM queen.messages('q')").await;
}

#[tokio::test]
async fn configure_fails_instead_of_missing_a_queue_that_is_newer_than_the_snapshot() {
    let db = Db::new().await;
    let other = db.session().await;
    for level in STRICT_LEVELS {
        db.run(&format!("BEGIN ISOLATION LEVEL {level}; SELECT 1")).await;
        other.push(level, "a").await;
        assert_eq!(db.sqlstate(&format!(r#"SELECT queen.configure('{level}', '{{"retryLimit": 9}}')"#)).await, "40001");
        db.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn a_read_only_session_reads_everything_and_gets_25006_for_changes() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.run("SET default_transaction_read_only = on").await;
    for call in
        ["status()", "queue_status('q')", "dlq_stats()", "dlq_failures_v2()", "dlq_count()", "history()", "verify()"]
    {
        db.run(&format!("SELECT * FROM queen.{call}")).await;
    }
    db.run(&format!("SELECT queen.dlq_plan('r', 'c', '{{{id}}}', dry_run => true)")).await;
    for call in [
        "push('q', '1')".to_owned(),
        "pop('q')".to_owned(),
        format!("dlq_plan('r', 'c', '{{{id}}}')"),
        format!("dlq_discard('{{{id}}}', 'test', 'n')"),
        format!("process_once('c', '{id}')"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{call}")).await, "25006", "{call}");
    }
}

#[tokio::test]
async fn installation_and_update_give_the_same_help_with_unusual_defaults() {
    let cluster = shared_cluster();
    let help = "SELECT queen.help() UNION ALL SELECT queen.help('queen.push_many(')";
    let expected = cluster.psql(&cluster.fresh_database().await, help);
    let (installed, updated) = (cluster.empty_database(), cluster.empty_database());
    cluster.psql(&updated, "CREATE EXTENSION queen VERSION '0.1.0'");
    for database in [&installed, &updated] {
        cluster.psql(database, &alter_database(database, UNUSUAL_DEFAULTS));
    }
    let refused = cluster.try_psql(&updated, "BEGIN ISOLATION LEVEL REPEATABLE READ; ALTER EXTENSION queen UPDATE");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("'read committed'"), "{refused:?}");
    cluster.psql(&installed, "CREATE EXTENSION queen");
    cluster.psql(&updated, "ALTER EXTENSION queen UPDATE");
    assert_eq!(cluster.psql(&installed, help), expected);
    assert_eq!(cluster.psql(&updated, help), expected);
}
