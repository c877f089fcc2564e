//! A database that `shop.sql` has filled, in which each case finds the same state.
//!
//! Its clock stands, so no call is cut short by its limit of time, and no active key becomes idle.

use crate::support::{Backend, cluster};
use queen_tests::clock::Clock;
use queen_tests::session::describe;
use queen_tests::shop::{self, Case, Placeholders};
use std::time::Duration;
use tokio_postgres::SimpleQueryMessage;

/// Leaves out the catalogs, which a session reads only for its first calls.
const COUNTERS: &str = "
    SELECT sum(pg_stat_get_blocks_fetched(oid))::bigint, sum(pg_stat_get_tuples_returned(oid))::bigint
      FROM pg_class WHERE relnamespace = 'queen'::regnamespace";

/// What a case has read beside so many idle keys.
pub struct Reading {
    pub keys: i64,
    pub buffers: i64,
    /// Rows of sequential scans, and entries of indexes.
    pub rows: i64,
    /// The first row of its result.
    pub answer: String,
}

pub struct Shop {
    keys: i64,
    /// The database, which is only copied.
    original: String,
    filled_at: i64,
    placeholders: Placeholders,
    /// For the cases that are rolled back.
    shared_copy: Backend,
}

impl Shop {
    pub async fn fill(keys: i64) -> Self {
        let original = cluster().fresh_database().await;
        let clock = Clock::stop(cluster(), &original);
        let backend = Backend::open(&original).await;
        let placeholders = shop::fill(&backend.client, keys).await;
        disconnect(backend).await;
        let filled_at = clock.now();
        let (_, shared_copy) = open_copy(&original, filled_at).await;
        Self { keys, original, filled_at, placeholders, shared_copy }
    }

    pub async fn measure(&self, case: &Case) -> Result<Reading, String> {
        if case.needs_own_database() {
            let (database, backend) = open_copy(&self.original, self.filled_at).await;
            let reading = self.count_reads(&backend, &case.before, &case.sql).await;
            disconnect(backend).await;
            cluster().drop_database(&database);
            return reading;
        }
        // `flush` stores the pushes, as a commit would.
        let sql = format!("BEGIN; {}\n; DO 'BEGIN PERFORM queen.flush(); END'; ROLLBACK", case.sql);
        let reading = self.count_reads(&self.shared_copy, &[], &sql).await;
        if reading.is_err() {
            self.shared_copy.run("ROLLBACK").await;
        }
        let groups = "SELECT count(*) FROM queen.consumer_groups WHERE queue = 'orders'";
        let groups = self.shared_copy.number(groups, &[]).await;
        assert_eq!(groups, 3, "`{}` has left a group behind, so give it a line `commits:`", case.name);
        reading
    }

    pub async fn vacuum(&self) {
        self.shared_copy.run("VACUUM queen.ready, queen.cursor, queen.parallel_cursor").await;
    }

    async fn count_reads(&self, backend: &Backend, before: &[String], sql: &str) -> Result<Reading, String> {
        for step in before {
            self.first_row(backend, step).await?;
        }
        let (buffers_before, rows_before) = counters(backend).await;
        let answer = self.first_row(backend, sql).await?;
        let (buffers, rows) = counters(backend).await;
        Ok(Reading { keys: self.keys, buffers: buffers - buffers_before, rows: rows - rows_before, answer })
    }

    async fn first_row(&self, backend: &Backend, sql: &str) -> Result<String, String> {
        let sql = self.placeholders.replace_in(sql);
        let messages = backend.client.simple_query(&sql).await.map_err(|e| format!("fails: {}", describe(&e)))?;
        for message in &messages {
            if let SimpleQueryMessage::Row(row) = message {
                let cells: Vec<&str> = (0..row.len()).map(|n| row.get(n).unwrap_or("NULL")).collect();
                return Ok(cells.join("|").replace('\n', " "));
            }
        }
        Ok("no row".to_owned())
    }
}

async fn open_copy(original: &str, time: i64) -> (String, Backend) {
    let database = cluster().copy_database(original);
    Clock::stop(cluster(), &database).advance_to(time);
    let backend = Backend::open(&database).await;
    backend.run("SET track_counts = on; SET jit = off; SET statement_timeout = 0").await;
    (database, backend)
}

/// Lets the connection's task close it, because copying or dropping the database blocks this thread.
async fn disconnect(backend: Backend) {
    drop(backend);
    tokio::time::sleep(Duration::from_millis(10)).await;
}

/// Returns the buffers and the rows that were read so far.
async fn counters(backend: &Backend) -> (i64, i64) {
    backend.run("SELECT pg_stat_force_next_flush()").await;
    let row = backend.client.query_one(COUNTERS, &[]).await.expect("the counters");
    (row.get(0), row.get(1))
}
