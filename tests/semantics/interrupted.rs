//! A session is terminated or cancelled at the worst moment, which needs no timing: while queen's state is borrowed, or
//! while it sends a warning. The layer interrupts tries all other moments.

use queen_tests::session::{Session, describe, sqlstate};
use queen_tests::shared_cluster;
use std::io::{Read, Write};
use std::process::{Child, Stdio};

/// The next check for interrupts ends the session.
const TERMINATE: &str = "pg_terminate_backend(pg_backend_pid())";
/// Five of these exceed the memory for pushes.
const LARGE_PUSH: &str = "queen.push('q', to_jsonb(repeat('x', 900000)))";

async fn observer() -> Session {
    Session::open(shared_cluster(), &shared_cluster().fresh_database().await).await
}

async fn another_session(of: &Session) -> Session {
    Session::open(shared_cluster(), &of.one("SELECT current_database()").await).await
}

/// Runs `before` and `last` in a session of their own, which `last` must end without harm to `other`.
async fn assert_ends_only_its_session(other: &Session, before: &str, last: &str) {
    let victim = another_session(other).await;
    victim.run(before).await;
    let error = victim.try_rows(last).await.expect_err(last);
    assert!(matches!(sqlstate(&error), "57P01" | ""), "{last}: {}", describe(&error));
    other.wait_for(&format!("SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = {}", victim.pid)).await;
    assert_eq!(other.number("SELECT count(*) FROM queen.segment").await, 0, "{last}");
}

#[tokio::test]
async fn a_session_that_is_terminated_while_it_reads_its_pushes_ends_alone() {
    let observer = observer().await;
    for call in [
        r#"queen.push_batch('[{"queue": "r", "payload": 1}]')"#,
        r#"queen.transaction('[{"type": "push", "queue": "r", "payload": 1}]')"#,
        "queen.cancel('q', '00000000-0000-4000-8000-000000000001'::uuid)",
    ] {
        // The first call fills the caches, whose scans would meet the termination too early.
        let before = format!("BEGIN; SELECT {call}; ROLLBACK; BEGIN; SELECT queen.push('q', '1')");
        assert_ends_only_its_session(&observer, &before, &format!("SELECT {TERMINATE}, {call}")).await;
    }
}

#[tokio::test]
async fn a_session_that_is_terminated_while_it_creates_its_file_of_pushes_ends_alone() {
    let observer = observer().await;
    let before =
        format!("SET temp_tablespaces = pg_default; COMMIT; BEGIN; SELECT {LARGE_PUSH} FROM generate_series(1, 4)");
    assert_ends_only_its_session(&observer, &before, &format!("SELECT {TERMINATE}, {}", large_constant_push())).await;
}

/// Computes nothing, so that the first check for interrupts is below queen.
fn large_constant_push() -> String {
    format!(r#"queen.push('q', '"{}"')"#, "x".repeat(900_000))
}

#[tokio::test]
async fn a_commit_that_is_terminated_while_it_closes_its_file_of_pushes_ends_alone() {
    let observer = observer().await;
    observer.run(&format!(
        "CREATE TABLE t ();
         CREATE FUNCTION terminate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN CASE WHEN {TERMINATE} THEN new END; END';
         CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION terminate()"
    ))
    .await;
    let before = format!(
        "SET log_temp_files = 0; BEGIN; INSERT INTO t DEFAULT VALUES;
         SAVEPOINT s; SELECT {LARGE_PUSH} FROM generate_series(1, 6); ROLLBACK TO s"
    );
    assert_ends_only_its_session(&observer, &before, "COMMIT").await;
}

/// Such a session commits one more transaction while it exits, in which it drops the table.
#[tokio::test]
async fn a_terminated_session_with_a_temporary_table_stores_none_of_its_pushes() {
    let observer = observer().await;
    observer.run("SELECT queen.configure('q', '{}')").await;
    let call = r#"queen.push_batch('[{"queue": "r", "payload": 1}]')"#;
    let before =
        format!("CREATE TEMP TABLE t (); COMMIT; BEGIN; SELECT {call}; ROLLBACK; BEGIN; SELECT queen.push('q', '1')");
    let with_timer = "SELECT queen.push('q', '2', delay => '1 h', timer_key => 'k')";
    for last in [format!("{with_timer}; SELECT {TERMINATE}"), format!("SELECT {TERMINATE}, {call}")] {
        assert_ends_only_its_session(&observer, &before, &last).await;
        assert_eq!(observer.number("SELECT count(*) FROM queen.timer").await, 0);
        assert_eq!(observer.number("SELECT count(*) FROM pg_class WHERE relpersistence = 't'").await, 0);
    }
}

/// Warns within a subtransaction, and with timeouts of its own.
const WARNING_CALL: &str = r#"queen.fail_jobs('{"queue": "r"}', true)"#;

/// A psql whose output nobody reads yet, so that the server soon blocks while it sends a warning.
struct DeafClient(Child);

impl DeafClient {
    /// Runs `before`, then a loop of warnings with the `handler` of PL/pgSQL, cancels it, and runs `after`. Returns the rows.
    async fn cancel_in_warning(observer: &Session, before: &str, handler: &str, after: &str) -> String {
        observer
            .run(r#"SELECT queen.configure('r', '{"deadLetterPayload": "redact"}'); CREATE TABLE note (n int)"#)
            .await;
        let mut psql = shared_cluster().psql_command(&observer.one("SELECT current_database()").await);
        psql.args(["-Atq", "-v", "ON_ERROR_STOP=0"]).env("PGAPPNAME", "deaf");
        let mut client =
            Self(psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("psql"));
        let script = format!(
            "SET log_min_messages = error; {before}
             DO $$ BEGIN BEGIN LOOP PERFORM {WARNING_CALL}; END LOOP; {handler} END; END $$;
             {after}"
        );
        client.0.stdin.take().expect("a pipe").write_all(script.as_bytes()).expect("psql reads");
        observer
            .wait_for(
                "SELECT count(pg_cancel_backend(pid)) = 1 FROM pg_stat_activity
                  WHERE application_name = 'deaf' AND wait_event = 'ClientWrite'",
            )
            .await;
        let (mut rows, mut messages) = (String::new(), String::new());
        client.0.stderr.take().expect("a pipe").read_to_string(&mut messages).expect("the messages");
        client.0.stdout.take().expect("a pipe").read_to_string(&mut rows).expect("the rows");
        let is_unexpected =
            |line: &&str| !line.contains("user request") && (line.contains("ERROR") || line.contains("FATAL"));
        assert_eq!(messages.lines().find(is_unexpected), None);
        rows
    }
}

impl Drop for DeafClient {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

#[tokio::test]
async fn a_cancel_during_a_warning_leaves_the_session_idle_and_without_locks() {
    let observer = observer().await;
    let after = "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND locktype <> 'virtualxid'
                    AND relation IS DISTINCT FROM 'pg_locks'::regclass; SELECT now() = statement_timestamp();";
    assert_eq!(DeafClient::cancel_in_warning(&observer, "", "", after).await, "0\nt\n");
}

#[tokio::test]
async fn a_block_that_catches_a_cancel_during_a_warning_is_committed() {
    let observer = observer().await;
    let handler = "EXCEPTION WHEN query_canceled THEN INSERT INTO note VALUES (1); PERFORM queen.push('q', '1');";
    DeafClient::cancel_in_warning(&observer, "", handler, "").await;
    assert_eq!(observer.number("SELECT count(*) FROM note").await, 1);
    assert_eq!(observer.number("SELECT count(*) FROM queen.messages('q')").await, 1);
}

#[tokio::test]
async fn a_cancel_during_a_warning_leaves_the_timeouts_of_the_session() {
    let observer = observer().await;
    let after = "ROLLBACK; SHOW lock_timeout; SHOW deadlock_timeout;";
    assert_eq!(DeafClient::cancel_in_warning(&observer, "BEGIN;", "", after).await, "0\n1s\n");
}
