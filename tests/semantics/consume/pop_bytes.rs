//! `max_bytes` limits the size of a JSON response. Later pops return the remaining messages in order.

use crate::support::Db;
use serde_json::Value;

/// Pushes one message per length, whose payload is a string of that length, in one segment.
async fn push(db: &Db, partition: &str, lengths: &[usize]) {
    let items: Vec<Value> = lengths
        .iter()
        .map(|&n| serde_json::json!({"queue": "q", "partition": partition, "payload": "x".repeat(n)}))
        .collect();
    db.run(&format!("SELECT queen.push_batch('{}')", Value::Array(items))).await;
}

/// Pops until no message is left. Returns the payload lengths of each pop.
async fn pop_all(db: &Db, call: &str) -> Vec<Vec<usize>> {
    let mut pops = Vec::new();
    loop {
        let response: Value = serde_json::from_str(&db.rows(&format!("SELECT queen.{call}")).await).expect("JSON");
        let list = |value: &Value, key: &str| value[key].as_array().cloned().unwrap_or_default();
        let segments = list(&response, "batches").into_iter().flat_map(|batch| list(&batch, "segments"));
        let messages = segments.flat_map(|segment| list(&segment, "messages"));
        let lengths: Vec<usize> = messages.map(|m| m["data"].as_str().map_or(0, str::len)).collect();
        if lengths.is_empty() {
            return pops;
        }
        pops.push(lengths);
        assert!(pops.len() < 1000, "the pops do not end");
    }
}

/// Returns how many bytes a payload of this length counts: 2 quotes and 64 bytes are added.
fn counted_bytes(length: usize) -> usize {
    length + 2 + 64
}

const OTHER_ARGUMENTS: &str = "auto_ack => true, subscription_mode => 'all'";

#[queen_tests::on_both_engines]
async fn a_pop_ends_before_the_message_that_does_not_fit() {
    let db = Db::new().await;
    push(&db, "p", &[100, 100, 100, 900, 10, 10]).await;
    let three = counted_bytes(100) * 3;
    for (limit, expected) in [
        (three, &[&[100, 100, 100][..], &[900], &[10, 10]][..]),
        (three - 1, &[&[100, 100], &[100], &[900], &[10, 10]]),
        (1, &[&[100], &[100], &[100], &[900], &[10], &[10]]),
        (1 << 30, &[&[100, 100, 100, 900, 10, 10]]),
    ] {
        for partition in ["NULL", "'p'"] {
            let group = format!("g{limit}{}", partition.len());
            let call = format!(
                "pop_json('q', '{group}', 100, partition => {partition}, {OTHER_ARGUMENTS}, max_bytes => {limit})"
            );
            assert_eq!(pop_all(&db, &call).await, expected, "{call}");
        }
    }
    assert_eq!(db.sqlstate("SELECT queen.pop_json('q', 'g', max_bytes => 0)").await, "22023");
}

#[queen_tests::on_both_engines]
async fn the_limit_applies_to_all_partitions_together() {
    let db = Db::new().await;
    for (partition, lengths) in [("a", &[100, 100][..]), ("b", &[500]), ("c", &[100])] {
        push(&db, partition, lengths).await;
    }
    let call = |group: &str, limit: usize| {
        format!("pop_json('q', '{group}', 100, max_partitions => 0, {OTHER_ARGUMENTS}, max_bytes => {limit})")
    };
    // The second partition's message does not fit after those of the first, and ends the pop.
    let pops = pop_all(&db, &call("g", counted_bytes(100) * 3)).await;
    assert_eq!(pops, [vec![100, 100], vec![500], vec![100]]);
    // For a whole segment, some more bytes are counted.
    let pops = pop_all(&db, &call("h", counted_bytes(100) * 3 + counted_bytes(500) + 4 * 40)).await;
    assert_eq!(pops, [[100, 100, 500, 100]]);
    db.configure("q", r#"{"namespace": "n"}"#).await;
    let matching = format!(
        "pop_matching_json('n', consumer_group => 'm', batch => 100, max_partitions => 0, {OTHER_ARGUMENTS}, max_bytes => {}) ",
        counted_bytes(100) * 2
    );
    assert_eq!(pop_all(&db, &matching).await, [vec![100, 100], vec![500], vec![100]]);
}

#[queen_tests::on_both_engines]
async fn the_limit_applies_to_conflating_groups() {
    let db = Db::new().await;
    for partition in ["a", "b", "c"] {
        push(&db, partition, &[10, 400]).await;
    }
    let call = "pop_json('q', 'g', 100, max_partitions => 0, conflation => true, subscription_mode => 'all', max_bytes => 900)";
    assert_eq!(pop_all(&db, call).await, [vec![400, 400], vec![400]]);
}

/// Only a batch of one message may exceed the limit.
#[queen_tests::on_both_engines]
async fn with_any_limit_each_message_is_delivered_once_and_in_order() {
    let db = Db::new().await;
    let mut state = 7u64;
    let mut random = |n: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % n
    };
    let mut all = Vec::new();
    for _ in 0..12 {
        let lengths: Vec<usize> = (0..=random(20)).map(|_| random(700) as usize).collect();
        push(&db, "p", &lengths).await;
        all.extend(lengths);
    }
    for round in 0..20 {
        let (limit, batch) = (random(4000) as usize + 1, random(30) + 1);
        let call = format!("pop_json('q', 'g{round}', {batch}, {OTHER_ARGUMENTS}, max_bytes => {limit})");
        let pops = pop_all(&db, &call).await;
        for pop in &pops {
            let bytes: usize = pop.iter().map(|&n| counted_bytes(n)).sum();
            assert!(pop.len() == 1 || bytes <= limit, "{limit}: {pop:?}");
            assert!(pop.len() as u64 <= batch);
        }
        assert_eq!(pops.concat(), all, "limit {limit}, batch {batch}");
    }
}
