//! Functions for declaring and reading settings (GUCs) of PostgreSQL. [`crate::settings`] declares the extension's
//! settings with these functions.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int};

/// A text setting, which counts as not set if it is NULL or empty.
pub struct Text(Cell<*mut c_char>);
pub struct Switch(Cell<bool>);
pub struct Number(Cell<c_int>);

// SAFETY: a backend has only one thread, so no two threads use a setting at the same time.
unsafe impl Sync for Text {}
// SAFETY: a backend has only one thread, so no two threads use a setting at the same time.
unsafe impl Sync for Switch {}
// SAFETY: a backend has only one thread, so no two threads use a setting at the same time.
unsafe impl Sync for Number {}

impl Text {
    pub const fn new() -> Self {
        Text(Cell::new(std::ptr::null_mut()))
    }
    pub fn get(&self) -> Option<&str> {
        let p = self.0.get();
        if p.is_null() {
            return None;
        }
        // SAFETY: PostgreSQL stores a pointer to a C string in the variable of a text setting.
        let text = unsafe { CStr::from_ptr(p) }.to_str().ok()?;
        (!text.is_empty()).then_some(text)
    }
}

impl Switch {
    pub const fn new(on: bool) -> Self {
        Switch(Cell::new(on))
    }
    pub fn get(&self) -> bool {
        self.0.get()
    }
}

impl Number {
    pub const fn new(n: c_int) -> Self {
        Number(Cell::new(n))
    }
    pub fn get(&self) -> c_int {
        self.0.get()
    }
}

/// Who may change a setting, and whether queries can show it.
#[derive(Clone, Copy, PartialEq)]
pub enum ChangeableBy {
    AnyUser,
    Superuser,
    /// Only PostgreSQL's configuration files can change the setting.
    ConfigurationFile,
    /// Superusers can change the setting, and no query shows its value.
    SuperuserHidden,
}

fn context(changeable_by: ChangeableBy) -> (pg_sys::GucContext::Type, c_int) {
    match changeable_by {
        ChangeableBy::AnyUser => (pg_sys::GucContext::PGC_USERSET, 0),
        ChangeableBy::Superuser => (pg_sys::GucContext::PGC_SUSET, 0),
        ChangeableBy::ConfigurationFile => (pg_sys::GucContext::PGC_SIGHUP, 0),
        ChangeableBy::SuperuserHidden => (
            pg_sys::GucContext::PGC_SUSET,
            (pg_sys::GUC_SUPERUSER_ONLY | pg_sys::GUC_NOT_IN_SAMPLE | pg_sys::GUC_NO_SHOW_ALL) as c_int,
        ),
    }
}

#[pgrx::pg_guard]
extern "C-unwind" fn hidden() -> *const c_char {
    c"********".as_ptr()
}

pub fn text(
    at: &'static Text,
    name: &'static CStr,
    what: &'static CStr,
    why: &'static CStr,
    default: &'static CStr,
    changeable_by: ChangeableBy,
) {
    let (context, flags) = context(changeable_by);
    let show: pg_sys::GucShowHook = if changeable_by == ChangeableBy::SuperuserHidden { Some(hidden) } else { None };
    // SAFETY: the setting's variable is static, and PostgreSQL allocates and frees the value.
    unsafe {
        pg_sys::DefineCustomStringVariable(
            name.as_ptr(),
            what.as_ptr(),
            why.as_ptr(),
            at.0.as_ptr(),
            default.as_ptr(),
            context,
            flags,
            None,
            None,
            show,
        );
    }
}

pub fn switch(
    at: &'static Switch,
    name: &'static CStr,
    what: &'static CStr,
    why: &'static CStr,
    changeable_by: ChangeableBy,
) {
    let (context, flags) = context(changeable_by);
    // SAFETY: the setting's variable is static, so it is never freed.
    unsafe {
        pg_sys::DefineCustomBoolVariable(
            name.as_ptr(),
            what.as_ptr(),
            why.as_ptr(),
            at.0.as_ptr(),
            at.get(),
            context,
            flags,
            None,
            None,
            None,
        );
    }
}

/// Declares a setting whose value is a number. `unit` is 0 or one of PostgreSQL's `GUC_UNIT` flags.
pub fn number(
    at: &'static Number,
    name: &'static CStr,
    what: &'static CStr,
    why: &'static CStr,
    range: (c_int, c_int),
    changeable_by: ChangeableBy,
    unit: u32,
) {
    let (context, flags) = context(changeable_by);
    // SAFETY: the setting's variable is static, so it is never freed.
    unsafe {
        pg_sys::DefineCustomIntVariable(
            name.as_ptr(),
            what.as_ptr(),
            why.as_ptr(),
            at.0.as_ptr(),
            at.get(),
            range.0,
            range.1,
            context,
            flags | unit as c_int,
            None,
            None,
            None,
        );
    }
}

/// Makes PostgreSQL refuse unknown `queen.*` settings from now on.
pub fn reserve_prefix() {
    // SAFETY: `MarkGUCPrefixReserved` gets a static C string.
    unsafe { pg_sys::MarkGUCPrefixReserved(c"queen".as_ptr()) }
}

/// Returns whether the session has set the setting `name` before PostgreSQL loaded this library. Any user can set a
/// library's settings before it is loaded, because PostgreSQL checks the permission only when it loads the library.
pub fn is_set_already(name: &CStr) -> bool {
    // SAFETY: with `missing_ok`, `GetConfigOption` returns null for an unknown setting instead of raising an error.
    unsafe {
        !pg_sys::process_shared_preload_libraries_in_progress
            && !pg_sys::GetConfigOption(name.as_ptr(), true, false).is_null()
    }
}

/// Returns the session's `application_name`.
pub fn application_name() -> String {
    // SAFETY: the setting is null or a C string, which is copied before it can change.
    unsafe {
        let name = pg_sys::application_name;
        if name.is_null() { String::new() } else { CStr::from_ptr(name).to_string_lossy().into_owned() }
    }
}
