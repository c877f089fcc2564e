use super::*;
use crate::secrets::mask::{cards::has_luhn_checksum, mask};
use proptest::prelude::*;

fn shown(json: &str) -> String {
    mask_json(json).unwrap_or_else(|| json.to_owned())
}

/// Appends the check digit.
fn with_checksum(start: &str) -> String {
    (0..10).map(|digit| format!("{start}{digit}")).find(|number| has_luhn_checksum(number.as_bytes())).unwrap()
}

#[test]
fn the_value_of_a_secret_name_is_replaced_whatever_its_type() {
    let names = "password db_password PGPASSWORD passwordHash p\\u0061ssword Authorization Set-Cookie X-API-Key apikey APIKey \
                 client_secret accessToken tokens credentials cardNumber cvv2 pin x-auth Stripe-Signature session_id ssn";
    for name in names.split_whitespace() {
        for value in [r#""a\"b""#, "12345678901234", r#"{"a": ["}", 1]}"#, r#"["x"]"#] {
            let json = format!(r#"{{"a": [{{"{name}" : {value} }}], "b": 1.50}}"#);
            assert_eq!(shown(&json), json.replace(value, QUOTED));
            assert_eq!(mask_json(&shown(&json)), None);
        }
    }
    assert_eq!(shown(r#"{"name":"X-Api-Key","value":"a"}"#), r#"{"name":"X-Api-Key","value":"[REDACTED]"}"#);
    assert_eq!(shown(r#"[["Cookie","a"],["Accept","b"]]"#), r#"[["Cookie","[REDACTED]"],["Accept","b"]]"#);
}

#[test]
fn secrets_within_strings_are_replaced() {
    let keys = "sk_live_4eC39HqLyjWD pk-4eC39HqLyjWD rk_4eC39HqLyjWD AKIAIOSFODNN7EXAMPLE ASIAIOSFODNN7EXAMPLE \
                ghp_0123456789abcdefgh github_pat_0123456789abcdefgh xoxb-0123456789 xapp-0123456789 AIza0123456789abcdefgh \
                glpat-0123456789abcd npm_0123456789abcdefgh hf_0123456789abcdefgh SG.0123456789abcdefgh ya29.0123456789abcd \
                whsec_0123456789abcd sq0atp-0123456789abcdefgh eyJhbGciOiJIUzI1NiJ9.eyJhIjoxfQ.c2ln \
                4111111111111111 4111-1111-1111-1111 378282246310005 122000000000003 7000000000000005";
    let others = [
        ("paid with ", "4111 1111 1111 1111", " 12 29"),
        ("", "3782 822463 10005", ""),
        ("card ", "4222222222222", ""),
        ("sent Bearer ", "mF_9.B5f-4.1JqM", " twice"),
        ("Basic ", "YWRhOmh1bnRlcjI=", ""),
        ("GET /\\nAuthorization: ", "Token a b", "\\nHost: é"),
        ("postgres://", "app:hunter2", "@db/shop"),
        ("https://a.example/?page=2&api_key=", "hunter2", "&b=1"),
        (r#"{\"password\": \""#, r#"hun\\\"ter2"#, r#"\"}"#),
        ("-----BEGIN ", "PRIVATE KEY-----\\nMIIE\\n", "-----END PRIVATE KEY-----"),
    ];
    for (before, secret, after) in keys.split_whitespace().map(|key| ("é (", key, ") x")).chain(others) {
        assert_eq!(shown(&format!(r#"["{before}{secret}{after}"]"#)), format!(r#"["{before}[REDACTED]{after}"]"#));
    }
    assert_eq!(shown(r#"[{"id":1},4111111111111111]"#), r#"[{"id":1},"[REDACTED]"]"#);
    assert_eq!(shown(r#"{"4111111111111111":"\ud800\n\u00341111111111111\u00311"}"#).matches("[REDACTED]").count(), 2);
}

#[test]
fn ordinary_payloads_stay_as_they_are() {
    let payload = r#"{"job_type": "auth:reset_password", "file": "uploads/pk_customer_orders.csv",
        "id": "0190c7a2-4111-7111-8111-111111111111", "email": "ada@example.com",
        "sha256": "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08", "commit": "a4111111111111111bcdef0123456789abcdef01",
        "charge": "ch_3MmlLrLkdIwHu7ix0snN0B15", "ulid": "01ARZ3NDEKTSV4RRFFQ69G5FAV", "idempotency_key": "order-7", "key": "a/b.png",
        "url": "https://shop.example:8443/a@2x.png?page=2", "cursor": "eyJwYWdlIjoyLCJzaXplIjo1MH0", "at": "2027-01-05T10:00:00.123456Z",
        "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "phone": "+49 170 1234 5678", "passenger": "Ada",
        "author": "Ada", "plan": "Basic membership", "text": "Reset your password here. The bearer receives it.", "account_sid": "AC12",
        "max_tokens": 4096, "usage": {"input_tokens": 210000, "prompt_tokens_details": {"cached_tokens": 0}}, "tokenCount": "9000",
        "tokenizer": "cl100k", "token_type": "bearer", "password_changed_at": 1700000000, "has_password": true, "secret": null,
        "session": {"room": 7}, "embedding": [0.4111111111111111, -0.4111111111111111], "ratio": "0.4111111111111111"}"#;
    assert_eq!(mask_json(payload), None);
    // Snowflake ids, Unix times, dated numbers, barcodes and a phone's IMEI, each with the check digit of a card.
    for start in ["154181560360603648", "27592884729911706", "170000000012", "170000000012345", "202701051234567"]
        .into_iter()
        .chain(["400638133393", "35209900176148", "2027010510000"])
    {
        let number = with_checksum(start);
        assert_eq!(mask_json(&format!(r#"{{"a": {number}, "b": "see {number}"}}"#)), None);
    }
    for name in ["id", "userId", "order_number", "invoice", "tracking_no"] {
        assert_eq!(mask_json(&format!(r#"{{"{name}": [4111111111111111, "ORD-4111111111111111"]}}"#)), None);
    }
}

#[test]
fn errors_keep_counts_of_tokens_and_lose_cards_of_all_schemes() {
    for text in [
        "prompt is too long: 210000 tokens > 200000 maximum",
        "max_tokens: 8192 > 4096",
        r#"{"usage":{"input_tokens":210000,"output_tokens": 12345}}"#,
        "Usage(prompt_tokens=9000, total_tokens=9100) token_count=9000",
        "max_tokens is 200,000. tokenizer: cl100k",
        "at 1220000000.00003",
    ] {
        assert_eq!(mask(text), text);
    }
    for text in ["token: 123456", "tokens=123456ab", "secret_account=123456", "tokenizer_token: 123456", "token 123456"]
    {
        assert!(!mask(text).contains("123456"), "{text}");
    }
    assert_eq!(mask("a 122000000000003, b 7000000000000005"), "a [REDACTED], b [REDACTED]");
}

#[test]
fn an_audit_entry_loses_the_hashes_of_payloads() {
    let json = r#"{"repairHash": "ab", "digest": null, "payload": "$.\"pin\" == 1234"}"#;
    let wanted = r#"{"repairHash": "[REDACTED]", "digest": null, "payload": "$.\"pin\" == [REDACTED]"}"#;
    assert_eq!(mask_audit_json(json).unwrap(), wanted);
}

const PIECES: &str = r#"(password|session|tokens|Bearer|--BEGIN PRIVATE|-----END|://|sk_|4111|1111|[ -.:=@\[\]{}\\"'é\n]|[a-z0-9]){0,24}"#;

proptest! {
    #[test]
    fn json_stays_valid(name in PIECES, text in PIECES) {
        let json = serde_json::json!([{&name: &text, "value": [&name, &text]}, {&text: {"a": 4111111111111111u64}}]);
        prop_assert!(serde_json::from_str::<serde_json::Value>(&shown(&json.to_string())).is_ok());
        _ = mask_json(&text);
    }
}
