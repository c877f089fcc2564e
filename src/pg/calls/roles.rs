//! Reads roles, their memberships and the grantees of functions from PostgreSQL's catalog caches.
#![allow(unsafe_code)]

use pgrx::pg_sys::SysCacheIdentifier::{AUTHMEMROLEMEM, AUTHOID, DATABASEOID, PROCOID};
use pgrx::pg_sys::{self, Datum, Oid};
use std::ffi::{CStr, CString, c_int};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static GENERATION: AtomicU64 = AtomicU64::new(1);

unsafe extern "C-unwind" fn on_change(_arg: Datum, _cache: c_int, _hash: u32) {
    GENERATION.fetch_add(1, Relaxed);
}

pub fn register() {
    // The owner of a database is a member of pg_database_owner.
    for cache in [AUTHOID, AUTHMEMROLEMEM, DATABASEOID, PROCOID] {
        // SAFETY: the pointer to the function `on_change` stays valid until the process ends.
        unsafe { pg_sys::CacheRegisterSyscacheCallback(cache as c_int, Some(on_change), Datum::null()) };
    }
}

/// Returns a number that rises when this backend learns that a role, a membership or a function has changed.
pub fn generation() -> u64 {
    GENERATION.load(Relaxed)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Role(pub u32);

impl Role {
    const PUBLIC: Role = Role(0);
    /// Acts as a dropped role. PostgreSQL assigns the oids below 10,000 by hand, and this one is that of `template1`.
    pub const MISSING: Role = Role(1);

    /// Returns `current_user`.
    pub fn current() -> Role {
        // SAFETY: `GetUserId` only reads a variable of this backend.
        Role(unsafe { pg_sys::GetUserId() }.to_u32())
    }

    /// Returns what `current_user` is outside of all `SECURITY DEFINER` functions. It follows `SET ROLE`.
    pub fn outside_definers() -> Role {
        // SAFETY: `GetOuterUserId` only reads a variable of this backend.
        Role(unsafe { pg_sys::GetOuterUserId() }.to_u32())
    }

    pub fn of_session() -> Role {
        // SAFETY: `GetSessionUserId` only reads a variable of this backend.
        Role(unsafe { pg_sys::GetSessionUserId() }.to_u32())
    }

    /// Finds a role by its exact name, which is neither unquoted nor cut.
    pub fn named(name: &str) -> Option<Role> {
        let name = CString::new(name).ok().filter(|_| name.len() < pg_sys::NAMEDATALEN as usize)?;
        // SAFETY: the name is a C string that fits a `name`.
        Some(Role(unsafe { pg_sys::get_role_oid(name.as_ptr(), true) }.to_u32())).filter(|&role| role != Self::PUBLIC)
    }

    pub fn oid(self) -> Oid {
        Oid::from(self.0)
    }

    /// Returns the number if the role was dropped.
    pub fn name(self) -> String {
        // SAFETY: `GetUserNameFromId` returns null or a C string.
        unsafe {
            let name = pg_sys::GetUserNameFromId(self.oid(), true);
            if name.is_null() { self.0.to_string() } else { CStr::from_ptr(name).to_string_lossy().into_owned() }
        }
    }

    pub fn is_superuser(self) -> bool {
        // SAFETY: this only reads the catalog.
        unsafe { pg_sys::superuser_arg(self.oid()) }
    }

    /// Returns whether this role has the privileges of `other` without `SET ROLE`.
    pub fn inherits(self, other: Role) -> bool {
        // SAFETY: this only reads the catalog.
        other == Self::PUBLIC || unsafe { pg_sys::has_privs_of_role(self.oid(), other.oid()) }
    }

    pub fn is_member_of(self, other: Role) -> bool {
        // SAFETY: this only reads the catalog.
        unsafe { pg_sys::is_member_of_role_nosuper(self.oid(), other.oid()) }
    }
}

/// Returns whether a `SECURITY DEFINER` function or one of queen's own statements is running.
pub fn is_inside_definer() -> bool {
    // SAFETY: `InLocalUserIdChange` only reads a variable of this backend.
    unsafe { pg_sys::InLocalUserIdChange() }
}

/// Returns the roles in a function's access list. `EXECUTE` is the only privilege that they can have.
pub fn grantees(function: Oid) -> Vec<Role> {
    // SAFETY: the tuple is held until the list is copied. An access list is an array without NULLs, so its elements
    // follow the header and the two numbers of its one dimension.
    unsafe {
        let tuple = pg_sys::SearchSysCache1(PROCOID as c_int, function.into());
        if tuple.is_null() {
            return Vec::new();
        }
        let mut is_null = false;
        let list = pg_sys::SysCacheGetAttr(PROCOID as c_int, tuple, pg_sys::Anum_pg_proc_proacl as i16, &mut is_null);
        let grantees = if is_null {
            vec![Role::PUBLIC]
        } else {
            let array = pg_sys::pg_detoast_datum(list.cast_mut_ptr()).cast::<pg_sys::ArrayType>();
            let dimension = array.add(1).cast::<c_int>();
            let count = if (*array).ndim == 1 { *dimension as usize } else { 0 };
            let item = |n| dimension.add(2).cast::<pg_sys::AclItem>().add(n).read_unaligned();
            (0..count).map(|n| Role(item(n).ai_grantee.to_u32())).collect()
        };
        pg_sys::ReleaseSysCache(tuple);
        grantees
    }
}
