//! Damaged segments are reported, and do not prevent the delivery of undamaged messages.

use crate::support::Db;
use xxhash_rust::xxh3::xxh3_128;

/// Changes one byte of the segment at this offset. A second call restores the byte.
async fn damage(db: &Db, partition: &str, offset: i64) {
    let changed = db
        .rows(&format!(
            "UPDATE queen.segment s SET data = set_byte(data, 60, get_byte(data, 60) # 1)
               FROM queen.partition p WHERE p.pid = s.pid AND p.name = '{partition}' AND s.base = {offset} RETURNING 1"
        ))
        .await;
    assert_eq!(changed, "1");
}

async fn repair(db: &Db, partition: &str, offset: i64) {
    damage(db, partition, offset).await;
}

/// Makes all delivery hints due that are due within a minute.
async fn skip_one_minute(db: &Db) {
    db.run(
        "UPDATE queen.ready SET due_at = clock_timestamp()
          WHERE due_at BETWEEN clock_timestamp() AND clock_timestamp() + interval '60 seconds'",
    )
    .await;
}

/// Pushes one message to each of the partitions a, b and c, and damages the one in a.
async fn db_with_damage() -> Db {
    let db = Db::new().await;
    for partition in ["a", "b", "c"] {
        db.push_to("q", partition, partition).await;
    }
    damage(&db, "a", 0).await;
    db
}

// Regression: the damaged partition has the oldest delivery hint, so every pop tried it first and failed.
#[queen_tests::on_both_engines]
async fn pops_without_a_partition_skip_a_damaged_segment() {
    for ack in ["true", "false"] {
        // A subscribed group finds partitions by delivery hints, a new one by scanning the queue.
        for subscribed in [true, false] {
            let db = db_with_damage().await;
            if subscribed {
                assert_eq!(db.pop("'q', 'g', subscription_mode => 'all', partition => 'none'").await.ids, "");
                db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
            }
            let pop = format!("'q', 'g', auto_ack => {ack}, subscription_mode => 'all'");
            let mut got = vec![];
            for _ in 0..3 {
                got.push(db.pop(&pop).await.ids);
            }
            assert_eq!(got, ["b", "c", ""], "auto_ack {ack}, subscribed {subscribed}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_skipped_segment_causes_a_warning_and_is_retried_after_a_minute() {
    let db = db_with_damage().await;
    let pop = "SELECT payload FROM queen.pop('q', 'g', 9, max_partitions => 0, subscription_mode => 'all')";
    let psql_stderr = |sql: &str| {
        let output = queen_tests::shared_cluster().try_psql(&db.name, sql);
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let warning = psql_stderr(pop);
    assert!(warning.contains("WARNING"), "{warning}");
    let id = db.rows("SELECT partition_id FROM queen.partitions WHERE partition = 'a'").await;
    assert!(warning.contains(&format!("pops skip partition {id} of queue \"q\"")), "{warning}");
    assert!(warning.contains("segment at offset 0"), "{warning}");
    assert_eq!(psql_stderr(pop), "", "the next pop does not retry it yet");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f", "no message is available");
    skip_one_minute(&db).await;
    assert!(psql_stderr(pop).contains("pops skip partition"), "it is retried after a minute");
    repair(&db, "a", 0).await;
    skip_one_minute(&db).await;
    assert_eq!(db.pop("'q', 'g', 9").await.ids, "a", "the segment was repaired");
}

#[queen_tests::on_both_engines]
async fn a_pop_of_the_damaged_partition_raises_the_error_and_leaves_no_lease() {
    let db = db_with_damage().await;
    let pop = "SELECT * FROM queen.pop('q', 'g', 9, 'a', subscription_mode => 'all')";
    let (state, message) = db.error(pop).await;
    assert_eq!(state, "QN011");
    assert!(message.contains("segment at offset 0"), "{message}");
    repair(&db, "a", 0).await;
    let batch = db.pop("'q', 'g', 9, 'a', subscription_mode => 'all'").await;
    assert_eq!((batch.ids.as_str(), batch.attempt), ("a", 1), "the failed pop did not lease the message");
}

#[queen_tests::on_both_engines]
async fn messages_before_the_damage_are_delivered() {
    for pop in ["'q', 'g', 9", "'q', 'g', 9, 'Default'"] {
        let db = Db::new().await;
        for id in ["a", "b", "c"] {
            db.push("q", id).await;
        }
        damage(&db, "Default", 1).await;
        let batch = db.pop(&format!("{pop}, subscription_mode => 'all'")).await;
        assert_eq!(batch.ids, "a", "{pop}");
        assert_eq!(db.ack(&batch, "a", "completed").await, "ok released", "{pop}");
    }
}

#[queen_tests::on_both_engines]
async fn after_a_seek_past_the_damage_later_messages_are_delivered_at_once() {
    let db = db_with_damage().await;
    let pop = "'q', 'g', 9, max_partitions => 0, auto_ack => true";
    assert_eq!(db.pop(&format!("{pop}, subscription_mode => 'all'")).await.ids, "b c");
    db.run("SELECT queen.seek('q', 'g', to_end => true, partition => 'a')").await;
    db.push_to("q", "a", "next").await;
    assert_eq!(db.pop(pop).await.ids, "next");
}

#[queen_tests::on_both_engines]
async fn verify_finds_a_hash_table_that_does_not_match_the_frames() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.verify().await;
    // Byte 68 is in the hash table, after the header, one entry of the frame table and one of the block table. The
    // checksum is corrected, so only the hash is wrong.
    let data: Vec<u8> = db.client.query_one("SELECT data FROM queen.segment", &[]).await.unwrap().get(0);
    let mut forged = data.clone();
    forged[68] ^= 1;
    let sum = xxh3_128(&[&forged[..40], &forged[56..]].concat());
    forged[40..56].copy_from_slice(&sum.to_le_bytes());
    db.client.execute("UPDATE queen.segment SET data = $1", &[&forged]).await.unwrap();
    let problems = db.rows("SELECT base_offset, problem FROM queen.verify()").await;
    assert!(problems.starts_with("0|") && problems.contains("hash table"), "{problems}");
}

// Regression: each pop that failed at the damaged segment listed the rolled-back message for redelivery once more.
#[queen_tests::on_parallel_engine]
async fn a_rolled_back_message_before_a_damaged_segment_is_delivered_once() {
    let db = Db::new().await;
    let other = db.session().await;
    // A pop chooses at random whether it reads new messages first, so the test uses several queues.
    for queue in (0..12).map(|n| format!("q{n}")) {
        let pop = format!("'{queue}'");
        db.configure(&queue, r#"{"parallel": "all"}"#).await;
        db.pop(&pop).await;
        for id in ["a", "b", "c"] {
            db.push_to(&queue, &queue, id).await;
        }
        damage(&db, &queue, 2).await;
        other.run("BEGIN").await;
        assert_eq!(other.pop(&pop).await.ids, "a");
        assert_eq!(db.pop(&pop).await.ids, "b");
        other.run("ROLLBACK").await;
        let mut delivered = String::new();
        for _ in 0..40 {
            delivered += &db.pop(&pop).await.ids;
            skip_one_minute(&db).await;
        }
        assert_eq!(delivered, "a");
    }
}
