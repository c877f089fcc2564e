//! A database with two sessions, and what must hold in it after an interrupt.
//!
//! The *victim* makes the interrupted calls, and the *observer* is never interrupted. A transaction of the victim can write a
//! *witness*: a row, a message and a timer with the number of its attempt. All three must be stored, or none.

use crate::interrupter::Kind;
use queen_tests::Cluster;
use queen_tests::session::{Pauses, Row, Session, WAIT_TIMEOUT, describe};
use tokio_postgres::Error;

/// An error says which rule was broken.
pub type Checked<T = ()> = Result<T, String>;

/// Creates what the witnesses need. The grant is for the transaction that has called `queen.limit_to`.
pub const SCHEMA: &str = "
    CREATE TABLE witness (id text);
    SELECT queen.configure_group('witness', 'observer'), queen.grant('push', 'witness', 'queen_service')";

/// Returns the statements that write a witness. The timer is pushed twice, as by a debounce.
pub fn write_witness(id: &str) -> [String; 3] {
    [
        format!("INSERT INTO witness VALUES ('{id}')"),
        push_to_witnesses(id),
        format!(
            "SELECT queen.push('witness', to_jsonb(n), delay => '1 day', timer_key => '{id}') FROM generate_series(1, 2) n"
        ),
    ]
}

fn push_to_witnesses(id: &str) -> String {
    format!("SELECT queen.push('witness', '1', 'ordered', '{id}')")
}

/// `current_user` shows a role that C code has set.
const SETTINGS: &str = "SELECT name || ' = ' || setting FROM pg_settings UNION ALL SELECT 'user = ' || current_user";

/// Counts the messages and timers of the queue `orders`.
const ORDERS: &str = "
    SELECT (SELECT sum(frames) FROM queen.segment JOIN queen.partition p USING (pid) WHERE p.qid = q.qid) || ' messages and ' ||
           (SELECT count(*) FROM queen.timer t WHERE t.queue = q.name) || ' timers'
      FROM queen.queue q WHERE q.name = 'orders'";

/// Runs SQL that may fail. Only a statement that hangs breaks a rule.
pub async fn try_run(session: &Session, sql: &str) -> Checked<Result<Vec<Row>, Error>> {
    tokio::time::timeout(WAIT_TIMEOUT, session.try_rows(sql)).await.map_err(|_| format!("this does not end: {sql}"))
}

/// Runs SQL that must succeed, and returns the first column of its last result.
pub async fn run(session: &Session, sql: &str) -> Checked<Vec<String>> {
    let rows = try_run(session, sql).await?.map_err(|e| format!("this fails with {}: {sql}", describe(&e)))?;
    Ok(rows.into_iter().map(|row| row.into_iter().next().flatten().unwrap_or_default()).collect())
}

fn require_equal(what: &str, found: &[String], expected: &[String]) -> Checked {
    if found == expected { Ok(()) } else { Err(format!("{what}: found {found:?}, expected {expected:?}")) }
}

pub struct Scene {
    pub database: String,
    pub observer: Session,
    /// Is replaced after a terminate or a finding.
    victim: Option<Session>,
    /// The result of [`SETTINGS`] in a new session.
    settings: Vec<String>,
}

impl Scene {
    pub async fn open(cluster: &Cluster, database: String) -> Self {
        let observer = Session::open(cluster, &database).await;
        let settings = run(&observer, SETTINGS).await.expect("the settings");
        Self { database, observer, victim: None, settings }
    }

    pub async fn victim(&mut self, cluster: &Cluster) -> Checked<Session> {
        let session = match self.victim.take() {
            Some(session) => session,
            None => {
                Session::try_open(cluster, &self.database).await.map_err(|e| format!("no login: {}", describe(&e)))?
            }
        };
        Ok(self.victim.insert(session).clone())
    }

    pub async fn orders(&self) -> Checked<Vec<String>> {
        run(&self.observer, ORDERS).await
    }

    pub async fn check_orders(&self, expected: &[String]) -> Checked {
        require_equal("an interrupted call has changed the queue", &self.orders().await?, expected)
    }

    /// Checks that the victim has ended after a terminate, and otherwise that it is like a new session.
    pub async fn check_victim(&mut self, kind: Kind) -> Checked {
        let victim = self.victim.clone().expect("the victim");
        if kind == Kind::Terminate {
            self.wait_for_exit(victim.pid).await?;
            self.victim = None;
            return Ok(());
        }
        let state_and_locks = format!(
            "SELECT state FROM pg_stat_get_activity({0}) UNION ALL SELECT locktype || ' lock' FROM pg_locks WHERE pid = {0}",
            victim.pid
        );
        let mut found = run(&self.observer, &state_and_locks).await?;
        found.dedup();
        require_equal("the session's state and locks", &found, &["idle".to_owned()])?;

        let settings = run(&victim, SETTINGS).await?;
        let (found, expected): (Vec<_>, Vec<_>) =
            settings.into_iter().zip(self.settings.iter().cloned()).filter(|(now, before)| now != before).unzip();
        require_equal("the session's settings", &found, &expected)
    }

    /// Checks that of an attempt's witnesses exactly `stored` exist, and removes them. Both sessions must be able to push
    /// behind them, and the observer to pop and to acknowledge.
    pub async fn check_witnesses(&self, attempt: usize, stored: &[String]) -> Checked {
        let mut messages = stored.to_vec();
        for (name, session) in [("victim", self.victim.as_ref()), ("observer", Some(&self.observer))] {
            let Some(session) = session else { continue };
            let id = format!("{attempt}-{name}");
            run(session, &push_to_witnesses(&id)).await?;
            messages.push(id);
        }
        let [found_rows, found_messages, found_timers] = self.take_witnesses().await?;
        require_equal("the stored rows", &found_rows, stored)?;
        require_equal("the delivered messages", &found_messages, &messages)?;
        require_equal("the stored timers", &found_timers, stored)
    }

    /// Removes the rows, messages and timers of all witnesses, and returns their ids.
    async fn take_witnesses(&self) -> Checked<[Vec<String>; 3]> {
        const ROWS: &str = "WITH gone AS (DELETE FROM witness RETURNING id) SELECT id FROM gone ORDER BY id";
        const MESSAGES: &str = "
            WITH popped AS MATERIALIZED (SELECT * FROM queen.pop('witness', 'observer', 100))
            SELECT transaction_id FROM popped
             WHERE (SELECT queen.ack_lease(lease_id) FROM popped LIMIT 1) = (SELECT count(*) FROM popped) ORDER BY \"offset\"";
        const TIMERS: &str = "
            WITH keys AS MATERIALIZED (SELECT timer_key FROM queen.timer WHERE queue = 'witness')
            SELECT timer_key FROM keys WHERE queen.cancel_timer('witness', timer_key) ORDER BY 1";
        Ok([run(&self.observer, ROWS).await?, run(&self.observer, MESSAGES).await?, run(&self.observer, TIMERS).await?])
    }

    pub async fn check_storage(&self) -> Checked {
        require_equal("queen.verify()", &run(&self.observer, "SELECT problem FROM queen.verify()").await?, &[])
    }

    /// Waits until a process has ended. If it crashes instead, PostgreSQL ends the observer too, and this fails.
    pub async fn wait_for_exit(&self, pid: i32) -> Checked {
        let traces =
            format!("SELECT FROM pg_stat_get_activity({pid}) UNION ALL SELECT FROM pg_locks WHERE pid = {pid}");
        let mut pauses = Pauses::default();
        while !run(&self.observer, &traces).await?.is_empty() {
            if !pauses.sleep().await {
                return Err(format!("process {pid} does not end"));
            }
        }
        Ok(())
    }

    /// Prepares for the next attempt after a broken rule. Returns whether the server has crashed.
    pub async fn recover(&mut self, cluster: &Cluster) -> bool {
        if let Some(victim) = self.victim.take() {
            // Both fail after a crash.
            _ = run(&self.observer, &format!("SELECT pg_terminate_backend({})", victim.pid)).await;
            _ = self.wait_for_exit(victim.pid).await;
        }
        let has_crashed = run(&self.observer, "SELECT").await.is_err();
        let mut pauses = Pauses::default();
        self.observer = loop {
            match Session::try_open(cluster, &self.database).await {
                Ok(session) => break session,
                Err(error) => assert!(pauses.sleep().await, "the server does not return: {}", describe(&error)),
            }
        };
        self.take_witnesses().await.expect("the sweep can continue");
        has_crashed
    }
}
