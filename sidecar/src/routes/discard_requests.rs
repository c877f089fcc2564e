//! `/api/v1/dlq/discard-requests…`: discards that need a second person.

use super::context::{Context, HandlerResult, ok};
use crate::database::dead_letters::{APPROVE_DISCARD, DISCARD_REQUESTS, REJECT_DISCARD, REQUEST_DISCARD};
use crate::database::{CallKind, Statement};
use crate::error::Problem;
use crate::http::{ids, json_body};
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;

pub async fn list(context: Context) -> HandlerResult {
    context.query(DISCARD_REQUESTS, &[&context.text("queue")]).await
}

pub async fn create(context: Context, body: Bytes) -> HandlerResult {
    let [ids, cause, note, filter] = json_body::strict_object(&body, &["ids", "cause", "note", "filter"])?;
    require_person(&context)?;
    let (ids, filter) = (context.ids(ids)?, context.filter(filter).await?);
    let (cause, note) = (json_body::any_text(cause, "cause")?, json_body::any_text(note, "note")?);
    let mut request = context.call(CallKind::Expensive, REQUEST_DISCARD, &[&ids, &cause, &note, &filter.json]).await?;
    filter.repeat_time_span(&mut request);
    let mut response = ok(&request);
    *response.status_mut() = StatusCode::CREATED;
    Ok(response)
}

pub async fn approve(context: Context, Path(id): Path<String>, body: Bytes) -> HandlerResult {
    require_person(&context)?;
    decide(&context, APPROVE_DISCARD, &id, &body).await
}

pub async fn reject(context: Context, Path(id): Path<String>, body: Bytes) -> HandlerResult {
    decide(&context, REJECT_DISCARD, &id, &body).await
}

async fn decide(context: &Context, statement: Statement, id: &str, body: &Bytes) -> HandlerResult {
    let [] = json_body::strict_optional_object(body, &[])?;
    let id = ids::parse(id).ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, "there is no such request"))?;
    Ok(ok(&context.call(CallKind::Expensive, statement, &[&id]).await?))
}

/// Without a subject, the sidecar's login would count as one of the two people.
fn require_person(context: &Context) -> Result<(), Problem> {
    let error = "both people need an authenticated subject: a token with the claim sub, or SQL with a personal login";
    if context.caller.subject.is_some() { Ok(()) } else { Err(Problem::new(StatusCode::FORBIDDEN, error)) }
}
