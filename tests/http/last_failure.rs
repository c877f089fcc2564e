//! Routes and commands show the last reported failure of a message that was delivered too often.

use crate::cli::{DeadLetterDatabase, create_login};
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
