//! The views and functions that are written in SQL read a group's position as those in Rust do.

use crate::dead_letters::plans::{create_plan, run_replays};
use crate::support::{Db, push_and_file_dead_letter};

const POP: &str = "'q', 'g', subscription_mode => 'all'";

/// Checks the counts of all views, and the state of each message in `messages` and `message_groups`.
async fn assert_views(db: &Db, pending: i32, first_unsettled: i32, is_settled: &str) {
    for view in ["consumer_groups", "queues", "group_partitions", "partitions"] {
        assert_eq!(
            db.rows(&format!("SELECT pending, processing FROM queen.{view}")).await,
            format!("{pending}|0"),
            "{view}"
        );
    }
    for source in ["partition_list('q', 'g')", "group_partitions"] {
        assert_eq!(db.rows(&format!("SELECT settled + 1 FROM queen.{source}")).await, first_unsettled.to_string());
    }
    let both = "SELECT string_agg(left((m.status = 'completed')::text, 1), '' ORDER BY m.\"offset\"),
                       string_agg(left((g.state = 'processed')::text, 1), '' ORDER BY m.\"offset\")
                  FROM queen.messages('q', max_rows => 9) m, queen.message_groups(m.partition_id, m.\"offset\") g";
    assert_eq!(db.rows(both).await, format!("{is_settled}|{is_settled}"));
}

#[tokio::test]
async fn messages_of_an_open_or_rolled_back_pop_are_pending_although_a_later_pop_has_committed() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    // Offsets above 255 need two bytes.
    db.run("SELECT queen.push('q', '1') FROM generate_series(1, 302)").await;
    db.pop(&format!("{POP}, batch => 302, auto_ack => true")).await;
    db.push("q", "a b c d e f g").await;
    let (first, second) = (db.session().await, db.session().await);
    for (open, ids, later) in [(&first, "a b", "c"), (&second, "d e", "f")] {
        open.run("BEGIN").await;
        assert_eq!(open.pop(&format!("{POP}, batch => 2, auto_ack => true")).await.ids, ids);
        assert_eq!(db.pop(&format!("{POP}, auto_ack => true")).await.ids, later);
    }
    assert_views(&db, 5, 302, "ttfftfftf").await;
    first.run("COMMIT").await;
    assert_views(&db, 3, 305, "tttttfftf").await;
    second.run("ROLLBACK").await;
    assert_views(&db, 3, 305, "tttttfftf").await;
    while !db.pop(&format!("{POP}, auto_ack => true")).await.ids.is_empty() {}
    assert_views(&db, 0, 309, "ttttttttt").await;
}

#[tokio::test]
async fn a_replayed_message_is_not_processed_by_a_pop_that_rolls_back() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    push_and_file_dead_letter(&db, "g").await;
    let plan = create_plan(&db, "").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    db.push("q", "later").await;
    let open = db.session().await;
    open.run("BEGIN; SELECT queen.pop('q', 'g')").await;
    assert_eq!(db.pop(&format!("{POP}, auto_ack => true")).await.ids, "later");
    open.run("ROLLBACK").await;
    let progress = format!("SELECT progress FROM queen.dlq_plan_records('{plan}')");
    assert_eq!(db.rows(&progress).await, "waiting");
    let batch = db.pop(POP).await;
    assert_eq!(db.rows(&progress).await, "in_progress");
    db.ack(&batch, &batch.ids, "completed").await;
    assert_eq!(db.rows(&progress).await, "processed");
}
