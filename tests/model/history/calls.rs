//! Makes a call in the current session, and reads the clock around it.
//!
//! If PostgreSQL reports that the call waits for another session, the seed decides whether the call is cancelled or the
//! other transaction rolls back. No timeout takes part, so the speed of the machine changes nothing.

use super::History;
use super::transactions::Mode;
use super::work::Hold;
use crate::connection::{Json, as_json};
use crate::reference::outcomes::Outcome;
use crate::time::{MILLISECOND, Moment};
use queen_tests::session::{POLLS_FOR_TURN, describe, sqlstate};
use serde_json::Value;

const QUERY_CANCELED: &str = "57014";

/// Procedures that give up waiting for a lock by themselves.
const IMPATIENT: [&str; 2] = ["CALL queen.wait", "CALL queen.run_timers"];
const THEIR_LOCK_TIMEOUT: i64 = 50 * MILLISECOND;

impl History {
    pub(super) fn log(&mut self, text: &str) {
        let second = self.now.latest % 100_000_000;
        let time = format!("{:02}.{:03}", second / 1_000_000, second / 1000 % 1000);
        self.trace.push(format!("{:3} {time} [{}] {text}", self.step, self.current));
    }

    /// Returns the first column of the result, or `None` if the call was cancelled.
    pub(super) fn call(&mut self, sql: &str) -> Option<Value> {
        self.try_call(sql, &[]).ok()
    }

    /// Returns the rows of a query, or `None` if the call was cancelled.
    pub(super) fn call_for_rows(&mut self, query: &str) -> Option<Vec<Value>> {
        self.try_call_for_rows(query, &[]).ok()
    }

    /// As [`Self::call`], for a call that may raise these SQLSTATEs. Returns the SQLSTATE of an error.
    pub(super) fn try_call(&mut self, sql: &str, errors: &[&str]) -> Result<Value, String> {
        Ok(self.execute(sql, sql, errors)?.into_iter().next().unwrap_or_default())
    }

    pub(super) fn try_call_for_rows(&mut self, query: &str, errors: &[&str]) -> Result<Vec<Value>, String> {
        Ok(self.execute(query, &as_json(query), errors)?[0].items().to_vec())
    }

    /// Returns the columns of the first row. After an error, rolls back to the last savepoint, or altogether.
    pub(super) fn execute(&mut self, shown: &str, sql: &str, errors: &[&str]) -> Result<Vec<Value>, String> {
        self.observe_members(Outcome::Cancelled);
        self.just_released.clear();
        for (index, session) in self.sessions.iter_mut().enumerate() {
            session.is_outdated |= index != self.current && session.snapshot.is_some();
        }
        self.read_clock();
        let earliest = self.now.earliest;
        self.log(&shown.split_whitespace().collect::<Vec<_>>().join(" "));
        // A procedure may have committed a part of its work.
        let may_cancel = self.random.once_in(2) && !sql.starts_with("CALL");
        let mut is_cancelled = false;
        let result = self.session().connection.clone().call(sql, || {
            if IMPATIENT.iter().any(|procedure| sql.starts_with(procedure)) {
                self.outlast_wait();
            } else if !is_cancelled {
                is_cancelled = self.end_wait(may_cancel);
            }
        });
        self.now = Moment { earliest, latest: self.observer.clock() };
        match result {
            Ok(columns) => {
                if !columns.is_empty() {
                    self.log(&format!("    → {}", Value::from(columns.clone())));
                }
                self.coverage.record_call(sql);
                // A transaction that has only pushed must delay nobody.
                let is_push = ["queen.push(", "queen.push_many(", "queen.push_items("].iter().any(|f| sql.contains(f));
                if !is_push && sql.contains("queen.") {
                    self.hold(Hold::Locks);
                }
                Ok(columns)
            }
            Err(error) => {
                let code = sqlstate(&error).to_owned();
                self.log(&format!("    → {}", describe(&error)));
                let is_expected = errors.contains(&code.as_str()) || (is_cancelled && code == QUERY_CANCELED);
                // A second death must reopen the dead letter, which may have been closed after the snapshot.
                let may_be_too_old =
                    self.session().mode == Mode::OldSnapshot && sql.contains("ack") && self.committed.may_block_again();
                ensure!(is_expected || (code == "40001" && may_be_too_old), "the call fails: {}", describe(&error));
                self.recover_from_error(sql);
                Err(code)
            }
        }
    }

    pub(super) fn read_clock(&mut self) {
        self.now = Moment::exactly(self.observer.clock());
    }

    /// If the call waits for a lock, advances the clock to the time at which it gives up.
    fn outlast_wait(&self) {
        let pid = self.session().connection.pid();
        let since = format!("SELECT micros(waitstart) FROM pg_locks WHERE pid = {pid} AND NOT granted");
        if let Some(since) = self.observer.peek(&since).as_i64() {
            self.driver.clock.advance_to(since + THEIR_LOCK_TIMEOUT);
        }
    }

    /// If the call waits for another session, ends the wait. Returns whether it has cancelled the call.
    fn end_wait(&mut self, may_cancel: bool) -> bool {
        let pid = self.session().connection.pid();
        let blockers = self.observer.peek(&format!(
            "SELECT to_json(pg_blocking_pids(pid) || ARRAY(
                        SELECT coalesce(pid, 0) FROM pg_locks WHERE (database, classid, objid) IN (
                            SELECT database, classid, objid FROM pg_locks WHERE pid = {pid} AND {POLLS_FOR_TURN})))
               FROM pg_stat_get_activity({pid}) WHERE wait_event_type = 'Lock'"
        ));
        let blocks = |index: &usize| {
            let session = &self.sessions[*index];
            let pid = if session.mode == Mode::Prepared { 0 } else { session.connection.pid() };
            *index != self.current && blockers.items().contains(&pid.into())
        };
        let holders: Vec<usize> = (0..self.sessions.len()).filter(blocks).collect();
        let Some(&holder) = holders.iter().max_by_key(|&&index| !self.sessions[index].work.holds.is_empty()) else {
            return false;
        };
        ensure!(!self.sessions[holder].work.holds.is_empty(), "the call waits for session {holder}, which only pushed");
        if may_cancel {
            self.log(&format!("    -- waits for session {holder}, and is cancelled"));
            self.observer.read(&format!("SELECT pg_cancel_backend({pid})"));
        } else {
            self.log(&format!("    -- waits for session {holder}, which rolls back"));
            let session = &mut self.sessions[holder];
            self.just_released.extend(session.work.holds.iter().cloned());
            session.connection.read(&session.ending("ROLLBACK", &self.database));
            session.forget_transaction();
        }
        may_cancel
    }
}
