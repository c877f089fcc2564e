//! Runs SQL statements with the rights of the extension's owner and a fixed search path. Pushes, pops and
//! acknowledgments access tables directly through [`table`](crate::pg::rows::table), because SQL statements are too slow for them.
#![allow(unsafe_code)]

use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::values::datum::{Bigint, id_of};
use pgrx::datum::{DatumWithOid, IntoDatum, TimestampWithTimeZone, Uuid};
use pgrx::pg_sys::{self, PgOid};
use pgrx::spi::{OwnedPreparedStatement, SpiClient, SpiHeapTupleData, SpiHeapTupleDataEntry, SpiTupleTable};
use queen_core::types::{Id, Timestamp};
use std::cell::OnceCell;
use std::ffi::{CStr, CString};

pub use pgrx::spi::Result;

struct AsOwner {
    user: pg_sys::Oid,
    context: i32,
    guc: i32,
}

impl AsOwner {
    #[inline(never)]
    fn enter() -> AsOwner {
        // SAFETY: the previous user and `search_path` are restored by `AsOwner::drop`, or by PostgreSQL after an error.
        unsafe {
            let namespace = pg_sys::get_namespace_oid(c"queen".as_ptr(), false);
            let tuple = pg_sys::SearchSysCache1(pg_sys::SysCacheIdentifier::NAMESPACEOID as i32, namespace.into());
            if tuple.is_null() {
                pgrx::error!("schema \"queen\" does not exist: the extension is not installed in this database");
            }
            let owner = (*pg_sys::GETSTRUCT!(tuple).get().cast::<pg_sys::FormData_pg_namespace>()).nspowner;
            pg_sys::ReleaseSysCache(tuple);
            let (mut user, mut context) = (pg_sys::Oid::INVALID, 0);
            pg_sys::GetUserIdAndSecContext(&mut user, &mut context);
            pg_sys::SetUserIdAndSecContext(owner, context | pg_sys::SECURITY_LOCAL_USERID_CHANGE as i32);
            let guc = pg_sys::NewGUCNestLevel();
            set_for_call(c"search_path", c"pg_catalog, pg_temp");
            // Compiling takes longer than any of queen's statements, and maps over 100 MB.
            set_for_call(c"jit", c"off");
            AsOwner { user, context, guc }
        }
    }
}

/// Changes a setting until the current [`AsOwner`] is dropped.
#[inline(never)]
pub(super) fn set_for_call(name: &CStr, value: &CStr) {
    let (context, source) = (pg_sys::GucContext::PGC_USERSET, pg_sys::GucSource::PGC_S_SESSION);
    let action = pg_sys::GucAction::GUC_ACTION_SAVE;
    // SAFETY: both strings end with a zero byte, and PostgreSQL copies them.
    unsafe { pg_sys::set_config_option(name.as_ptr(), value.as_ptr(), context, source, action, true, 0, false) };
}

impl Drop for AsOwner {
    #[inline(never)]
    fn drop(&mut self) {
        // After an error, PostgreSQL's rollback restores the session's previous user and `search_path`.
        if !std::thread::panicking() {
            // SAFETY: these calls restore the user and the `search_path` that were in effect before `AsOwner::enter`.
            unsafe {
                pg_sys::AtEOXact_GUC(false, self.guc);
                pg_sys::SetUserIdAndSecContext(self.user, self.context);
            }
        }
    }
}

pub fn int8(number: impl Bigint) -> DatumWithOid<'static> {
    number.to_bigint().into()
}

pub fn int8s(numbers: &[impl Bigint]) -> DatumWithOid<'static> {
    numbers.iter().map(|number| number.to_bigint()).collect::<Vec<_>>().into()
}

pub fn uuid<Of>(id: Id<Of>) -> Uuid {
    Uuid::from_bytes(id.to_be_bytes())
}

pub fn time(time: Timestamp) -> DatumWithOid<'static> {
    // SAFETY: PostgreSQL stores a timestamptz as microseconds.
    unsafe { DatumWithOid::new(time.raw(), pg_sys::TIMESTAMPTZOID) }
}

/// Runs a closure with an SPI connection as the extension's owner, and makes the transaction's commit wait until all
/// its changes are on disk.
pub fn as_owner<T>(work: impl FnOnce(&mut SpiClient<'_>) -> T) -> T {
    crate::pg::commit::transaction::require_durable();
    let _owner = AsOwner::enter();
    pgrx::Spi::connect_mut(|client| work(client))
}

/// Runs a closure with a read-only SPI connection as the extension's owner, on a primary or a standby server.
pub fn read_as_owner<T>(work: impl FnOnce(&SpiClient<'_>) -> T) -> T {
    let _owner = AsOwner::enter();
    pgrx::Spi::connect(|client| work(client))
}

/// Runs a SQL statement as the extension's owner. The argument `task` names the statement's purpose in error messages.
pub fn execute(task: &str, statement: &str, args: &[DatumWithOid<'_>]) -> i64 {
    as_owner(|client| client.update(statement, None, args).map(|rows| rows.len() as i64))
        .unwrap_or_else(|e| pgrx::error!("{task}: {e}"))
}

/// Like [`execute`], with enough memory for tens of thousands of rows, because a full disk has no room for temporary files.
pub fn execute_in_memory(task: &str, statement: &str, args: &[DatumWithOid<'_>]) -> i64 {
    in_memory(|| execute(task, statement, args))
}

/// Gives the statements of `work` the memory of [`execute_in_memory`].
pub fn in_memory<T>(work: impl FnOnce() -> T) -> T {
    as_owner(|_| {
        set_for_call(c"work_mem", c"64MB");
        work()
    })
}

/// Runs a statement as the extension's owner, and returns its rows. Unlike [`select`], this function sees the changes
/// that the calling SQL command has already made.
pub fn query<T>(
    task: &str,
    statement: &str,
    args: &[DatumWithOid<'_>],
    read: impl FnMut(&SpiHeapTupleData<'_>) -> Result<T>,
) -> Vec<T> {
    as_owner(|client| read_rows(client.update(statement, None, args)?, read))
        .unwrap_or_else(|e| pgrx::error!("{task}: {e}"))
}

/// Runs a read-only query as the extension's owner, and returns its rows, on a primary or a standby server.
pub fn select<T>(
    task: &str,
    statement: &str,
    args: &[DatumWithOid<'_>],
    read: impl FnMut(&SpiHeapTupleData<'_>) -> Result<T>,
) -> Vec<T> {
    read_as_owner(|client| read_rows(client.select(statement, None, args)?, read))
        .unwrap_or_else(|e| pgrx::error!("{task}: {e}"))
}

/// Returns the columns of a query's first row as text. It sees what is committed now, at any isolation level. `args` are
/// texts, too.
pub fn first_row_now<const N: usize>(task: &str, statement: &str, args: &[&str]) -> Option<[Option<String>; N]> {
    let statement = CString::new(statement).unwrap_or_default();
    // SAFETY: the three arrays have one element for each argument, and the texts are copied before SPI frees them. The
    // snapshot is popped below, or by PostgreSQL after an error.
    read_as_owner(|_| unsafe {
        // These are lookups by a key, and the statistics may still say that the table is empty.
        set_for_call(c"enable_seqscan", c"off");
        let mut types = vec![pg_sys::TEXTOID; args.len()];
        let mut values: Vec<_> = args.iter().filter_map(|&text| text.into_datum()).collect();
        pg_sys::PushActiveSnapshot(pg_sys::GetLatestSnapshot());
        // Only a read-only statement uses the active snapshot, and pgrx makes none after the transaction's first write.
        let (count, nulls) = (args.len() as i32, std::ptr::null());
        let status = pg_sys::SPI_execute_with_args(
            statement.as_ptr(),
            count,
            types.as_mut_ptr(),
            values.as_mut_ptr(),
            nulls,
            true,
            1,
        );
        pg_sys::PopActiveSnapshot();
        if status != pg_sys::SPI_OK_SELECT as i32 {
            pgrx::error!("{task}: SPI has returned {status}");
        }
        let (table, rows) = (pg_sys::SPI_tuptable, pg_sys::SPI_processed);
        let column = |n: usize| {
            let text = pg_sys::SPI_getvalue(*(*table).vals, (*table).tupdesc, n as i32 + 1);
            (!text.is_null()).then(|| CStr::from_ptr(text).to_string_lossy().into_owned())
        };
        (rows > 0).then(|| std::array::from_fn(column))
    })
}

/// A statement that each session plans only once, because planning takes longer than running it.
pub struct Prepared {
    statement: &'static str,
    plan: OnceCell<&'static OwnedPreparedStatement>,
}

impl Prepared {
    pub const fn new(statement: &'static str) -> Prepared {
        Prepared { statement, plan: OnceCell::new() }
    }

    /// Like [`Self::query`], and takes the order from an index, whatever the statistics say.
    pub fn query_by_index<T>(
        &self,
        task: &str,
        args: &[DatumWithOid<'_>],
        read: impl FnMut(&SpiHeapTupleData<'_>) -> Result<T>,
    ) -> Vec<T> {
        as_owner(|_| {
            set_for_call(c"enable_sort", c"off");
            self.query(task, args, read)
        })
    }

    /// Runs the prepared statement as the extension's owner, and returns its rows, like the function [`query`].
    pub fn query<T>(
        &self,
        task: &str,
        args: &[DatumWithOid<'_>],
        read: impl FnMut(&SpiHeapTupleData<'_>) -> Result<T>,
    ) -> Vec<T> {
        let run = |client: &mut SpiClient<'_>| {
            // The plan must still be good when a table that is empty now has grown.
            set_for_call(c"enable_seqscan", c"off");
            set_for_call(c"plan_cache_mode", c"force_generic_plan");
            let plan = match self.plan.get() {
                Some(plan) => plan,
                None => {
                    let types: Vec<PgOid> = args.iter().map(|value| value.oid().into()).collect();
                    // Leak the prepared statement, because it is needed until the session ends.
                    let plan = Box::leak(Box::new(client.prepare_mut(self.statement, &types)?.keep()));
                    self.plan.get_or_init(|| plan)
                }
            };
            read_rows(client.update(*plan, None, args)?, read)
        };
        as_owner(run).unwrap_or_else(|e| pgrx::error!("{task}: {e}"))
    }
}

/// Reads a `bigint` from a result column, or returns `None` if the column is NULL.
pub fn read_int8<T: Bigint>(value: &SpiHeapTupleDataEntry<'_>) -> Result<Option<T>> {
    Ok(value.value()?.map(T::from_bigint))
}

/// Reads a `uuid` from a result column, or returns `None` if the column is NULL.
pub fn read_id<Of>(value: &SpiHeapTupleDataEntry<'_>) -> Result<Option<Id<Of>>> {
    Ok(value.value::<Uuid>()?.map(id_of))
}

/// Reads a `timestamptz` from a result column, or returns `None` if the column is NULL.
pub fn read_time(value: &SpiHeapTupleDataEntry<'_>) -> Result<Option<Timestamp>> {
    Ok(value.value::<TimestampWithTimeZone>()?.map(|time| Timestamp::new(time.into())))
}

/// Converts each row of a query result with the closure `read`, and then frees the row's memory, which PostgreSQL would
/// otherwise keep until the transaction ends. A converted row must not point into PostgreSQL's memory.
fn read_rows<T>(rows: SpiTupleTable<'_>, mut read: impl FnMut(&SpiHeapTupleData<'_>) -> Result<T>) -> Result<Vec<T>> {
    let mut converted = Vec::new();
    for_each_row(rows, &mut |row| read(row).map(|value| converted.push(value)))?;
    Ok(converted)
}

#[inline(never)]
fn for_each_row(mut rows: SpiTupleTable<'_>, visit: &mut dyn FnMut(&SpiHeapTupleData<'_>) -> Result<()>) -> Result<()> {
    // Use two nested memory contexts, because pgrx copies values into the parent of the current memory context.
    let above = TemporaryContext::new();
    rows.try_for_each(|row| above.run(|| TemporaryContext::new().run(|| visit(&row))))
}
