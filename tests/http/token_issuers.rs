//! Tokens and key sets in the shapes that Keycloak, Auth0, Entra and Cognito publish. `issuer.mjs` signs them.

use crate::settings::logged;
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::LazyLock;

const ALGORITHMS: [&str; 9] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];

pub fn issue(claims: &[Value]) -> Value {
    let output = Command::new("node")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/http/issuer.mjs"))
        .arg(json!(claims).to_string())
        .output()
        .expect("this test needs the program node: make test-prerequisites");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Keys, and for each one the tokens of an admin and of a reader.
fn issued() -> &'static Value {
    static ISSUED: LazyLock<Value> = LazyLock::new(|| issue(&[json!({"role": "admin"}), json!({"role": "read-only"})]));
    &ISSUED
}

/// Serves a document until the tests end, and returns its URL.
pub fn publish(document: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            let length = document.len();
            _ = write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{document}");
        }
    });
    url
}

fn sidecar_with_tokens(settings: &[(&str, &str)]) -> Sidecar {
    let database = shared_cluster().fresh_database_blocking();
    let common = [("JWT_ENABLED", "1"), ("JWT_JWKS_TIMEOUT_MS", "120000"), ("JWT_ISSUER", "*"), ("JWT_AUDIENCE", "*")];
    Sidecar::start_with(shared_cluster(), &database, &[&common, settings].concat())
}

fn sidecar_with_keys(keys: &[Value], settings: &[(&str, &str)]) -> Sidecar {
    let url = publish(json!({ "keys": keys }).to_string());
    sidecar_with_tokens(&[&[("JWT_JWKS_URL", url.as_str()), ("JWT_ALGORITHM", "auto")], settings].concat())
}

/// Returns `accepted` if the token may read, and otherwise the reason of the refusal.
async fn verdict(http: &Sidecar, token: &Value) -> String {
    let request = http.request(Method::GET, "/api/v1/status/buffers").bearer_auth(token.as_str().unwrap());
    let response = http.send(request).await;
    if response.status == 200 { "accepted".to_owned() } else { response.json()["error"].as_str().unwrap().to_owned() }
}

#[tokio::test]
async fn access_tokens_of_common_issuers_grant_their_roles() {
    let keycloak = json!({
        "iss": "https://sso.example/realms/shop", "aud": ["queen.shop.example", "account"], "azp": "checkout",
        "typ": "Bearer", "sub": "ada", "scope": "openid profile",
        "realm_access": {"roles": ["offline_access", "read-write"]},
        "resource_access": {"queen.shop.example": {"roles": ["read-only"]}, "billing": {"roles": ["admin"]}},
    });
    let auth0 = json!({
        "iss": "https://shop.eu.auth0.example/", "aud": ["https://queen.example", "https://shop.eu.auth0.example/userinfo"],
        "azp": "checkout", "sub": "auth0|123456", "scope": "openid admin", "permissions": ["read-only"],
        "https://shop.example/roles": ["read-write"],
    });
    let entra = json!({
        "iss": "https://login.example/72f988bf/v2.0", "aud": "6e74172b-be56-4843-9ff4-e66a39bb12e3", "azp": "checkout",
        "sub": "HKZpfaHyWade", "ver": "2.0", "scp": "User.Read read-write", "roles": ["read-only"],
    });
    let cognito = json!({
        "iss": "https://cognito-idp.example/eu-west-1_a", "client_id": "57cbishk4j24pabc", "token_use": "access",
        "sub": "aaaaaaaa-bbbb", "scope": "aws.cognito.signin.user.admin read-only", "cognito:groups": ["read-write"],
    });
    let claims = [keycloak, auth0, entra, cognito];
    let issued = &issue(&claims)["RS256"];
    for (issuer, audience, claim, role) in [
        (0, "queen.shop.example", "realm_access.roles", "read-write"),
        (0, "queen.shop.example", "resource_access.queen.shop.example.roles", "read-only"),
        (1, "https://queen.example", "https://shop.example/roles", "read-write"),
        (1, "https://queen.example", "permissions", "read-only"),
        (1, "https://queen.example", "scope", "admin"),
        (2, "6e74172b-be56-4843-9ff4-e66a39bb12e3", "roles", "read-only"),
        (2, "6e74172b-be56-4843-9ff4-e66a39bb12e3", "scp", "read-write"),
        (3, "57cbishk4j24pabc", "cognito:groups", "read-write"),
        (3, "57cbishk4j24pabc", "scope", "read-only"),
    ] {
        let iss = claims[issuer]["iss"].as_str().unwrap();
        let settings = [("JWT_ISSUER", iss), ("JWT_AUDIENCE", audience), ("JWT_ROLES_ARRAY_CLAIM", claim)];
        let http = sidecar_with_keys(std::slice::from_ref(&issued["jwk"]), &settings);
        let token = issued["tokens"][issuer].as_str().unwrap();
        let me = http.send(http.request(Method::GET, "/auth/me").bearer_auth(token)).await.expect(200);
        assert_eq!((&me["role"], &me["name"]), (&json!(role), &claims[issuer]["sub"]), "{iss} {claim}");
    }
}

#[tokio::test]
async fn each_algorithm_verifies_with_a_published_key_and_with_a_pem() {
    let keys = ALGORITHMS.map(|algorithm| issued()[algorithm]["jwk"].clone());
    let with_key_set = sidecar_with_keys(&keys, &[]);
    for algorithm in ALGORITHMS {
        let (tokens, pem) = (&issued()[algorithm]["tokens"], issued()[algorithm]["pem"].as_str().unwrap());
        let (admin, reader) = (tokens[0].as_str().unwrap(), tokens[1].as_str().unwrap());
        let altered = json!(format!("{}.{}", admin.rsplit_once('.').unwrap().0, reader.rsplit_once('.').unwrap().1));
        let with_pem = sidecar_with_tokens(&[("JWT_ALGORITHM", algorithm), ("JWT_PUBLIC_KEY", pem)]);
        for http in [&with_key_set, &with_pem] {
            assert_eq!(verdict(http, &tokens[0]).await, "accepted", "{algorithm}");
            assert_eq!(verdict(http, &altered).await, "Invalid token signature", "{algorithm}");
        }
        for other in ALGORITHMS {
            let is_allowed = other == algorithm || (algorithm == "RS256" && other.starts_with("RS"));
            let expected = if is_allowed { "accepted" } else { "Unsupported token algorithm" };
            assert_eq!(verdict(&with_pem, &issued()[other]["tokens"][0]).await, expected, "{other} for {algorithm}");
        }
    }
}

#[tokio::test]
async fn ed25519_and_eddsa_name_the_same_algorithm() {
    let names = ["Ed25519", "EdDSA"];
    for (in_keys, in_setting) in [(names[0], names[1]), (names[1], names[0])] {
        let mut keys = names.map(|name| issued()[name]["jwk"].clone());
        keys.iter_mut().for_each(|key| key["alg"] = json!(in_keys));
        let http = sidecar_with_keys(&keys, &[("JWT_ALGORITHM", in_setting)]);
        for in_token in names {
            assert_eq!(verdict(&http, &issued()[in_token]["tokens"][0]).await, "accepted", "{in_token} with {in_keys}");
        }
    }
}

#[tokio::test]
async fn numbers_of_a_key_may_have_padding_and_more_or_fewer_zeros() {
    for (spelling, algorithms) in [
        ("padded", &["RS256", "ES256", "EdDSA"][..]),
        ("withSignByte", &["RS256", "ES256", "ES384"]),
        ("withoutZeros", &["ES256"]),
    ] {
        let keys: Vec<_> = algorithms.iter().map(|algorithm| issued()[algorithm][spelling].clone()).collect();
        let url = publish(format!("\u{feff}{}", json!({ "keys": keys })));
        let http = sidecar_with_tokens(&[("JWT_ALGORITHM", "auto"), ("JWT_JWKS_URL", &url)]);
        for algorithm in algorithms {
            assert_eq!(verdict(&http, &issued()[algorithm]["tokens"][0]).await, "accepted", "{algorithm} {spelling}");
        }
    }
}

#[tokio::test]
async fn each_skipped_key_is_logged_once_with_the_reason() {
    let changed = |algorithm: &str, member: &str, value: Value| {
        let mut key = issued()[algorithm]["jwk"].clone();
        key[member] = value;
        key
    };
    let skipped = [
        (changed("RS256", "use", json!("enc")), "not for signatures"),
        (changed("PS384", "key_ops", json!(["encrypt"])), "not for signatures"),
        (changed("RS384", "n", json!("_".repeat(172))), "1032 bits"),
        (changed("RS512", "e", json!("?")), "member e"),
        (changed("PS256", "alg", json!("HS256")), "its alg"),
        (changed("ES256", "crv", json!("secp256k1")), "kty and crv"),
        (changed("ES384", "alg", json!("ES256")), "its alg"),
        (issued()["ES512"]["jwk"].clone(), "kty and crv"),
    ];
    let http =
        sidecar_with_keys(&skipped.clone().map(|(key, _)| key), &[("QUEEN_LOG", "info,queen_sidecar::auth=debug")]);
    // An unknown key makes the sidecar fetch the keys again.
    assert_eq!(verdict(&http, &issued()["RS256"]["tokens"][0]).await, "Unknown key ID");
    let log = logged(&http, "request refused").await;
    for (key, reason) in skipped {
        let lines: Vec<_> = log.lines().filter(|line| line.contains(&format!("\"kid\":{}", key["kid"]))).collect();
        assert!(matches!(lines[..], [line] if line.contains(reason)), "{reason}: {log}");
    }
}

#[tokio::test]
async fn url_of_the_openid_configuration_is_named_as_the_mistake() {
    let url = publish(json!({"issuer": "https://sso.example", "jwks_uri": "https://sso.example/certs"}).to_string());
    let http = sidecar_with_tokens(&[("JWT_ALGORITHM", "RS256"), ("JWT_JWKS_URL", &url)]);
    logged(&http, "set JWT_JWKS_URL to its jwks_uri").await;
}

#[tokio::test]
async fn a_401_says_how_to_authenticate() {
    let http = sidecar_with_tokens(&crate::dead_letters::AUTHENTICATION);
    for path in ["/api/v1/resources/queues", "/auth/me"] {
        for request in [http.request(Method::GET, path), http.request(Method::GET, path).bearer_auth("x")] {
            let response = http.send(request).await;
            assert_eq!(response.status, 401);
            assert_eq!(response.headers["www-authenticate"], "Bearer realm=\"queen\"", "{path}");
        }
    }
}
