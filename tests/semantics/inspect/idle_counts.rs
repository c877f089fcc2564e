//! Counts and lists answer the same with summaries as with a scan of all partitions.

use crate::api::sidecar_queries::query_json;
use crate::support::{Db, move_dead_letter};
use serde_json::json;

const QUESTIONS: [&str; 9] = [
    "SELECT * FROM queen.depths() ORDER BY 1, 2",
    "SELECT partitions, messages, pending, processing, oldest_pending_at, segments, retained_bytes FROM queen.queues",
    "SELECT consumer_group, partitions, pending, settled, queen.has_work(queue, consumer_group)
       FROM queen.consumer_groups ORDER BY 1",
    "SELECT band, l.* FROM unnest('{NULL,0,1,2,3,4,5,6,7}'::int[]) band, queen.group_lag('q', NULL, 2, band) l",
    "SELECT l.* FROM (VALUES ('k1', 3), ('', 0), ('', 99)) a(prefix, n), queen.group_lag('q', prefix, n) l",
    "SELECT g, sort, prefix, n, ARRAY(SELECT l.partition FROM queen.partition_list('q', g, sort, NULL, n, prefix) l)
       FROM unnest('{NULL,g,named}'::text[]) g, unnest('{lag,last_write}'::text[]) sort,
            (VALUES ('', 3), ('', 99), ('k1', 2)) a(prefix, n)",
    "SELECT s -> 'total', s -> 'distribution' FROM queen.queue_status('q', max_rows => 1) s",
    "SELECT queen.count_jobs('{}'), queen.list_jobs('{}', max_rows => 7) -> 'jobs'",
    r#"SELECT queen.cancel_jobs('{"queue": "q"}', dry_run => true), queen.run_jobs_now('{"queue": "q"}', dry_run => true)"#,
];

const SUMMARIZE: &str = "SELECT pg_sleep(0.01); SELECT queen.maintain()";
const ERASE: &str = "SELECT queen.erase('q', 'k5', 'a request')";

/// Returns 24 idle keys. Four at a time have the same age, and each age is in another bucket of `group_lag`.
async fn with_idle_keys() -> Db {
    let db = Db::new().await;
    db.run("SET queen.summary_min_partitions = 1; SET queen.automatic_maintenance = on; SET jit = off").await;
    db.configure("q", r#"{"replayTo": "group"}"#).await;
    for (round, pause) in [5000, 1000, 100, 20, 2, 0].into_iter().enumerate() {
        db.run(&format!("SELECT queen.push('q', '1', 'k' || 4 * {round} + n % 4) FROM generate_series(0, 5) n")).await;
        db.run(&format!("SELECT pg_sleep({pause})")).await;
    }
    db.run(SUMMARIZE).await;
    assert_eq!(db.rows("SELECT partitions FROM queen.queue_summary").await, "24");
    db
}

fn drain(group: &str) -> String {
    format!("SELECT queen.pop('q', '{group}', 999, max_partitions => 0, auto_ack => true, subscription_mode => 'all')")
}

async fn assert_same_as_scan(db: &Db, questions: &[&str], step: &str) {
    for question in questions {
        let answer = db.rows(question).await;
        db.run("BEGIN; DELETE FROM queen.queue_summary").await;
        assert_eq!(answer, db.rows(question).await, "{question}\nafter {step}");
        db.run("ROLLBACK").await;
    }
}

/// Compares after each step, and again when its partitions are idle.
async fn compare_after_each(db: &Db, steps: &[&str]) {
    for step in steps {
        for statement in [step, SUMMARIZE] {
            db.run(statement).await;
            assert_same_as_scan(db, &QUESTIONS, step).await;
        }
    }
    db.verify().await;
}

/// Compares the sidecar's totals with those of a page that lists all partitions.
async fn assert_totals_cover_all_pages(db: &Db) {
    let depths = ["NULL", "'g'", "'named'", "'newest'", "'unknown'"].map(|group| ("depth", format!("'q', {group}")));
    for (query, arguments) in depths.into_iter().chain([("queue", "'q'".to_owned())]) {
        let page = query_json(db, query, &format!("{arguments}, NULL, 1000")).await;
        assert_eq!(
            query_json(db, &format!("{query}_totals"), &arguments).await,
            page["totals"],
            "{query}({arguments})"
        );
    }
}

#[tokio::test]
async fn idle_partitions_that_no_group_reads_are_pending() {
    let db = with_idle_keys().await;
    db.configure("q", r#"{"completedRetentionSeconds": 0, "retentionEnabled": false}"#).await;
    assert_eq!(db.rows("SELECT pending, distribution FROM queen.group_lag('q', NULL, 0)").await, "36|{0,4,4,4,4,4,4}");
    compare_after_each(&db, &["SELECT queen.push('q', '2', key) FROM unnest('{k1,k12,new}'::text[]) key"]).await;
    // Only a round summarizes empty partitions, or removes them if the queue has retention.
    for (change, partitions) in [
        (ERASE, "25|24"),
        (r#"SELECT queen.configure('q', '{"retentionEnabled": true, "retentionSeconds": 4000}')"#, "21|21"),
    ] {
        compare_after_each(&db, &[change]).await;
        db.run("SELECT pg_sleep(100); UPDATE queen.maintenance_progress SET due_at = '-infinity'").await;
        compare_after_each(&db, &["CALL queen.run_maintenance(60000)"]).await;
        assert_eq!(db.rows("SELECT partitions, partitions_with_messages FROM queen.queue_summary").await, partitions);
    }
    compare_after_each(&db, &["SELECT queen.pop('q', 'named', partition => 'k4', subscription_mode => 'all')"]).await;
    assert_totals_cover_all_pages(&db).await;
    let sizes = "SELECT (SELECT count(*) FROM queen.partition), count(*), sum(octet_length(data)) FROM queen.segment";
    assert_eq!(db.rows("SELECT partitions, segments, retained_bytes FROM queen.queues").await, db.rows(sizes).await);
}

#[queen_tests::on_both_engines]
async fn the_work_of_each_kind_of_group_is_found_in_idle_partitions() {
    let db = with_idle_keys().await;
    let steps = [
        // The sweep of this group has only begun.
        "SELECT queen.pop('q', 'g', 9, max_partitions => 0, auto_ack => true, subscription_mode => 'all')",
        &drain("g"),
        "SELECT queen.pop('q', 'late', subscription_mode => 'new'); SELECT queen.pause_group('q', 'late');
         SELECT queen.pop('q', 'newest', subscription_mode => 'new', conflation => true);
         SELECT queen.pop('q', 'named', partition => 'k4', subscription_mode => 'all')",
        "SELECT queen.push('q', '2', key) FROM unnest('{k1,k1,k5,k12,new}'::text[]) key",
        "SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop('q', 'g', partition => 'k1');
         SELECT queen.ack(partition_id, transaction_id, 'dlq', 'g', lease_id) FROM queen.pop('q', 'g', partition => 'k12');
         SELECT queen.pop('q', 'g'); SELECT queen.pop('q', 'newest')",
    ];
    compare_after_each(&db, &steps).await;
    assert_totals_cover_all_pages(&db).await;
    move_dead_letter(&db, "(SELECT id FROM queen.dead_letter_record)").await;
    let seek = "SELECT queen.seek('q', 'g', to_timestamp => clock_timestamp() - interval '1 minute')";
    compare_after_each(&db, &[ERASE, seek]).await;
}

#[tokio::test]
async fn lists_find_idle_partitions_by_a_frequent_prefix() {
    let db = with_idle_keys().await;
    db.run("SELECT queen.push('q', '1', 'many' || n) FROM generate_series(1, 1001) n").await;
    db.run("SELECT pg_sleep(1); SELECT queen.push('q', '1', 'other')").await;
    db.run(SUMMARIZE).await;
    let lists = "SELECT l.partition FROM unnest('{lag,last_write}'::text[]) sort,
                        queen.partition_list('q', sort => sort, max_rows => 3, prefix => 'many') l";
    assert_same_as_scan(&db, &[lists], "the pushes").await;
}

#[queen_tests::on_both_engines]
async fn open_transactions_change_no_count_and_raise_no_alarm() {
    let db = with_idle_keys().await;
    db.run(&drain("g")).await;
    db.push_to("q", "k2", "waiting").await;
    db.run(SUMMARIZE).await;
    let other = db.session().await;
    for step in [
        &format!("{}; SELECT queen.push('q', '2', 'k1'); SELECT queen.flush()", drain("g")),
        "SELECT queen.configure_group('q', 'uncommitted')",
        "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')",
        "SELECT queen.drop_consumer_group(consumer_group => 'g', queue => 'q')",
    ] {
        other.run(&format!("BEGIN; {step}")).await;
        assert_same_as_scan(&db, &QUESTIONS[..3], step).await;
        db.verify().await;
        other.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn verify_reports_work_that_the_counts_miss() {
    let db = with_idle_keys().await;
    db.run(&drain("g")).await;
    db.push_to("q", "new", "waiting").await;
    db.run(SUMMARIZE).await;
    db.run("BEGIN; DELETE FROM queen.ready").await;
    assert_eq!(query_json(&db, "depth_totals", "'q', 'g'").await["pending"], json!(0));
    let problems = db.rows("SELECT problem FROM queen.verify()").await;
    assert!(problems.contains(r#"the counts of group "g" of queue "q" differ from a full scan"#), "{problems}");
    db.run("ROLLBACK").await;
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn counts_of_neighbouring_keys_equal_the_sums_of_single_ones() {
    let db = with_idle_keys().await;
    let end = |status| {
        format!("SELECT queen.ack(partition_id, transaction_id, '{status}', 'g', lease_id)
                   FROM (SELECT DISTINCT ON (partition_id) * FROM queen.pop('q', 'g', 9, max_partitions => 0) ORDER BY partition_id, \"offset\") p")
    };
    let blocks = queen_tests::by_engine(true, false);
    let same = [
        [
            "SELECT consumer_group, pending, processing, due, due_since, oldest_unsettled_at FROM queen.depths() WHERE consumer_group > '' ORDER BY 1",
            "SELECT consumer_group, pending, processing, due, due_since, oldest_unsettled_at FROM queen.group_lag('q', NULL, 0) ORDER BY 1",
        ],
        [
            "SELECT blocked_keys, blocked_waiting, blocked_since FROM queen.depths_with_keys() WHERE blocked_keys > 0",
            "SELECT keys, waiting, blocked_since FROM queen.blocked_groups",
        ],
    ];
    for step in [
        &format!(
            r#"SELECT queen.configure_group('q', 'g', '{{"blockOnDeadLetter": {blocks}}}', subscription_mode => 'all')"#
        ),
        "SELECT queen.pop('q', 'h', subscription_mode => 'all'), queen.pop('q', 'late', subscription_mode => 'new')",
        &end("dlq"),
        &end("failed"),
        "SELECT queen.push('q', '1', 'k' || n % 30) FROM generate_series(0, 59) n",
        "SELECT queen.dlq_move_v1(id) FROM queen.dlq('q', max_rows => 2)",
        "SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq('q', max_rows => 1)), 'test', 'n')",
        ERASE,
        "SELECT queen.pop('q', 'g', 999, max_partitions => 0)",
        "SELECT pg_sleep(1000)",
        &drain("g"),
    ] {
        for statement in [step, SUMMARIZE] {
            db.run(statement).await;
            for [together, singly] in same {
                assert_eq!(db.rows(together).await, db.rows(singly).await, "{step}");
            }
        }
    }
}
