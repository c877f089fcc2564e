//! Compares the OpenAPI document with the sidecar's routes.

use super::*;
use crate::auth::{Level, required_level};
use crate::config::Config;
use axum::body::Body;
use axum::http::{Method, Request, header};
use clap::Parser;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use tower::ServiceExt;

#[derive(Parser)]
struct Settings {
    #[command(flatten)]
    config: Config,
}

/// Returns the sidecar's routes, configured with a nonexistent database.
fn router() -> Router {
    let arguments = ["queen", "--database-url", "host=/nonexistent user=nobody dbname=none"];
    crate::routes::router(crate::state::App::new(Settings::parse_from(arguments).config).unwrap())
}

/// Returns the HTTP methods that the OpenAPI document lists for each path.
fn documented() -> BTreeMap<String, BTreeSet<String>> {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let paths = document["paths"].as_object().unwrap();
    paths
        .iter()
        .map(|(path, methods)| {
            (path.clone(), methods.as_object().unwrap().keys().map(|m| m.to_ascii_uppercase()).collect())
        })
        .collect()
}

/// Replaces each parameter of a path, such as `{queue}`, with `x`.
fn concrete(path: &str) -> String {
    path.split('/').map(|part| if part.starts_with('{') { "x" } else { part }).collect::<Vec<_>>().join("/")
}

/// Returns a route's HTTP methods except HEAD, as listed in its 405 response to an OPTIONS request.
async fn allowed(router: &Router, path: &str) -> Option<BTreeSet<String>> {
    let request = Request::builder().method(Method::OPTIONS).uri(concrete(path)).body(Body::empty()).unwrap();
    let answer = router.clone().oneshot(request).await.unwrap();
    let allow = answer.headers().get(header::ALLOW)?.to_str().unwrap();
    Some(allow.split(',').map(str::to_owned).filter(|m| m != "HEAD").collect())
}

#[tokio::test]
async fn documented_methods_are_those_of_the_route() {
    let router = router();
    for (path, methods) in documented() {
        assert_eq!(allowed(&router, &path).await, Some(methods), "{path}");
    }
}

#[test]
fn all_routes_are_documented() {
    let documented = documented();
    let mut served = 0;
    for file in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/routes")) {
        // axum cannot list its routes, so search the source code for them.
        let source = std::fs::read_to_string(&file).unwrap();
        for call in source.split(".route(").skip(1) {
            let literal = call.trim_start().strip_prefix('"').and_then(|rest| rest.split_once('"'));
            let (path, _) = literal.unwrap_or_else(|| panic!("{}: a route that is not a literal", file.display()));
            // OpenAPI has no wildcard parameters, so treat `{*path}` as `{path}`.
            let path = &path.replace("{*", "{");
            assert!(
                documented.contains_key(path),
                "add \"{path}\" of {} to the paths in sidecar/openapi/",
                file.display()
            );
            served += 1;
        }
    }
    assert!(served >= documented.len(), "only {served} routes were found in the source");
}

/// Returns all files in a folder and its subfolders, except this source file.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let files = entries.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    files.filter(|file| !file.ends_with("openapi_tests.rs")).collect()
}

#[test]
fn documented_levels_are_the_required_ones() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let required = match required_level(&method.to_ascii_uppercase().parse().unwrap(), &concrete(path)) {
                Level::Public => "public",
                Level::AnyToken => "any",
                Level::ReadOnly => "read-only",
                Level::WriteOnly => "write-only",
                Level::ReadWrite => "read-write",
                Level::Admin => "admin",
            };
            assert_eq!(
                operation["x-level"], required,
                "{method} {path}: left is sidecar/openapi/, right src/auth/roles.rs"
            );
        }
    }
}

#[test]
fn operations_are_described_completely() {
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut ids = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let place = format!("{method} {path}");
            assert!(ids.insert(operation["operationId"].as_str().unwrap().to_owned()), "{place}");
            assert!(!operation["summary"].as_str().unwrap().is_empty(), "{place}");
            let parameters = operation["parameters"].as_array().into_iter().flatten().map(|parameter| {
                let reference = parameter["$ref"].as_str();
                reference.map_or(parameter, |reference| document.pointer(&reference[1..]).unwrap())
            });
            let in_path: BTreeSet<&str> =
                parameters.filter(|p| p["in"] == "path").map(|p| p["name"].as_str().unwrap()).collect();
            let named: BTreeSet<&str> =
                path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect();
            assert_eq!(in_path, named, "{place}");
            for (status, response) in operation["responses"].as_object().unwrap() {
                let bare = response.get("content").is_none() && response.get("$ref").is_none();
                assert_eq!(bare, status == "204" || status.starts_with('3'), "{place} {status}");
            }
            let public = operation["x-level"] == "public";
            assert!(public || operation["responses"].get("401").is_some(), "{place}");
            // Public routes, too, refuse a foreign Host.
            assert!(operation["responses"].get("403").is_some(), "{place}");
        }
    }
}

#[test]
fn all_references_can_be_resolved() {
    fn references<'a>(value: &'a Value, found: &mut Vec<&'a str>) {
        match value {
            Value::Object(map) => {
                found.extend(map.get("$ref").and_then(Value::as_str));
                map.values().for_each(|v| references(v, found));
            }
            Value::Array(list) => list.iter().for_each(|v| references(v, found)),
            _ => {}
        }
    }
    let document: Value = serde_json::from_str(OPENAPI).unwrap();
    let mut found = Vec::new();
    references(&document, &mut found);
    assert!(!found.is_empty());
    for reference in found {
        assert!(document.pointer(reference.trim_start_matches('#')).is_some(), "{reference}");
    }
}
