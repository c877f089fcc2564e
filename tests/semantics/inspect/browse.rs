//! Reading without consuming: messages, message, read, decode_segment, verify and the views.

use crate::support::Db;
use queen_core::segment::{EncodeOptions, NewFrame, encode};
use queen_tests::by_engine;

#[tokio::test]
async fn messages_lists_the_newest_first_over_all_partitions() {
    let db = Db::new().await;
    for (queue, partition, id) in [("q", "p1", "a"), ("q", "p2", "b"), ("r", "p1", "c"), ("q", "p1", "d")] {
        db.push_to(queue, partition, id).await;
    }
    db.push_to("q", "p1", "e f").await;
    let list = |arguments: &str| format!("SELECT string_agg(transaction_id, ' ') FROM queen.messages({arguments})");
    for (arguments, wanted) in [
        ("", "f e d c b a"),
        ("'q'", "f e d b a"),
        ("'q', 'p1'", "f e d a"),
        ("partition => 'p2'", "b"),
        ("'nowhere'", "~"),
        ("max_rows => 2", "f e"),
        ("max_rows => 2, skip => 1", "e d"),
        ("skip => 6", "~"),
        ("max_rows => 0", "~"),
        ("NULL, NULL, NULL, NULL, NULL, NULL, NULL", "f e d c b a"),
    ] {
        assert_eq!(db.rows(&list(arguments)).await, wanted, "{arguments}");
    }
    for bad in ["max_rows => -1", "skip => -1", "status => 'done'", "status => ''"] {
        assert_eq!(db.sqlstate(&list(bad)).await, "22023", "{bad}");
    }
}

#[tokio::test]
async fn only_the_default_limit_of_messages_sends_a_notice_if_there_are_more() {
    let db = Db::new().await;
    let ids = |n: i32| (0..n).map(|n| format!("m{n}")).collect::<Vec<_>>().join(" ");
    db.push("exact", &ids(200)).await;
    db.push("more", &ids(201)).await;
    let notices = |arguments: &str| db.notices(&format!("SELECT count(*) FROM queen.messages({arguments})"));
    assert!(notices("'more'").contains("max_rows => NULL"), "{}", notices("'more'"));
    for quiet in ["'exact'", "'more', max_rows => 10", "'more', max_rows => NULL"] {
        assert_eq!(notices(quiet), "", "{quiet}");
    }
    let count = async |arguments: &str| db.rows(&format!("SELECT count(*) FROM queen.messages({arguments})")).await;
    assert_eq!(count("'more'").await, "200");
    assert_eq!(count("'more', max_rows => NULL").await, "201");
}

#[queen_tests::on_both_engines]
async fn skip_and_max_rows_count_only_messages_with_the_wanted_status() {
    let db = Db::new().await;
    db.push("q", "a b c d").await;
    db.push("q", "e f g h").await;
    for id in ["b", "f", "g"] {
        let batch = db.pop("'q', 'g', 8, subscription_mode => 'all'").await;
        db.ack_through(&batch, id, "dlq").await;
        db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
    }
    db.pop("'q', 'g', 8, auto_ack => true").await;
    for (arguments, wanted) in [
        ("'completed'", "h e d c a"),
        ("'completed', skip => 1", "e d c a"),
        ("'completed', skip => 2, max_rows => 2", "d c"),
        ("'completed', skip => 5", "~"),
        ("'dead_letter'", "g f b"),
        ("'dead_letter', skip => 1, max_rows => 1", "f"),
        ("'pending'", "~"),
        ("NULL, skip => 2, max_rows => 3", "f e d"),
    ] {
        let sql = format!("SELECT string_agg(transaction_id, ' ') FROM queen.messages('q', status => {arguments})");
        assert_eq!(db.rows(&sql).await, wanted, "{arguments}");
    }
}

/// Regression: messages stored exactly at the end of the range were listed.
#[tokio::test]
async fn from_is_inclusive_and_to_is_exclusive() {
    let db = Db::new().await;
    for id in ["a", "b", "c"] {
        db.push("q", id).await;
    }
    db.run("UPDATE queen.segment SET created_at = '2026-01-01'::timestamptz + make_interval(days => base::int)").await;
    for (from, to, wanted) in [
        ("2026-01-01", "2026-01-03", "b a"),
        ("2026-01-02", "infinity", "c b"),
        ("2026-01-01 00:00:00.000001", "2026-01-03 00:00:00.000001", "c b"),
        ("-infinity", "2026-01-01", "~"),
        ("2026-01-02", "2026-01-02", "~"),
        ("2026-01-03", "2026-01-01", "~"),
        ("-infinity", "-infinity", "~"),
    ] {
        let sql = format!(
            "SELECT string_agg(transaction_id, ' ') FROM queen.messages('q', \"from\" => '{from}', \"to\" => '{to}')"
        );
        assert_eq!(db.rows(&sql).await, wanted, "{from} {to}");
    }
}

#[queen_tests::on_both_engines]
async fn the_status_of_a_message_depends_on_all_named_groups() {
    let db = Db::new().await;
    db.push("q", "a b c d").await;
    let statuses =
        "SELECT string_agg(transaction_id || ' ' || status, ', ' ORDER BY \"offset\") FROM queen.messages('q')";
    assert_eq!(db.rows(statuses).await, "a pending, b pending, c pending, d pending");
    let batch = db.pop("'q', batch => 3").await;
    db.ack(&batch, "a", "completed").await;
    assert_eq!(
        db.rows(statuses).await,
        "a completed, b processing, c processing, d pending",
        "queue mode counts if there is no named group"
    );
    let named = db.pop("'q', 'g', batch => 2, subscription_mode => 'all'").await;
    assert_eq!(
        db.rows(statuses).await,
        "a processing, b processing, c processing, d pending",
        "queue mode does not count if there is a named group"
    );
    db.ack_through(&named, "b", "dlq").await;
    assert_eq!(db.rows(statuses).await, "a completed, b dead_letter, c processing, d pending");
    let other = db.pop("'q', 'h', subscription_mode => 'all'").await;
    db.ack(&other, "a", "completed").await;
    db.expire_leases().await;
    assert_eq!(db.rows(statuses).await, "a completed, b dead_letter, c pending, d pending");
    for (status, wanted) in [("completed", "a"), ("dead_letter", "b"), ("pending", "d c"), ("processing", "~")] {
        let sql = format!("SELECT string_agg(transaction_id, ' ') FROM queen.messages('q', status => '{status}')");
        assert_eq!(db.rows(&sql).await, wanted);
    }
    let id = db.partition_id("q", "Default").await;
    assert_eq!(db.rows(&format!("SELECT status FROM queen.message('{id}', 'b')")).await, "dead_letter");
    assert_eq!(db.rows(&format!("SELECT status FROM queen.read('{id}', 0, 2)")).await, "completed\ndead_letter");
}

#[tokio::test]
async fn message_returns_the_newest_with_this_transaction_id_or_null() {
    let db = Db::new().await;
    db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
    db.push("q", "a").await;
    db.push("q", "b").await;
    db.push("q", "a").await;
    let id = db.partition_id("q", "Default").await;
    assert_eq!(
        db.rows(&format!("SELECT \"offset\", transaction_id, queue FROM queen.message('{id}', 'a')")).await,
        "2|a|q"
    );
    assert_eq!(db.rows(&format!("SELECT queen.message('{id}', 'nowhere') IS NULL")).await, "t");
    assert_eq!(db.rows("SELECT queen.message('0190aaaa-0000-7000-8000-00000000000f', 'a') IS NULL").await, "t");
}

#[queen_tests::on_both_engines]
async fn read_starts_at_an_offset_and_changes_no_cursor() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    db.push("q", "c d").await;
    let id = db.partition_id("q", "Default").await;
    for (from, rows, wanted) in [
        ("0", "100", "a b c d"),
        ("1", "2", "b c"),
        ("3", "9", "d"),
        ("4", "9", "~"),
        ("9223372036854775807", "9", "~"),
        ("0", "0", "~"),
    ] {
        let sql = format!("SELECT string_agg(transaction_id, ' ') FROM queen.read('{id}', {from}, {rows})");
        assert_eq!(db.rows(&sql).await, wanted, "{from} {rows}");
    }
    for bad in ["-1, 1", "0, -1"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.read('{id}', {bad})")).await, "22023");
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.cursor").await, "0");
    assert_eq!(db.pop("'q', batch => 9").await.ids, "a b c d");
}

#[queen_tests::on_both_engines]
async fn reading_works_in_a_read_only_transaction() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q'").await;
    db.ack(&batch, "a", "dlq").await;
    db.run("BEGIN READ ONLY").await;
    let counts = db
        .rows(&format!(
            "SELECT (SELECT count(*) FROM queen.messages()), (SELECT count(*) FROM queen.read('{0}', 0)), (SELECT count(*) FROM queen.dlq()),
                    (SELECT count(*) FROM queen.verify()), (SELECT count(*) FROM queen.queues), (SELECT \"offset\" FROM queen.message('{0}', 'b'))",
            batch.partition_id
        ))
        .await;
    assert_eq!(counts, "2|2|1|0|1|1");
    db.run("COMMIT").await;
}

#[tokio::test]
async fn decode_segment_shows_the_frames_of_a_stored_segment() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":{"a" : 1},"transactionId":"x","headers":{"h":1}},{"queue":"q","payload":null}]')"#).await;
    let frames = db
        .rows("SELECT f.frame_index, f.transaction_id = f.message_id::text, f.payload_text, f.headers, f.is_encrypted FROM queen.segment s, queen.decode_segment(s.data) f")
        .await;
    assert_eq!(frames, "0|f|{\"a\" : 1}|{\"h\": 1}|f\n1|t|null|~|f");
    let times = db
        .rows("SELECT bool_and(abs(extract(epoch FROM f.created_at - s.created_at)) < 60) FROM queen.segment s, queen.decode_segment(s.data) f")
        .await;
    assert_eq!(times, "t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.decode_segment(NULL)").await, "0");
}

/// The segment has less than 1 MB, but 200 MB uncompressed.
#[tokio::test]
async fn decode_segment_refuses_data_that_is_too_long_uncompressed() {
    let db = Db::new().await;
    let payload = format!("\"{}\"", "x".repeat(200_000_000));
    let frame = NewFrame {
        id: queen_core::types::MessageId::new(1),
        transaction_id: None,
        payload: payload.as_bytes(),
        headers: None,
        trace_id: None,
        producer: None,
        encrypted: false,
        by_broker: false,
    };
    let segment = encode(&[frame], &EncodeOptions::default()).expect("a segment");
    assert!(segment.len() < 1_000_000, "{}", segment.len());
    let hex: String = segment.iter().map(|byte| format!("{byte:02x}")).collect();
    let (state, message) = db.error(&format!("SELECT queen.decode_segment('\\x{hex}')")).await;
    assert_eq!(state, "22023");
    assert!(message.ends_with(" bytes uncompressed, at most 100663296 are decoded"), "{message}");
}

#[queen_tests::on_both_engines]
async fn every_function_reports_a_damaged_segment_and_seek_skips_it() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    db.push("q", "c").await;
    db.push("q", "d").await;
    db.run("UPDATE queen.segment SET data = set_byte(data, length(data) - 1, get_byte(data, length(data) - 1) # 1) WHERE base = 2").await;
    let id = db.partition_id("q", "Default").await;
    assert_eq!(db.rows("SELECT partition_id, base_offset FROM queen.verify()").await, format!("{id}|2"));
    assert_eq!(db.rows("SELECT count(*) FROM queen.verify('q')").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.verify('other')").await, "0");
    for sql in [
        "SELECT * FROM queen.messages('q')".to_owned(),
        format!("SELECT * FROM queen.read('{id}', 0)"),
        "SELECT queen.decode_segment(data) FROM queen.segment WHERE base = 2".to_owned(),
    ] {
        let (state, message) = db.error(&sql).await;
        assert_eq!(state, "QN011", "{sql}");
        assert!(sql.contains("decode") || message.contains("offset 2"), "{message}");
    }
    // Messages before the damaged segment are delivered, and a seek moves the group past it.
    let batch = db.pop("'q', batch => 9").await;
    assert_eq!(db.ack_through(&batch, "b", "completed").await, "ok released");
    let (state, message) = db.error("SELECT * FROM queen.pop('q', partition => 'Default')").await;
    assert_eq!(state, "QN011");
    assert!(message.contains("offset 2"), "{message}");
    db.run("SELECT queen.seek('q', '__QUEUE_MODE__', to_timestamp => (SELECT created_at FROM queen.segment WHERE base = 3), allow_skip => true)").await;
    assert_eq!(db.pop("'q', batch => 9").await.ids, "d");
}

#[tokio::test]
async fn decode_segment_detects_every_changed_byte_and_every_truncation() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push_batch('[{"queue":"q","payload":{"a":"some text to be damaged"},"transactionId":"x"},{"queue":"q","payload":[1,2,3]}]')"#).await;
    let undetected = db
        .rows(
            "CREATE FUNCTION pg_temp.decodes(d bytea) RETURNS boolean LANGUAGE plpgsql AS $$
             BEGIN PERFORM queen.decode_segment(d); RETURN true; EXCEPTION WHEN OTHERS THEN
               IF SQLSTATE NOT IN ('QN011', 'QN012') THEN RAISE; END IF; RETURN false; END $$;
             SELECT count(*) FROM queen.segment s, generate_series(0, length(s.data) - 1) n
              WHERE pg_temp.decodes(set_byte(s.data, n, get_byte(s.data, n) # 64));",
        )
        .await;
    assert_eq!(undetected, "0");
    // Truncated segments.
    let undetected = db
        .rows("SELECT count(*) FROM queen.segment s, generate_series(0, length(s.data) - 1) n WHERE pg_temp.decodes(substr(s.data, 1, n))")
        .await;
    assert_eq!(undetected, "0");
}

#[queen_tests::on_ordered_engine]
async fn verify_finds_missing_offsets_wrong_times_and_wrong_cursors() {
    let db = Db::new().await;
    for id in ["a", "b", "c"] {
        db.push("q", id).await;
    }
    db.pop("'q', batch => 3, auto_ack => true").await;
    let problems = async |change: &str| {
        let text =
            db.rows(&format!("BEGIN; {change}; SELECT base_offset, problem FROM queen.verify(); ROLLBACK")).await;
        assert!(!text.is_empty(), "{change}");
        text
    };
    assert_eq!(problems("DELETE FROM queen.segment WHERE base = 1").await, "2|offsets 1 to 1 are missing");
    assert_eq!(problems("DELETE FROM queen.segment WHERE base = 0").await, "1|offsets 0 to 0 are missing");
    assert!(
        problems("UPDATE queen.segment SET created_at = '2020-01-01' WHERE base = 1")
            .await
            .contains("time is not after")
    );
    assert!(problems("UPDATE queen.cursor SET committed = 7").await.contains("past the end 2"));
    assert!(
        problems("UPDATE queen.cursor SET lease_id = gen_random_uuid(), batch_end = 9, expires_at = now()")
            .await
            .contains("lease reaches outside")
    );
    assert!(problems("UPDATE queen.segment SET frames = 2 WHERE base = 2").await.contains("wrong message count"));
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn the_views_count_messages_exactly() {
    let db = Db::new().await;
    db.push_to("q", "p1", "a b c").await;
    db.push_to("q", "p2", "d").await;
    db.configure("empty", "{}").await;
    let queues = "SELECT queue, partitions, messages, pending, processing, dead_letters FROM queen.queues ORDER BY 1";
    assert_eq!(db.rows(queues).await, "empty|0|0|0|0|0\nq|2|4|4|0|0");
    let fast = db.pop("'q', 'fast', batch => 9, max_partitions => 0, subscription_mode => 'all'").await;
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", fast.lease)).await, "4");
    let slow = db.pop("'q', 'slow', batch => 2, partition => 'p1', subscription_mode => 'all'").await;
    assert_eq!(
        db.rows(queues).await,
        "empty|0|0|0|0|0\nq|2|4|1|2|0",
        "each partition counts for the group that is furthest behind; slow reads only p1"
    );
    db.ack(&slow, "a", "dlq").await;
    if by_engine(false, true) {
        db.run(&format!("SELECT queen.release('{}')", slow.lease)).await;
    }
    assert_eq!(
        db.rows("SELECT consumer_group, partitions, pending, processing, subscription_mode FROM queen.consumer_groups ORDER BY 1").await,
        "fast|2|0|0|all\nslow|1|2|0|~"
    );
    assert_eq!(db.rows(queues).await, "empty|0|0|0|0|0\nq|2|4|2|0|1");
    assert_eq!(
        db.rows("SELECT partition, log_start, last_offset FROM queen.partitions ORDER BY 1").await,
        "p1|0|2\np2|0|0"
    );
    assert_eq!(
        db.rows("SELECT queue, consumer_group, dead_letters, oldest_failed_at = newest_failed_at FROM queen.dlq_depth")
            .await,
        "q|slow|1|t"
    );
    let sizes = db
        .rows(
            "SELECT retained_bytes = (SELECT sum(length(data)) FROM queen.segment) FROM queen.queues WHERE queue = 'q'",
        )
        .await;
    assert_eq!(sizes, "t");
}

#[queen_tests::on_ordered_engine]
async fn verify_finds_rows_that_an_index_lacks() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let indexes = [
        "segment_pkey",
        "transaction_id_pid_hash_idx",
        "partition_qid_pid_idx",
        "cursor_pkey",
        "cursor_indexed_lease_id_idx",
        "ready_gid_due_at_pid_idx",
    ];
    for (n, index) in indexes.iter().enumerate() {
        // PostgreSQL does not insert into an index that is not ready.
        let ready =
            |value| format!("UPDATE pg_index SET indisready = {value} WHERE indexrelid = 'queen.{index}'::regclass");
        db.run(&ready(false)).await;
        // The index of lease ids contains only leases of several partitions.
        db.push_to(&format!("r{n}"), "p", "a b").await;
        db.push_to(&format!("r{n}"), "q", "a b").await;
        db.pop(&format!("'r{n}', 'g', 4, max_partitions => 2, subscription_mode => 'all'")).await;
        db.run(&ready(true)).await;
        let found = db.rows("SELECT problem FROM queen.verify()").await;
        assert!(found.contains(&format!("REINDEX INDEX CONCURRENTLY queen.{index}")), "{index}: {found}");
        db.run(&format!("REINDEX INDEX queen.{index}")).await;
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn verify_finds_duplicate_segments_and_missing_delivery_hints() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    db.push("q", "b").await;
    let problems =
        async |change: &str| db.rows(&format!("BEGIN; {change}; SELECT problem FROM queen.verify(); ROLLBACK")).await;
    let twice = "ALTER TABLE queen.segment DROP CONSTRAINT segment_pkey;
                 CREATE INDEX segment_pkey ON queen.segment (pid, base);
                 INSERT INTO queen.segment SELECT * FROM queen.segment WHERE base = 1";
    assert!(problems(twice).await.contains("2 segments begin at this offset"));
    assert!(problems("DELETE FROM queen.ready").await.contains("messages of group g here"));
    // Popping from the partition by name and releasing the lease repairs this, as the message of verify says.
    db.run("DELETE FROM queen.ready").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    let batch = db.pop("'q', 'g', partition => 'Default'").await;
    assert_eq!(db.rows(&format!("SELECT queen.release('{}')", batch.lease)).await, "1");
    db.verify().await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "b");
}
