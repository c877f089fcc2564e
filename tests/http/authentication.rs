//! Each combination of the settings for authentication protects every route, or stops the start. The exceptions are an
//! explicit "off", and loopback without any such setting. These sidecars have no database.

use crate::programs::Folder;
use crate::token_issuers::{issue, publish};
use jsonwebtoken::{EncodingKey, Header};
use queen_tests::sidecar::{Value, json, program};
use queen_tests::tokens::AUTHENTICATION;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

const SECRET: &str = AUTHENTICATION[1].1;
/// The routes that need no token. They name neither a queue nor a group.
const PUBLIC: [&str; 9] = [
    "/",
    "/console",
    "/console/",
    "/console/{path}",
    "/health",
    "/openapi.json",
    "/auth/me",
    "/auth/login",
    "/auth/logout",
];

type Settings<'a> = [(&'a str, &'a str)];

#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The sidecar exits, and its error has this text.
    Stops(&'static str),
    /// Only the own token is admitted.
    Protected,
    /// A request without a token is served.
    Open,
    /// These are admitted besides the own token.
    Admits(&'static str),
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Returns the sidecar and its port, or what it has written before it exited.
fn start(settings: &Settings, flags: &[&str]) -> Result<(Process, String), String> {
    let mut command = Command::new(program());
    command.arg("serve").args(flags).env_clear().stderr(Stdio::piped());
    command.envs([
        ("DATABASE_URL", "host=/nonexistent"),
        ("FILE_BUFFER_DIR", "/dev/null/none"),
        ("PORT", "0"),
        ("QUEEN_BIND_ADDR", "127.0.0.1"),
    ]);
    let mut process = Process(command.envs(settings.iter().copied()).spawn().unwrap());
    let (mut lines, mut log) = (BufReader::new(process.0.stderr.take().unwrap()).lines(), String::new());
    while let Some(Ok(line)) = lines.next() {
        let entry: Value = serde_json::from_str(&line).unwrap_or_default();
        if entry["message"] == "listening" {
            std::thread::spawn(move || lines.map_while(Result::ok).for_each(drop));
            return Ok((process, entry["address"].as_str().unwrap().rsplit_once(':').unwrap().1.to_owned()));
        }
        log += &line;
    }
    assert!(!process.0.wait().unwrap().success() && !log.contains(SECRET), "{log}");
    Err(log)
}

/// Returns what happens instead of `expected`. The first of the named `tokens` is the own one.
async fn difference(settings: &Settings<'_>, tokens: &[(&str, String)], expected: Outcome) -> Option<String> {
    let (_process, port) = match (start(settings, &[]), expected) {
        (Err(error), Outcome::Stops(text)) if error.contains(text) => return None,
        (Err(error), _) => return Some(format!("stops: {error}")),
        (Ok(_), Outcome::Stops(_)) => return Some("starts".to_owned()),
        (Ok(started), _) => started,
    };
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let status = async |method: &str, path: &str, token: &str| {
        let request = client.request(method.to_uppercase().parse().unwrap(), format!("http://127.0.0.1:{port}{path}"));
        let request = if token.is_empty() { request } else { request.bearer_auth(token) };
        request.send().await.unwrap().status().as_u16()
    };
    let wanted = match (status("get", "/status", "").await, expected) {
        (200, Outcome::Open) => return None,
        (200, _) => return Some("is open".to_owned()),
        (_, Outcome::Open) => return Some("is not open".to_owned()),
        (_, Outcome::Admits(others)) => format!("own, {others}"),
        _ => "own".to_owned(),
    };
    let mut admitted = Vec::new();
    for (name, token) in tokens {
        if status("get", "/status", token).await != 401 {
            admitted.push((*name).to_owned());
        }
    }
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).unwrap();
    for (path, methods) in document["paths"].as_object().unwrap().iter().filter(|(path, _)| !PUBLIC.contains(&&***path))
    {
        for method in methods.as_object().unwrap().keys() {
            if status(method, &path.replace(['{', '}'], ""), "").await != 401 {
                admitted.push(format!("{method} {path}"));
            }
        }
    }
    Some(admitted.join(", ")).filter(|admitted| *admitted != wanted).map(|admitted| format!("admits {admitted}"))
}

fn signed_with_the_secret(claims: &Value) -> String {
    jsonwebtoken::encode(&Header::default(), claims, &EncodingKey::from_secret(SECRET.as_bytes()).unwrap()).unwrap()
}

fn tokens_of_the_secret() -> [(&'static str, String); 2] {
    [
        ("own", signed_with_the_secret(&json!({"role": "admin"}))),
        ("other application", signed_with_the_secret(&json!({"role": "admin", "aud": "wiki"}))),
    ]
}

#[track_caller]
fn assert_none(differences: &[String]) {
    assert!(differences.is_empty(), "{} combinations differ:\n{}", differences.len(), differences.join("\n"));
}

#[tokio::test]
async fn only_an_explicit_off_or_plain_loopback_serves_without_a_token() {
    use Outcome::{Open, Protected, Stops};
    const BOTH_VALUES: &str = "set JWT_ENABLED=1 to require tokens, or JWT_ENABLED=0";
    let (no_key, no_flag) = (Stops("there is no key: set JWT_SECRET"), Stops("'JWT_ENABLED'"));
    let folder = Folder::new("authentication");
    let (secret_file, password_file) = (folder.write("secret", SECRET), folder.write("password", "p"));
    let (tokens, mut differences) = (tokens_of_the_secret(), Vec::new());
    // The outcomes without JWT_ENABLED, and with JWT_ENABLED=1.
    let table: &[(&Settings, Outcome, Outcome)] = &[
        (&[], Open, no_key),
        (&[("JWT_SECRET", SECRET)], Stops(BOTH_VALUES), Protected),
        (&[("JWT_SECRET_FILE", &secret_file)], Stops("JWT_SECRET is set, but JWT_ENABLED is not"), Protected),
        (&[("JWT_SECRET", "")], Stops("JWT_SECRET is set"), no_key),
        (&[("JWT_SECRET_FILE", ""), ("PGPASSWORD_FILE", &password_file)], Stops("JWT_SECRET_FILE is set"), no_key),
        (&[("JWT_SECRET", &SECRET[..31])], Stops("JWT_SECRET is set"), Stops("JWT_SECRET has fewer than 32 bytes")),
        (&[("JWT_PUBLIC_KEY", "key")], Stops("JWT_PUBLIC_KEY is set"), no_key),
        (&[("JWT_JWKS_URL", "url")], Stops("JWT_JWKS_URL is set"), no_key),
        (&[("JWT_AUDIENCE", "queen")], Stops("JWT_AUDIENCE is set"), no_key),
        (&[("JWT_ENABLE", "1")], Stops("JWT_ENABLE is set"), no_key),
        (&[("QUEEN_JWT_ENABLED", "1")], Stops("QUEEN_JWT_ENABLED is set"), no_key),
    ];
    for &(others, unset, on) in table {
        for address in ["127.0.0.1", "0.0.0.0"] {
            let unset = if others.is_empty() && address == "0.0.0.0" { Stops("QUEEN_BIND_ADDR is") } else { unset };
            for (value, expected) in
                [(None, unset), (Some("1"), on), (Some("0"), Open), (Some(""), no_flag), (Some("ture"), no_flag)]
            {
                let mut settings = [others, &[("QUEEN_BIND_ADDR", address)]].concat();
                settings.extend(value.map(|value| ("JWT_ENABLED", value)));
                let found = difference(&settings, &tokens, expected).await;
                differences.extend(found.map(|found| format!("{settings:?}: {found}, not {expected:?}")));
            }
        }
    }
    assert_none(&differences);
    let error = start(&[], &[&format!("--jwt-secret={SECRET}")]).err().unwrap();
    assert!(error.contains("--jwt-secret is set, but JWT_ENABLED is not"), "{error}");
}

#[tokio::test]
async fn only_an_explicit_off_admits_strangers_while_authentication_is_on() {
    use Outcome::{Admits, Protected, Stops};
    let claims = |iss, aud| json!({"role": "admin", "iss": iss, "aud": aud});
    let issued = &issue(&[claims("ours", "queen"), claims("ours", "wiki"), claims("theirs", "queen")])["RS256"];
    let token = |number: usize| issued["tokens"][number].as_str().unwrap().to_owned();
    let of_the_issuer = [("own", token(0)), ("other application", token(1)), ("other customer", token(2))];
    let (url, pem) = (publish(json!({"keys": [issued["jwk"]]}).to_string()), issued["pem"].as_str().unwrap());
    let (issuer, audience) = (("JWT_ISSUER", "ours"), ("JWT_AUDIENCE", "queen"));
    let with_public_key: &[(&Settings, Outcome)] = &[
        (&[], Stops("needs JWT_ISSUER and JWT_AUDIENCE,")),
        (&[issuer], Stops("needs JWT_AUDIENCE,")),
        (&[audience], Stops("needs JWT_ISSUER,")),
        (&[("JWT_ISSUER", ""), audience], Stops("needs JWT_ISSUER,")),
        (&[("JWT_ISSUER", "[]"), audience], Stops("JWT_ISSUER must not be an empty list")),
        (&[issuer, audience], Protected),
        (&[("JWT_ISSUER", r#"["ours/v2.0", "ours"]"#), audience], Protected),
        (&[("JWT_ISSUER", "*"), audience], Admits("other customer")),
        (&[issuer, ("JWT_AUDIENCE", "*")], Admits("other application")),
    ];
    let with_secret: &[(&Settings, Outcome)] = &[
        (&[("JWT_AUDIENCE", "")], Protected),
        (&[("JWT_AUDIENCE", "*")], Admits("other application")),
        (&[("JWT_SKIP_PATHS", "")], Protected),
        (&[("JWT_SKIP_PATHS", "/metrics")], Admits("get /metrics")),
        (&[("JWT_PROTECT_METRICS", "1")], Stops("JWT_PROTECT_METRICS is not a setting")),
        (&[("JWT_SECRET", pem)], Stops("JWT_SECRET is a public key")),
    ];
    let mut differences = Vec::new();
    for (key, tokens, table) in [
        (("JWT_JWKS_URL", url.as_str()), &of_the_issuer[..], with_public_key),
        (("JWT_PUBLIC_KEY", pem), &of_the_issuer, with_public_key),
        (("JWT_SECRET", SECRET), &tokens_of_the_secret(), with_secret),
    ] {
        for &(others, expected) in table {
            let common = [("JWT_ENABLED", "1"), ("JWT_ALGORITHM", "auto"), ("JWT_JWKS_TIMEOUT_MS", "120000"), key];
            let found = difference(&[&common, others].concat(), tokens, expected).await;
            differences.extend(found.map(|found| format!("{} {others:?}: {found}, not {expected:?}", key.0)));
        }
    }
    assert_none(&differences);
}

#[tokio::test]
async fn the_compose_file_and_the_settings_of_the_package_start() {
    let variables = |text: &'static str, separator| -> Vec<_> {
        let pairs = text.lines().filter_map(|line| line.trim().split_once(separator));
        let own = pairs.filter(|(name, _)| name.starts_with("JWT_") || *name == "QUEEN_BIND_ADDR");
        own.map(|(name, value)| (name, value.trim_matches('"'))).collect()
    };
    for settings in [
        variables(include_str!("../../docker/compose.yml"), ": "),
        variables(include_str!("../../scripts/queen.env"), "="),
    ] {
        assert_eq!(difference(&settings, &[], Outcome::Open).await, None, "{settings:?}");
    }
}
