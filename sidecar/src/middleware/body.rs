//! Reads the body of a request. Limits a request body's size and memory use, and how long the client may stall while
//! sending it.
//!
//! Memory is reserved as bytes arrive, so a client cannot exhaust it merely by announcing a large `Content-Length`.

use crate::error::Problem;
use crate::http::caller::Caller;
use crate::memory::{Budget, MemoryPermit, SMALL};
use crate::state::Shared;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Number of copies of a request body in memory: the raw bytes and the parsed request.
const COPIES: usize = 2;

pub async fn read(State(app): State<Shared>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let max_pause = Duration::from_secs(app.config.client_timeout_seconds);
    match read_within(body, app.config.max_body_bytes, max_pause, &app.request_memory).await {
        Ok((bytes, memory)) => {
            if let Some(caller) = parts.extensions.get_mut::<Caller>() {
                caller.body_memory = memory.map(Arc::new);
            }
            next.run(Request::from_parts(parts, Body::from(bytes))).await
        }
        Err(problem) => problem.into_response(),
    }
}

async fn read_within(
    mut body: Body,
    max_bytes: usize,
    max_pause: Duration,
    budget: &Budget,
) -> Result<(Bytes, Option<MemoryPermit>), Problem> {
    let too_long =
        || Problem::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body has more than {max_bytes} bytes; send less"));
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(too_long());
    }
    let (mut bytes, mut permit) = (BytesMut::new(), None);
    loop {
        let frame = timeout(max_pause, body.frame()).await.map_err(|_| {
            Problem::new(StatusCode::REQUEST_TIMEOUT, format!("no data for {} seconds", max_pause.as_secs()))
        })?;
        let Some(frame) = frame else { return Ok((bytes.freeze(), permit)) };
        let Ok(data) = frame.map_err(Problem::bad_body)?.into_data() else { continue };
        let length = bytes.len() + data.len();
        if length > max_bytes {
            return Err(too_long());
        }
        if length > SMALL && COPIES * length > permit.as_ref().map_or(0, MemoryPermit::bytes) {
            drop(permit.take());
            // Reserve memory in large steps, because a client may send each byte separately.
            permit = budget.try_reserve(COPIES * length.next_multiple_of(SMALL));
            if permit.is_none() {
                let refused = budget.count_refusal().into();
                drop(bytes);
                // Read the rest of the body before responding, because a client that is still sending does not read the
                // response.
                while let Ok(Some(Ok(_))) = timeout(max_pause, body.frame()).await {}
                return Err(refused);
            }
        }
        bytes.extend_from_slice(&data);
    }
}
