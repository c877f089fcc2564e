//! Tests of fingerprints.

use super::*;
use proptest::prelude::*;

#[test]
fn varying_parts_are_replaced() {
    for (text, wanted) in [
        ("timeout after 3000 ms", "timeout after # ms"),
        ("order 0190aaaa-0000-7000-8000-00000000000f is gone", "order # is gone"),
        ("key 'alice' already\n  there", "key ? already there"),
        ("can't reach \"db-1\"", "can't reach ?"),
        ("at 0x7fff deadbeef", "at # #"),
        ("2026-01-31T12:00:00Z refused", "# refused"),
        ("10.0.0.1:5432 refused", "# refused"),
        ("an open ' quote", "an open ' quote"),
        (&format!("id {}", "x".repeat(40)), "id #"),
    ] {
        assert_eq!(normalize(text), wanted, "{text}");
    }
}

#[test]
fn equal_failures_have_equal_fingerprints_unless_their_codes_differ() {
    let one = fingerprint("order 17: no stock of 'a'", "STOCK", None);
    assert_eq!(one, fingerprint("order 4711: no stock of 'bcd'", "STOCK", None));
    assert_ne!(one, fingerprint("order 17: no stock of 'a'", "OTHER", None));
    assert_ne!(one, fingerprint("order 17: no price of 'a'", "STOCK", None));
    assert_eq!(one.len(), 32);
}

fn of(text: &str) -> String {
    fingerprint(&crate::secrets::mask::error_text(text), "", None)
}

#[test]
fn one_cause_has_one_fingerprint() {
    for (form, values) in [
        (
            "order {} not found",
            &["0190aaaa-0000-7000-8000-00000000000f", "0190aaaa-beef-7000-abcd-00000000000f", "7"][..],
        ),
        ("order {} not found", &["411111111111116", "411111111111117", "cus_NffrFeUfNVJHib", "cus_Nffr9eUfNVJHib"]),
        ("no mailbox for {}.", &["ada@example.com", "o'brien+x@mail.example.org", "j\u{fc}rgen@example.de"]),
        ("Key (name)=({}) already exists.", &["Ada", "Acme (UK) Ltd", "a\nb", "7"]),
        ("Failing row contains ({}).", &["1, null, Ada", "2, null, Grace Hopper"]),
        ("balance is {} cents", &["-24", "139", "+1.5"]),
        ("cannot open {}: gone", &["/srv/2026/ada.png", "/srv/grace/invoice-7.pdf", "/srv/7", "/srv/7/my notes.txt"]),
        ("cannot open {}.", &["ada/7/a.png", "grace/b2.pdf", r"uploads\2026\c.txt"]),
        (
            "404 for https://shop.example/v1/orders{} (gone)",
            &["/7", "/ada/8", "/8/receipt.pdf", "?email=ada%40example.com"],
        ),
        ("unknown ids: {}", &["1", "1, 2", "1, -2, 3"]),
        ("unknown ids: [{}]", &["1", "1, 2", "1 2 3"]),
        ("unknown ids: [{}]", &["'a'", "'b', 'c'"]),
        ("too long\nFailed query: insert into t values {}", &["($1, $2)", "($1, $2), ($3, $4), ($5, $6)"]),
        ("[type=missing, input_value={}, input_type=dict]", &["{}", "{'a': None}"]),
        ("relation \"{}\" does not exist", &["orders", "acme.orders"]),
        ("relation \"{}\" does not exist", &["events_2026_01", "events_2026_02"]),
        ("the query returned {} rows", &["404", "500"]),
        ("ValidationError: ['“{}” is not a valid UUID.']", &["ada", "grace"]),
        ("ValidationError: ['User {} is blocked']", &["ada", "grace"]),
        ("bad country {\"code\": \"{}\"}", &["DE", "FR", "de"]),
        ("KeyError: '{}'", &["EUR", "alice"]),
        ("KeyError: (7, '{}')", &["EUR", "alice"]),
        ("parse error: '{}'", &["ada", "grace"]),
        ("LookupError: ({}, 'no such order')", &["7", "4711"]),
        (
            "IntegrityError: (1062, {})",
            &[r#""Duplicate entry 'ada' for key 'name'""#, r#"'Duplicate entry \'a"b\' for key \'name\''"#],
        ),
        ("refused: {\"error\": \"no order {}\"}", &["'ada'", "'grace'"]),
        (
            "503 Server Error: Service Unavailable for url: https://shop.example/api/v1/users{}",
            &["/ada", "/grace/", "/7", "/ada/repos", "/ada99/repos", "?name=ada", "/?name=ada", "/[REDACTED]/repos"],
        ),
        ("Max retries exceeded with url: /users/{} (Caused by", &["ada", "grace", "7"]),
        ("GET /users/{}: status code 503.", &["ada", "grace", "7"]),
        ("error sending request for url (http://billing/users/{})", &["ada", "grace", "7"]),
    ] {
        for value in values {
            assert_eq!(of(&form.replace("{}", value)), of(&form.replace("{}", values[0])), "{form} with {value}");
        }
    }
}

#[test]
fn two_causes_have_two_fingerprints() {
    for (form, one, other) in [
        ("Request failed with status code {}", "404", "503"),
        ("HTTP Error {}: failed", "404", "503"),
        ("{\"status\": {}}", "404", "503"),
        ("Client error '{}' for url", "404 Not Found", "403 Forbidden"),
        ("GET /orders/7 returned {}", "410", "500"),
        ("InvalidTokenError: {}", "revoked", "expired"),
        ("cannot reach http://{}/orders/7", "billing", "search"),
        ("cannot reach http://{}-1", "billing", "search"),
        ("cannot reach postgres://app:hunter2@{}/shop", "billing", "search"),
        ("HTTPConnectionPool(host='{}', port=80)", "billing.internal", "search.internal"),
        ("404 for https://shop.example/api/v1/{}/7", "orders", "customers"),
        ("404 for https://shop.example/v1/customers/7/{}", "charges", "emails"),
        ("404 for https://graph.example/v1.0/{}", "users", "groups"),
        ("400 for https://id.example/oauth2/{}", "token", "revoke"),
        ("cannot load /usr/lib/x86_64-linux-gnu/{}.so", "libssl", "libvips"),
        ("violates fk_OrderItems{}", "ProductId", "CustomerId"),
        ("{\"code\": \"{}\"}", "card_declined", "RATE_LIMITED"),
        ("cannot open /etc/shop/{}", "prices.toml", "taxes.toml"),
        ("cannot open /srv/7.txt{}", "\u{4e0d}\u{5b58}\u{5728}", "\u{6ca1}\u{6709}\u{6743}\u{9650}"),
        ("violates unique constraint \"{}\"", "customers_pkey", "customers_email_key"),
        ("Key ({})=(x) already exists.", "email", "name"),
        ("Key (a)=(x) {}", "already exists (SQLSTATE 23505)", "is not present (SQLSTATE 23503)"),
        ("'NoneType' object has no attribute '{}'", "sku", "price"),
        (&format!("{}\ncaused by: {{}}", "long ".repeat(1000)), "refused", "timed out"),
        ("missing field `{}` at line 1", "sku", "price"),
        ("Exception: ({})", "1213, 'Deadlock found'", "2006, 'The server has gone away'"),
        ("(pymysql.err.OperationalError) (1146, \"Table 'a' {}\")", "doesn't exist", "is full"),
        ("refused: {\"ok\": false, \"error\": \"{}\"}", "ratelimited", "invalid_auth"),
        ("RuntimeError: {'ok': False, 'error': '{}'}", "ratelimited", "channel_not_found"),
        ("RuntimeError: {'error': {'code': '{}'}}", "card_declined", "rate_limit_exceeded"),
        ("refused: { error: '{}' }", "ratelimited", "invalid_auth"),
        (r#"Refused("{\"error\":\"{}\"}")"#, "ratelimited", "invalid_auth"),
        ("NameError: name '{}' is not defined", "prise", "totl"),
        ("TypeError: send() got an unexpected keyword argument '{}'", "cc", "bcc"),
        ("ClientResponseError: {}, message='', url='http://shop/users/ada'", "404", "503"),
        ("503 Service Unavailable for https://shop.example/api/v1/{}/ada", "users", "groups"),
        ("503 Service Unavailable for https://{}/users/ada", "billing", "search"),
        ("status code 500: cannot load /srv/shop/{}.py", "prices", "taxes"),
    ] {
        assert_ne!(of(&form.replace("{}", one)), of(&form.replace("{}", other)), "{form}");
    }
}

/// Users have these fingerprints of 0.7.0 in their filters.
#[test]
fn an_ordinary_text_keeps_its_fingerprint() {
    for (text, released) in [
        ("timeout after 3000 ms", "4ca89d055eaaae9da1fe7879439a0dce"),
        ("order 17: no stock of 'a', 2 left", "1740ce79fc2b6bffa551bcd342cc54a3"),
        ("connect ECONNREFUSED 10.0.0.1:5432 at 2026-01-31 12:00:00", "87ae27c6f7db680e5347828780965d9f"),
        ("order 0190aaaa-0000-7000-8000-00000000000f is gone", "f68c39570495b990cfa8de38cc5be227"),
        ("Key (id)=(5) already exists.", "237927d5d38a0e9eccf529cfa69d6c52"),
        ("no route for https://shop.example/v1/orders/7", "c346aab606a7d6ac722569d8ee36ecd9"),
        ("cannot read /etc/shop/prices.toml over HTTP/1.1 at 5/sec", "5a815477e4f1785ac41aab000a5c60cd"),
    ] {
        assert_eq!(fingerprint(text, "", None), released, "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_makes_a_fingerprint_panic(text in r#"(HTTP 503 |/api|\[REDACTED\]|://|\)=\(|[ ,.:/\\@?#'"\[\]()a7\u{fc}\u{4e2d}-]){0,40}"#) {
        prop_assert_eq!(fingerprint(&text, "", None).len(), 32);
    }

    #[test]
    fn fingerprints_ignore_numbers_and_normalizing_never_panics(a in 0u64.., b in 0u64.., text in "\\PC{0,80}") {
        prop_assert_eq!(fingerprint(&format!("x {a} y"), "", None), fingerprint(&format!("x {b} y"), "", None));
        prop_assert!(normalize(&text).len() <= MAX_NORMALIZED_BYTES);
    }
}
