//! Connections without `async`, because one thread drives all sessions of a history. Results are JSON.

use queen_tests::Cluster;
use queen_tests::clock::Clock;
use queen_tests::session::{BackgroundCall, Row, Session, describe};
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// What the connections of a history share.
pub struct Driver {
    pub runtime: Runtime,
    pub clock: Clock,
    /// How far each statement advances the clock before it begins.
    pub statement_time: Duration,
}

#[derive(Clone)]
pub struct Connection {
    session: Session,
    driver: Rc<Driver>,
}

impl Connection {
    pub fn open(driver: &Rc<Driver>, cluster: &Cluster, database: &str) -> Self {
        let connection =
            Self { session: driver.runtime.block_on(Session::open(cluster, database)), driver: driver.clone() };
        // Timers fire only in the steps that expect them.
        connection.read("SET queen.fire_timers = off");
        connection.read("SET queen.summary_min_partitions = 1");
        connection
    }

    pub fn session(&self) -> &Session {
        &self.session
    }

    pub fn pid(&self) -> i32 {
        self.session.pid
    }

    /// Runs SQL that must neither fail nor wait, and returns its first column.
    pub fn read(&self, sql: &str) -> Value {
        self.driver.clock.advance(self.driver.statement_time);
        self.peek(sql)
    }

    /// As [`Self::read`], but takes no time. For polling, whose rounds depend on the machine's speed.
    pub fn peek(&self, sql: &str) -> Value {
        match self.driver.runtime.block_on(self.session.try_rows(sql)) {
            Ok(rows) => first_row(&rows).into_iter().next().unwrap_or_default(),
            Err(error) => violation!("{sql} fails: {}", describe(&error)),
        }
    }

    pub fn read_rows(&self, query: &str) -> Vec<Value> {
        self.read(&as_json(query)).items().to_vec()
    }

    pub fn clock(&self) -> i64 {
        self.driver.clock.advance(self.driver.statement_time);
        self.driver.clock.now()
    }

    pub fn wait_for(&self, condition: &str) {
        self.driver.runtime.block_on(self.session.wait_for(condition));
    }

    pub fn terminate(&self, other: &Self) {
        self.driver.runtime.block_on(self.session.terminate(other.pid()));
    }

    /// Begins SQL that goes on while other connections work.
    pub fn start(&self, sql: &str) -> BackgroundCall {
        self.driver.clock.advance(self.driver.statement_time);
        let _context = self.driver.runtime.enter();
        self.session.start(sql)
    }

    /// Returns the first column of SQL that [`Self::start`] has begun, and that must not fail.
    pub fn finish(&self, call: BackgroundCall) -> Value {
        match self.driver.runtime.block_on(call.try_result()) {
            Ok(rows) => first_row(&rows).into_iter().next().unwrap_or_default(),
            Err(error) => violation!("a call in the background fails: {}", describe(&error)),
        }
    }

    /// Runs SQL, and calls `meanwhile` now and then until it has ended. Returns the columns of its first row.
    pub fn call(&self, sql: &str, mut meanwhile: impl FnMut()) -> Result<Vec<Value>, tokio_postgres::Error> {
        let mut result = std::pin::pin!(self.start(sql).try_result());
        loop {
            match self
                .driver
                .runtime
                .block_on(async { tokio::time::timeout(Duration::from_millis(25), &mut result).await })
            {
                Ok(rows) => return rows.map(|rows| first_row(&rows)),
                Err(_) => meanwhile(),
            }
        }
    }
}

/// Returns a query whose only value is an array with the rows of `query`.
pub fn as_json(query: &str) -> String {
    format!("SELECT coalesce(json_agg(r), '[]') FROM ({query}) r")
}

fn first_row(rows: &[Row]) -> Vec<Value> {
    let parse = |column: &Option<String>| match column.as_deref() {
        None => Value::Null,
        Some("t") => true.into(),
        Some("f") => false.into(),
        Some(text) => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
    };
    rows.first().map(|row| row.iter().map(parse).collect()).unwrap_or_default()
}

/// Reads JSON values whose type is known.
pub trait Json {
    fn number(&self) -> i64;
    fn text(&self) -> &str;
    fn is_true(&self) -> bool;
    /// NULL has no items.
    fn items(&self) -> &[Value];
}

impl Json for Value {
    fn number(&self) -> i64 {
        self.as_i64().unwrap_or_else(|| violation!("{self} is not a number"))
    }

    fn text(&self) -> &str {
        self.as_str().unwrap_or_else(|| violation!("{self} is not a text"))
    }

    fn is_true(&self) -> bool {
        self.as_bool().unwrap_or_else(|| violation!("{self} is not a boolean"))
    }

    fn items(&self) -> &[Value] {
        self.as_array().map_or(&[], Vec::as_slice)
    }
}
