//! The SQL function with which a discard frees blocked keys.

use crate::broker::dead_letters::unblock::{self, Closing};
use crate::error::Result;
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::tables::dead_letters::dead_letter_state::{self, Status};
use pgrx::pg_sys::Datum;
use queen_core::types::DeadLetterId;

arguments! {
    pub struct UnblockArguments<'a> {
        ids: Vec<Option<DeadLetterId>>,
        cause: &'a str,
    }
}

pub fn unblock_keys(call: &Call, args: UnblockArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let closing = if args.cause == "satisfied" { Closing::Satisfied } else { Closing::Skipped };
    let mut awaited = 0;
    for id in args.ids.into_iter().flatten() {
        interrupts::check();
        if let Some(letter) = dead_letter_state::find(&tables, id).filter(|letter| letter.status == Status::Discarded) {
            awaited += i64::from(unblock::after_closing(&tables, &letter.address, closing));
        }
    }
    Ok(call.value(Value::Int8(awaited)))
}
