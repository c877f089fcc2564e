//! Tests the access right needed for each HTTP route of the sidecar and of the broker Queen MQ.

use crate::auth::Level::{self, Admin, AnyToken, Public, ReadOnly, ReadWrite, WriteOnly};
use crate::auth::required_level;
use axum::http::Method;
use serde_json::Value;

/// Method, path and required access right of what the OpenAPI document does not list: routes that only Queen MQ serves,
/// and paths below a wildcard. Segments of one letter are sample values of parameters.
const UNDOCUMENTED: &[(&str, &str, Level)] = &[
    ("GET", "/api/v1/resources/kv/namespaces", ReadOnly),
    ("POST", "/api/v1/resources/kv/list", ReadOnly),
    ("GET", "/console/replay", Public),
    ("GET", "/assets/index.js", Public),
    ("GET", "/favicon.ico", Public),
    ("GET", "/api/v1/system/kv-timers", Admin),
    ("POST", "/api/v1/system/kv-timers", Admin),
    ("GET", "/api/v1/system/ephemeral", Admin),
    ("POST", "/api/v1/system/ephemeral", Admin),
    ("POST", "/api/v1/kv", ReadWrite),
    ("GET", "/api/v1/kv/i/a/b", ReadOnly),
    ("PUT", "/api/v1/kv/i/a/b", ReadWrite),
    ("DELETE", "/api/v1/kv/i/a/b", ReadWrite),
    ("GET", "/api/v1/timers/q/a/b", ReadOnly),
    ("DELETE", "/api/v1/timers/q/a/b", ReadWrite),
    ("POST", "/api/v1/ephemeral/push", WriteOnly),
    ("GET", "/api/v1/ephemeral/pop", ReadWrite),
    ("POST", "/api/v1/ephemeral/ack", ReadWrite),
    ("POST", "/api/v1/ephemeral/configure", ReadWrite),
    ("POST", "/api/v1/ephemeral/reset", ReadWrite),
    ("GET", "/api/v1/ephemeral/queues", ReadOnly),
    ("GET", "/api/v1/ephemeral/queues/q/depth", ReadOnly),
    ("DELETE", "/api/v1/ephemeral/queue/q", ReadWrite),
    ("POST", "/streams/v1/queries", ReadWrite),
    ("POST", "/streams/v1/state/get", ReadOnly),
    ("POST", "/streams/v1/cycle", ReadWrite),
    ("POST", "/api/v1/fetch", ReadOnly),
    ("POST", "/api/v1/partitions/changed", ReadOnly),
];

/// Returns the method, a sample path and the access right of each operation of the OpenAPI document, and of
/// [`UNDOCUMENTED`].
pub fn routes() -> Vec<(String, String, Level)> {
    let mut routes: Vec<_> =
        UNDOCUMENTED.iter().map(|&(method, path, level)| (method.to_owned(), path.to_owned(), level)).collect();
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).unwrap();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let level = match operation["x-level"].as_str() {
                Some("public") => Public,
                Some("any") => AnyToken,
                Some("read-only") => ReadOnly,
                Some("write-only") => WriteOnly,
                Some("read-write") => ReadWrite,
                Some("admin") => Admin,
                other => panic!("sidecar/openapi/: {method} {path} has the unknown x-level {other:?}"),
            };
            routes.push((method.to_ascii_uppercase(), path.replace(['{', '}'], ""), level));
        }
    }
    routes
}

#[test]
fn every_route_has_its_level() {
    for (method, path, level) in &routes() {
        assert_eq!(required_level(&method.parse().unwrap(), path), *level, "{method} {path}");
    }
}

#[test]
fn head_needs_the_same_level_as_get() {
    for (_, path, level) in routes().iter().filter(|(method, ..)| *method == "GET") {
        assert_eq!(required_level(&Method::HEAD, path), *level, "HEAD {path}");
    }
}

#[test]
fn paths_are_compared_by_whole_segments() {
    for path in ["/api/v1/statusx", "/api/v1/dlqx", "/statusx", "/healthx", "/asset", "/API/V1/STATUS", "//health"] {
        assert_eq!(required_level(&Method::GET, path), ReadWrite, "{path}");
    }
}

#[test]
fn unknown_paths_need_read_write() {
    for method in ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
        assert_eq!(required_level(&method.parse().unwrap(), "/api/v1/nope"), ReadWrite, "{method}");
    }
}
