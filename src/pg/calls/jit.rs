//! Keeps PostgreSQL's JIT compiler from the queries that read queen's views.
//!
//! The planner charges each row for subqueries that rarely run, and so expects a query that is worth compiling. Compiling
//! its hundreds of expressions then takes longer than running them. A function has `SET jit = off`, but a view cannot.
#![allow(unsafe_code)]

use pgrx::pg_sys::{self, Oid, PlannedStmt};

/// Must be called before the executor starts.
///
/// # Safety
/// `plan` must be valid, and a transaction must be running.
#[pgrx::pg_guard]
pub(super) unsafe extern "C-unwind" fn turn_off_for_views(plan: *mut PlannedStmt) {
    // SAFETY: `relationOids` is null or a list of `length` oids. The calls only read the catalog, and accept missing objects.
    unsafe {
        let (schema, Some(relations)) =
            (pg_sys::get_namespace_oid(c"queen".as_ptr(), true), (*plan).relationOids.as_ref())
        else {
            return;
        };
        let is_own_view = |relation: Oid| {
            pg_sys::get_rel_namespace(relation) == schema
                && pg_sys::get_rel_relkind(relation) as u8 == pg_sys::RELKIND_VIEW
        };
        let mut relations = std::slice::from_raw_parts(relations.elements, relations.length as usize).iter();
        if schema != Oid::INVALID
            && relations.any(|relation| is_own_view(relation.oid_value))
            && pg_sys::get_extension_oid(c"queen".as_ptr(), true) != Oid::INVALID
        {
            (*plan).jitFlags = 0;
        }
    }
}
