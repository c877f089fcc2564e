//! Counts the messages stored in queues. A queue can have a million partitions, so totals are cached and partitions are
//! listed page by page.

use super::context::Context;
use crate::database::{Param, Statement, sql_file};
use crate::error::{CallError, Problem};
use axum::http::StatusCode;
use serde_json::Value;

const DEFAULT_LIMIT: i32 = 1000;

/// The queries of a route that lists partitions. `page` takes the parameters of `totals`, and then those of [`range`].
pub struct Listing {
    page: Statement,
    totals: Statement,
}

pub const QUEUE: Listing = Listing { page: sql_file!("queue.sql"), totals: sql_file!("queue_totals.sql") };
pub const DEPTH: Listing = Listing { page: sql_file!("depth.sql"), totals: sql_file!("depth_totals.sql") };

/// Returns which partitions the client wants listed: the partition to start after, if any, and the page size.
pub fn range(context: &Context) -> (Option<String>, i32) {
    (context.text("after"), context.page(DEFAULT_LIMIT).0.max(1))
}

/// Reads one page of a queue's partition list. The result's field `totals` counts the messages of the whole queue. If
/// the partition list has several pages, the queue's message totals come from a cache, because counting a large
/// backlog can take seconds. Returns 404 if the queue does not exist.
pub async fn page(context: &Context, listing: Listing, params: &[Option<String>]) -> Result<Value, Problem> {
    let (after, limit) = range(context);
    let first = [params, &[after.clone(), Some(limit.to_string())]].concat();
    let first: Vec<Param<'_>> = first.iter().map(|param| param as Param<'_>).collect();
    let page = context.app.database.find(context.caller.tenant, listing.page, &first).await?;
    let page = page.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "Queue not found"))?;
    let mut page: Value = serde_json::from_str(&page).map_err(|_| CallError::Lost)?;
    if after.is_some() || !page["next"].is_null() {
        page["totals"] = context.sample(listing.totals, params).await?.result.clone();
    }
    Ok(page)
}

/// Adds up one statistic over several queues. `path` is the JSON pointer of the number to add up, for example
/// `/messages/pending`.
pub fn sum(queues: &[&Value], path: &str) -> i64 {
    queues.iter().filter_map(|queue| queue.pointer(path)?.as_i64()).sum()
}
