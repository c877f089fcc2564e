//! `/api/v1/flows…`: shows flows with their progress, and cancels them.

use super::context::{Context, HandlerResult, ok};
use super::inputs::invalid;
use crate::database::{Statement, sql, sql_file};
use crate::error::Problem;
use crate::http::json_body;
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::input::{id, text::word};
use uuid::Uuid;

const LIST: Statement = sql_file!("flows.sql");
const ONE: Statement = sql!(concat!(
    "SELECT flow::text FROM (\n",
    include_str!("../../sql/flows.sql"),
    ") list(page), json_array_elements(page::json -> 'flows') flow"
));
const EXISTS: Statement = "SELECT (EXISTS (SELECT FROM queen.flow_state($1)))::text";
const CANCEL: Statement =
    "SELECT coalesce((SELECT queen.cancel_flow(flow_id) FROM queen.flow_state($1)), 'null')::text";
const UNKNOWN: &str = "there is no such flow; one that has ended is kept for 7 days";
const STATES: [&str; 4] = ["open", "sealed", "finished", "cancelled"];
const MAX_LIST: i32 = 1000;

pub async fn list(context: Context) -> HandlerResult {
    let state = context.text("state").as_deref().map(word);
    if state.as_deref().is_some_and(|state| !STATES.contains(&state)) {
        return Err(Problem::bad_request(format!("state must be one of {}", STATES.join(", "))));
    }
    let (parent, after, limit) = (context.id("parentId")?, context.id("after")?, context.limit()?.clamp(1, MAX_LIST));
    context.query(LIST, &[&context.text("queue"), &state, &parent, &after, &limit, &None::<Uuid>]).await
}

pub async fn one(context: Context, Path(flow): Path<String>) -> HandlerResult {
    let flow = id::read(&flow).map_err(invalid("flowId"))?;
    let (any_text, any_id, limit) = (None::<String>, None::<Uuid>, 1_i32);
    // The view checks no grant, so `flow_state` must do that first.
    if context.caller.service.is_some() && !context.read::<bool>(EXISTS, &[&flow]).await? {
        return Err(Problem::new(StatusCode::NOT_FOUND, UNKNOWN));
    }
    context.find(ONE, &[&any_text, &any_text, &any_id, &any_id, &limit, &flow], UNKNOWN).await
}

pub async fn cancel(context: Context, Path(flow): Path<String>, body: Bytes) -> HandlerResult {
    let [] = json_body::strict_optional_object(&body, &[])?;
    let counts = context.change(CANCEL, &[&id::read(&flow).map_err(invalid("flowId"))?]).await?;
    if counts.is_null() { Err(Problem::new(StatusCode::NOT_FOUND, UNKNOWN)) } else { Ok(ok(&counts)) }
}
