//! Starts and runs PostgreSQL background workers.
#![allow(unsafe_code)]

use crate::pg::commit::transaction;
use crate::pg::process::interrupts;
use crate::pg::process::latch::wait_latch;
use crate::pg::process::unbound::die;
use pgrx::bgworkers::{BackgroundWorker, BackgroundWorkerBuilder, BackgroundWorkerStatus, DynamicBackgroundWorker};
use pgrx::pg_sys::{self, Datum, Oid};
use std::ffi::{CStr, c_int};
use std::time::Duration;

/// Returns whether PostgreSQL is loading `shared_preload_libraries`. The process that launches queen's background
/// workers can only be registered while PostgreSQL starts.
pub fn is_server_starting() -> bool {
    // SAFETY: `process_shared_preload_libraries_in_progress` is a global variable of this process, which has only one
    // thread.
    unsafe { pg_sys::process_shared_preload_libraries_in_progress }
}

/// Returns whether `pg_upgrade` has started this server. It has then noted the transaction counters already, so rows that
/// anybody else writes are damaged in the new cluster.
pub fn is_being_upgraded() -> bool {
    // SAFETY: `IsBinaryUpgrade` is a global variable of this process, which has only one thread.
    unsafe { pg_sys::IsBinaryUpgrade }
}

/// Reads the configuration file again if PostgreSQL was told to reload it.
pub fn reload_settings() {
    // SAFETY: the configuration may be read here, because no transaction is running.
    unsafe {
        if std::ptr::replace(&raw mut pg_sys::ConfigReloadPending, 0) != 0 {
            pg_sys::ProcessConfigFile(pg_sys::GucContext::PGC_SIGHUP);
        }
    }
}

/// Ends this background worker with exit status 1, so that PostgreSQL starts it again.
#[allow(unreachable_code, reason = "only the bindings for PostgreSQL 15 to 17 declare that `proc_exit` never returns")]
pub fn exit_for_restart() -> ! {
    // SAFETY: `proc_exit` is PostgreSQL's function for ending a process.
    unsafe { pg_sys::proc_exit(1) };
    unreachable!("proc_exit has returned")
}

/// Maximum length of the string argument (`bgw_extra`) of a background worker, in bytes.
const MAX_TEXT_BYTES: usize = 127;

/// A background worker that the calling process has started.
pub struct Worker(DynamicBackgroundWorker);

impl Worker {
    /// Starts a background worker that runs an exported function of this library. The worker's main function gets the
    /// OID `database` as its argument, and reads its string argument with [`text()`]. Returns `None` if all
    /// `max_worker_processes` of PostgreSQL are in use, or if `text` is longer than [`MAX_TEXT_BYTES`].
    pub fn start(function: &str, database: Oid, text: &str) -> Option<Worker> {
        if text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let name = function.replace('_', " ");
        // SAFETY: `MyProcPid` is a global variable of this process, which has only one thread.
        let me = unsafe { pg_sys::MyProcPid };
        BackgroundWorkerBuilder::new(&name)
            .set_type(&name)
            .set_library("queen")
            .set_function(function)
            .set_argument(Some(Datum::from(database.to_u32())))
            .set_extra(text)
            .set_notify_pid(me)
            .enable_spi_access()
            .set_restart_time(None)
            .load_dynamic()
            .ok()
            .map(Worker)
    }

    /// Waits until the worker ends.
    pub fn wait(self) {
        _ = self.0.wait_for_shutdown();
    }

    pub fn is_running(&self) -> bool {
        matches!(self.0.pid(), Ok(_) | Err(BackgroundWorkerStatus::NotYetStarted))
    }
}

/// Connects this worker to a database as the bootstrap superuser. Also installs a signal handler, so that
/// `pg_terminate_backend` and `DROP DATABASE … WITH (FORCE)` can interrupt a statement.
pub fn connect(database: Oid) {
    // SAFETY: `die` is PostgreSQL's own handler for SIGTERM, and signals are still blocked when this code installs it.
    unsafe {
        #[cfg(any(feature = "pg15", feature = "pg16", feature = "pg17"))]
        pg_sys::pqsignal(pg_sys::SIGTERM as c_int, Some(die));
        #[cfg(not(any(feature = "pg15", feature = "pg16", feature = "pg17")))]
        pg_sys::pqsignal_be(pg_sys::SIGTERM as c_int, Some(die));
        pg_sys::BackgroundWorkerUnblockSignals();
        pg_sys::BackgroundWorkerInitializeConnectionByOid(database, Oid::INVALID, 0);
    }
    transaction::note_use();
    // Override the defaults of the database and the role, because a worker must write, and must see the latest commits.
    set(c"default_transaction_read_only", c"off");
    set(c"default_transaction_isolation", c"read committed");
}

/// Changes a setting for the rest of this worker's life.
pub fn set(name: &CStr, value: &CStr) {
    let (context, source) = (pg_sys::GucContext::PGC_SUSET, pg_sys::GucSource::PGC_S_OVERRIDE);
    // SAFETY: both strings end with a zero byte, and PostgreSQL copies them.
    unsafe { pg_sys::SetConfigOption(name.as_ptr(), value.as_ptr(), context, source) };
}

/// Returns the string argument that [`Worker::start`] has passed to this background worker.
pub fn text() -> &'static str {
    BackgroundWorker::get_extra()
}

/// Returns whether the database has the extension in the version of this library. `DROP EXTENSION` then waits for this
/// transaction before it locks a table, so the two cannot deadlock.
pub fn keep_extension() -> bool {
    // SAFETY: these functions need only a transaction, which ends the lock.
    let exists = unsafe {
        let find = || pg_sys::get_extension_oid(c"queen".as_ptr(), true);
        let oid = find();
        oid != Oid::INVALID && {
            pg_sys::LockDatabaseObject(pg_sys::ExtensionRelationId, oid, 0, pg_sys::AccessShareLock as c_int);
            let schema = pg_sys::get_namespace_oid(c"queen".as_ptr(), true);
            find() == oid && pg_sys::get_relname_relid(c"queue".as_ptr(), schema) != Oid::INVALID
        }
    };
    exists && crate::pg::process::extension_version::require_current().is_ok()
}

/// Returns whether a transaction of this database is prepared for a two-phase commit. Unlike `select`, `query` gives the later
/// statements of this transaction new snapshots, so they see a transaction that is not prepared any more.
pub fn has_prepared_transactions() -> bool {
    let statement = "SELECT FROM pg_prepared_xacts WHERE database = current_database() LIMIT 1";
    !crate::pg::calls::spi::query("looking for prepared transactions", statement, &[], |_| Ok(())).is_empty()
}

/// Sleeps until the time is up or the process is woken. Obeys a cancel and a termination.
pub fn sleep(wait: Duration) {
    wait_latch(i64::try_from(wait.as_millis()).unwrap_or(i64::MAX).max(1));
    interrupts::check();
}

/// Returns every database that accepts connections, except templates. Can be called in a process without a database
/// connection.
pub fn databases() -> Vec<Oid> {
    in_transaction(|| {
        let mut found = Vec::new();
        // SAFETY: `pg_database` is a shared catalog, which a process without a database connection may scan.
        unsafe {
            let rel = pg_sys::table_open(pg_sys::DatabaseRelationId, pg_sys::AccessShareLock as c_int);
            let scan = pg_sys::table_beginscan_catalog(rel, 0, std::ptr::null_mut());
            loop {
                let tuple = pg_sys::heap_getnext(scan, pg_sys::ScanDirection::ForwardScanDirection);
                if tuple.is_null() {
                    break;
                }
                let row = pg_sys::GETSTRUCT!(tuple).get().cast::<pg_sys::FormData_pg_database>();
                if (*row).datallowconn && !(*row).datistemplate {
                    found.push((*row).oid);
                }
            }
            pg_sys::table_endscan(scan);
            pg_sys::table_close(rel, pg_sys::AccessShareLock as c_int);
        }
        found
    })
}

pub fn accepts_connections(database: Oid) -> bool {
    databases().contains(&database)
}

/// Runs `work` in a transaction. Unlike pgrx's `BackgroundWorker::transaction`, also works without a database
/// connection.
fn in_transaction<T>(work: impl FnOnce() -> T) -> T {
    // SAFETY: the transaction never stays open: it commits after the closure `work`, or an error ends the process.
    unsafe {
        pg_sys::StartTransactionCommand();
        let _ = pg_sys::GetTransactionSnapshot();
        let result = work();
        pg_sys::CommitTransactionCommand();
        result
    }
}
