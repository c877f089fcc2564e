//! Finds the type of an event.

use crate::headers::Headers;
use serde_json::value::RawValue;
use std::collections::HashMap;

/// Where CloudEvents in binary mode have it, as the bindings for HTTP and for Kafka spell it.
const HEADERS: [&str; 2] = ["ce-type", "ce_type"];
const MEMBERS: [&str; 2] = ["type", "job_type"];

type Members<'a> = HashMap<String, &'a RawValue>;

/// Returns the text at `path` in the payload. With an empty path, looks in the usual places.
pub fn type_of(payload: &str, headers: Option<&str>, path: &[String]) -> Option<String> {
    let text =
        |json: &str| serde_json::from_str::<String>(json).ok().filter(|text| !text.is_empty() && !text.contains('\0'));
    if !path.is_empty() {
        let member = |json, name| Some(serde_json::from_str::<Members<'_>>(json).ok()?.remove::<String>(name)?.get());
        return text(path.iter().try_fold(payload, member)?);
    }
    let headers = headers.and_then(Headers::parse).unwrap_or_default();
    HEADERS.iter().find_map(|name| headers.get(name)).or_else(|| {
        let members: Members<'_> = serde_json::from_str(payload).ok()?;
        MEMBERS.iter().find_map(|name| text(members.get(*name)?.get()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_place_with_a_text_decides() {
        for (payload, headers, path, expected) in [
            (r#"{"job_type": "b", "\u0074ype": "a", "n": 1e999}"#, None, "", Some("a")),
            (r#"{"type": 7, "job_type": "b"}"#, None, "", Some("b")),
            (r#"{"type": "card"}"#, Some(r#"{"ce-type": "paid"}"#), "", Some("paid")),
            (r#"{"type": "a", "meta": {"kind": "c"}}"#, None, "meta kind", Some("c")),
            (r#"{"type": "a", "meta": 1}"#, None, "meta kind", None),
            (r#"{"type": ""}"#, None, "", None),
            (r#"["a"]"#, None, "", None),
        ] {
            let path: Vec<_> = path.split_whitespace().map(str::to_owned).collect();
            assert_eq!(type_of(payload, headers, &path).as_deref(), expected, "{payload}");
        }
    }
}
