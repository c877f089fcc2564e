//! record_counts and history: message counts of the past.

use crate::support::Db;
use serde_json::{Value, json};

async fn history(db: &Db, arguments: &str) -> Value {
    serde_json::from_str(&db.rows(&format!("SELECT queen.history({arguments})")).await).unwrap()
}

/// Records the counts, and makes all recorded counts a minute older.
async fn record(db: &Db) {
    db.run("SELECT queen.record_counts()").await;
    // Two steps, because each time must be unique after each changed row.
    for seconds in [59, 1] {
        db.run(&format!("UPDATE queen.count_history SET at = at - interval '{seconds} seconds'")).await;
    }
}

/// Opens a database. Waits if a minute is about to end, because each minute has one row.
async fn db_in_a_new_minute() -> Db {
    let db = Db::new().await;
    db.run("SELECT pg_sleep(60 - extract(second FROM clock_timestamp())) WHERE extract(second FROM clock_timestamp()) > 45").await;
    db
}

#[queen_tests::on_both_engines]
async fn history_shows_rates_and_delays_of_each_group_and_all_queues() {
    let db = db_in_a_new_minute().await;
    db.push("q", "a b").await;
    db.push("other", "a").await;
    db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
    db.pop("'q', 'slow', subscription_mode => 'all', partition => 'none'").await;
    db.run("SELECT queen.seek('q', 'slow', to_timestamp => '-infinity')").await;
    record(&db).await;
    db.push("q", "c d e f").await;
    db.pop("'q', 'g', 2, auto_ack => true").await;
    let batch = db.pop("'q', 'g'").await;
    db.ack(&batch, &batch.ids, "dlq").await;
    db.age("q", 100).await;
    record(&db).await;
    db.run("SELECT queen.record_counts()").await;
    db.run("SELECT queen.record_counts()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.count_history").await, "3", "there is one row a minute");

    let points = history(&db, "'q', 'g'").await;
    assert_eq!((&points["step"], points["points"].as_array().unwrap().len()), (&json!(60), 2));
    let point = &points["points"][0];
    assert_eq!(
        (&point["in"], &point["out"]),
        (&json!(0.07), &json!(0.05)),
        "4 messages in and 3 out in 60 seconds: {point}"
    );
    assert_eq!((&point["waiting"], &point["failed"], &point["deadLetters"]), (&json!(2), &json!(1), &json!(1)));
    assert_eq!(points["points"][1]["in"], json!(0.0));
    let slow = &history(&db, "'q', 'slow'").await["points"][0];
    assert!(slow["behind"].as_f64().unwrap() >= 100.0 && slow["waiting"] == 6, "{slow}");
    assert_eq!(history(&db, "'q'").await["points"][0]["waiting"], 6, "the queue is as far as its slowest group");
    assert_eq!(history(&db, "'other'").await["points"][0]["waiting"], 1, "a queue without a group");
    assert_eq!(history(&db, "").await["points"][0]["waiting"], 7);
    assert_eq!(history(&db, "'unknown'").await["points"], json!([]));
}

#[queen_tests::on_both_engines]
async fn new_dead_letters_are_counted_although_others_are_deleted() {
    let db = db_in_a_new_minute().await;
    db.push("q", "a b c").await;
    for new in [1, 2] {
        for _ in 0..new {
            let batch = db.pop("'q', 'g', 1, subscription_mode => 'all'").await;
            db.ack(&batch, &batch.ids, "dlq").await;
        }
        record(&db).await;
        db.run("SELECT queen.dlq_purge('q')").await;
    }
    for arguments in ["'q', 'g'", "'q'", ""] {
        let point = &history(&db, arguments).await["points"][0];
        assert_eq!((&point["failed"], &point["deadLetters"]), (&json!(2), &json!(2)), "{arguments}: {point}");
    }
}

#[queen_tests::on_both_engines]
async fn quarters_of_an_hour_remain_for_30_days_and_a_gap_has_no_points() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("SELECT queen.record_counts()").await;
    db.run(
        "INSERT INTO queen.count_history
         SELECT h.tenant, date_trunc('hour', h.at) - n * interval '1 minute', h.took, h.counts
           FROM queen.count_history h, generate_series(60, 32 * 24 * 60) n
          WHERE n % (24 * 60) > 60",
    )
    .await;
    db.run("UPDATE queen.count_history SET at = at - interval '1 minute' WHERE at = (SELECT max(at) FROM queen.count_history)").await;
    db.run("SELECT queen.record_counts()").await;
    let kept = "SELECT count(*) FILTER (WHERE at > now() - interval '47 hours') > 2500,
                       count(*) FILTER (WHERE at < now() - interval '49 hours') BETWEEN 2400 AND 2800,
                       min(at) > now() - interval '30 days 1 hour'
                  FROM queen.count_history";
    assert_eq!(db.rows(kept).await, "t|t|t");
    for (from, step) in [("1 hour", 60), ("1 day", 300), ("7 days", 1800), ("30 days", 7200), ("1 year", 7200)] {
        let found = history(&db, &format!("\"from\" => now() - interval '{from}'")).await;
        assert_eq!(found["step"], step, "{from}");
        let points = found["points"].as_array().unwrap().len();
        assert!(points <= 400 && (points > 200 || step == 60), "{from}: {points} points");
    }
    let old = history(&db, "\"from\" => now() - interval '10 days', \"to\" => now() - interval '9 days'").await;
    assert_eq!(old["step"], 900);
    // An hour is missing every day.
    let points = old["points"].as_array().unwrap().len();
    assert!((88..=93).contains(&points), "{points}");
}

#[tokio::test]
async fn counts_of_each_tenant_are_recorded_and_the_session_keeps_its_tenant() {
    let db = db_in_a_new_minute().await;
    let other = db.session().await;
    other.run("SET queen.tenant = '00000000-0000-0000-0000-0000000000aa'").await;
    db.push("q", "a").await;
    other.push("q", "a").await;
    other.run("SELECT queen.record_counts()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.count_history").await, "1");
    assert_eq!(
        db.rows("BEGIN; SELECT queen.record_counts(all_tenants => true); SELECT queen.current_tenant()")
            .await
            .lines()
            .last(),
        Some("00000000-0000-0000-0000-000000000001")
    );
    db.run("COMMIT").await;
    assert_eq!(db.rows("SELECT count(*), count(DISTINCT tenant) FROM queen.count_history").await, "2|2");
}
