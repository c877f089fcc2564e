//! Runs SQL functions written in Rust, and builds their results. [`function_arguments`](crate::pg::calls::function_arguments) reads arguments.
#![allow(unsafe_code)]

use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::Arguments;
use crate::pg::commit::{transaction, turn};
use crate::pg::process::error::raise;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::process::{extension_version, interrupts};
use crate::pg::values::datum::{RowBuffer, Value};
use pgrx::pg_sys::{self, Datum};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Uses no table by position, so it works with every version of the extension.
    Nothing,
    Reads,
    Writes,
    /// Writes, or answers that the work is done already. That answer must be as durable as the work.
    Confirms,
}

/// Runs the Rust implementation of a SQL function, and turns a returned `Err` into a PostgreSQL error.
pub fn run(fcinfo: pg_sys::FunctionCallInfo, access: Access, body: fn(&Call) -> Result<Datum>) -> Datum {
    // SAFETY: a PostgreSQL error can safely jump out of `run()`, because only values in the closure have destructors.
    let outcome = unsafe {
        pg_sys::submodules::panic::pgrx_extern_c_guard(|| {
            if access != Access::Nothing {
                extension_version::require_current()?;
            }
            if matches!(access, Access::Writes | Access::Confirms) {
                // Raise an error in a read-only transaction, because the broker bypasses PostgreSQL's executor, which
                // normally refuses writes in such a transaction.
                pg_sys::PreventCommandIfReadOnly(c"a data-modifying function of queen".as_ptr());
                // Refuse to run in a parallel worker of a query, because messages that are pushed there would never be
                // stored. A parallel worker can call queen only if a user has marked the calling function PARALLEL SAFE
                // by mistake.
                pg_sys::PreventCommandIfParallelMode(c"a data-modifying function of queen".as_ptr());
            }
            // The call may read messages that this transaction has appended.
            turn::wait_in_transaction();
            transaction::begin_call();
            if access == Access::Confirms {
                transaction::note_confirmation();
            }
            let outcome = body(&Call { fcinfo });
            transaction::end_call();
            outcome
        })
    };
    match outcome {
        Ok(datum) => datum,
        Err(error) => raise(error),
    }
}

pub struct Call {
    fcinfo: pg_sys::FunctionCallInfo,
}

impl Call {
    /// Returns the oid of the called function.
    pub fn function(&self) -> pg_sys::Oid {
        // SAFETY: PostgreSQL has looked the function up in the catalog, so `flinfo` is set.
        unsafe { (*(*self.fcinfo).flinfo).fn_oid }
    }

    /// Returns the role that has opened the SQL cursor whose query makes this call.
    pub fn cursor_opener(&self) -> Option<super::roles::Role> {
        // SAFETY: `flinfo` is set, as above.
        super::cursor_openers::of_query(unsafe { (*(*self.fcinfo).flinfo).fn_mcxt })
    }

    pub fn arguments<'a, A: Arguments<'a>>(&'a self) -> Result<A> {
        // SAFETY: PostgreSQL passes `nargs` arguments, which live until the SQL function returns.
        let values = unsafe { (*self.fcinfo).args.as_slice((*self.fcinfo).nargs as usize) };
        A::read(&mut values.iter())
    }

    /// Returns an error unless the called procedure may commit. PostgreSQL allows commits only in procedures that were
    /// called outside a transaction block. The argument `hint` becomes the `HINT` of the returned error.
    pub fn require_commits(&self, procedure: &str, hint: &str) -> Result<()> {
        // SAFETY: `fcinfo.context` is read as a `CallContext` only if it is not null and has that node tag.
        let may_commit = unsafe {
            let context = (*self.fcinfo).context;
            !context.is_null()
                && (*context).type_ == pg_sys::NodeTag::T_CallContext
                && !(*context.cast::<pg_sys::CallContext>()).atomic
        };
        if may_commit {
            return Ok(());
        }
        let message = format!("{procedure} cannot run inside a transaction block");
        Err(error(ErrorKind::TransactionBlock, message).with_hint(hint))
    }

    /// Returns the name of the table whose trigger has made this call, or `None` if the caller is no trigger.
    pub fn trigger_table(&self) -> Option<String> {
        // SAFETY: `fcinfo.context` is read as `TriggerData` only if it is not null and has that node tag. The trigger's
        // table is open during the call.
        unsafe {
            let context = (*self.fcinfo).context;
            if context.is_null() || (*context).type_ != pg_sys::NodeTag::T_TriggerData {
                return None;
            }
            let table = (*context.cast::<pg_sys::TriggerData>()).tg_relation;
            Some(pgrx::name_data_to_str(&(*(*table).rd_rel).relname).to_owned())
        }
    }

    pub fn null(&self) -> Datum {
        // SAFETY: `fcinfo` is valid until the SQL function returns.
        unsafe { (*self.fcinfo).isnull = true };
        Datum::null()
    }

    pub fn value(&self, value: Value<'_>) -> Datum {
        value.datum().unwrap_or_else(|| self.null())
    }

    /// Builds a row of the composite type that the SQL function is declared to return.
    pub fn row(&self, values: &[Value<'_>]) -> Datum {
        // SAFETY: `desc` describes the SQL function's result type, and `Columns::set` checks the number of columns.
        unsafe {
            let mut desc: pg_sys::TupleDesc = std::ptr::null_mut();
            let class = pg_sys::get_call_result_type(self.fcinfo, std::ptr::null_mut(), &mut desc);
            if class != pg_sys::TypeFuncClass::TYPEFUNC_COMPOSITE {
                pgrx::error!("the function is not declared to return a row");
            }
            let desc = pg_sys::BlessTupleDesc(desc);
            let mut columns = Columns::new((*desc).natts as usize);
            columns.set(values);
            let tuple = pg_sys::heap_form_tuple(desc, columns.datums.as_mut_ptr(), columns.nulls.as_mut_ptr());
            pg_sys::HeapTupleHeaderGetDatum((*tuple).t_data)
        }
    }

    /// Starts an empty result for a SQL function that returns a set of rows.
    pub fn rows(&self) -> Rows {
        self.set(0)
    }

    /// Like [`Self::rows`], for `SETOF text`.
    pub fn texts(&self) -> Rows {
        self.set(pg_sys::MAT_SRF_USE_EXPECTED_DESC)
    }

    /// Like [`Self::rows`], for a function that a query calls for each of very many rows. It takes the columns from the
    /// query, because each lookup of OUT arguments leaves about 450 bytes behind until the query ends.
    pub fn lateral_rows(&self) -> Rows {
        self.set(pg_sys::MAT_SRF_USE_EXPECTED_DESC)
    }

    fn set(&self, flags: u32) -> Rows {
        // SAFETY: `InitMaterializedSRF` raises an error if the calling query cannot accept a set of rows.
        unsafe {
            pg_sys::InitMaterializedSRF(self.fcinfo, flags);
            let info = (*self.fcinfo).resultinfo.cast::<pg_sys::ReturnSetInfo>();
            let (store, desc) = ((*info).setResult, (*info).setDesc);
            Rows { store, desc, columns: Columns::new((*desc).natts as usize), row_memory: TemporaryContext::new() }
        }
    }
}

/// A row as datums and NULL flags, which PostgreSQL expects in two arrays.
struct Columns {
    datums: Vec<Datum>,
    nulls: Vec<bool>,
    buffer: RowBuffer,
}

impl Columns {
    fn new(count: usize) -> Columns {
        Columns { datums: vec![Datum::null(); count], nulls: vec![false; count], buffer: RowBuffer::default() }
    }

    fn set(&mut self, values: &[Value<'_>]) {
        let count = self.datums.len();
        assert_eq!(values.len(), count, "the row and the declared type must have the same number of columns");
        self.buffer.reuse_for(values);
        for ((datum, is_null), value) in self.datums.iter_mut().zip(&mut self.nulls).zip(values) {
            let converted = self.buffer.datum(*value);
            (*datum, *is_null) = (converted.unwrap_or(Datum::null()), converted.is_none());
        }
    }
}

pub struct Rows {
    store: *mut pg_sys::Tuplestorestate,
    desc: pg_sys::TupleDesc,
    columns: Columns,
    /// Holds the jsonb values of one result row until PostgreSQL has copied them into the tuple store.
    row_memory: TemporaryContext,
}

impl Rows {
    /// Adds a row to the SQL function's result, and frees the memory that was needed to build the row.
    pub fn put(&mut self, values: &[Value<'_>]) {
        interrupts::check();
        // SAFETY: the tuple store and its descriptor live until the SQL function returns, and the store copies the
        // values.
        self.row_memory.run(|| unsafe {
            self.columns.set(values);
            let Columns { datums, nulls, .. } = &mut self.columns;
            pg_sys::tuplestore_putvalues(self.store, self.desc, datums.as_mut_ptr(), nulls.as_mut_ptr());
        });
    }

    /// Returns NULL as the result of a set-returning function, because PostgreSQL reads the rows from the tuple store.
    pub fn done(self) -> Result<Datum> {
        Ok(Datum::null())
    }
}
