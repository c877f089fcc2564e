//! Runs a function in a subtransaction: if the function fails, its changes are rolled back, and the caller's
//! transaction continues.
#![allow(unsafe_code)]

use crate::pg::process::interrupts;
use pgrx::pg_sys;
use pgrx::pg_sys::panic::CaughtError;
use std::ffi::CStr;
use std::panic::AssertUnwindSafe;

pub enum Failure<E> {
    Returned(E),
    /// PostgreSQL or this library raised an error inside the subtransaction. The field `cause` keeps the caught error,
    /// so that the caller can raise it again.
    Raised {
        sqlstate: String,
        message: String,
        cause: Box<CaughtError>,
    },
}

impl Failure<crate::error::Error> {
    pub fn into_message(self) -> String {
        match self {
            Failure::Returned(error) => error.message,
            Failure::Raised { message, .. } => message,
        }
    }
}

/// Runs a closure in a subtransaction, which is rolled back if the closure fails. If the user cancels the query, rolls
/// back the subtransaction, and raises the cancellation error again, so that the whole query ends.
pub fn attempt<T, E>(work: impl FnOnce() -> Result<T, E>) -> Result<T, Failure<E>> {
    let mut returned = None;
    match (attempt_boxed(Box::new(|| returned.insert(work()).as_ref().map(drop).map_err(drop))), returned) {
        (Err(Failure::Raised { sqlstate, message, cause }), _) => Err(Failure::Raised { sqlstate, message, cause }),
        (_, Some(returned)) => returned.map_err(Failure::Returned),
        (_, None) => unreachable!("the work has neither returned nor raised an error"),
    }
}

#[inline(never)]
fn attempt_boxed(work: Box<dyn FnOnce() -> Result<(), ()> + '_>) -> Result<(), Failure<()>> {
    // SAFETY: every code path ends the subtransaction and restores the caller's memory context and resource owner, as
    // PL/pgSQL does around an exception block.
    unsafe {
        let context = pg_sys::CurrentMemoryContext;
        let owner = pg_sys::CurrentResourceOwner;
        pg_sys::BeginInternalSubTransaction(std::ptr::null());
        pg_sys::CurrentMemoryContext = context;
        let back = || {
            pg_sys::CurrentMemoryContext = context;
            pg_sys::CurrentResourceOwner = owner;
        };
        let undo = || {
            pg_sys::RollbackAndReleaseCurrentSubTransaction();
            back();
        };
        // The release can fail, too, and then leaves the subtransaction open.
        let work_and_release = || work().map(|()| pg_sys::ReleaseCurrentSubTransaction()).map_err(Failure::Returned);
        let caught = pgrx::PgTryBuilder::new(AssertUnwindSafe(work_and_release))
            .catch_others(|cause| match &cause {
                CaughtError::PostgresError(e) | CaughtError::ErrorReport(e) if !interrupts::have_caused(&cause) => {
                    let sqlstate = CStr::from_ptr(pg_sys::unpack_sql_state(e.sql_error_code() as i32));
                    let (sqlstate, message) = (sqlstate.to_string_lossy().into_owned(), e.message().to_owned());
                    Err(Failure::Raised { sqlstate, message, cause: Box::new(cause) })
                }
                // The query was cancelled, or the session is being terminated: roll back the subtransaction, and raise
                // the same error again.
                _ => {
                    undo();
                    cause.rethrow()
                }
            })
            .execute();
        if caught.is_ok() {
            back();
        } else {
            undo();
        }
        caught
    }
}
