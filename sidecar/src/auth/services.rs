//! The tokens of services: their claim, and their routes.

use super::refusal::Refusal;
use super::role_claim;
use crate::error::Problem;
use axum::http::Method;
use serde_json::{Map, Value};
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The name of a PostgreSQL role. Its token has only the grants of `queen.grant`.
pub type Service = Arc<str>;

/// PostgreSQL would cut a longer name, and so could find another role.
const MAX_ROLE_BYTES: usize = 63;

/// The operations that have `x-grant` in the OpenAPI document, such as `POST /api/v1/push`.
static ROUTES: LazyLock<HashSet<String>> = LazyLock::new(|| {
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).unwrap_or_default();
    let mut routes = HashSet::new();
    for (path, methods) in document["paths"].as_object().into_iter().flatten() {
        let open = methods.as_object().into_iter().flatten().filter(|(_, operation)| operation["x-grant"].is_string());
        routes.extend(open.map(|(method, _)| format!("{} {path}", method.to_uppercase())));
    }
    routes
});

/// Reads the claim `name`. An unusable value refuses the token, because its other roles would otherwise apply.
pub(super) fn read_claim(claims: &Map<String, Value>, name: &str) -> Result<Option<Service>, Refusal> {
    match role_claim::find(claims, name) {
        None => Ok(None),
        Some(Value::String(role)) if (1..=MAX_ROLE_BYTES).contains(&role.len()) && !role.contains('\0') => {
            Ok(Some(role.as_str().into()))
        }
        Some(_) => Err(Refusal::BadService),
    }
}

/// Refuses a route that is not for services. `route` is written as in the router.
pub fn check_service_route(method: &Method, route: &str) -> Result<(), Problem> {
    let is_open = ROUTES.contains(&format!("{method} {}", route.replace("{*", "{")));
    if is_open { Ok(()) } else { Err(Refusal::NotForServices.into()) }
}
