//! Keeps track of the shards that a router cannot reach, so that no answer passes for complete without them.

use super::{Connection, Database};
use crate::error::CallError;
use parking_lot::Mutex;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};
use tokio_postgres::error::DbError;

const CHECK: &str = "SELECT ARRAY(SELECT reachable FROM queen.check_shards() ORDER BY shard)";
/// Shorter than the time for which a router trusts a check, so that requests need not make one.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A router needs 7 seconds for a silent shard, unless its `connect_timeout` is longer.
const CHECK_TIME_PER_SHARD: Duration = Duration::from_secs(15);

/// SQLSTATE of the warning that a result lacks a shard. Its detail is the shard's number.
const PARTIAL_RESULT: &str = "01QS1";

tokio::task_local! {
    static COLLECTED: RefCell<MissingShards>;
}

/// The numbers of the shards that a result lacks.
#[derive(Clone, Default, PartialEq, Eq, Debug, serde::Serialize)]
pub struct MissingShards(BTreeSet<usize>);

impl MissingShards {
    /// Runs `work`, and returns what was reported in it. An enclosing call learns nothing of that.
    pub async fn collect<T>(work: impl Future<Output = T>) -> (T, MissingShards) {
        COLLECTED.scope(RefCell::default(), async { (work.await, COLLECTED.with(RefCell::take)) }).await
    }

    /// Marks the answer of the current task as partial. Whoever hands on a result of another task must call this.
    pub fn report(&self) {
        _ = COLLECTED.try_with(|collected| collected.borrow_mut().0.extend(&self.0));
    }

    /// Returns what the current task has reported so far.
    pub fn reported() -> MissingShards {
        COLLECTED.try_with(|collected| collected.borrow().clone()).unwrap_or_default()
    }

    pub(super) fn read_notice(&mut self, notice: &DbError) {
        if notice.code().code() == PARTIAL_RESULT {
            self.0.extend(notice.detail().and_then(|shard| shard.parse::<usize>().ok()));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn numbers(&self) -> String {
        self.0.iter().map(usize::to_string).collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for MissingShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} cannot be reached", if self.0.len() == 1 { "shard" } else { "shards" }, self.numbers())
    }
}

/// The result of the last check.
#[derive(Default)]
pub struct Shards(Mutex<Checked>);

#[derive(Default)]
struct Checked {
    are_up: Vec<bool>,
    changed_at: Option<Instant>,
}

impl Shards {
    /// Returns whether the database is known to be a router.
    pub fn exist(&self) -> bool {
        !self.0.lock().are_up.is_empty()
    }

    pub fn are_up(&self) -> Vec<bool> {
        self.0.lock().are_up.clone()
    }

    pub fn missing(&self) -> MissingShards {
        MissingShards(self.0.lock().are_up.iter().enumerate().filter(|(_, is_up)| !**is_up).map(|(n, _)| n).collect())
    }

    /// Returns when a shard has last gone or come back.
    pub fn changed_at(&self) -> Option<Instant> {
        self.0.lock().changed_at
    }

    fn update(&self, are_up: Vec<bool>) {
        let mut checked = self.0.lock();
        if checked.are_up != are_up {
            *checked = Checked { are_up, changed_at: Some(Instant::now()) };
        }
    }
}

/// Checks the shards of a router until the sidecar stops. It has its own connection, because all of the pool may be
/// waiting for a silent shard, and the check is what frees them.
pub async fn watch(database: Database) {
    let mut connection = None;
    loop {
        let are_up = if database.may_be_router() { check(&database, &mut connection).await } else { Ok(Vec::new()) };
        match are_up {
            Ok(are_up) => database.shards.update(are_up),
            Err(error) => database.problems.warn("cannot check the shards", Some(error.to_string())),
        }
        let missing = database.shards.missing();
        if !missing.is_empty() {
            database.problems.warn(&missing.to_string(), None);
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn check(database: &Database, kept: &mut Option<Connection>) -> Result<Vec<bool>, CallError> {
    let connection = match kept.take() {
        Some(connection) => connection,
        None => database.target.open().await.map_err(|_| CallError::NoConnection)?,
    };
    let row = {
        let (mut answer, shards) =
            (std::pin::pin!(connection.query_row(CHECK, &[])), database.shards.are_up().len().max(1));
        match tokio::time::timeout(CHECK_TIME_PER_SHARD * shards as u32, &mut answer).await {
            Ok(row) => row,
            Err(_) => {
                // A check that does not end vouches for no shard.
                database.shards.update(vec![false; database.shards.are_up().len()]);
                answer.await
            }
        }
    };
    let row = row?.ok_or(CallError::Lost)?;
    *kept = Some(connection);
    Ok(row.try_get(0)?)
}
