//! `/api/v1/system/…`, `/internal/…` and `/auth/…`: maintenance mode, the caller's roles, and cluster routes that exist
//! only for compatibility with the broker Queen MQ.

use super::context::{Context, HandlerResult, json, ok};
use crate::error::Problem;
use crate::http::json_body;
use crate::maintenance_mode::{BufferStatus, Switch};
use crate::state::Shared;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use serde_json::json as value;

/// Returns the state of the push buffer, which keeps pushed messages on disk during maintenance.
pub async fn buffer_status(app: &Shared) -> BufferStatus {
    let app = app.clone();
    tokio::task::spawn_blocking(move || app.maintenance_mode.status()).await.unwrap_or_default()
}

pub async fn maintenance(State(app): State<Shared>) -> Response {
    let (buffer, database) = tokio::join!(buffer_status(&app), app.database.health());
    ok(&value!({
        "maintenanceMode": app.maintenance_mode.pushes_paused(),
        "popMaintenanceMode": app.maintenance_mode.pops_paused(),
        "bufferedMessages": buffer.pending,
        "bufferHealthy": buffer.healthy,
        "bufferStats": {
            "pendingCount": buffer.pending,
            "failedCount": buffer.failed_files,
            "dbHealthy": database.is_connected,
            "failedFiles": {
                "count": buffer.failed_files,
                "totalBytes": buffer.failed_bytes,
                "totalMB": buffer.failed_bytes as f64 / f64::from(1 << 20),
                "failoverCount": buffer.failed_files,
                "qos0Count": 0,
            },
        },
    }))
}

pub async fn turn_pushes(State(app): State<Shared>, body: Bytes) -> HandlerResult {
    let is_on = turn(&app, Switch::Pushes, &body).await?;
    let buffer = buffer_status(&app).await;
    Ok(ok(&value!({
        "maintenanceMode": is_on,
        "bufferedMessages": buffer.pending,
        "bufferHealthy": buffer.healthy,
        "message": if is_on {
            "Maintenance mode ENABLED. All PUSHes routing to file buffer."
        } else {
            "Maintenance mode DISABLED. Background processor will drain buffer to DB."
        },
    })))
}

pub async fn pop_maintenance(State(app): State<Shared>) -> Response {
    let is_on = app.maintenance_mode.pops_paused();
    ok(&value!({
        "popMaintenanceMode": is_on,
        "message": if is_on {
            "Pop maintenance mode is ON. All POP operations return empty arrays."
        } else {
            "Pop maintenance mode is OFF. Normal operation."
        },
    }))
}

pub async fn turn_pops(State(app): State<Shared>, body: Bytes) -> HandlerResult {
    let is_on = turn(&app, Switch::Pops, &body).await?;
    Ok(ok(&value!({
        "popMaintenanceMode": is_on,
        "message": if is_on {
            "Pop maintenance mode ENABLED. All POP operations will return empty arrays."
        } else {
            "Pop maintenance mode DISABLED. Normal operation resumed."
        },
    })))
}

/// Turns a maintenance mode on or off as the request asks, and returns whether it is now on.
async fn turn(app: &Shared, switch: Switch, body: &Bytes) -> Result<bool, Problem> {
    let [enabled] = json_body::optional_object(body, &["enabled"]).unwrap_or_default();
    let is_on = enabled.and_then(|enabled| enabled.parse().ok());
    let is_on = is_on.ok_or_else(|| Problem::bad_request("enabled (boolean) is required"))?;
    if is_on && matches!(switch, Switch::Pushes) {
        app.maintenance_mode.encrypted_queues.refresh().await;
    }
    let shared = app.clone();
    let turned = tokio::task::spawn_blocking(move || match is_on {
        true => shared.maintenance_mode.turn_on(switch),
        false => shared.maintenance_mode.turn_off(switch),
    });
    let Err(error) = turned.await.unwrap_or_else(|error| Err(std::io::Error::other(error).into())) else {
        tracing::info!(?switch, is_on, "switched maintenance");
        return Ok(is_on);
    };
    tracing::error!(folder = %app.config.buffer_dir.display(), %error, "cannot switch maintenance");
    let error =
        format!("cannot change the maintenance mode, because the folder FILE_BUFFER_DIR cannot be used: {error}");
    let body = value!({ "error": error, "bufferHealthy": false });
    Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "").with_body(body))
}

/// Responds that this sidecar shares no state with other sidecars. Sidecars coordinate only through PostgreSQL, so the
/// `shared-state` routes exist just for compatibility with the broker Queen MQ.
pub async fn shared_state(State(app): State<Shared>, reason: &'static str) -> Response {
    ok(&value!({
        "enabled": false,
        "reason": reason,
        "maintenance_mode": app.maintenance_mode.pushes_paused(),
        "pop_maintenance_mode": app.maintenance_mode.pops_paused(),
    }))
}

pub async fn notify(context: Context, body: Bytes) -> HandlerResult {
    let [queue] = json_body::object(json_body::text(&body)?, &["queue"])?;
    let queue = json_body::string(queue, "queue")?.ok_or_else(|| Problem::bad_request("queue is required"))?;
    context.app.pops.queues.notify(context.caller.tenant, &queue);
    Ok(ok(&value!({ "status": "ok" })))
}

/// The roles of clients, most powerful first. Each role has a name, a route (method and path) that needs the role, and
/// the kinds of access that `/auth/me` reports for it. The handler of `/auth/me` finds a caller's role by checking, for
/// each role, whether the caller may use a route that needs this role.
const ROLES: [(&str, Method, &str, &[&str]); 4] = [
    ("admin", Method::GET, "/api/v1/system/maintenance", &["read-only", "read-write", "admin"]),
    ("read-write", Method::POST, "/api/v1/ack", &["read-only", "read-write"]),
    ("read-only", Method::GET, "/api/v1/resources/overview", &["read-only"]),
    ("write-only", Method::POST, "/api/v1/push", &[]),
];

/// Returns the name and the rights of the caller. Checks the caller's token here, because the middleware does not
/// authenticate requests to the public route `/auth/me`.
pub async fn me(context: Context, headers: HeaderMap) -> Response {
    let app = &context.app;
    for (role, method, path, levels) in ROLES {
        if let Ok(identity) = app.auth.authorize(&method, path, &headers).await {
            let (role, levels) = if identity.service.is_some() { ("service", &[][..]) } else { (role, levels) };
            let why_not = if !app.config.auth.is_on() {
                Some("Approving needs authentication, because the approval of a plan names the person.")
            } else if !identity.may_change || identity.service.is_some() {
                Some("Approving needs the role read-write.")
            } else if identity.subject.is_none() {
                Some("Approving needs a token that names a person in the claim sub.")
            } else {
                None
            };
            let id = identity.subject.unwrap_or_else(|| "standalone".to_owned());
            return ok(&value!({
                "user_id": id,
                "name": identity.name.as_ref().map_or(&id, |name| &name.text),
                "signInUrl": app.config.auth.sign_in_url(),
                "role": role,
                "clusters": [],
                "standalone": true,
                "authentication": if app.config.auth.is_on() { "on" } else { "off" },
                "tenant": app.config.tenancy_header.then_some(context.caller.tenant.0),
                "levels": levels,
                "approve": why_not.is_none(),
                "approveReason": why_not,
            }));
        }
    }
    let (refusal, reason) = app.auth.explain_refusal(&headers).await;
    let answer = value!({
        "error": "auth_required",
        "code": "auth_required",
        "refusal": refusal,
        "reason": reason,
        "signInUrl": app.config.auth.sign_in_url(),
    });
    json(StatusCode::UNAUTHORIZED, answer.to_string())
}
