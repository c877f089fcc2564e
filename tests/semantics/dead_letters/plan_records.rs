//! The dead letters of a replay plan, and what happened to their messages.

use crate::dead_letters::plans::{create_plan, file_dead_letters, run_replays};
use crate::support::Db;

#[queen_tests::on_both_engines]
async fn records_show_the_progress_of_each_replayed_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0}"#).await;
    file_dead_letters(&db, 5).await;
    let plan = create_plan(&db, ", canary => 4").await;
    let records = |columns: &str| format!("SELECT {columns} FROM queen.dlq_plan_records('{plan}') ORDER BY n");
    assert_eq!(db.rows(&records("state, is_canary, progress")).await, "planned|t|~\n".repeat(4) + "planned|f|~");
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    let progress = records("state, progress");
    assert_eq!(db.rows(&progress).await, "moved|waiting\n".repeat(4) + "planned|~");

    let first = db.pop("'q', 'g', batch => 1").await;
    db.ack(&first, &first.ids, "completed").await;
    let second = db.pop("'q', 'g', batch => 1").await;
    db.ack_with(&second, &second.ids, "dlq", &second.lease, "'again'").await;
    db.pop("'q', 'g', batch => 1").await;
    let expected = "moved|processed\nmoved|failed_again\nmoved|in_progress\nmoved|waiting\nplanned|~";
    assert_eq!(db.rows(&progress).await, expected);
    let again = "SELECT r.failed_again_as = d.id, r.to_queue, r.to_partition, d.\"offset\" = r.to_offset
                   FROM queen.dlq('q') d";
    let again = format!(
        "{again} JOIN queen.dlq_plan_records('{plan}') r ON r.progress = 'failed_again' WHERE d.error = 'again'"
    );
    assert_eq!(db.rows(&again).await, "t|q|Default|t");

    db.run("SELECT queen.dlq_purge('q')").await;
    assert_eq!(db.rows(&progress).await, expected, "the result does not need the dead letters");
    let ids = db.rows(&records("transaction_id IS NOT NULL")).await;
    assert_eq!(ids, "t\n".repeat(4) + "f");
    db.run("SELECT queen.drop_queue('q')").await;
    assert!(db.rows(&progress).await.starts_with("moved|unknown\nmoved|failed_again\nmoved|unknown"));
}

#[queen_tests::on_both_engines]
async fn records_are_listed_page_by_page_and_by_state() {
    let db = Db::new().await;
    file_dead_letters(&db, 5).await;
    let plan = create_plan(&db, "").await;
    let count =
        |arguments: &str| format!("SELECT string_agg(n::text, ' ') FROM queen.dlq_plan_records('{plan}' {arguments})");
    assert_eq!(db.rows(&count(", max_rows => 2")).await, "0 1");
    assert_eq!(db.rows(&count(", after => 1, max_rows => 2")).await, "2 3");
    assert_eq!(db.rows(&count(", 'moved'")).await, "~");
    assert_eq!(db.sqlstate("SELECT * FROM queen.dlq_plan_records(gen_random_uuid())").await, "QN020");
}

#[queen_tests::on_parallel_engine]
async fn messages_in_parallel_partitions_have_their_own_progress() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "retryLimit": 0}"#).await;
    file_dead_letters(&db, 3).await;
    let plan = create_plan(&db, ", canary => 0").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    db.pop("'q', 'g', batch => 1").await;
    let second = db.pop("'q', 'g', batch => 1").await;
    db.ack(&second, &second.ids, "completed").await;
    let progress = format!("SELECT progress FROM queen.dlq_plan_records('{plan}') ORDER BY to_offset");
    assert_eq!(db.rows(&progress).await, "in_progress\nprocessed\nwaiting");
}
