//! Functions that return many messages need only the memory of their largest message.

use crate::support::{Backend, cluster, size};

const PAYLOAD_BYTES: usize = 4 << 20;

/// Creates a database with this many large messages in the queue `large`, and as many dead letters in the queue `dead`.
async fn store(messages: usize) -> String {
    let database = cluster().database_with_stopped_clock();
    let backend = Backend::open(&database).await;
    for queue in ["large", "dead"] {
        for _ in 0..messages {
            backend.run(&format!("SELECT queen.push('{queue}', to_jsonb(repeat('x', {PAYLOAD_BYTES})))")).await;
        }
    }
    for _ in 0..messages {
        backend
            .run(
                "SELECT queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq')
                   FROM queen.pop('dead', 'g', subscription_mode => 'all', jsonb_payload => false) m",
            )
            .await;
    }
    database
}

/// Returns the peak memory, in kB, of a new backend that runs this query.
async fn peak_memory(database: &str, sql: &str, rows: usize) -> f64 {
    let backend = Backend::open(database).await;
    let found = backend.number(&format!("SELECT count(*) FROM {sql}"), &[]).await;
    assert_eq!(found, rows as i64, "{sql}");
    let status = std::fs::read_to_string(format!("/proc/{}/status", backend.pid)).expect("the backend's status");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("VmHWM");
    line.trim().trim_end_matches(" kB").parse().expect("kB")
}

#[tokio::test]
async fn lists_of_4_and_40_large_messages_need_the_same_memory() {
    let messages = size(20, 40);
    let (few, many) = (store(4).await, store(messages).await);
    let mut above_limit = Vec::new();
    for sql in [
        "queen.messages('large')",
        "queen.messages('large', jsonb_payload => false)",
        "queen.partitions p CROSS JOIN queen.read(p.partition_id, 0) WHERE p.queue = 'large'",
        "queen.pop('large', 'g', batch => 1000, subscription_mode => 'all')",
        "queen.dlq()",
        "queen.dlq_list_v2()",
    ] {
        // A pop returns at most 64 MiB.
        let rows = if sql.contains("pop") { 16 } else { messages };
        let (few, many) = (peak_memory(&few, sql, 4).await, peak_memory(&many, sql, rows).await);
        let line = format!("memory/{sql}: {:.2} [{many} against {few} kB]", many / few);
        println!("{line}");
        if many / few > 1.3 {
            above_limit.push(line);
        }
    }
    assert!(above_limit.is_empty(), "above the limit of 1.3:\n{}", above_limit.join("\n"));
}

/// A redacted dead letter is small, but its replay has the size of the original.
#[tokio::test]
async fn moving_8_and_80_large_dead_letters_needs_the_same_memory() {
    for mode in ["keep", "redact"] {
        let mut peaks = Vec::new();
        for count in [8, 80] {
            let database = cluster().database_with_stopped_clock();
            let backend = Backend::open(&database).await;
            backend.run(&format!(r#"SELECT queen.configure('q', '{{"deadLetterPayload": "{mode}"}}')"#)).await;
            for _ in 0..count {
                backend.run("SELECT queen.push('q', to_jsonb(repeat('x', 1 << 20)))").await;
                let pop = "queen.pop('q', 'g', subscription_mode => 'all', jsonb_payload => false)";
                backend
                    .run(&format!("SELECT queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq') FROM {pop} m"))
                    .await;
            }
            peaks.push(
                peak_memory(&database, "generate_series(1, (queen.dlq_move_all('q') -> 'moved')::int)", count).await,
            );
        }
        println!("memory/dlq_move_all/{mode}: {peaks:?} kB");
        assert!(peaks[1] / peaks[0] < 1.3, "{mode}: {peaks:?} kB");
    }
}

#[tokio::test]
async fn needed_keys_keeps_no_memory_for_each_segment() {
    let database = cluster().database_with_stopped_clock();
    let backend = Backend::open(&database).await;
    backend.run("SELECT queen.push('q', '1')").await;
    let few = peak_memory(&database, "queen.needed_keys()", 0).await;
    backend.run("INSERT INTO queen.segment SELECT pid, n, frames, created_at, data FROM queen.segment, generate_series(1, 50000) n").await;
    backend.run("ANALYZE queen.segment, queen.partition, queen.queue").await;
    let many = peak_memory(&database, "queen.needed_keys()", 0).await;
    // The peak includes the shared buffers that the backend has read.
    let stored = backend.number("SELECT pg_total_relation_size('queen.segment') / 1024", &[]).await as f64;
    println!("memory/needed_keys: {many} against {few} kB, with {stored} kB of segments");
    assert!(many - few < stored + 8000.0, "{many} against {few} kB, with {stored} kB of segments");
}

#[tokio::test]
async fn a_pop_that_checks_deadlines_keeps_only_a_few_megabytes_decompressed() {
    let database = cluster().database_with_stopped_clock();
    let backend = Backend::open(&database).await;
    let many_small = "queen.push_many('small', array_fill('1'::jsonb, ARRAY[900]), n::text)";
    let large = "queen.push('large', to_jsonb(repeat('x', 100000)))";
    backend.run(&format!("SELECT {large} FROM generate_series(1, 450)")).await;
    backend.run(&format!("SELECT count(*) FROM generate_series(1, 450) n, {many_small}")).await;
    for pop in [r#"queen.pop_events('small', 'g', '{"handlers": [{"types": ["*"]}]}',"#, "queen.pop('large', batch =>"]
    {
        let few = peak_memory(&database, &format!("{pop} 50)"), 50).await;
        let many = peak_memory(&database, &format!("{pop} 400)"), 400).await;
        assert!(many - few < 20_000.0, "{pop}: {many} against {few} kB");
    }
}
