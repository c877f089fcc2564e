//! Exports and planned repairs through a router.

use crate::{DATABASE, Setup, queue_of};
use queen_tests::sidecar::{Sidecar, Value, json};
use std::collections::BTreeSet;

#[tokio::test(flavor = "multi_thread")]
async fn an_export_has_each_dead_letter_of_each_shard_once_or_fails() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let http = Sidecar::start(setup.router, DATABASE);
    let queues = [queue_of(&router, 0, "q").await, queue_of(&router, 1, "q").await];
    // Pages of the first shard end after two dead letters, while the second one has room for all.
    for _ in 0..3 {
        for (queue, bytes) in queues.iter().zip([1 << 20, 1]) {
            http.push(queue, &[json!("x".repeat(bytes))]).await;
            http.ack(&http.pop(queue, "consumerGroup=g&subscriptionMode=all").await[0], "dlq").await;
        }
    }
    let export = http.get("/api/v1/dlq/export").await.text;
    let records: Vec<Value> = export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let ids: BTreeSet<_> = records.iter().map(|record| record["id"].as_str()).collect();
    assert_eq!((records.len(), ids.len()), (6, 6));

    let id = router.one(&format!("SELECT id FROM queen.dlq('{}', max_rows => 1)", queues[1])).await;
    let plan = router.one(&format!("SELECT queen.dlq_plan('r', 'c', '{{{id}}}', repair => '7') ->> 'planId'")).await;
    assert_eq!(router.one(&format!("SELECT repaired FROM queen.dlq_plan_repair('{plan}')")).await, "7");
    assert_eq!(router.one(&format!("SELECT queen.dlq_send_repair('{plan}') ->> 'result'")).await, "repaired");

    tokio::task::block_in_place(|| setup.shards[1].stop_fast());
    assert_eq!(http.get("/api/v1/dlq/export").await.status, 500);
    assert!(router.try_rows("SELECT count(*) FROM queen.dlq_export()").await.is_err());
    assert_eq!(router.one(&format!("SELECT count(*) FROM queen.dlq_export('{}')", queues[0])).await, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn problems_are_ranked_across_shards_and_a_request_to_discard_finds_its_shard() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let mut queue = String::new();
    for (shard, name, count) in [(0, "a", 1), (0, "b", 3), (1, "c", 2)] {
        queue = queue_of(&router, shard, name).await;
        for _ in 0..count {
            router.run(&format!("SELECT queen.push('{queue}', '1')")).await;
            let pop = format!("queen.pop('{queue}', 'g', subscription_mode => 'all')");
            router.run(&format!("SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM {pop}")).await;
        }
    }
    assert_eq!(router.one("SELECT array_agg(count) FROM queen.problems()").await, "{3,2,1}");
    let ask =
        format!(r#"SELECT queen.dlq_request_discard(NULL, 'test', 'n', '{{"queue": "{queue}"}}') ->> 'requestId'"#);
    let approve = format!("SELECT queen.dlq_approve_discard('{}')", router.one(&ask).await);
    assert!(format!("{:?}", router.try_rows(&approve).await).contains("QN026"));
    router.run("SET queen.actor = 'bob'").await;
    assert_eq!(router.one(&approve).await, "2");
    assert!(format!("{:?}", router.try_rows(&approve).await).contains("QN020"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_takes_a_key_as_a_number() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let queue = queue_of(&router, 1, "q").await;
    for key in [42, 43] {
        router.run(&format!("SELECT queen.push('{queue}', '1', '{key}')")).await;
        router
            .run(&format!("SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop('{queue}')"))
            .await;
    }
    for key in [42, 43] {
        let filter = json!({"queue": queue, "partition": key});
        assert_eq!(router.one(&format!("SELECT queen.fail_jobs('{filter}') ->> 'changed'")).await, "1");
    }
    let filter = json!({"queue": queue, "partition": 42});
    assert_eq!(router.one(&format!("SELECT queen.dlq_discard(NULL, 'test', 'why', '{filter}')")).await, "1");
}
