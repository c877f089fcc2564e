//! `GET /health` and `/status`

use super::context::ok;
use crate::error::Problem;
use crate::state::Shared;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json as value;

/// The sidecar's HTTP API is compatible with this version of the broker Queen MQ.
const API_VERSION: &str = "1.6.0";

pub async fn status() -> Response {
    ok(&value!({ "status": "ok", "engine": "queen-postgres" }))
}

pub async fn health(State(app): State<Shared>) -> Response {
    let database = app.database.health().await;
    let is_healthy = database.is_healthy();
    let mut body = value!({
        "status": if is_healthy { "healthy" } else { "unhealthy" },
        "database": if database.is_connected { "connected" } else { "disconnected" },
        "engine": "queen-postgres",
        "version": API_VERSION,
        "server": env!("CARGO_PKG_VERSION"),
    });
    if let Some(version) = database.extension {
        body["extension"] = version.into();
    }
    if let Some(problem) = database.problem {
        body["error"] = problem.into();
    }
    match is_healthy {
        true => ok(&body),
        false => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "").with_body(body).into_response(),
    }
}
