//! People sign in at a real issuer, with the settings of the manual. The browser's part is in `console/sign-on/`.

use crate::programs::{Folder, Server, adapt, free_address};
use crate::{sidecar, sidecar_with};
use queen_tests::browser::require_chromium;
use queen_tests::sidecar::{Sidecar, json, program};
use queen_tests::{SUPERUSER, shared_cluster};
use std::net::SocketAddr;
use std::process::Command;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const ISSUER_OF_THE_GUIDE: &str = "https://sso.shop.example";

#[derive(Clone, Copy, PartialEq)]
enum Proxy {
    WithoutRefresh,
    Oauth2,
}

fn block_of_the_guide(language: &str) -> &'static str {
    let (_, rest) =
        include_str!("../../docs/guides/single-sign-on.md").split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn script(name: &str) -> Command {
    // A server starts without PATH.
    let mut command = Command::new(output_of(Command::new("node").args(["-p", "process.execPath"])).trim());
    command.arg(format!("{ROOT}/tests/console/sign-on/{name}.mjs"));
    command
}

fn start_oauth2_proxy(address: SocketAddr, issuer: &str, sidecar: &str) -> Server {
    let (installed, folder) = (format!("{ROOT}/target/oauth2-proxy"), Folder::new("oauth2-proxy"));
    assert!(std::path::Path::new(&installed).exists(), "this test needs oauth2-proxy: make long-prerequisites");
    let mut settings = adapt(block_of_the_guide("toml"), ISSUER_OF_THE_GUIDE, issuer);
    settings = adapt(&settings, "127.0.0.1:4180", &address.to_string());
    settings = adapt(&settings, "http://127.0.0.1:6632", sidecar);
    settings = adapt(&settings, "https://queen.shop.example", &format!("http://{address}"));
    settings = adapt(&settings, "\"2m\"", "\"3s\"");
    let mut command = Command::new(format!("{installed}/bin/oauth2-proxy"));
    command.args(["--config", &folder.write("proxy.cfg", settings), "--cookie-secure=false"]);
    command.args(["--client-secret=secret", "--cookie-secret=0123456789abcdef0123456789abcdef"]);
    Server::start(&mut command, folder, address)
}

async fn plan_and_approve(proxy: Proxy) {
    require_chromium();
    let number = 20 + 2 * proxy as u8;
    let (issuer_address, proxy_address) = (free_address(number), free_address(number + 1));
    let (issuer, entrance) = (format!("http://{issuer_address}"), format!("http://{proxy_address}"));
    let folder = Folder::new(&format!("issuer-{number}"));
    let _issuer = Server::start(script("issuer").args([&issuer, &entrance]), folder, issuer_address);

    let settings = adapt(block_of_the_guide("ini"), ISSUER_OF_THE_GUIDE, &issuer).replace('\'', "");
    let mut settings: Vec<_> = settings.lines().filter_map(|line| line.trim().split_once('=')).collect();
    settings.extend([("JWT_CLOCK_SKEW", "0"), ("JWT_JWKS_TIMEOUT_MS", "120000")]);
    let (cluster, database) = (shared_cluster(), shared_cluster().fresh_database().await);
    let http = Sidecar::start_with(cluster, &database, &settings);
    let urls = [&entrance, &issuer, http.url()];
    let _proxy = match proxy {
        Proxy::WithoutRefresh => Server::start(script("proxy").args(urls), Folder::new("proxy"), proxy_address),
        Proxy::Oauth2 => start_oauth2_proxy(proxy_address, &issuer, http.url()),
    };
    let refreshes = (proxy == Proxy::Oauth2).then_some("refreshes");
    output_of(script("people").args(urls).arg(format!("{ROOT}/target/console")).args(refreshes));

    drop(http);
    let names = cluster.psql(&database, "SELECT string_agg(name, ' ' ORDER BY name) FROM queen.actor_names");
    assert_eq!(names, "bob@shop.example lovelace@shop.example", "a reader's name is not stored");
    let url =
        format!("host={} port={} user={SUPERUSER} dbname={database}", cluster.socket_dir().display(), cluster.port());
    let events = output_of(Command::new(program()).args(["dlq", "events"]).env_clear().env("DATABASE_URL", url));
    for part in ["created: 6f1c0b0e-", "a1c95e21  lovelace@shop.example", "f07b3d84  bob@shop.example"] {
        assert!(events.contains(part), "{events}");
    }
}

#[tokio::test]
async fn the_audit_log_names_the_planner_and_the_approver() {
    plan_and_approve(Proxy::WithoutRefresh).await;
}

#[tokio::test]
async fn people_sign_in_through_oauth2_proxy() {
    plan_and_approve(Proxy::Oauth2).await;
}

#[tokio::test]
async fn the_newest_name_stays_and_belongs_to_its_tenant() {
    let http = sidecar().await;
    let sql = http.sql().await;
    let calls = "SELECT queen.set_actor_name('a', 'new', '2021-01-01'), queen.set_actor_name('a', 'old', '2020-01-01');
                 SELECT queen.set_actor_name('b', 'ahead', 'infinity'), queen.set_actor_name('b', 'Bob');
                 SELECT queen.set_actor_name('c', 'gone'), queen.set_actor_name('c', NULL);
                 SET queen.tenant = '00000000-0000-4000-8000-000000000002';
                 SELECT queen.set_actor_name('a', 'foreign'), queen.set_actor_name('b', NULL)";
    sql.batch_execute(calls).await.unwrap();
    let people = json!([{"id": "a", "name": "new"}, {"id": "b", "name": "Bob"}]);
    assert_eq!(http.get("/api/v1/resources/people").await.expect(200), json!({"people": people, "total": 2}));
    assert_eq!(http.get("/api/v1/resources/people?actor=b").await.expect(200)["people"], json!([people[1]]));
    for arguments in ["NULL, 'x'", "'a', ''", "'a', repeat('x', 201)", "repeat('a', 501), 'x'"] {
        let error = sql.batch_execute(&format!("SELECT queen.set_actor_name({arguments})")).await.unwrap_err();
        assert_eq!(error.code().unwrap().code(), "22023", "{arguments}");
    }
}

#[tokio::test]
async fn me_says_why_it_refuses() {
    let http =
        sidecar_with(&[&crate::dead_letters::AUTHENTICATION[..], &[("JWT_ROLE_READ_ONLY", "support")]].concat()).await;
    for (token, refusal, reason) in [
        ("", "no_token", "Authentication required"),
        ("x", "not_accepted", "Bad token header"),
        (crate::dead_letters::EVE, "no_role", r#"["read-only"] in "role" and "roles""#),
    ] {
        let answer = http.send(http.request(reqwest::Method::GET, "/auth/me").bearer_auth(token)).await.expect(401);
        assert_eq!((&answer["code"], &answer["refusal"]), (&json!("auth_required"), &json!(refusal)));
        assert!(answer["reason"].as_str().unwrap().contains(reason), "{answer}");
    }
}
