//! Whoever follows an advice about groups loses nothing, and repeats only what the advice announces. `gaps.rs` and
//! `tests/libraries/sixty_days/` follow those about rebuilds, renamed subscribers and blocked keys.

use super::*;

/// Runs the statement with which an advice ends.
async fn follow(db: &Db, advice: &str) {
    db.run(&advice[advice.find("SELECT queen.").expect(advice)..]).await;
}

async fn start_worker(db: &Db, group: &str, settings: &str) -> String {
    db.rows(&format!("SELECT jsonb_array_elements_text(queen.declare_jobs('q', '{group}', '{settings}') -> 'notes')"))
        .await
}

/// Leaves the finished jobs a and b, and the waiting jobs c and d.
async fn work_in_parallel(db: &Db, group: &str) {
    assert_eq!(start_worker(db, group, "{}").await, "");
    publish(db, "k", "a b").await;
    assert_eq!(drain(db, group).await, "a b");
    publish(db, "k", "c d").await;
}

async fn assert_goes_on_in_order(db: &Db, group: &str) {
    let pop = format!("'q', '{group}', 1, lease_seconds => 5");
    assert_eq!([db.pop(&pop).await.ids, db.pop(&pop).await.ids], ["c", ""]);
    for _ in 0..2 {
        db.run("SELECT pg_sleep(3600), queen.maintain()").await;
    }
    assert_eq!(drain(db, group).await, "c d");
}

#[tokio::test]
async fn a_worker_gets_order_without_running_a_job_again() {
    let (db, group, ordered) = (Db::new().await, "ada''s", r#"{"ordered": true}"#);
    work_in_parallel(&db, group).await;
    follow(&db, &start_worker(&db, group, ordered).await).await;
    assert_eq!(start_worker(&db, group, ordered).await, "");
    assert_goes_on_in_order(&db, group).await;
}

#[tokio::test]
async fn a_worker_ends_the_order_without_running_a_job_again() {
    let db = Db::new().await;
    start_worker(&db, "g", r#"{"ordered": true}"#).await;
    publish(&db, "k", "a").await;
    drain(&db, "g").await;
    publish(&db, "k", "b c").await;
    follow(&db, &start_worker(&db, "g", "{}").await).await;
    assert_eq!([start_worker(&db, "g", "{}").await, drain(&db, "g").await], ["", "b c"]);
}

#[tokio::test]
async fn a_queue_that_refuses_order_points_to_its_groups() {
    let db = Db::new().await;
    work_in_parallel(&db, "g").await;
    assert!(db.notices(r#"SELECT queen.configure('q', '{"parallel": "none"}')"#).contains("queen.configure_group"));
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"parallel": "none"}')"#).await;
    assert_goes_on_in_order(&db, "g").await;
}

#[tokio::test]
async fn a_new_group_that_is_not_refused_is_told_which_jobs_it_repeats() {
    const LENIENT: &str = r#"{"refuseGap": false}"#;
    let db = Db::new().await;
    work_in_parallel(&db, "g").await;
    let counts = r#"start with 4 stored job(s), of which the group "g" is done with 2"#;
    assert!(start_worker(&db, "early", LENIENT).await.contains(counts));
    db.run("SELECT pg_sleep(7200)").await;
    assert!(start_worker(&db, "renamed", LENIENT).await.contains(counts));
    assert_eq!(start_worker(&db, "renamed", "{}").await, "", "a restart");
    db.run("SELECT queen.drop_consumer_group('renamed'), queen.seek('q', 'second', to_end => true)").await;
    publish(&db, "k", "e").await;
    for (group, jobs) in [("g", "c d e"), ("second", "e")] {
        assert_eq!([start_worker(&db, group, "{}").await, drain(&db, group).await], ["", jobs]);
    }
    db.run("SELECT queen.drop_consumer_group('g'), queen.drop_consumer_group('second')").await;
    assert_eq!(start_worker(&db, "late", "{}").await, "", "the other group has finished nothing");
}

#[tokio::test]
async fn a_group_that_has_started_at_the_end_gets_each_message_once() {
    let db = Db::new().await;
    publish(&db, "k", "a b").await;
    let advice = db.notices("SELECT queen.pop('q', 'g', subscription_mode => 'new')");
    publish(&db, "k", "c").await;
    follow(&db, &advice).await;
    assert_eq!(drain(&db, "g").await, "a b c");
}

#[tokio::test]
async fn a_subscriber_takes_over_from_a_conflating_group() {
    let db = Db::new().await;
    db.configure("q", "{}").await;
    db.run("SELECT queen.pop('q', 'g', conflation => true)").await;
    publish(&db, "k", "a").await;
    let advice = db.notices(&format!("SELECT queen.declare_events('q', 'g', '{}')", subscriber(json!({}))));
    assert!(advice.contains(r#"start is "now""#), "{advice}");
    assert_eq!([declare(&db, "new", json!({"start": "now"})).await, drain(&db, "g").await], ["[]", "a"]);
    publish(&db, "k", "b").await;
    assert_eq!(drain(&db, "new").await, "b");
}

#[tokio::test]
async fn a_seek_for_a_new_type_repeats_no_work_under_once() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.push('q', '{"type": "u", "n": "ignored"}', 'k')"#).await;
    publish(&db, "k", "newer").await;
    let handle = |settings: &str| {
        format!(
            "SELECT payload_text::json ->> 'n', queen.process_once('g', message_id), queen.ack_lease(lease_id)
               FROM queen.pop_events('q', 'g', '{settings}')"
        )
    };
    let next = async |settings: &str| db.rows(&handle(settings)).await.rsplit_once('|').unwrap().0.to_owned();
    assert_eq!(next(&subscriber(json!({}))).await, "newer|t");
    let both = r#"{"handlers": [{"types": ["t", "u"]}]}"#;
    let advice = db.rows(&format!("SELECT queen.declare_events('q', 'g', '{both}')")).await;
    assert!(advice.contains("after newer ones, and repeats all others unless their handlers use once"), "{advice}");
    db.run(REWIND).await;
    assert_eq!([next(both).await, next(both).await], ["ignored|t", "newer|f"]);
}
