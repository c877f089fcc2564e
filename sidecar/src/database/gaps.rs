//! Passes on the database's warnings that a group will repeat, skip or lack messages. They come as notices, because the
//! results of functions such as `queen.seek` have no room for them.

use queen_core::events::GAP_WARNING;
use std::cell::RefCell;
use tokio_postgres::error::DbError;

tokio::task_local! {
    static REPORTED: RefCell<Vec<String>>;
}

/// Returns the text of such a warning.
pub(super) fn read_notice(notice: &DbError) -> Option<String> {
    (notice.code().code() == GAP_WARNING).then(|| notice.message().to_owned())
}

/// Runs a request or a command, and keeps its warnings meanwhile.
pub fn collect<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    REPORTED.scope(RefCell::default(), work)
}

/// Returns the warnings that are new to the current task, whose dry run may have had the same.
pub fn report(mut warnings: Vec<String>) -> Vec<String> {
    _ = REPORTED.try_with(|reported| {
        warnings.retain(|warning| !reported.borrow().contains(warning));
        reported.borrow_mut().extend_from_slice(&warnings);
    });
    warnings
}

pub fn reported() -> Vec<String> {
    REPORTED.try_with(|reported| reported.borrow().clone()).unwrap_or_default()
}
