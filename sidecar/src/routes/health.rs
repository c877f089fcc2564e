//! `GET /health` and `/status`

use super::context::ok;
use crate::database::dead_letters::KEY_PROBLEM;
use crate::error::Problem;
use crate::http::tenant::Tenant;
use crate::state::Shared;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json as value;
use std::time::Duration;
use tokio::time::timeout;

/// The sidecar's HTTP API is compatible with this version of the broker Queen MQ.
const API_VERSION: &str = "1.6.0";

/// A busy pool must not delay the health check a second time.
const KEY_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

const KEY_PROBLEM_WITHOUT_NAMES: &str = "an encryption key is invalid or missing; queen.problems() has the cause";

pub async fn status() -> Response {
    ok(&value!({ "status": "ok", "engine": "queen-postgres" }))
}

/// Returns why the encryption keys cannot be used, or `None` if they can, or if the database does not say.
pub async fn key_problem(app: &Shared) -> Option<String> {
    let problem = timeout(KEY_CHECK_TIMEOUT, app.database.call(Tenant::default(), KEY_PROBLEM, &[])).await;
    serde_json::from_str(&problem.ok()?.ok()?).ok()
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
    // Answer 200 all the same, because most requests still work.
    if is_healthy {
        // The cause can name a queue, and this route needs no token.
        let disclose = |cause| if app.config.auth.is_on() { KEY_PROBLEM_WITHOUT_NAMES.to_owned() } else { cause };
        let problems: Vec<String> = key_problem(&app).await.map(disclose).into_iter().chain(database.warning).collect();
        if !problems.is_empty() {
            body["status"] = "degraded".into();
            body["error"] = problems.join("; ").into();
        }
    }
    match is_healthy {
        true => ok(&body),
        false => Problem::new(StatusCode::SERVICE_UNAVAILABLE, "").with_body(body).into_response(),
    }
}
