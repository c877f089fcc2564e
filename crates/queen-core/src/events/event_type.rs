//! Finds the type of an event.

use crate::headers::Headers;
use serde_json::value::RawValue;
use std::collections::HashMap;

/// Where CloudEvents in binary mode have it, as the bindings for HTTP and for Kafka spell it.
const HEADERS: [&str; 2] = ["ce-type", "ce_type"];
const MEMBERS: [&str; 2] = ["type", "job_type"];

type Members<'a> = HashMap<String, &'a RawValue>;

/// Returns the text at `path` in the payload. With an empty path, looks in the usual places.
///
/// A header of the HTTP binding of CloudEvents counts as that binding says.
pub fn type_of(payload: &str, headers: Option<&str>, path: &[String]) -> Option<String> {
    let text =
        |json: &str| serde_json::from_str::<String>(json).ok().filter(|text| !text.is_empty() && !text.contains('\0'));
    if !path.is_empty() {
        let member = |json, name| Some(serde_json::from_str::<Members<'_>>(json).ok()?.remove::<String>(name)?.get());
        return text(path.iter().try_fold(payload, member)?);
    }
    let headers = headers.and_then(Headers::parse).unwrap_or_default();
    let decoded = headers.get_in_any_case(HEADERS[0]).and_then(|value| decode_http_header(&value));
    decoded.or_else(|| HEADERS.iter().find_map(|name| headers.get(name))).or_else(|| {
        let members: Members<'_> = serde_json::from_str(payload).ok()?;
        MEMBERS.iter().find_map(|name| text(members.get(*name)?.get()))
    })
}

/// Removes double quotes with their escapes, and then decodes percent signs once (section 3.1.3.2 of the binding).
fn decode_http_header(value: &str) -> Option<String> {
    let mut unquoted = String::new();
    match value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) => {
            let mut chars = inner.chars();
            while let Some(c) = chars.next() {
                unquoted.push(if c == '\\' { chars.next()? } else { c });
            }
        }
        None => unquoted.push_str(value),
    }
    let decoded = percent_encoding::percent_decode_str(&unquoted).decode_utf8().ok()?;
    Some(decoded.into_owned()).filter(|text| !text.is_empty() && !text.contains('\0'))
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

    #[test]
    fn a_header_is_read_as_in_http() {
        for (headers, expected) in [
            (r#"{"Ce-Type": "paid"}"#, "paid"),
            (r#"{"ce-type": "%E2%82%ac%20in%2520"}"#, "€ in%20"),
            (r#"{"ce-type": "a%20b"}"#, "a b"),
            (r#"{"CE-TYPE": "\"a \\\"b\\\"\""}"#, "a \"b\""),
            (r#"{"ce-type": "100%"}"#, "100%"),
            (r#"{"ce-type": "%C0%A0"}"#, "%C0%A0"),
            (r#"{"ce-type": "%00"}"#, "%00"),
            (r#"{"ce_type": "a%20b"}"#, "a%20b"),
        ] {
            let found = type_of(r#"{"type": "card"}"#, Some(headers), &[]);
            assert_eq!(found.as_deref(), Some(expected), "{headers}");
        }
    }
}
