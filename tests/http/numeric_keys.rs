//! The filters of routes and commands read a key as a push does.

use crate::cli::{DeadLetterDatabase, create_login};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Sidecar, json};

#[tokio::test]
async fn a_number_selects_only_the_key_that_a_push_gives_it() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let http = Sidecar::start(shared_cluster(), &db.database);
    let operator = create_login(&["queen_operator"]);
    let post = async |path: &str, fields: &str, key: &str| {
        let body = format!(r#"{{{fields}, "filter": {{"queue": "q", "partition": {key}}}}}"#);
        http.post_text(&format!("/api/v1/{path}"), &body).await
    };
    let discard = r#""cause": "test", "note": "why""#;
    let long = "123456789012345678901234567890";
    for (key, name) in [("42", "42"), ("-7", "-7"), ("7.0", "7"), (long, long)] {
        let push = format!(r#"{{"items": [{{"queue": "q", "partition": {key}, "payload": 1}}]}}"#);
        http.post_text("/api/v1/push", &push).await.expect(201);
        http.ack(&http.pop("q", "consumerGroup=g").await[0], "failed").await;
        assert_eq!(post("jobs/matching/fail", r#""reason": "why""#, key).await.expect(200)["changed"], 1, "{key}");
        let listed = db.queen(&operator, &["list", "--partition", name, "--json"]).json();
        assert_eq!([&listed["records"][0]["partition"], &listed["records"][1]], [&json!(name), &json!(null)]);
        let plan = post("dlq/plans", r#""reason": "why", "remediation": "how", "dryRun": true"#, key).await;
        assert_eq!(plan.json()["planned"], 1, "{key}");
        post("dlq/discard", discard, &format!("{name}.00000000000000000001")).await.expect(400);
        assert_eq!(post("dlq/discard", discard, key).await.expect(200)["discarded"], 1, "{key}");
    }
}
