//! Checks which functions the current user may execute, and which settings they may change.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use std::ffi::CStr;

/// Returns the functions and procedures of the extension.
pub fn functions() -> Vec<pg_sys::Oid> {
    let statement = "SELECT d.objid FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid \
                      WHERE d.refclassid = 'pg_extension'::regclass AND d.classid = 'pg_proc'::regclass \
                        AND d.deptype = 'e' AND e.extname = 'queen'";
    let rows = crate::pg::calls::spi::select("listing functions", statement, &[], |row| row[1].value::<pg_sys::Oid>());
    rows.into_iter().flatten().collect()
}

/// Finds a function of the schema `queen`.
pub fn function_named(function: &str) -> Option<pg_sys::Oid> {
    let oid = crate::pg::calls::spi::read_as_owner(|client| {
        client
            .select(
                "SELECT p.oid FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace \
                 WHERE n.nspname = 'queen' AND p.proname = $1",
                Some(1),
                &[function.into()],
            )?
            .first()
            .get_one::<pg_sys::Oid>()
    });
    oid.ok().flatten()
}

/// Returns whether the current user may execute a function of the schema `queen`, be it only for some queues.
pub fn may_execute(function: &str) -> bool {
    let Some(oid) = function_named(function) else { return false };
    // SAFETY: checking a privilege only reads the catalog.
    unsafe {
        // PostgreSQL 16 has replaced `pg_proc_aclcheck` by `object_aclcheck`.
        #[cfg(feature = "pg15")]
        let result = pg_sys::pg_proc_aclcheck(oid, pg_sys::GetUserId(), pg_sys::ACL_EXECUTE);
        #[cfg(not(feature = "pg15"))]
        let result =
            pg_sys::object_aclcheck(pg_sys::ProcedureRelationId, oid, pg_sys::GetUserId(), pg_sys::ACL_EXECUTE.into());
        result == pg_sys::AclResult::ACLCHECK_OK
    }
}

/// Returns whether the current user may change this superuser-only setting, for example through
/// `GRANT SET ON PARAMETER`.
pub fn may_set(setting: &CStr) -> bool {
    // SAFETY: checking a privilege only reads the catalog.
    let result = unsafe {
        pg_sys::pg_parameter_aclcheck(setting.as_ptr(), pg_sys::GetUserId(), pg_sys::AclMode::from(pg_sys::ACL_SET))
    };
    result == pg_sys::AclResult::ACLCHECK_OK
}

/// Returns the name of the role with which the session has logged in.
pub fn session_user() -> String {
    // SAFETY: `GetUserNameFromId` either returns a valid C string or raises an error.
    unsafe {
        let name = pg_sys::GetUserNameFromId(pg_sys::GetSessionUserId(), false);
        CStr::from_ptr(name).to_string_lossy().into_owned()
    }
}
