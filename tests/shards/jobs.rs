//! The lists of jobs and workers through a router.

use crate::{DATABASE, Setup, queue_of};
use queen_tests::sidecar::{Sidecar, json};

#[tokio::test(flavor = "multi_thread")]
async fn jobs_and_workers_of_all_shards_are_in_one_list() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let [a, b] = [queue_of(&router, 0, "q").await, queue_of(&router, 1, "q").await];
    for (day, queue) in [(1, &b), (2, &a), (3, &b)] {
        router
            .run(&format!("SELECT queen.push('{queue}', '1', delay => '{day} days', timer_key => 'day {day}')"))
            .await;
    }
    router.run(&format!("SELECT queen.push('{b}', '1')")).await;
    let lease = router.one(&format!("SELECT lease_id FROM queen.pop('{b}', 'g', subscription_mode => 'all')")).await;
    router
        .run(&format!(r#"SELECT queen.report_worker('w', 'g', ARRAY['{a}', '{b}'], '{{"leases": ["{lease}"]}}')"#))
        .await;
    router.run("SELECT queen.report_worker('idle', 'g', '{}')").await;

    let http = Sidecar::start(setup.router, DATABASE);
    let get = async |path: &str| http.get(&format!("/api/v1/{path}")).await.expect(200);
    assert_eq!(get("workers").await["workers"].as_array().map(Vec::len), Some(2));
    assert_eq!(get("jobs?state=running").await["jobs"][0]["worker"], "w");
    assert_eq!(get("jobs/counts").await["scheduled"], 3);
    assert!(get("status/now").await["groups"][0]["workers"].is_number());
    let first = get("jobs?state=scheduled&limit=2").await;
    let rest = get(&format!("jobs?state=scheduled&after={}", first["next"].as_str().unwrap())).await;
    let keys = [&first["jobs"][0], &first["jobs"][1], &rest["jobs"][0]].map(|job| job["timerKey"].clone());
    assert_eq!(keys, ["day 1", "day 2", "day 3"]);
    let found = get("jobs/find?text=day%203").await;
    let job = format!("jobs/{b}/{}", found["scheduled"][0]["messageId"].as_str().unwrap());
    assert_eq!(get(&job).await["payloadText"], "1");
    assert_eq!(http.post(&format!("/api/v1/{job}/run"), &json!({})).await.expect(200)["result"], "due");
}
