//! Routes and commands show the last reported failure of a message that was delivered too often, or whose replay has expired.

use crate::cli::{DeadLetterDatabase, REASON_OPTIONS, create_login};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Sidecar, json};

#[tokio::test]
async fn the_record_the_list_the_export_and_the_command_have_it() {
    let db = DeadLetterDatabase::create(0, json!({"maxDeliveries": 1, "retryLimit": 0})).await;
    let http = Sidecar::start(shared_cluster(), &db.database);
    http.push("q", &[json!(1)]).await;
    let message = &http.pop("q", "").await[0];
    let mut failure =
        json!({"status": "failed", "delay": 0, "error": "smtp down", "job": "mail", "traceback": "in send"});
    for field in ["transactionId", "partitionId", "leaseId"] {
        failure[field] = message[field].clone();
    }
    http.post("/api/v1/ack", &failure).await.expect(200);
    assert!(http.pop("q", "").await.is_empty());

    let listed = &http.get("/api/v1/dlq/list").await.expect(200)["records"][0];
    let id = listed["id"].as_str().unwrap();
    let one = http.get(&format!("/api/v1/dlq/{id}")).await.expect(200);
    let heading = "Last reported failure of mail: smtp down";
    for record in [listed, &one["record"], &http.get("/api/v1/dlq/export").await.json()] {
        assert_eq!(record["reason"], "max_deliveries");
        assert_eq!(record["traceback"], format!("{heading}\n\nin send"));
    }
    let shown = db.queen(&create_login(&["queen_viewer"]), &["show", id]);
    assert!(shown.expect(0).contains(heading) && shown.out.contains("in send"), "{}", shown.out);
}

#[tokio::test]
async fn each_route_and_command_warns_of_a_replay_after_its_deadline_and_the_error_stays() {
    const WARNING: &str = "will not get 1 replayed message(s), because their deadline has passed";
    let db = DeadLetterDatabase { database: shared_cluster().fresh_database().await };
    let setup = r#"SELECT queen.configure('q', '{"deadlines": false}');
        SELECT queen.push('q', '1', headers => '{"x-deadline": "2020-01-01T00:00:00Z"}');
        SELECT queen.nack(lease_id, transaction_id, 'card declined', 'dlq') FROM queen.pop('q');
        SELECT queen.configure('q', '{"deadlines": true}')"#;
    for statement in setup.lines() {
        shared_cluster().psql(&db.database, statement);
    }
    let (http, login) = (Sidecar::start(shared_cluster(), &db.database), create_login(&["queen_operator"]));
    let pending = async || {
        assert!(http.pop("q", "").await.is_empty());
        http.get("/api/v1/dlq/list?status=pending").await.expect(200)["records"][0].clone()
    };
    let plan = json!({"reason": "r", "remediation": "c", "filter": {"queue": "q"}, "dryRun": true});
    assert!(http.post("/api/v1/dlq/plans", &plan).await.expect(200)["warnings"].to_string().contains(WARNING));
    for (action, body) in [("replay", json!({})), ("repair", json!({"payload": 2, "reason": "r"}))] {
        let path = format!("/api/v1/dlq/{}/{action}", pending().await["id"].as_str().unwrap());
        let answer = http.post(&path, &body).await.expect(200);
        assert!(answer["warnings"].to_string().contains(WARNING), "{answer}");
    }
    pending().await;

    let mut command = db.start(&login, &[&["dlq", "replay", "--queue", "q"], &REASON_OPTIONS[..]].concat());
    while command.try_wait().unwrap().is_none() {
        pending().await;
    }
    let ended = crate::cli::CommandResult::from(command.wait_with_output().unwrap());
    ended.expect(1);
    assert!(ended.err.contains(WARNING) && ended.err.contains("1 message(s) of the canary have expired"), "{ended:?}");
    let last = pending().await;
    assert_eq!(
        (&last["reason"], &last["traceback"]),
        (&json!("expired"), &json!("Last reported failure: card declined"))
    );
}
