//! `queen.status`: current problems, and how far consumer groups are behind.

use crate::dead_letters::plans::{create_plan, query_json, run_replays, set_actor};
use crate::support::{Db, push_and_file_dead_letter};
use serde_json::{Value, json};

async fn kinds(db: &Db) -> String {
    let kinds = "SELECT string_agg(a ->> 'kind', ' ') FROM json_array_elements(queen.status() -> 'attention') a";
    db.rows(kinds).await
}

async fn first_item(db: &Db) -> Value {
    query_json(db, "SELECT queen.status() -> 'attention' -> 0").await
}

#[queen_tests::on_both_engines]
async fn an_empty_database_needs_no_attention() {
    let db = Db::new().await;
    let status = query_json(&db, "SELECT queen.status()").await;
    assert_eq!(status["totals"]["queues"], 0);
    assert_eq!((&status["attention"], &status["groups"], &status["more"]), (&json!([]), &json!([]), &json!(0)));
}

#[queen_tests::on_both_engines]
async fn each_problem_appears_until_it_is_solved() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g").await;
    let item = first_item(&db).await;
    assert_eq!((&item["kind"], &item["count"], &item["text"]), (&json!("dead_letters"), &json!(1), &json!("boom")));
    assert_eq!(item["perMinute"], json!(0.1));

    set_actor(&db, "ada").await;
    let plan = create_plan(&db, ", canary => 1").await;
    db.run("UPDATE queen.replay_plan SET needs_approval = true").await;
    assert_eq!(kinds(&db).await, "dead_letters approval");
    db.run("UPDATE queen.replay_plan SET needs_approval = false").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    // The only message was the canary, so the plan is done.
    assert_eq!(kinds(&db).await, "~");

    db.run("SELECT queen.pause_group('q', 'g', 'no sku')").await;
    let item = first_item(&db).await;
    assert_eq!(
        (&item["kind"], &item["by"], &item["text"], &item["count"]),
        (&json!("paused"), &json!("ada"), &json!("no sku"), &json!(1))
    );
    db.run("SELECT queen.resume_group('q', 'g')").await;
    db.age("q", 301).await;
    assert_eq!(kinds(&db).await, "behind");
    db.push("unread", "a").await;
    db.age("unread", 301).await;
    assert_eq!(kinds(&db).await, "behind no_reader");
}

#[queen_tests::on_both_engines]
async fn groups_are_sorted_by_trouble_and_limited() {
    let db = Db::new().await;
    for queue in ["a", "b", "c", "unread"] {
        db.push(queue, "x y").await;
        if queue != "unread" {
            db.pop(&format!("'{queue}', 'g', batch => 1, subscription_mode => 'all'")).await;
        }
    }
    db.age("b", 100).await;
    db.run("SELECT queen.pause_group('c', 'g')").await;
    let status = query_json(&db, "SELECT queen.status(3)").await;
    let groups: Vec<&Value> = status["groups"].as_array().unwrap().iter().map(|group| &group["queue"]).collect();
    assert_eq!(groups[..2], [&json!("c"), &json!("b")]);
    assert_eq!((groups.len(), &status["more"]), (3, &json!(1)));
    let paused = &status["groups"][0];
    assert_eq!((&paused["waiting"], &paused["inProgress"], &paused["paused"]), (&json!(1), &json!(1), &json!(true)));
    assert_eq!((&paused["stored"], &paused["settled"]), (&json!(2), &json!(0)));
    let totals = &status["totals"];
    assert_eq!((&totals["queues"], &totals["waiting"], &totals["inProgress"]), (&json!(4), &json!(5), &json!(3)));
    assert_eq!((&totals["stored"], &totals["settled"]), (&json!(8), &json!(0)));
}

#[queen_tests::on_both_engines]
async fn copies_of_dead_letters_need_no_reader() {
    let db = Db::new().await;
    for (queue, target) in [("a", ".dead"), ("b", "graves"), ("itself", "itself")] {
        db.configure(queue, &json!({"deadLetterTo": target}).to_string()).await;
    }
    for queue in ["a.dead", "graves", "b.dead", "itself"] {
        db.push(queue, "x").await;
        db.age(queue, 301).await;
    }
    let listed =
        |list: &str| format!("SELECT a ->> 'queue' FROM json_array_elements(queen.status() -> '{list}') a ORDER BY 1");
    for list in ["attention", "groups"] {
        assert_eq!(db.rows(&listed(list)).await, "b.dead\nitself");
    }
    // A group that reads the copies can be behind like any other.
    db.run("SELECT queen.seek('graves', 'g', to_timestamp => now() - interval '1 hour')").await;
    assert_eq!(kinds(&db).await, "behind no_reader no_reader");
}

#[queen_tests::on_both_engines]
async fn a_large_queue_that_keeps_its_processed_messages_for_ever_is_reported() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    db.run("SELECT queen.push_many('q', array_fill('1'::jsonb, '{100000}'))").await;
    assert_eq!(kinds(&db).await, "~");
    db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
    assert_eq!(kinds(&db).await, "~");
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    let item = first_item(&db).await;
    assert_eq!((&item["kind"], &item["queue"], &item["count"]), (&json!("no_retention"), &json!("q"), &json!(100_000)));
    for (options, expected) in [
        (r#"{"completedRetentionSeconds": 9000}"#, "~"),
        (r#"{"retentionEnabled": false}"#, "no_retention"),
        (r#"{"maxWaitTimeSeconds": 9000}"#, "~"),
    ] {
        db.configure("q", options).await;
        assert_eq!(kinds(&db).await, expected, "{options}");
    }
}
