//! A client is warned when the key `transaction_id` makes a duplicate, because the key can be a field of its own.

use crate::unknown_input::header;
use crate::{shared_sidecar, sidecar, unique_queue};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Sidecar, Value, json};

const WARNING: &str = "the key transaction_id counts as transactionId";

async fn is_warned(http: &Sidecar, route: &str, body: &Value) -> bool {
    let answer = http.post(&format!("/api/v1/{route}"), body).await;
    assert!(matches!(answer.status, 200 | 201), "{answer:?}");
    header(&answer, "x-queen-warning").starts_with(WARNING)
}

#[tokio::test]
async fn only_a_duplicate_by_the_snake_case_key_is_warned_of() {
    let http = shared_sidecar();
    type Body = fn(Vec<Value>) -> Value;
    let requests: [(&str, Body); 3] = [
        ("push", |items| json!({"items": items})),
        ("transaction", |items| json!(items)),
        ("transaction", |items| json!({"operations": [{"type": "push", "items": items}]})),
    ];
    for (route, body) in requests {
        let queue = unique_queue();
        let snake = |id: u32| json!({"type": "push", "queue": queue, "payload": 1, "transaction_id": id});
        let both = json!({"type": "push", "queue": queue, "payload": 1, "transaction_id": "a", "transactionId": "a"});
        for (items, expected) in [
            (vec![snake(1), snake(2)], false),
            (vec![snake(3), snake(3)], true),
            (vec![snake(1)], true),
            (vec![snake(4), both.clone(), both.clone()], false),
            (vec![snake(5), both.clone()], false),
        ] {
            let body = body(items);
            assert_eq!(is_warned(http, route, &body).await, expected, "{route} {body}");
        }
    }
}

#[tokio::test]
async fn a_buffered_push_warns_of_a_duplicate_within_it() {
    let http = sidecar().await;
    http.post("/api/v1/system/maintenance", &json!({"enabled": true})).await.expect(200);
    let item = json!({"queue": "q", "payload": 1, "transaction_id": 4711});
    assert!(is_warned(&http, "push", &json!({"items": [item, item]})).await);
}

#[tokio::test]
async fn sql_warns_of_a_duplicate_by_the_snake_case_key() {
    let database = shared_cluster().fresh_database().await;
    for function in ["push_batch", "transaction"] {
        let items = json!([{"type": "push", "queue": function, "payload": 1, "transaction_id": 4711}]);
        for is_duplicate in [false, true] {
            let output = shared_cluster().try_psql(&database, &format!("SELECT queen.{function}('{items}')"));
            assert!(output.status.success(), "{output:?}");
            assert_eq!(String::from_utf8_lossy(&output.stderr).contains(WARNING), is_duplicate, "{output:?}");
        }
    }
}
