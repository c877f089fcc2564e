//! Stops a commit after queen has stored its messages, where it would otherwise wait for the disk or a standby.
//!
//! PostgreSQL empties a temporary table with `ON COMMIT DELETE ROWS` after the callbacks of extensions, and needs a lock
//! for that. Another session holds it.

use crate::session::{BackgroundCall, Session, sqlstate};

pub struct StoppedCommit {
    keeper: Session,
    pid: i32,
    commit: BackgroundCall,
}

impl StoppedCommit {
    /// Runs `sql` in a transaction of `session`, whose commit then waits. `keeper` is in a transaction until it has ended.
    pub async fn of(session: &Session, keeper: &Session, sql: &str) -> Self {
        session
            .run("SET client_min_messages = warning; CREATE TEMP TABLE IF NOT EXISTS gate () ON COMMIT DELETE ROWS")
            .await;
        let schema = session.one("SELECT pg_my_temp_schema()::regnamespace").await;
        keeper.run(&format!("BEGIN; LOCK {schema}.gate IN ACCESS SHARE MODE")).await;
        let commit = session.start(&format!("BEGIN; SELECT FROM gate; {sql}; COMMIT"));
        keeper.wait_for(&format!("SELECT pg_backend_pid() = ANY (pg_blocking_pids({}))", session.pid)).await;
        Self { keeper: keeper.clone(), pid: session.pid, commit }
    }

    pub async fn succeed(self) {
        self.keeper.run("ROLLBACK").await;
        self.commit.result().await;
    }

    pub async fn fail(self) {
        self.keeper.run(&format!("SELECT pg_cancel_backend({})", self.pid)).await;
        let error = self.commit.try_result().await.expect_err("a cancelled commit");
        assert_eq!(sqlstate(&error), "57014");
        self.keeper.run("ROLLBACK").await;
    }
}

/// Runs `sql` in a transaction that commits behind a stopped one, and returns without waiting for that.
pub async fn commit_behind(session: &Session, sql: &str) -> Vec<crate::session::Row> {
    session.run("SET lock_timeout = '1min'; BEGIN").await;
    let rows = session.rows(sql).await;
    // The limit begins to count only when the messages are stored.
    session.run("SELECT queen.flush(); SET lock_timeout = '1ms'; COMMIT").await;
    session.run("RESET lock_timeout").await;
    rows
}
