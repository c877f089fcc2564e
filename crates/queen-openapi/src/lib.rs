//! The sidecar's OpenAPI document. `build.rs` joins it from the files in `sidecar/openapi/`.

/// The whole document as JSON, as `GET /openapi.json` serves it.
pub const DOCUMENT: &str = include_str!(concat!(env!("OUT_DIR"), "/openapi.json"));
