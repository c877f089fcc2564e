//! The key `partition` in the filters of dead letters.

use crate::support::Db;

/// Makes dead letters of the messages 1 to 3 of a key. The second has another error.
async fn fail_three(db: &Db, queue: &str, key: &str) {
    db.run(&format!("SELECT queen.push('{queue}', to_jsonb(n), '{key}') FROM generate_series(1, 3) n")).await;
    for error in ["down", "refused", "down"] {
        let pop = format!("queen.pop('{queue}', 'g', 1, '{key}', subscription_mode => 'all')");
        db.run(&format!("SELECT queen.nack(lease_id, transaction_id, '{error}', 'dlq') FROM {pop}")).await;
    }
}

#[tokio::test]
async fn a_key_among_others_is_listed_as_if_it_were_alone() {
    let db = Db::new().await;
    fail_three(&db, "q", "a").await;
    db.run(r#"SELECT queen.dlq_discard(NULL, 'test', 'n', '{"payload": "$ == 3"}')"#).await;
    db.run("SELECT queen.dlq_note('q', 'g', fingerprint, 'known') FROM queen.dlq_failures_v2()").await;
    let middle = db.rows("SELECT failed_at FROM queen.dlq() WHERE error = 'refused'").await;
    let mut expected = Vec::new();
    for function in ["dlq_list_v2", "dlq_failures_v2", "dlq_export_v2"] {
        let cursor = db.rows(&format!("SELECT page_cursor FROM queen.{function}() LIMIT 1")).await;
        for arguments in [
            "'q', 'g'",
            "'q', 'h'",
            "status => 'all'",
            "status => 'discarded'",
            "status => 'blocking'",
            "failure_class => 'poison'",
            &format!("\"from\" => '{middle}'"),
            &format!("\"to\" => '{middle}'"),
            &format!("after => '{cursor}'"),
        ] {
            let select = format!("SELECT to_jsonb(f) - 'last_hour' FROM queen.{function}");
            expected.push((
                format!("{select}({arguments}, partition => 'a') f"),
                db.rows(&format!("{select}({arguments}) f")).await,
            ));
        }
        assert_eq!(db.sqlstate(&format!("SELECT queen.{function}(status => 'x', partition => 'none')")).await, "22023");
    }
    fail_three(&db, "q", "b").await;
    for (query, rows) in expected {
        assert_eq!(db.rows(&query).await, rows, "{query}");
    }
    assert_eq!(db.rows("SELECT sum(n) FROM queen.dlq_failures_v2(partition => 'a'), unnest(last_hour) n").await, "3");
}

#[tokio::test]
async fn decisions_reach_one_key_and_a_replay_keeps_its_order() {
    let db = Db::new().await;
    for (queue, key) in [("q", "a"), ("q", "b"), ("r", "a")] {
        fail_three(&db, queue, key).await;
    }
    for (filter, count) in
        [(r#"{"partition": "a"}"#, "6"), (r#"{"queue": "q", "partition": "a"}"#, "3"), (r#"{"partition": ""}"#, "0")]
    {
        assert_eq!(db.rows(&format!("SELECT queen.dlq_discard(NULL, 'test', 'n', '{filter}', true)")).await, count);
        assert_eq!(
            db.rows(&format!("SELECT queen.dlq_plan('r', 'c', NULL, '{filter}', dry_run => true) -> 'planned'")).await,
            count
        );
    }
    db.run(r#"SELECT queen.dlq_request_discard(NULL, 'test', 'n', '{"partition": "b"}')"#).await;
    assert_eq!(db.rows("SELECT records FROM queen.discard_requests").await, "3");
    assert_eq!(db.sqlstate(r#"SELECT queen.dlq_move_all('q', 'g', '{"partition": null}')"#).await, "22023");
    db.run(r#"SELECT queen.dlq_move_all('q', 'g', '{"partition": "a"}')"#).await;
    assert_eq!(db.rows("SELECT string_agg(payload_text, '') FROM queen.pop('q', 'g', 10, 'a')").await, "123");
    assert_eq!(db.rows("SELECT queen.dlq_count()").await, "6");
    db.run("SET queen.tenant = '0190aaaa-0000-7000-8000-00000000000f'").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_failures_v2(partition => 'b')").await, "0");
}

#[tokio::test]
async fn a_dead_letter_is_found_although_an_early_release_has_removed_its_partition() {
    let db = Db::new().await;
    fail_three(&db, "q", "a").await;
    db.run("UPDATE queen.dead_letter_record SET partition_id = id, failed_at = '2020-01-01' WHERE at_offset = 0").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_list_v2('q', partition => 'a')").await, "3");
}

#[tokio::test]
async fn closed_dead_letters_are_exported_and_erased_after_their_partition_is_gone() {
    let db = Db::new().await;
    db.configure("q", r#"{"retentionSeconds": 3600, "dedupWindowSeconds": 0}"#).await;
    fail_three(&db, "q", "a").await;
    db.run(r#"SELECT queen.dlq_discard(NULL, 'test', 'n', '{"queue": "q"}')"#).await;
    for _ in 0..3 {
        db.run("SELECT pg_sleep(86400)").await;
        db.run("SELECT queen.maintain()").await;
        db.run("CALL queen.run_maintenance()").await;
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.partition").await, "0");
    for (function, total) in [("list", "count(*)"), ("export", "count(*)"), ("failures", "sum(discarded)")] {
        let query = format!("SELECT {total} FROM queen.dlq_{function}_v2('q', status => 'all', partition => 'a')");
        assert_eq!(db.rows(&query).await, "3", "{function}");
    }
    assert_eq!(db.rows("SELECT queen.erase('q', 'a', 'request') -> 'deadLetters'").await, "3");
}
