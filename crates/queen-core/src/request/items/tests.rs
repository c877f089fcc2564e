//! Tests of reading messages to push.

use super::*;
use crate::error::ErrorKind;
use crate::types::TraceId;

fn one(json: &str) -> PushItem<'_> {
    let mut items = parse_push_items(json).unwrap();
    assert_eq!(items.len(), 1);
    items.remove(0)
}

fn error(json: &str) -> PayloadError {
    parse_push_items(json).unwrap_err()
}

#[test]
fn all_keys_are_read() {
    let item = one(r#"[{"queue":"q","partition":"p","payload":{"a" : 1.50,"a":2},"transactionId":"t",
            "traceId":"0190AAAA-0000-7000-8000-00000000000f","headers":{"h": 1},"other":[{}]}]"#);
    assert_eq!((&*item.queue, &*item.partition), ("q", "p"));
    assert_eq!(item.payload, r#"{"a" : 1.50,"a":2}"#);
    assert_eq!(item.transaction_id.as_deref(), Some("t"));
    assert_eq!(item.trace_id, Some(TraceId::new(0x0190_aaaa_0000_7000_8000_0000_0000_000f)));
    assert_eq!(item.headers, Some(r#"{"h": 1}"#));
    assert!(matches!(item.queue, Cow::Borrowed(_)));
    assert!(matches!(item.transaction_id, Some(Cow::Borrowed(_))));
}

#[test]
fn http_items_have_no_trace_id_and_no_producer() {
    let json = r#"[{"queue":"q","payload":1,"traceId":"x","producer":5}]"#;
    let item = parse_http_items(json).unwrap().remove(0);
    assert_eq!((item.trace_id, item.producer), (None, None));
}

#[test]
fn http_items_with_data_instead_of_payload_get_an_explanation() {
    let error = |json| parse_http_items(json).unwrap_err().to_string();
    assert!(error(r#"[{"queue":"q","data":1}]"#).contains("the key data, which pops return, is called payload here"));
    assert!(!error(r#"[{"queue":"q"}]"#).contains("data"));
    assert_eq!(parse_http_items(r#"[{"queue":"q","data":1,"payload":2}]"#).unwrap()[0].payload, "2");
}

#[test]
fn null_means_missing_except_for_the_payload() {
    let absent = one(r#"[{"queue":"q","payload":null}]"#);
    let null =
        one(r#"[{"queue":"q","payload":null,"partition":null,"transactionId":null,"traceId":null,"headers":null}]"#);
    assert_eq!(absent, null);
    assert_eq!(absent.partition, "Default");
    assert_eq!(absent.payload, "null");
    assert_eq!(absent.transaction_id, None);
}

#[test]
fn producer_is_read_only_for_authenticated_callers() {
    let json = |producer: &str| format!(r#"[{{"queue":"q","payload":1,"producer":{producer}}}]"#);
    let (valid, invalid) = (json(r#""ada""#), json("5"));
    assert_eq!(one(&valid).producer, None);
    assert_eq!(parse_items_with_producer(&valid).unwrap()[0].producer.as_deref(), Some("ada"));
    assert_eq!(parse_items_with_producer(&json("null")).unwrap()[0].producer, None);
    assert_eq!(one(&invalid).producer, None, "ignored like any other key");
    assert_eq!(parse_items_with_producer(&invalid).unwrap_err().kind(), ErrorKind::InvalidItems);
}

#[test]
fn payloads_are_kept_byte_for_byte() {
    for payload in [
        "123456789012345678901234567890",
        r#""\u0000""#,
        r#""\ud800""#,
        "-0.0",
        r#"{"b":1,"a":{"b":1,"b":2}}"#,
        "[ 1,\n2 ]",
    ] {
        let json = format!(r#"[{{"payload":  {payload}  ,"queue":"q"}}]"#);
        assert_eq!(one(&json).payload, payload);
    }
}

#[test]
fn escapes_in_keys_and_names_are_decoded() {
    let item = one(r#"[{"que\u0075e":"a\"b","payload":1,"transactionId":"\u00e9\u0000"}]"#);
    assert_eq!(item.queue, "a\"b");
    assert_eq!(item.transaction_id.as_deref(), Some("é\0"));
    assert!(parse_push_items(r#"[{"\ud800":1,"queue":"q","payload":1}]"#).is_ok());
}

#[test]
fn empty_array_is_valid() {
    assert_eq!(parse_push_items(" [] "), Ok(vec![]));
}

#[test]
fn last_value_of_a_repeated_key_counts() {
    assert_eq!(one(r#"[{"queue":"a","queue":"b","payload":1}]"#).queue, "b");
}

#[test]
fn errors_name_the_item() {
    let good = r#"{"queue":"q","payload":1}"#;
    for (bad, kind, words) in [
        (r#"{"queue":"q"}"#, ErrorKind::InvalidPayload, "payload is missing"),
        (r#"{"payload":1}"#, ErrorKind::InvalidItems, "queue is missing"),
        (r#"{"queue":null,"payload":1}"#, ErrorKind::InvalidItems, "queue is missing"),
        (r#"{"queue":5,"payload":1}"#, ErrorKind::InvalidItems, "queue must be"),
        (r#"{"queue":"\ud800","payload":1}"#, ErrorKind::InvalidItems, "queue must be"),
        (r#"{"queue":"q","payload":1,"partition":1.5}"#, ErrorKind::InvalidItems, "partition"),
        (r#"{"queue":"q","payload":1,"transactionId":1}"#, ErrorKind::InvalidItems, "transac"),
        (r#"{"queue":"q","payload":1,"traceId":"x"}"#, ErrorKind::InvalidId, "\"x\""),
        (r#"{"queue":"q","payload":1,"headers":[]}"#, ErrorKind::InvalidPayload, "headers"),
    ] {
        let error = error(&format!("[{good},{bad}]"));
        assert_eq!(error.kind(), kind, "{bad}");
        assert!(error.to_string().contains("item 1"), "{error}");
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn errors_about_other_json_do_not_quote_it() {
    for json in ["", "{}", "\"secret\"", "[\"secret\"]", "[[\"secret\",1]]", "[{}", "[{\"secret\"}]", "[] x"] {
        let error = error(json);
        assert_eq!(error.kind(), ErrorKind::InvalidItems, "{json}");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}
