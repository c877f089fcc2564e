//! Tests of masking.

use super::*;
use proptest::prelude::*;

/// Each text contains the secret behind it.
const TEXTS_WITH_SECRETS: &[(&str, &str)] = &[
    ("GET /x: Authorization: Bearer abc.def-1, status 401", "abc.def-1"),
    ("bearer hunter2hunter2", "hunter2hunter2"),
    ("key wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY refused", "K7MDENG"),
    ("key ab/K7MDENG/cd/bPxRfiCY/ef/EXAMPLE1/KEYzz", "ab/"),
    ("POST https://hooks.example.com/services/T0A1B2C3/B0D4E5F6/x9Yk2LmN8pQr4StU6vWx0AbC failed", "B0D4E5F6"),
    ("GET https://example.com/account/reset/5f4dcc3b5aa765d61d8327deb882cf99/confirm", "5f4dcc3b"),
    ("id 7304958671a2039485761029384756102", "7304958671"),
    ("Authorization: Basic password", "Basic password"),
    ("sent Basic dXNlcjpwYXNzd29yZA== to it", "dXNlcjpwYXNzd29yZA"),
    ("key sk-live-4eC39HqLyjWDarjtT1 refused", "4eC39HqLyjWDarjtT1"),
    ("AKIAIOSFODNN7EXAMPLE", "AKIAIOSFODNN7EXAMPLE"),
    ("ghp_16C7e42F292c6912E7710c838347Ae178B4a", "16C7e42F292c6912E7710c838347Ae178B4a"),
    ("xoxb-123456789012-abcdefGHIJ", "abcdefGHIJ"),
    ("postgres://app:p@ss/w0rd@db.local:5432/x down", "w0rd"),
    ("Server=db;User Id=sa;Password=hunter2;", "hunter2"),
    ("{\"password\": \"hun ter2\", \"a\": 1}", "hun ter2"),
    (r#"{\"api_key\":\"hun ter2\"}"#, "ter2"),
    ("client_secret => hunter2", "hunter2"),
    ("mysql --password hunter2 -h x", "hunter2"),
    ("eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.abc-_123", "eyJzdWIiOiIxIn0"),
    ("card 4111 1111 1111 1111 declined", "1111 1111"),
    ("card 4111-1111-1111-1111", "1111-1111"),
    ("pan=4242424242424242;", "424242"),
    ("Cookie: sid=1; theme=dark", "sid=1"),
    ("x-api-key: short", "short"),
    ("-----BEGIN RSA PRIVATE KEY-----\nMIIB\nabc\n-----END RSA PRIVATE KEY-----", "MIIB"),
    ("-----BEGIN PRIVATE KEY-----\nMIIB", "MIIB"),
    ("hash 5f4dcc3b5aa765d61d8327deb882cf99 leaked", "5f4dcc3b5aa765d61d8327deb882cf99"),
    ("card 4111  1111/1111_1111 declined", "1111/1111"),
    ("card 4111\u{a0}1111\u{2013}1111\t1111", "1111\t1111"),
    ("amex 3782, 822463, 10005", "822463"),
    ("Config { password: Some(\"hun ter2\"), port: 1 }", "ter2"),
    ("{\"passwords\": [\"hunter2\", \"swordfish\"]}", "swordfish"),
    ("{\"secret\": {\n  \"value\": \"hunter2\"\n}, \"a\": 1}", "hunter2"),
    ("password=b'hunter2'", "hunter2"),
    ("password: |\n  hunter2", "hunter2"),
    ("password=\"\"\"hunter2\"\"\"", "hunter2"),
    ("password=hun'ter2", "ter2"),
    ("DB_PASS=hunter2", "hunter2"),
    ("pin: 4821", "4821"),
    ("API key: hunter2", "hunter2"),
    ("<wsse:Password Type=\"x\">hunter2</wsse:Password>", "hunter2"),
    ("ALTER USER app PASSWORD 'hunter2'", "hunter2"),
    ("Key (password)=(hunter2) already exists.", "hunter2"),
    ("Key (tenant, api_key)=(5, hunter2) already exists.", "hunter2"),
    ("dsn app:hunter2@tcp(db:3306)/x refused", "hunter2"),
    ("curl -u admin:hunter2 https://x", "hunter2"),
    ("HTTP_AUTHORIZATION=Token hunter2", "hunter2"),
    ("HTTP_COOKIE=sid=hunter2", "hunter2"),
    ("[('Authorization', 'Token hunter2'), ('a', 'b')]", "hunter2"),
    ("Authorization:\n  Token hunter2", "hunter2"),
    ("('password', 'hunter2')", "hunter2"),
    (r#"{"name":"password","value":"hunter2"}"#, "hunter2"),
    (r#"{"pass\u0077ord":"hunter2"}"#, "hunter2"),
    (r"{\u0022password\u0022:\u0022hunter2\u0022}", "hunter2"),
    (r"\\u0041KIAIOSFODNN7EXAMPLE", "IOSFODNN7EXAMPLE"),
    ("?sig=aB3%2FdEfGhIjKl&se=1", "dEfGhIjKl"),
    ("password%3Dhunter2%26a%3D1", "hunter2"),
    ("password hunter2", "hunter2"),
    ("the pwd for app is hunter2", "hunter2"),
    ("api key: hunter2", "hunter2"),
    ("password: is hunter2", "hunter2"),
    (
        "card \u{ff14}\u{ff11}\u{ff11}\u{ff11} \u{ff11}\u{ff11}\u{ff11}\u{ff11} \u{ff11}\u{ff11}\u{ff11}\u{ff11} \u{ff11}\u{ff11}\u{ff11}\u{ff11}",
        "\u{ff11}",
    ),
    (
        "card \u{664}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}\u{661}",
        "\u{661}\u{661}",
    ),
    ("\u{ff50}\u{ff41}\u{ff53}\u{ff53}\u{ff57}\u{ff4f}\u{ff52}\u{ff44}\u{ff1d}hunter2", "hunter2"),
    ("---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----\nP2/56wAA\n---- END SSH2", "P2/56wAA"),
    ("InvalidPasswordError: letmein", "letmein"),
    ("InvalidPasswordError: Letmein", "Letmein"),
    ("InvalidPasswordError: Letmein1 is wrong", "Letmein1"),
    ("InvalidPasswordError: let.me.in", "let.me.in"),
    ("InvalidTokenError: expired (hunter2)", "hunter2"),
    ("InvalidCvvError: 123", "123"),
    ("password: 404", "404"),
    ("password: Letmein is wrong", "Letmein"),
    ("token: 5034", "5034"),
    ("cannot fetch token: InvalidPasswordError: letmein", "letmein"),
    ("https://app:hun/ter?2=x@shop.example/users?email=ada@example.com", "hun/ter"),
    ("https://app:12/hunter?2=@shop.example", "hunter"),
    ("https://shop.example/go?next=https://app:hunter2@db.example", "hunter2"),
    ("https://shop.example/go?password=hunter2&email=ada@example.com", "hunter2"),
    ("https://shop.example/send?key=abcd1234&to=ada@example.com", "abcd1234"),
    ("https://shop.example/login?u=ada&p=S3cr@t2", "S3cr"),
    ("mysql -password hunter2", "hunter2"),
    ("ref 41111111111111111228", "4111111111111111"),
    ("userSsn=078051120", "078051120"),
    ("SSN: 078051120", "078051120"),
    ("ref 7 4111111111111111 123", "4111111111111111"),
    ("ref 0004111111111111111", "4111111111111111"),
    ("ref 8600313260861293", "8600313260861293"),
    ("ref 4111 1111 1111 1112", "1111 1111"),
    ("card 41111111111111111227", "4111111111111111"),
    ("jdbc:oracle:thin:scott/hunter2@//db:1521/shop", "hunter2"),
    ("Command '['mysql', '-uapp', '-phunter2', 'shop']' returned non-zero exit status 1.", "hunter2"),
    ("Command failed: mysqldump -h db -phunter2 shop", "hunter2"),
];

fn all_patterns() -> impl Iterator<Item = &'static Pattern> {
    PATTERNS.iter().chain(&*quoted_data::PARAMETERS).chain(&*quoted_data::VALUES).chain([
        &*ESCAPED,
        &*LONG_WORDS,
        &*cards::DIGITS,
        &*prose::PROSE,
        &*traceback::PLACES,
    ])
}

#[test]
fn a_pattern_finds_among_stand_ins_what_its_source_finds_in_the_text() {
    let others = [
        "File \"/app/a_b.py\", line 7, in run\n at x.y (/a/b.js:1:2)\n 3: a::b::c",
        "malformed array literal: \"a\"\nLINE 1: a\ntoken: Some(a)\ngithub_pat_0123456789abcdef",
    ];
    // Letters of each length, a mark, a digit and a connector; the two that fold to ASCII; and four of no word.
    let inserted = "\u{fc}\u{4e2d}\u{1d400}\u{301}\u{664}\u{203f}\u{17f}\u{212a}\u{a0}\u{2013}\u{20ac}\u{1f600}";
    let mut texts = Vec::new();
    for text in TEXTS_WITH_SECRETS.iter().map(|(text, _)| *text).chain(others) {
        texts.extend([text.to_owned(), text.replace('s', "\u{17f}").replace('k', "\u{212a}")]);
        let places = text.char_indices().map(|(at, _)| at).zip(inserted.chars().cycle().skip(texts.len() / 2));
        texts.extend(places.step_by(11).map(|(at, c)| format!("{}{c}{}", &text[..at], &text[at..])));
    }
    let offsets = |regex: &regex::Regex, text: &str| -> Vec<Vec<_>> {
        regex.captures_iter(text).map(|groups| groups.iter().map(|g| g.map(|g| g.range())).collect()).collect()
    };
    for pattern in all_patterns() {
        assert!(!pattern.source().contains(|c: char| !c.is_ascii() && c.is_alphanumeric()));
        let (narrow, wide) = (pattern.regex().unwrap(), regex::Regex::new(pattern.source()).unwrap());
        for text in &texts {
            assert_eq!(offsets(narrow, &Searched::new(text).0), offsets(&wide, text), "{text}");
        }
    }
}

#[test]
fn no_stand_in_reaches_a_stored_text() {
    let place = "  File \"/srv/m\u{fc}ller/\u{4e2d}.py\", line 7, in pr\u{fc}fe";
    let text = format!("{place}\nM\u{fc}ller: gr\u{f6}\u{df}e_token=\u{e4}1, f\u{fc}r J\u{fc}rgen:pw@h\u{f6}st");
    let masked = "M\u{fc}ller: gr\u{f6}\u{df}e_token=[REDACTED], f\u{fc}r J\u{fc}rgen:[REDACTED]h\u{f6}st";
    assert_eq!(traceback(&text), Some(format!("{place}\n{masked}")));
}

/// A backend compiles these within the statement of its first failure. The time grows with the size.
#[test]
fn no_pattern_is_large_for_a_text_that_is_not_ascii() {
    for pattern in all_patterns() {
        let source = pattern.regex().unwrap().as_str();
        assert!(regex::RegexBuilder::new(source).size_limit(3 << 19).build().is_ok(), "{source}");
    }
}

#[test]
fn no_pattern_is_skipped_for_a_text_that_it_matches() {
    // `(?i)` also matches the long s and the Kelvin sign.
    let names = ["db_PASSWORD", "pa\u{17f}\u{17f}", "to\u{212a}en", "x.pin", "Sig", "api key", "salt", "\u{fc}ser"];
    let endings = ["=a1", " => a1", "\\\":\\\"a1\\\"", "', 'a1'", "\u{a0}: a1", "\n=a1", ":\u{e4}1@host", " is a1"];
    let built = names.iter().flat_map(|name| endings.map(|ending| format!("{name}{ending}")));
    for text in built.chain(TEXTS_WITH_SECRETS.iter().map(|(text, _)| (*text).to_owned())) {
        let searched = Searched::new(&text);
        for skipped in all_patterns().filter(|pattern| !pattern.may_match(&searched)) {
            assert!(!skipped.regex().unwrap().is_match(&searched.0), "{text}");
        }
    }
}

#[test]
fn an_ordinary_error_needs_none_of_the_large_patterns() {
    for text in ["SMTPError: timeout after 3000 ms", "ValueError: M\u{fc}ller has no address"] {
        assert_eq!(all_patterns().filter(|pattern| !pattern.may_match(&Searched::new(text))).count(), 4, "{text}");
    }
}

#[test]
fn secrets_of_all_kinds_are_masked() {
    for (text, secret) in TEXTS_WITH_SECRETS {
        let masked = mask(text).into_owned();
        assert!(!masked.contains(secret), "{masked}");
        assert!(masked.contains(REDACTED), "{masked}");
        assert_eq!(mask(&masked), masked);
    }
}

#[test]
fn texts_without_secrets_are_unchanged() {
    for text in [
        "timeout after 3000 ms at order 0190aaaa-0000-7000-8000-00000000000f",
        "password authentication failed for user \"app\"",
        "java.lang.IllegalStateException: no handler\n\tat com.example.Worker.run(Worker.java:42)",
        "HTTP 429 from https://api.example.com/v1/orders",
        "created 2026-01-31T12:00:00Z",
        "404 for https://api.example.com/repos/acme/shop/pulls/1234/comments",
        "404 for https://api.example.com/v1/customers/cus_Nffr9aK2/subscriptions",
        "404 for https://example.com/v1/orders/0190aaaa-0000-7000-8000-00000000000f/items",
        "No such file: '/srv/shop/media/invoices/2026/12/invoice-104233.pdf'",
        "violates unique constraint \"shop_order_customer_id_created_at_key1\"",
        "Basic validation failed",
        "password_reset: SMTPServerDisconnected: connection closed",
    ] {
        assert_eq!(mask(text), text);
    }
}

#[test]
fn evidence_that_only_resembles_a_credential_stays() {
    for text in [
        "java.lang.ClassNotFoundException: com.shop.Invoice",
        "MissingTokenClassException: com.shop.Invoice$Line",
        "InvalidTokenError: revoked",
        "InvalidTokenError: expired.",
        "jwt.exceptions.ExpiredSignatureError: Signature has expired",
        "botocore.exceptions.NoCredentialsError: Unable to locate credentials",
        "WeakPasswordError: Password is too short",
        "JsonWebTokenError: invalid signature",
        "TokenExpiredError: jwt expired",
        "cannot fetch token: 503 Service Unavailable",
        "RefreshTokenError: 401, will not retry",
        "cannot fetch token: Error: connect ECONNREFUSED 10.0.0.1:443",
        "className: Invoice, businessName=Acme",
        "Command failed: mkdir -p out; mysql --port=3306 -P3306 -p shop",
    ] {
        assert_eq!(mask(text), text);
    }
}

#[test]
fn an_email_address_in_a_query_hides_neither_host_nor_path() {
    let text = "503 for https://shop.example:8443/users?page=2&email=ada%40example.com (gone)";
    assert_eq!(mask(text), "503 for https://shop.example:8443/users?[REDACTED] (gone)");
}

#[test]
fn a_long_id_stays_unless_it_could_be_a_card_number() {
    let is_masked = |id: u64| mask(&format!("order {id} not found")).contains(REDACTED);
    let count = |first: u64| (0..1000).filter(|n| is_masked(first + n * 7919)).count();
    // A snowflake id, and a time in milliseconds.
    assert_eq!((count(1_874_302_118_204_416_001), count(1_799_078_400_123)), (0, 0));
    // Every tenth number has a valid check digit.
    assert!((70..130).contains(&count(4_874_302_118_204_416_001)));
}

#[test]
fn a_key_in_a_path_goes_alone() {
    let text = "https://example.com/account/reset/5f4dcc3b5aa765d61d8327deb882cf99/confirm";
    assert_eq!(mask(text), "https://example.com/account/reset/[REDACTED]/confirm");
}

#[test]
fn long_texts_are_cut_without_revealing_parts_of_secrets() {
    let trace: String = (0..100).map(|n| format!("  at frame {n}\n")).collect();
    assert_eq!(error_text(&trace).lines().count(), MAX_LINES);
    for before in [4080, MAX_MASKED_BYTES - 60, MAX_MASKED_BYTES - 20] {
        let text = format!("{} password=hunter2secret tail {}", "a b ".repeat(before / 4), "x ".repeat(1 << 19));
        let kept = error_text(&text);
        assert!(kept.len() <= MAX_ERROR_TEXT_BYTES && !kept.contains("hunter2"), "{before}");
    }
}

#[test]
fn a_secret_is_masked_in_a_cause_and_before_one() {
    for (text, secret) in TEXTS_WITH_SECRETS {
        for outer in ["cannot sync", "cannot fetch token", "wrong password:", "Authorization:", "InvalidTokenError"] {
            let masked = error_text(&format!("{outer}{CAUSED_BY}{text}"));
            assert!(!masked.contains(secret) && masked.starts_with(&format!("{outer}{CAUSED_BY}")), "{masked}");
        }
        let masked = error_text(&format!("{text}{CAUSED_BY}Connection refused"));
        assert!(!masked.contains(secret) && masked.ends_with("\ncaused by: Connection refused"), "{masked}");
    }
    let payload = format!("Failed query: select $1\nparams: Ada{CAUSED_BY}Lovelace");
    assert_eq!(error_text(&payload), "Failed query: select $1\nparams: [REDACTED]");
}

proptest! {
    #[test]
    fn secrets_are_masked_within_other_text(n in 0..TEXTS_WITH_SECRETS.len(), before in "[a-z ,.]{0,40}", after in "[a-z ,.]{0,40}") {
        let (text, secret) = TEXTS_WITH_SECRETS[n];
        let masked = error_text(&format!("{before} {text} {after}"));
        prop_assert!(!masked.contains(secret), "{}", masked);
    }

    #[test]
    fn masking_sentences_is_idempotent(words in proptest::collection::vec(
        prop_oneof![
            Just("password"), Just("token"), Just("api key"), Just("is"), Just("for"), Just("was"), Just("to"), Just("set"),
            Just("wrong"), Just("hunter2"), Just("(x1y2)"), Just("\"a b"), Just("'c d'"), Just("key"), Just("pin"), Just("4821"),
            Just("[REDACTED]"), Just("="), Just(":"), Just("-"), Just("\n"), Just("4111 1111 1111 1111"),
            Just("dGVzdA=="), Just("Secret,"), Just("bearer"), Just("\u{ff11}"),
        ], 0..14), glue in prop_oneof![Just(" "), Just("  ")]) {
        let once = mask(&words.join(glue)).into_owned();
        prop_assert_eq!(mask(&once), once.as_str());
    }

    #[test]
    fn masking_is_idempotent_and_never_panics(text in "\\PC{0,120}", near in "[a-zA-Z0-9:=\"'@/\\[\\]. -]{0,80}") {
        for text in [text, near] {
            let once = mask(&text).into_owned();
            prop_assert_eq!(mask(&once), once.as_str());
            let _ = error_text(&text);
        }
    }
}
