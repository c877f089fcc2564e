//! The engine that a test has chosen with an attribute such as [`on_both_engines`](crate::on_both_engines).

use std::cell::RefCell;
use std::sync::Mutex;

/// How the partitions of a test's queues are consumed, unless the test sets the queue option `parallel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Ordered,
    Parallel,
}

struct RunningTest {
    engine: Engine,
    shared_databases: RefCell<Vec<String>>,
}

tokio::task_local! {
    static TEST: RunningTest;
}

/// Databases in the shared cluster whose tests have passed.
static UNUSED_DATABASES: Mutex<Vec<String>> = Mutex::new(Vec::new());

impl Engine {
    /// Runs a test. The databases that it creates, outside of spawned tasks, use this engine.
    pub async fn run(self, test: impl Future<Output = ()>) {
        let run = async {
            test.await;
            let databases = TEST.with(|test| test.shared_databases.take());
            UNUSED_DATABASES.lock().unwrap_or_else(|e| e.into_inner()).extend(databases);
        };
        TEST.scope(RunningTest { engine: self, shared_databases: RefCell::default() }, run).await;
    }

    /// Returns the engine of the running test, or `None` if it has the shipped default.
    pub fn current() -> Option<Self> {
        TEST.try_with(|test| test.engine).ok()
    }

    /// Returns the value of the queue option `parallel` that chooses this engine for all partitions.
    pub fn option(self) -> &'static str {
        self.pick("none", "all")
    }

    fn pick<T>(self, ordered: T, parallel: T) -> T {
        match self {
            Self::Ordered => ordered,
            Self::Parallel => parallel,
        }
    }
}

/// Returns the value for the engine of the running test, where the engines differ in a detail.
pub fn by_engine<T>(ordered: T, parallel: T) -> T {
    Engine::current().expect("the test has chosen no engine").pick(ordered, parallel)
}

/// Lets a database of the shared cluster be dropped when the running test has passed, if that test has an engine.
pub(crate) fn drop_after_test(database: &str) {
    _ = TEST.try_with(|test| test.shared_databases.borrow_mut().push(database.to_owned()));
}

/// Returns a database that no test needs any more. Leaves the newest ones, whose sessions may still be ending.
pub(crate) fn take_unused_database() -> Option<String> {
    let mut unused = UNUSED_DATABASES.lock().unwrap_or_else(|e| e.into_inner());
    (unused.len() > 4).then(|| unused.remove(0))
}
