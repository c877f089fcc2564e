//! The web console: its files, and the routes that it polls.

use crate::{shared_sidecar, sidecar, sidecar_with, unique_queue};
use queen_tests::sidecar::{Method, Response, Sidecar, Value, json};
use queen_tests::{Cluster, SUPERUSER, shared_cluster};
use reqwest::header::{ETAG, IF_NONE_MATCH};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const NOW: &str = "/api/v1/status/now";

/// The headers that a browser sends with requests of the console.
fn as_console(http: &Sidecar, method: Method, path: &str) -> reqwest::RequestBuilder {
    let request = http.request(method, path).header("user-agent", "Mozilla/5.0 (X11; Linux x86_64) Chrome/156.0");
    request.header("x-queen-console", "1").header("sec-fetch-site", "same-origin")
}

fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Waits until the sidecar has a new status, and returns it.
async fn next_status(http: &Sidecar, last: &Value) -> Response {
    for _ in 0..100 {
        let response = http.send(as_console(http, Method::GET, NOW)).await;
        let status = response.expect(200);
        if status["at"] != last["at"] || status["attention"] != last["attention"] {
            return response;
        }
        tokio::time::sleep(Duration::from_millis(status["nextIn"].as_u64().unwrap() + 10)).await;
    }
    panic!("there is no new status\n{}", http.log());
}

#[tokio::test]
async fn every_page_is_the_shell_with_relative_addresses_and_a_strict_policy() {
    let http = shared_sidecar();
    let version = http.get(NOW).await.expect(200)["version"].as_str().unwrap().to_owned();
    for path in ["/", "/console", "/console/", "/console/replay?id=1", "/console/a/b"] {
        let response = http.get(path).await;
        assert_eq!(response.status, 200, "{path}");
        assert_eq!(header(&response, "cache-control"), "no-store", "{path}");
        let policy = header(&response, "content-security-policy");
        assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
        assert_eq!(header(&response, "x-content-type-options"), "nosniff");
        let page = response.text;
        assert!(page.contains(&version) && !page.contains("{{"), "{page}");
        assert!(!page.contains("=\"/") && !page.contains("http://"), "an absolute address in {page}");
    }
    assert_eq!(http.get("/console/no-such-file.js").await.status, 404);
}

#[tokio::test]
async fn status_shows_rates_and_changes_its_tag_only_with_the_data() {
    let http = sidecar().await;
    http.push("q", &[json!(1), json!(2)]).await;
    let popped = http.pop("q", "consumerGroup=g&subscriptionMode=all&batch=1").await;
    let began = Instant::now();
    let first = http.get(NOW).await.expect(200);
    // The sidecar shares the result of a slow query for longer than two seconds.
    let longest_pause = Duration::from_secs(2).max(began.elapsed() * 10);
    assert_eq!(first["groups"][0]["waiting"], 1);
    assert_eq!(first["groups"][0]["inPerSecond"], Value::Null, "there is no earlier status");
    assert!(Duration::from_millis(first["nextIn"].as_u64().unwrap()) <= longest_pause);

    http.push("q", &[json!(3)]).await;
    http.ack(&popped[0], "completed").await;
    let rest = http.pop("q", "consumerGroup=g&batch=10").await;
    for message in &rest {
        http.ack(message, "completed").await;
    }
    let is_shared = http.get(NOW).await.expect(200)["groups"] == first["groups"];
    assert!(is_shared || began.elapsed() >= Duration::from_secs(2), "all viewers share a status for two seconds");
    let response = next_status(&http, &first).await;
    let (tag, second) = (response.headers[ETAG].clone(), response.expect(200));
    let group = &second["groups"][0];
    assert_eq!((&group["waiting"], &group["inProgress"], &group["behindSeconds"]), (&json!(0), &json!(0), &json!(0.0)));
    assert!(
        group["inPerSecond"].as_f64().unwrap() > 0.0 && group["outPerSecond"].as_f64() > group["inPerSecond"].as_f64()
    );
    assert_eq!(second["totals"]["inPerSecond"], group["inPerSecond"]);

    let same = http.send(as_console(&http, Method::GET, NOW).header(IF_NONE_MATCH, tag.clone())).await;
    assert_eq!((same.status, &same.headers[ETAG]), (304, &tag));
}

#[tokio::test]
async fn viewers_at_the_same_time_cause_one_query() {
    let http = Arc::new(sidecar().await);
    let viewers: Vec<_> = (0..20)
        .map(|_| {
            let http = http.clone();
            tokio::spawn(async move { http.get(NOW).await.expect(200)["at"].to_string() })
        })
        .collect();
    let mut times = std::collections::BTreeSet::new();
    for viewer in viewers {
        times.insert(viewer.await.unwrap());
    }
    assert_eq!(times.len(), 1, "{times:?}");
}

/// Sends the requests of a console that shows the overview.
async fn show_overview(http: &Sidecar) {
    http.send(as_console(http, Method::GET, "/auth/me")).await.expect(200);
    // The console repeats this request once a minute.
    http.send(as_console(http, Method::GET, "/api/v1/analytics/history?seconds=3600")).await.expect(200);
    let (mut tag, mut pause) = (String::new(), 0);
    loop {
        let response = http.send(as_console(http, Method::GET, NOW).header(IF_NONE_MATCH, &tag)).await;
        if response.status != 304 {
            tag = header(&response, "etag").to_owned();
            pause = response.expect(200)["nextIn"].as_u64().unwrap().max(2000);
        }
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

#[tokio::test]
async fn twenty_consoles_cause_as_many_statements_as_one() {
    const ROUNDS: usize = 10;
    let statements = async |consoles: u64| {
        let cluster = shared_cluster();
        let database = cluster.fresh_database().await;
        cluster.psql(SUPERUSER, &format!("ALTER DATABASE {database} SET log_statement = 'all'"));
        // The background tasks of the sidecar call procedures, requests of the console do not.
        let is_request = |line: &&str| line.contains(&format!("@{database} LOG:")) && !line.contains("CALL queen.");
        let count = |text: &str| cluster.log().lines().filter(is_request).filter(|line| line.contains(text)).count();
        let http = Arc::new(Sidecar::start(cluster, &database));
        http.push("q", &[json!(1)]).await;
        let (before, began) = (count(""), Instant::now());
        let mut open = JoinSet::new();
        for console in 0..consoles {
            let http = http.clone();
            open.spawn(async move {
                tokio::time::sleep(Duration::from_millis(console * 97)).await;
                show_overview(&http).await;
            });
        }
        // The sidecar repeats a slow query less often, so count for a number of rounds, not for a time.
        while count("SELECT queen.status(") < ROUNDS {
            assert!(open.try_join_next().is_none(), "a console has failed");
            assert!(began.elapsed() < Duration::from_secs(300), "the status is not refreshed");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        assert!(
            began.elapsed() >= Duration::from_secs(2) * (ROUNDS as u32 - 1),
            "{consoles} consoles cause more rounds"
        );
        count("") - before
    };
    let (one, twenty) = tokio::join!(statements(1), statements(20));
    assert!(one >= 10 && twenty * 10 <= one * 12, "{one} statements for one console, {twenty} for 20");
}

#[tokio::test]
async fn status_survives_the_loss_of_the_database() {
    let http = sidecar().await;
    http.push("q", &[json!(1)]).await;
    let before = http.get(NOW).await.expect(200);
    let sql = http.sql().await;
    sql.batch_execute("ALTER FUNCTION queen.status RENAME TO status_away").await.unwrap();
    let during = next_status(&http, &before).await.expect(200);
    assert_eq!((&during["at"], &during["groups"]), (&before["at"], &before["groups"]));
    assert_eq!(during["attention"][0]["kind"], "database");
    assert!(during["attention"][0]["since"].is_string() && during["attention"][0]["text"].is_string());
    sql.batch_execute("ALTER FUNCTION queen.status_away RENAME TO status").await.unwrap();
    assert_eq!(next_status(&http, &during).await.expect(200)["attention"], json!([]));
}

#[tokio::test]
async fn charts_show_the_recorded_counts() {
    let http = sidecar().await;
    http.push("q", &[json!(1)]).await;
    let record = "SELECT queen.record_counts(); UPDATE queen.count_history SET at = at - interval '1 minute'";
    http.sql().await.batch_execute(record).await.unwrap();
    http.push("q", &[json!(2), json!(3)]).await;
    http.sql().await.batch_execute("SELECT queen.record_counts()").await.unwrap();
    for path in ["", "?queue=q"] {
        let history = http.get(&format!("/api/v1/analytics/history{path}")).await.expect(200);
        assert_eq!((&history["step"], &history["points"][0]["waiting"]), (&json!(60), &json!(3)), "{history}");
    }
    http.get("/api/v1/analytics/history?from=x").await.expect(400);
}

#[tokio::test]
async fn charts_show_the_time_before_a_crash() {
    // Leaked, because a sidecar needs a static cluster. The cluster's guard removes it when this process ends.
    let cluster: &'static Cluster = Box::leak(Box::new(Cluster::start()));
    let database = cluster.fresh_database().await;
    let http = Sidecar::start(cluster, &database);
    for minutes in [2, 1] {
        http.push("q", &[json!(minutes)]).await;
        let record = format!(
            "SELECT queen.record_counts();
             UPDATE queen.count_history SET at = at - interval '{minutes} minutes' WHERE at > now() - interval '1 minute'"
        );
        http.sql().await.batch_execute(&record).await.unwrap();
    }
    let path = "/api/v1/analytics/history?queue=q";
    let before = http.get(path).await.expect(200)["points"][0].clone();
    assert_eq!(before["waiting"], 2);
    drop(http);
    cluster.stop_immediate();
    cluster.restart();
    assert_eq!(Sidecar::start(cluster, &database).get(path).await.expect(200)["points"][0], before);
}

#[tokio::test]
async fn maintenance_of_this_server_needs_attention() {
    let http = sidecar().await;
    http.post("/api/v1/system/maintenance/pop", &json!({"enabled": true})).await.expect(200);
    let kinds = http.get(NOW).await.expect(200)["attention"].clone();
    http.post("/api/v1/system/maintenance/pop", &json!({"enabled": false})).await.expect(200);
    assert_eq!(kinds, json!([{"kind": "pop_maintenance", "severity": "warning"}]));
}

/// The console must also work below a prefix of a proxy, which removes the prefix and passes all headers.
#[tokio::test]
async fn requests_of_the_console_are_accepted_and_those_of_other_pages_refused() {
    let http = shared_sidecar();
    let queue = unique_queue();
    let body = json!({"items": [{"queue": queue, "payload": 1}]}).to_string();
    let push = |request: reqwest::RequestBuilder| request.header("content-type", "application/json").body(body.clone());
    let proxied = [
        ("x-forwarded-prefix", "/tools/queen"),
        ("x-forwarded-host", "tools.example"),
        ("origin", "https://tools.example"),
    ];
    let with_proxy = |request: reqwest::RequestBuilder| {
        proxied.iter().fold(request, |request, (name, value)| request.header(*name, *value))
    };
    let accepted = http.send(with_proxy(push(as_console(http, Method::POST, "/api/v1/push")))).await;
    accepted.expect(201);
    let foreign = http.request(Method::POST, "/api/v1/push").header("sec-fetch-site", "cross-site");
    http.send(with_proxy(push(foreign))).await.expect(403);
    assert_eq!(http.pop(&queue, "").await.len(), 1);
}

#[tokio::test]
async fn me_says_what_the_caller_may_do() {
    let me = shared_sidecar().get("/auth/me").await.expect(200);
    assert_eq!((&me["authentication"], &me["approve"], &me["tenant"]), (&json!("off"), &json!(false), &Value::Null));
    assert_eq!(me["levels"], json!(["read-only", "read-write", "admin"]));
    assert!(me["approveReason"].as_str().unwrap().contains("authentication"));

    let http = sidecar_with(&crate::dead_letters::AUTHENTICATION).await;
    let me = async |token| -> Response {
        http.send(http.request(Method::GET, "/auth/me").header("authorization", format!("Bearer {token}"))).await
    };
    for (token, levels, approve) in [
        (crate::dead_letters::ADA, 3, true),
        (crate::dead_letters::GRACE, 2, true),
        (crate::dead_letters::EVE, 1, false),
        (crate::dead_letters::NO_SUBJECT, 3, false),
    ] {
        let me = me(token).await.expect(200);
        assert_eq!((me["levels"].as_array().unwrap().len(), &me["approve"]), (levels, &json!(approve)), "{me}");
        assert_eq!(me["approveReason"].is_null(), approve);
        assert_eq!(me["authentication"], "on");
    }
    me("x").await.expect(401);
    // The console's page must open before the user has entered a token.
    assert_eq!(http.get("/console/").await.status, 200);
}
