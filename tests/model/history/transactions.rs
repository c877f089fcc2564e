//! Transactions, savepoints and two-phase commit.

use super::History;
use super::work::{Hold, Work};
use crate::connection::Connection;
use crate::reference::State;
use crate::reference::outcomes::Outcome;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Autocommit,
    ReadCommitted,
    /// `REPEATABLE READ` or `SERIALIZABLE`.
    OldSnapshot,
    /// The session does nothing until its prepared transaction has ended.
    Prepared,
}

pub struct Session {
    pub connection: Connection,
    pub mode: Mode,
    pub work: Work,
    /// What was committed when an old snapshot was taken.
    pub snapshot: Option<State>,
    /// Whether another session has made a call since.
    pub is_outdated: bool,
    is_serializable: bool,
    savepoints: Vec<Work>,
    /// Part of the name of the prepared transaction.
    prepared_in_step: usize,
}

impl Session {
    pub fn new(connection: Connection) -> Self {
        Self {
            connection,
            mode: Mode::Autocommit,
            work: Work::default(),
            snapshot: None,
            is_outdated: false,
            is_serializable: false,
            savepoints: Vec::new(),
            prepared_in_step: 0,
        }
    }

    /// Returns the statement that ends the transaction with `COMMIT` or `ROLLBACK`.
    pub fn ending(&self, verb: &str, database: &str) -> String {
        match self.mode {
            Mode::Prepared => format!("{verb} PREPARED '{database}-{}'", self.prepared_in_step),
            _ => verb.to_owned(),
        }
    }

    /// A debounce writes its timer at the end. In `SERIALIZABLE`, that can fail like the update of a row.
    fn errors_at_end(&self) -> &'static [&'static str] {
        let writes_timer = self.mode != Mode::Prepared && !self.work.debounced.is_empty();
        if self.is_serializable && writes_timer { &["40001"] } else { &[] }
    }

    pub fn forget_transaction(&mut self) {
        *self = Self::new(self.connection.clone());
    }
}

impl History {
    pub(super) fn session(&self) -> &Session {
        &self.sessions[self.current]
    }

    fn session_mut(&mut self) -> &mut Session {
        &mut self.sessions[self.current]
    }

    pub(super) fn begin(&mut self) {
        if self.current > 0 {
            let level = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"][self.random.weighted(&[10, 1, 1])];
            self.call(&format!("BEGIN ISOLATION LEVEL {level}"));
            self.session_mut().mode = if level == "READ COMMITTED" { Mode::ReadCommitted } else { Mode::OldSnapshot };
            self.session_mut().is_serializable = level == "SERIALIZABLE";
            if self.session().mode == Mode::OldSnapshot {
                self.call("SELECT 1");
                self.session_mut().snapshot = Some(self.committed.clone());
            }
        }
    }

    pub(super) fn commit(&mut self) {
        if self.try_call(&self.session().ending("COMMIT", &self.database), self.session().errors_at_end()).is_ok() {
            self.session_mut().mode = Mode::Autocommit;
            self.autocommit();
        }
    }

    /// Commits the work of the current session in the model, unless it is in a transaction block.
    pub(super) fn autocommit(&mut self) {
        if self.session().mode == Mode::Autocommit {
            self.store_at_commit();
            self.observe_members(Outcome::Cancelled);
            self.committed = self.state();
            self.session_mut().forget_transaction();
        }
    }

    pub(super) fn rollback(&mut self) {
        self.call(&self.session().ending("ROLLBACK", &self.database));
        self.session_mut().forget_transaction();
    }

    pub(super) fn end_transaction(&mut self) {
        if self.random.once_in(3) { self.rollback() } else { self.commit() }
    }

    /// Ends the transactions of all sessions, and continues with the current one.
    pub(super) fn end_all_transactions(&mut self) {
        let current = self.current;
        for index in 0..self.sessions.len() {
            self.current = index;
            if self.session().mode != Mode::Autocommit {
                self.end_transaction();
                self.check_views();
            }
        }
        self.current = current;
    }

    pub(super) fn prepare(&mut self) {
        let sql = format!("PREPARE TRANSACTION '{}-{}'", self.database, self.step);
        if self.try_call(&sql, self.session().errors_at_end()).is_ok() {
            self.store_at_prepare();
            self.hold(Hold::Locks);
            (self.session_mut().mode, self.session_mut().prepared_in_step) = (Mode::Prepared, self.step);
        }
    }

    pub(super) fn terminate(&mut self) {
        let Some(spare) = self.spares.pop() else { return };
        self.log("-- the backend is terminated");
        self.observer.terminate(&self.session().connection);
        *self.session_mut() = Session::new(spare);
    }

    /// Sets a savepoint, rolls back to one, or releases one.
    pub(super) fn savepoint(&mut self) {
        let savepoints = self.session().savepoints.len();
        if savepoints == 0 || self.random.once_in(3) {
            self.call(&format!("SAVEPOINT s{savepoints}"));
            let work = self.work().clone();
            return self.session_mut().savepoints.push(work);
        }
        let index = self.random.below(savepoints);
        if self.random.once_in(3) {
            self.call(&format!("RELEASE s{index}"));
            self.session_mut().savepoints.truncate(index);
        } else {
            self.roll_back_to(index);
        }
    }

    fn roll_back_to(&mut self, index: usize) {
        self.call(&format!("ROLLBACK TO s{index}"));
        let session = self.session_mut();
        session.savepoints.truncate(index + 1);
        session.work = session.savepoints[index].clone();
    }

    pub(super) fn recover_from_error(&mut self, failed_sql: &str) {
        let has_ended = failed_sql.starts_with("COMMIT") || failed_sql.starts_with("PREPARE");
        match self.session().savepoints.len() {
            _ if has_ended || self.session().mode == Mode::Autocommit => self.session_mut().forget_transaction(),
            0 => self.rollback(),
            savepoints => self.roll_back_to(savepoints - 1),
        }
    }
}
