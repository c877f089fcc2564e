//! The approver of a repair sees what it changes, over HTTP and on the command line.

use crate::cli::{DeadLetterDatabase, REASON_OPTIONS, create_login};
use crate::dead_letters::{ADA, AUTHENTICATION, EVE, GRACE, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, Value, json};

#[tokio::test]
async fn the_routes_show_a_repair_by_role_and_send_it_after_the_approval() {
    let db = DeadLetterDatabase::create(1, json!({"requireApproval": true, "deadLetterPayload": "redact"})).await;
    let http = Sidecar::start_with(shared_cluster(), &db.database, &AUTHENTICATION);
    let get = async |token, path: &str| {
        request_as(&http, token, Method::GET, &format!("/api/v1/dlq/{path}"), Value::Null).await
    };
    let post = async |token, path: &str, body| {
        request_as(&http, token, Method::POST, &format!("/api/v1/dlq/{path}"), body).await
    };
    let id = get(EVE, "list").await.expect(200)["records"][0]["id"].as_str().unwrap().to_owned();
    let mut new = json!({"reason": "r", "remediation": "c", "ids": [id]});
    let replay = format!("plans/{}", post(ADA, "plans", new.clone()).await.expect(201)["planId"].as_str().unwrap());
    get(EVE, &format!("{replay}/repair")).await.expect(404);
    post(ADA, &format!("{replay}/send-repair"), Value::Null).await.expect(409);

    new["repair"] = json!({"n": "seven"});
    let plan = format!("plans/{}", post(ADA, "plans", new).await.expect(201)["planId"].as_str().unwrap());
    let hidden = get(EVE, &format!("{plan}/repair?redacted=false")).await;
    assert!(hidden.expect(200)["isRedacted"] == true && !hidden.text.contains("seven"), "{}", hidden.text);
    let shown = get(GRACE, &format!("{plan}/repair")).await.expect(200);
    assert!(shown["difference"].as_str().unwrap().contains("+  \"n\": \"seven\""), "{shown}");
    assert_eq!(get(EVE, "events?action=payload_revealed").await.expect(200)["events"][0]["actor"], "grace");

    let send = format!("{plan}/send-repair");
    post(ADA, &send, Value::Null).await.expect(403);
    post(GRACE, &format!("{plan}/approve"), Value::Null).await.expect(200);
    let other = post(ADA, &format!("{id}/repair"), json!({"payload": 8, "reason": "r"})).await.expect(403);
    assert!(other["error"].as_str().unwrap().contains("differs from the approved one"), "{other}");
    post(ADA, &send, json!({"payload": 8})).await.expect(400);
    assert_eq!(post(ADA, &send, Value::Null).await.expect(200)["result"], "repaired");
}

#[tokio::test]
async fn the_command_line_shows_a_repair_and_its_other_groups_and_sends_it() {
    let db = DeadLetterDatabase::create(1, json!({"requireApproval": true, "replayTo": "all"})).await;
    shared_cluster().psql(&db.database, "SELECT queen.pop('q', 'billing')");
    let (ada, bob) = (create_login(&["queen_operator"]), create_login(&["queen_operator"]));
    let listed = db.queen(&ada, &["list", "--json"]).json();
    let new =
        [&["plan", "--id", listed["records"][0]["id"].as_str().unwrap(), "--repair-file", "-"], &REASON_OPTIONS[..]]
            .concat();
    let planned = db.queen_with(&ada, &new, "{\"n\": 12345678901234567890123}");
    assert!(planned.expect(0).contains("even if they have processed them: billing of q\n"), "{planned:?}");
    let plan = planned.out.split_whitespace().nth(1).unwrap();
    let status = db.queen(&bob, &["plan", "--status", plan]);
    assert!(
        status.expect(0).contains("\n+  \"n\": 12345678901234567890123\n") && status.out.contains("billing of q"),
        "{status:?}"
    );
    db.queen(&ada, &["send-repair", plan]).expect(4);
    assert!(db.queen(&bob, &["approve", plan]).expect(0).contains(&format!("next: queen dlq send-repair {plan}")));
    assert!(db.queen(&ada, &["send-repair", plan]).expect(0).starts_with("repaired: "));
}
