//! Remembers who has opened each SQL cursor. PostgreSQL checks `EXECUTE` for that role, and not for the one that fetches.
#![allow(unsafe_code)]

use super::roles::Role;
use crate::pg::process::interrupts;
use crate::pg::process::unbound::standard_ExecutorStart;
use pgrx::pg_sys::{self, MemoryContext, MemoryContextCallback, QueryDesc};
use std::collections::BTreeMap;
use std::ffi::{c_int, c_void};
use std::sync::{Mutex, MutexGuard, PoisonError};

static mut NEXT_HOOK: pg_sys::ExecutorStart_hook_type = None;

/// By the address of the query's memory context. Not thread-local, because an exit can close cursors very late.
fn openers() -> MutexGuard<'static, BTreeMap<usize, Role>> {
    static OPENERS: Mutex<BTreeMap<usize, Role>> = Mutex::new(BTreeMap::new());
    OPENERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the opener if a cursor's own query lives in this context. The statements of its functions have other contexts.
pub(super) fn of_query(context: MemoryContext) -> Option<Role> {
    openers().get(&context.addr()).copied()
}

pub fn register() {
    // SAFETY: the hook calls the one that was installed before it, and the process has only one thread.
    unsafe {
        NEXT_HOOK = pg_sys::ExecutorStart_hook;
        pg_sys::ExecutorStart_hook = Some(on_executor_start);
    }
}

unsafe extern "C-unwind" fn on_executor_start(query: *mut QueryDesc, flags: c_int) {
    // SAFETY: an error may jump over this function, because it has no value with a destructor. Each portal has a name,
    // which is empty for plain statements, and a started query has its state. The portal of `EXECUTE` is invisible.
    unsafe {
        if (*(*query).plannedstmt).jitFlags != 0 {
            super::jit::turn_off_for_views((*query).plannedstmt);
        }
        NEXT_HOOK.unwrap_or(standard_ExecutorStart)(query, flags);
        let portal = pg_sys::ActivePortal;
        if !portal.is_null()
            && (*portal).visible
            && (*portal).status == pg_sys::PortalStatus::PORTAL_DEFINED
            && *(*portal).name != 0
        {
            remember((*(*query).estate).es_query_cxt);
        }
        super::citus::watch_statement((*query).plannedstmt, flags);
    }
}

#[pgrx::pg_guard]
unsafe extern "C-unwind" fn remember(context: MemoryContext) {
    // SAFETY: the callback lives in the context, which calls it before it frees anything.
    unsafe {
        let callback: *mut MemoryContextCallback =
            pg_sys::MemoryContextAlloc(context, size_of::<MemoryContextCallback>()).cast();
        callback.write(MemoryContextCallback { func: Some(forget), arg: context.cast(), next: std::ptr::null_mut() });
        pg_sys::MemoryContextRegisterResetCallback(context, callback);
    }
    openers().insert(context.addr(), Role::current());
}

unsafe extern "C-unwind" fn forget(context: *mut c_void) {
    if !interrupts::is_exiting() {
        openers().remove(&context.addr());
    }
}
