//! `POST /api/v1/ack` and `/api/v1/ack/batch`

use super::context::{Context, HandlerResult, json};
use crate::batching::Ack;
use crate::error::Problem;
use crate::http::json_body;
use crate::metrics::Operation;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::{names, payload};
use std::sync::atomic::Ordering::Relaxed;

/// The consumer group for clients that name none.
pub const QUEUE_MODE: &str = "__QUEUE_MODE__";

pub async fn one(context: Context, body: Bytes) -> HandlerResult {
    let text = json_body::text(&body)?;
    let [group] = json_body::object(text, &["consumerGroup"])?;
    ack(&context, group, &format!("[{text}]")).await
}

pub async fn batch(context: Context, body: Bytes) -> HandlerResult {
    let [group, acks] = json_body::object(json_body::text(&body)?, &["consumerGroup", "acknowledgments"])?;
    ack(&context, group, acks.unwrap_or("[]")).await
}

async fn ack(Context { app, caller, .. }: &Context, group: Option<&str>, acks: &str) -> HandlerResult {
    let group = json_body::string(group, "consumerGroup")?.filter(|group| !group.is_empty());
    let group = group.unwrap_or_else(|| QUEUE_MODE.to_owned());
    names::check_group(&group).map_err(Problem::bad_body)?;
    let items = payload::parse_acks(acks).map_err(json_body::bad_payload)?;
    let counts = app.metrics.of(Operation::Ack);
    counts.requests.fetch_add(1, Relaxed);
    counts.messages.fetch_add(items.len() as u64, Relaxed);
    if items.is_empty() {
        return Ok(json(StatusCode::OK, "[]"));
    }
    let results = app.acks.submit(Ack::request(caller.tenant, &group, acks, &items)).await?;
    app.metrics.acked(caller.tenant, results.get());
    Ok(json(StatusCode::OK, results.get()))
}
