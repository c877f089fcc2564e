//! queen: a partitioned, replayable message broker inside PostgreSQL.
//!
//! The module `api` implements the SQL functions, `broker` contains the queue logic that needs tables, `tables` reads
//! and writes the tables, and `pg` calls PostgreSQL directly. The modules form layers, listed in `xtask/src/layers.rs`,
//! and no module may use a module of a higher layer. The crate `queen-core` contains the queue logic that does not need
//! PostgreSQL.

mod api;
mod background_worker;
mod broker;
mod commit;
mod error;
mod pg;
mod settings;
mod sql_functions;
mod tables;

pgrx::pg_module_magic!();

/// Runs when PostgreSQL loads the library: at PostgreSQL's start if the library is preloaded, and otherwise when a
/// session first calls a function of the library.
#[pgrx::pg_guard]
#[allow(non_snake_case)]
pub extern "C-unwind" fn _PG_init() {
    pg::process::error::keep_backtraces_from_clients();
    settings::declare();
    pg::rows::table_layout::register();
    pg::rows::invalidation::register();
    pg::calls::roles::register();
    pg::calls::cursor_openers::register();
    pg::process::extension_version::register();
    commit::register();
    pg::shared_memory::register();
    background_worker::register();
}
