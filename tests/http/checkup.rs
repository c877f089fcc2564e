//! The checkup has the findings of the sidecar, and then those of the database.

use crate::dead_letters::{ADA, AUTHENTICATION};
use crate::sidecar_with;
use queen_tests::sidecar::{Method, Value};

const ROUTE: &str = "/api/v1/system/checkup";

fn kinds(checkup: &Value) -> Vec<&str> {
    checkup["findings"].as_array().unwrap().iter().map(|finding| finding["kind"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn findings_of_the_sidecar_come_first_and_the_list_is_bounded() {
    let folder = format!("/tmp/queen-checkup-{}", std::process::id());
    let http = sidecar_with(&[("FILE_BUFFER_DIR", &folder)]).await;
    let second = sidecar_with(&[&AUTHENTICATION[..], &[("FILE_BUFFER_DIR", &folder)]].concat()).await;
    let create = "SELECT queen.configure_json('q' || n, '{}') FROM generate_series(1, 50) n";
    http.sql().await.batch_execute(create).await.unwrap();
    second.sql().await.batch_execute(create).await.unwrap();

    let checkup = http.get(ROUTE).await.expect(200);
    assert_eq!(kinds(&checkup)[..3], ["no_authentication", "temporary_buffer", "queen_mq_defaults"]);
    assert_eq!(checkup["findings"][2]["statement"], "SELECT queen.use_defaults();");
    assert_eq!(kinds(&checkup).len(), 102);
    assert!(checkup["more"].as_u64() > Some(50));

    let checkup = second.send(second.request(Method::GET, ROUTE).bearer_auth(ADA)).await.expect(200);
    assert_eq!(kinds(&checkup)[..2], ["unusable_buffer", "queen_mq_defaults"]);
    drop((http, second));
    std::fs::remove_dir_all(folder).unwrap();
}
