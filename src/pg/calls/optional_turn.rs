//! A turn that only serves to avoid deadlocks, and so must cause none: a transaction goes on without it if the holder
//! waits for that transaction, directly or through others.
//!
//! A waiter polls. In PostgreSQL's queue it would close the cycle, and the deadlock check of another backend could abort
//! that backend's statement before the waiter has left. Its [mark](Guard::mark) shows the wait in `pg_locks`.

use crate::pg::calls::spi;
use crate::pg::commit::advisory_lock::{Guard, QUEEN_LOCK_CLASS, Resource};
use crate::pg::process::{error, interrupts, latch};
use crate::pg::shared::bell::Wait;
use crate::pg::values::row::IfLocked;
use pgrx::PgSqlErrorCode;
use std::collections::BTreeSet;

/// So many waiters keep the order in which they have arrived.
const PLACES: u8 = 128;
/// The pause between two attempts of the waiters in the front places, and of those behind them.
const FRONT_PLACES: u8 = 16;
const FRONT_PAUSE_MS: i64 = 1;
const OTHERS_PAUSE_MS: i64 = 5;
/// A search for a cycle reads the whole lock table, so the time between two doubles from the first value to the second.
const FIRST_SEARCH_MS: i64 = 20;
const MAX_SEARCH_INTERVAL_MS: i64 = 500;

pub struct OptionalTurn<'a> {
    pub turn: Resource,
    /// The lock of each place in the line. Everybody enters at its end, and only the holder of place 0 may try the turn.
    pub line: &'a dyn Fn(u8) -> Resource,
    /// Whether transactions that set this can have the turn together.
    pub is_shared: bool,
}

impl OptionalTurn<'_> {
    /// Takes the turn until the transaction ends, unless waiting for it is a deadlock. Obeys `lock_timeout`.
    pub fn take(&self) {
        let wait = Wait::begin();
        let try_turn = if self.is_shared { Guard::shared } else { Guard::exclusive };
        let mut place = PLACES;
        let mut lock_of_place = None;
        let mut mark = None;
        let mut slept_ms = 0;
        let mut search_at_ms = FIRST_SEARCH_MS;
        loop {
            // A waiter leaves its place only when it has the next one, so nobody overtakes it.
            while place > 0
                && let Some(ahead) = Guard::exclusive((self.line)(place - 1), IfLocked::Skip)
            {
                drop(lock_of_place.replace(ahead));
                place -= 1;
            }
            if place == 0
                && let Some(turn) = try_turn(self.turn, IfLocked::Skip)
            {
                return turn.keep();
            }
            mark.get_or_insert_with(|| Guard::mark(self.turn));
            let is_late = wait.left_ms().is_some_and(|left| left <= 0);
            if is_late || slept_ms >= search_at_ms {
                if is_waiting_for_itself() {
                    return;
                }
                search_at_ms = slept_ms + slept_ms.min(MAX_SEARCH_INTERVAL_MS);
            }
            if is_late {
                error::fail(PgSqlErrorCode::ERRCODE_LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
            }
            let pause_ms = if place < FRONT_PLACES { FRONT_PAUSE_MS } else { OTHERS_PAUSE_MS };
            latch::wait_as_for_lock(pause_ms);
            interrupts::check();
            slept_ms += pause_ms;
        }
    }
}

/// Follows the waits for PostgreSQL's locks and for optional turns, beginning with this backend's.
fn is_waiting_for_itself() -> bool {
    let own = std::process::id().cast_signed();
    let for_turns = waits_for_turns();
    let mut seen = BTreeSet::new();
    let mut unvisited = vec![own];
    while let Some(pid) = unvisited.pop() {
        let holders = for_turns.iter().filter(|(waiter, _)| *waiter == pid).map(|&(_, holder)| holder);
        unvisited.extend(holders.chain(blockers_of(pid)).filter(|&blocker| seen.insert(blocker)));
    }
    seen.contains(&own)
}

/// Returns the process ids of each waiter and of a holder of its turn. A prepared transaction has none, and waits for nobody.
fn waits_for_turns() -> Vec<(i32, i32)> {
    let statement = "WITH held AS MATERIALIZED ( \
            SELECT pid, database, classid, objid, mode = 'AccessShareLock' AS is_mark FROM pg_catalog.pg_locks \
             WHERE locktype = 'advisory' AND objsubid = $1 AND pid IS NOT NULL) \
        SELECT waiter.pid, holder.pid FROM held waiter JOIN held holder USING (database, classid, objid) \
         WHERE waiter.is_mark AND NOT holder.is_mark";
    spi::select("reading the waits for turns", statement, &[i32::from(QUEEN_LOCK_CLASS).into()], |row| {
        Ok((row[1].value()?.unwrap_or_default(), row[2].value()?.unwrap_or_default()))
    })
}

fn blockers_of(pid: i32) -> Vec<i32> {
    let statement = "SELECT pg_catalog.unnest(pg_catalog.pg_blocking_pids($1))";
    spi::select("reading the waits for locks", statement, &[pid.into()], |row| Ok(row[1].value()?.unwrap_or_default()))
}
