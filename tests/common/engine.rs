//! The engine that a test has chosen with an attribute such as [`on_both_engines`](crate::on_both_engines).

use futures_util::future::LocalBoxFuture;

/// How the partitions of a test's queues are consumed, unless the test sets the queue option `parallel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Ordered,
    Parallel,
}

tokio::task_local! {
    static ENGINE: Engine;
}

impl Engine {
    /// Runs a test. The databases that it creates, outside of spawned tasks, use this engine.
    /// Not generic, so that it is compiled only once.
    pub async fn run(self, test: LocalBoxFuture<'_, ()>) {
        ENGINE.scope(self, test).await;
    }

    /// Returns the engine of the running test, or `None` if it has the shipped default.
    pub fn current() -> Option<Self> {
        ENGINE.try_with(|engine| *engine).ok()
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
