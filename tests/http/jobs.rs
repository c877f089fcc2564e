//! The routes behind the console's pages for jobs.

use crate::dead_letters::{AUTHENTICATION, EVE, GRACE, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};

#[tokio::test]
async fn a_viewer_lists_jobs_and_an_operator_runs_and_cancels_them() {
    let database = shared_cluster().fresh_database().await;
    let http = Sidecar::start_with(shared_cluster(), &database, &AUTHENTICATION);
    let sql = |statement: &str| shared_cluster().psql(&database, statement);
    sql(r#"SELECT queen.configure('q', '{"parallel": "all"}'), queen.push_many('q', '{1,2}')"#);
    sql(
        r#"SELECT queen.push('q', '{"job_type": "mail"}', delay => n * interval '1 day') FROM generate_series(1, 3) n"#,
    );
    let pop = "queen.pop('q', 'g', subscription_mode => 'all', batch => 1)";
    sql(&format!(
        "SELECT queen.nack(lease_id, transaction_id, 'boom', delay => '1 hour', traceback => 'here') FROM {pop}"
    ));
    sql(&format!(
        "SELECT queen.report_worker('w', 'g', '{{q}}', jsonb_build_object('leases', ARRAY[lease_id])) FROM {pop}"
    ));
    let get = async |path: &str| request_as(&http, EVE, Method::GET, &format!("/api/v1/{path}"), Value::Null).await;

    let counts = json!({"scheduled": 3, "running": 1, "retrying": 1, "countedUpTo": 10000});
    assert_eq!(get("jobs/counts?queue=q").await.expect(200), counts);
    let first = get("jobs?state=scheduled&limit=2").await.expect(200);
    let rest =
        get(&format!("jobs?state=scheduled&limit=2&after={}", first["next"].as_str().unwrap())).await.expect(200);
    assert_eq!((rest["jobs"].as_array().unwrap().len(), &rest["next"]), (1, &Value::Null));
    assert_eq!(get("jobs?state=running").await.expect(200)["jobs"][0]["worker"], "w");
    assert_eq!(get("workers?queue=q").await.expect(200)["workers"][0]["running"], 1);
    assert_eq!(get("workers?queue=r").await.expect(200)["workers"], json!([]));
    assert_eq!(get("status/now").await.expect(200)["groups"][0]["reason"], "retry_pause");
    assert_eq!(get("resources/queues/q/partitions").await.expect(200)["groups"][0]["reason"], "retry_pause");
    let retrying = get("jobs/find?text=boom").await.expect(200)["retrying"][0].clone();
    let [scheduled, retrying] =
        [&first["jobs"][0], &retrying].map(|job| format!("jobs/q/{}", job["messageId"].as_str().unwrap()));
    assert_eq!(get(&scheduled).await.expect(200)["jobType"], "mail");
    assert_eq!(get(&retrying).await.expect(200)["jobs"][0]["traceback"], "here");
    for path in ["jobs", "jobs?state=dead", "jobs?state=running&after=x", "jobs/find", "jobs/q/7"] {
        get(path).await.expect(400);
    }

    for (job, action, body, result) in [
        (&retrying, "run", json!({"group": "g"}), "due"),
        (&retrying, "cancel", json!({"group": "g"}), "cancelled"),
        (&scheduled, "cancel", json!({"group": null}), "cancelled"),
        (&scheduled, "run", json!({}), "unknown"),
    ] {
        let path = format!("/api/v1/{job}/{action}");
        request_as(&http, EVE, Method::POST, &path, body.clone()).await.expect(403);
        assert_eq!(request_as(&http, GRACE, Method::POST, &path, body).await.expect(200)["result"], result);
    }
    get(&scheduled).await.expect(404);
    let audit =
        sql("SELECT string_agg(actor || ' ' || action, ', ') FROM queen.dlq_events() WHERE action LIKE 'message%'");
    assert_eq!(audit.trim(), "grace message_run_now, grace message_cancelled, grace message_cancelled");
}

#[tokio::test]
async fn the_metric_of_the_alert_does_not_count_a_job_that_runs() {
    let http = crate::sidecar().await;
    http.push("q", &[json!(1)]).await;
    let scene = "SELECT queen.pop('q', 'g', subscription_mode => 'all', lease_seconds => 3600);
                 UPDATE queen.segment SET created_at = created_at - interval '1 hour'";
    http.sql().await.batch_execute(scene).await.unwrap();
    let series = r#"{queue="q",group="g"}"#;
    let expected = [format!("queen_group_due_seconds{series} 0\n"), format!("queen_group_lag_seconds{series} 3")];
    crate::prometheus::scrape_until(&http, "/metrics/prometheus", "*/*", &[&expected[0], &expected[1]]).await;
}

#[tokio::test]
async fn a_filter_that_is_no_json_path_gets_an_example() {
    let http = crate::sidecar().await;
    let refused = http.get("/api/v1/messages?where=order%20%3D%3D%201040").await.expect(400);
    assert!(refused["error"].as_str().unwrap().contains("such as $.order == 1040"), "{refused}");
}

#[tokio::test]
async fn one_filter_lists_counts_runs_and_cancels_jobs() {
    let http = crate::sidecar_with(&AUTHENTICATION).await;
    // The queue's name is also a part of the routes.
    let scene = r#"
        SELECT queen.declare_jobs('matching');
        SELECT queen.configure('matching', '{"deadLetterPayload": "redact", "redactionAllow": ["$.job_type", "$.to"]}');
        SELECT queen.push('matching', jsonb_build_object('job_type', type, 'to', 'Ada', 'card', 'secret'), delay => delay)
          FROM unnest('{mail, mail, bill}'::text[]) type, unnest('{NULL, 1 day}'::interval[]) delay"#;
    let sql = http.sql().await;
    sql.batch_execute(scene).await.unwrap();
    let call = async |token, method, path: &str, body| {
        request_as(&http, token, method, &format!("/api/v1/jobs/matching{path}"), body).await
    };
    let get = async |token, path: &str| call(token, Method::GET, path, Value::Null).await.expect(200);
    let post = async |path, body| call(GRACE, Method::POST, path, body).await;

    let listed = get(EVE, "?state=waiting,scheduled&job=mail&text=ada").await;
    assert_eq!(listed["jobs"].as_array().unwrap().len(), 4);
    assert!(listed.to_string().contains("Ada") && !listed.to_string().contains("secret"), "{listed}");
    assert_eq!(get(EVE, &format!("/{}", listed["jobs"][0]["messageId"].as_str().unwrap())).await["jobType"], "mail");
    assert_eq!(get(EVE, "?text=secret").await["jobs"], json!([]));
    for (token, total) in [(EVE, 0), (GRACE, 6)] {
        assert_eq!(get(token, "/counts?text=secret").await["total"], total);
    }

    let filter = json!({"queue": "matching", "job": "mail"});
    for (path, body) in [
        ("/cancel", json!({})),
        ("/cancel", json!({"filter": {"job": "mail"}})),
        ("/cancel", json!({"filter": {"queue": "matching", "type": "mail"}})),
        ("/cancel", json!({"filter": filter, "dry_run": true})),
        ("/cancel?dryRun=true", json!({"filter": filter})),
        ("/cancel?state=waiting", json!({"filter": filter})),
    ] {
        post(path, body).await.expect(400);
    }
    let hidden = json!({"filter": {"queue": "matching", "text": "secret"}, "redacted": true, "dryRun": true});
    assert_eq!(post("/cancel", hidden).await.expect(200)["matched"], 0);
    for (is_dry_run, left) in [(true, 6), (false, 2)] {
        assert_eq!(post("/cancel", json!({"filter": filter, "dryRun": is_dry_run})).await.expect(200)["changed"], 4);
        assert_eq!(get(EVE, "/counts").await["total"], left);
    }
    assert_eq!(get(EVE, "/counts?queue=matching&partition=Default&upToOffset=9").await["total"], 1);
    // The cancel has created the queue's group.
    let waiting = json!({"filter": {"queue": "matching", "state": "waiting"}});
    call(EVE, Method::POST, "/fail", waiting.clone()).await.expect(403);
    assert_eq!(post("/fail", waiting).await.expect(200)["changed"], 1);
    assert_eq!(post("/run", json!({"filter": {"queue": "matching"}})).await.expect(200)["changed"], 1);
    let audit = "SELECT string_agg(actor || ' ' || action, ', ') FROM queen.dlq_events() WHERE action LIKE 'jobs%'";
    assert_eq!(
        sql.query_one(audit, &[]).await.unwrap().get::<_, &str>(0),
        "grace jobs_cancelled, grace jobs_failed, grace jobs_run_now"
    );
}
