//! `GET /api/v1/job-state/{queue}/{messageId}`

use super::context::{Context, HandlerResult};
use super::inputs::invalid;
use crate::database::Statement;
use axum::extract::Path;
use queen_core::input::id;

const STATE: Statement = "SELECT json_build_object('state', queen.job_state($1, $2, $3))::text";

pub async fn state(context: Context, Path((queue, message_id)): Path<(String, String)>) -> HandlerResult {
    let message_id = id::read(&message_id).map_err(invalid("messageId"))?;
    context.query(STATE, &[&queue, &message_id, &context.text("consumerGroup")]).await
}
