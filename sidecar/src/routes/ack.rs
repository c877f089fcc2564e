//! `POST /api/v1/ack` and `/api/v1/ack/batch`

use super::context::{Context, HandlerResult, json};
use crate::batching::Ack;
use crate::error::{CallError, Problem};
use crate::http::json_body;
use crate::metrics::Operation;
use axum::http::StatusCode;
use bytes::Bytes;
use queen_core::request::{self, AckItem};
use queen_core::slips::Misplaced;
use queen_core::{names, payload};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;

/// The consumer group for clients that name none.
pub const QUEUE_MODE: &str = "__QUEUE_MODE__";

const BATCH_KEYS: Misplaced = Misplaced { names: &["acknowledgments"], advice: "send a list to /api/v1/ack/batch" };
const ITEM_KEYS: Misplaced =
    Misplaced { names: &["status", "error", "delay", "leaseId"], advice: "put it into each acknowledgment" };

pub async fn one(context: Context, body: Bytes) -> HandlerResult {
    let text = json_body::text(&body)?;
    let [group] = json_body::checked_object(text, &["consumerGroup"], &[BATCH_KEYS])?;
    ack(&context, group, &format!("[{text}]")).await
}

pub async fn batch(context: Context, body: Bytes) -> HandlerResult {
    let keys = &["consumerGroup", "acknowledgments"];
    let [group, acks] = json_body::checked_object(json_body::text(&body)?, keys, &[ITEM_KEYS])?;
    let acks = acks.unwrap_or("[]");
    check_own_groups(acks, group)?;
    ack(&context, group, acks).await
}

/// Refuses an acknowledgment that names another group than its batch. Unless it has a lease id, it would settle the message
/// for the batch's group.
fn check_own_groups(acks: &str, group: Option<&str>) -> Result<(), Problem> {
    // Searching the text is much cheaper than parsing it again.
    if !acks.contains("\"consumerGroup\"") {
        return Ok(());
    }
    let name = |raw: Option<&str>| raw.and_then(payload::text).filter(|name| !name.is_empty()).map(Cow::into_owned);
    let group = name(group).unwrap_or_else(|| QUEUE_MODE.to_owned());
    let own_group = |ack: &RawValue| {
        let [own, lease] = payload::read_object(ack.get(), &["consumerGroup", "leaseId"]).ok()?.map(name);
        own.filter(|_| lease.is_none())
    };
    let acks: Vec<&RawValue> = serde_json::from_str(acks).unwrap_or_default();
    match acks.into_iter().position(|ack| own_group(ack).is_some_and(|own| own != group)) {
        Some(index) => Err(Problem::bad_body(format!(
            "acknowledgments[{index}]: a batch has one consumerGroup; name it beside acknowledgments"
        ))),
        None => Ok(()),
    }
}

async fn ack(Context { app, caller, .. }: &Context, group: Option<&str>, acks: &str) -> HandlerResult {
    let group = json_body::string(group, "consumerGroup")?.filter(|group| !group.is_empty());
    let group = group.unwrap_or_else(|| QUEUE_MODE.to_owned());
    names::check_group(&group).map_err(Problem::bad_body)?;
    let items = request::parse_acks(acks).map_err(json_body::bad_payload)?;
    let counts = app.metrics.of(Operation::Ack);
    counts.requests.fetch_add(1, Relaxed);
    counts.messages.fetch_add(items.len() as u64, Relaxed);
    if items.is_empty() {
        return Ok(json(StatusCode::OK, "[]"));
    }
    let results = app.acks.submit(Ack::request(caller.scope(), &group, acks, &items)).await?;
    app.metrics.acked(caller.tenant, results.get());
    if items.iter().all(|item| item.unknown_status.is_none()) {
        return Ok(json(StatusCode::OK, results.get()));
    }
    let mut results: Vec<Value> = serde_json::from_str(results.get()).map_err(|_| CallError::Lost)?;
    for (item, result) in items.iter().zip(&mut results) {
        if let Some(warning) = status_warning(item) {
            caller.remarks.warn(&warning);
            result["warning"] = warning.into();
        }
    }
    Ok(json(StatusCode::OK, Value::Array(results).to_string()))
}

/// Names a status that counts as a failure only because it is unknown.
pub fn status_warning(item: &AckItem) -> Option<String> {
    let word = names::cut(item.unknown_status.as_deref()?, 32);
    Some(format!("status {word:?} is unknown and counts as failed; the word for success is completed"))
}
