//! With `rateLimit`, no window of `ratePeriodSeconds` has more deliveries to a group.

use crate::support::Db;

const POP: &str = "'q', 'g', subscription_mode => 'all'";
const ROWS: &str = "SELECT count(*) FROM queen.rate_window";

/// Returns a database whose queue `q` has this limit for an hour.
async fn limited(limit: i32) -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"ratePeriodSeconds": 3600, "retryBackoff": "none", "namespace": "n"}"#).await;
    set_limit(&db, limit).await;
    db.pop(POP).await;
    db
}

async fn set_limit(db: &Db, limit: i32) {
    db.configure("q", &format!(r#"{{"rateLimit": {limit}}}"#)).await;
}

async fn pass_minutes(db: &Db, minutes: i32) {
    db.run(&format!("UPDATE queen.rate_window SET at = at - {minutes} * interval '1 minute'")).await;
}

async fn take(db: &Db, batch: i32) -> String {
    db.pop(&format!("{POP}, batch => {batch}, max_partitions => 0, auto_ack => true")).await.ids
}

#[queen_tests::on_both_engines]
async fn window_slides_and_each_group_has_its_own() {
    let db = limited(3).await;
    db.push("q", "a b c d e f g h").await;
    assert_eq!(take(&db, 1).await, "a");
    pass_minutes(&db, 40).await;
    assert_eq!(take(&db, 9).await, "b c");
    assert_eq!(take(&db, 9).await, "");
    assert_eq!(db.pop("'q', 'other', 9, subscription_mode => 'all'").await.ids, "a b c");
    pass_minutes(&db, 40).await;
    assert_eq!(take(&db, 9).await, "d");
    pass_minutes(&db, 40).await;
    assert_eq!(take(&db, 9).await, "e f");
}

#[queen_tests::on_both_engines]
async fn every_kind_of_delivery_counts() {
    let db = limited(6).await;
    db.push("q", "a b c d e f").await;
    db.push_to("q", "__URGENT__", "u").await;
    let first = db.pop(POP).await;
    db.ack(&first, "u", "failed").await;
    assert_eq!(take(&db, 1).await, "u");
    assert_eq!(db.pop("'q', 'g', partition => 'Default', auto_ack => true").await.ids, "a");
    let matching = "queen.pop_matching('n', consumer_group => 'g', auto_ack => true)";
    assert_eq!(db.pop_from(matching).await.ids, "b");
    assert_eq!(take(&db, 9).await, "c d");
    db.push_to("q", "__URGENT__", "late").await;
    assert_eq!(db.pop("'q', 'g', partition => 'Default'").await.ids, "");
    assert_eq!(db.pop_from(matching).await.ids, "");

    set_limit(&db, 2).await;
    db.push_to("q", "third", "x").await;
    let newest = "'q', 'newest', 9, max_partitions => 0, conflation => true, subscription_mode => 'all'";
    assert_eq!(db.pop(newest).await.ids, "late f", "skipped messages do not count");
    assert_eq!(db.pop(newest).await.ids, "");
}

#[queen_tests::on_both_engines]
async fn open_pop_counts_and_holds_nobody_up() {
    let db = limited(3).await;
    db.push_to("q", "one", "a b").await;
    db.push_to("q", "two", "c d").await;
    let open = db.session().await;
    open.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(open.pop("'q', 'g', 2, 'one'").await.ids, "a b");
    db.run("SET lock_timeout = '10s'").await;
    assert_eq!(take(&db, 9).await, "c");
    assert_eq!(open.pop("'q', 'g', 2, 'two'").await.ids, "");
    open.run("COMMIT").await;
    assert_eq!(take(&db, 9).await, "");
}

#[tokio::test]
async fn changed_limit_acts_at_once() {
    let db = limited(2).await;
    db.push("q", "a b c d e f g h").await;
    assert_eq!(take(&db, 9).await, "a b");
    set_limit(&db, 3).await;
    assert_eq!(take(&db, 9).await, "c");
    pass_minutes(&db, 10).await;
    set_limit(&db, 1).await;
    assert_eq!(take(&db, 9).await, "");
    db.configure("q", r#"{"ratePeriodSeconds": 300}"#).await;
    assert_eq!(take(&db, 9).await, "d");
    set_limit(&db, 0).await;
    assert_eq!(take(&db, 9).await, "e f g h");
}

#[tokio::test]
async fn clock_that_is_set_back_does_not_stop_a_group() {
    let db = limited(1).await;
    db.push("q", "a b c").await;
    assert_eq!(take(&db, 9).await, "a");
    pass_minutes(&db, -120).await;
    assert_eq!(take(&db, 9).await, "b");
    assert_eq!(take(&db, 9).await, "");
}

#[queen_tests::on_both_engines]
async fn waiting_consumers_learn_when_the_limit_allows_a_pop() {
    let db = limited(2).await;
    db.push("q", "a b c").await;
    take(&db, 1).await;
    pass_minutes(&db, 20).await;
    take(&db, 1).await;
    let minutes = r#"SELECT ceil(ms::numeric / 600000) * 10
                       FROM json_array_elements_text(queen.due_json('[["q", "g"], ["q", "g", "Default"]]')::json) ms"#;
    assert_eq!(db.rows(minutes).await, "40\n40");
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
    assert_eq!(db.rows("CALL queen.wait_any('{q}', 'g', 0)").await, "{}");
    set_limit(&db, 1).await;
    assert_eq!(db.rows(minutes).await, "60\n60");
    set_limit(&db, 3).await;
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
}

#[tokio::test]
async fn rows_of_the_window_are_deleted() {
    let db = limited(9).await;
    let pop_three = async || {
        db.run("SELECT queen.push_many('q', '{1, 2, 3}')").await;
        for _ in 0..3 {
            take(&db, 1).await;
        }
        assert_eq!(db.rows(ROWS).await, "3");
    };
    pop_three().await;
    pass_minutes(&db, 61).await;
    pop_three().await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(ROWS).await, "3");
    pass_minutes(&db, 61).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(ROWS).await, "1");
    for end in [r#"configure('q', '{"rateLimit": 0}')"#, "drop_consumer_group('g')", "drop_queue('q')"] {
        set_limit(&db, 9).await;
        pop_three().await;
        db.run(&format!("SELECT queen.{end}")).await;
        assert_eq!(db.rows(ROWS).await, "0", "{end}");
    }

    set_limit(&db, 9).await;
    db.push("q", "a").await;
    let open = db.session().await;
    open.run("BEGIN").await;
    assert_eq!(take(&open, 1).await, "a");
    set_limit(&db, 0).await;
    open.run("COMMIT").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(ROWS).await, "0");
}

#[tokio::test]
async fn bad_limit_is_named() {
    let db = Db::new().await;
    for (name, value) in
        [("rateLimit", "-1"), ("rateLimit", "0.5"), ("rateLimit", r#""14/s""#), ("ratePeriodSeconds", "0")]
    {
        let (state, message) = db.error(&format!(r#"SELECT queen.configure('q', '{{"{name}": {value}}}')"#)).await;
        assert_eq!(state, "QN006");
        assert!(message.starts_with(&format!("option {name} cannot be {value}: ")), "{message}");
    }
}

/// Each pop happens between two readings of the database's clock, so load cannot make a window seem too full.
#[tokio::test]
async fn four_consumers_share_fourteen_deliveries_a_second() {
    let jobs = if queen_tests::is_long() { 140 } else { 42 };
    let db = Db::with_real_clock().await;
    db.configure("q", r#"{"rateLimit": 14}"#).await;
    db.pop(POP).await;
    db.run("CREATE TABLE got (began timestamptz, ended timestamptz)").await;
    db.run(&format!("SELECT queen.push_many('q', array_fill('1'::jsonb, '{{{jobs}}}'))")).await;
    let consume = async |batch: i32| {
        let (db, mut pops) = (db.session().await, 0);
        while db.rows("SELECT count(*) FROM got").await != jobs.to_string() {
            if db.rows("CALL queen.wait('q', 'g', 200)").await == "t" {
                pops += 1;
                db.run("BEGIN").await;
                db.run(&format!(
                    "INSERT INTO got SELECT statement_timestamp(), clock_timestamp()
                       FROM queen.pop('q', 'g', {batch}, auto_ack => true)"
                ))
                .await;
                db.run("SELECT pg_sleep(0.02); COMMIT").await;
            }
        }
        pops
    };
    let pops = tokio::join!(consume(1), consume(1), consume(2), consume(5));
    assert!(pops.0 + pops.1 + pops.2 + pops.3 <= 5 * jobs, "each delivery wakes at most all four: {pops:?}");
    let fullest =
        "SELECT max((SELECT count(*) FROM got b WHERE b.began >= a.began AND b.ended < a.began + '1 s')) FROM got a";
    assert!(db.rows(fullest).await.parse::<i32>().unwrap() <= 14);
    let seconds: f64 = db.rows("SELECT extract(epoch FROM max(ended) - min(began)) FROM got").await.parse().unwrap();
    println!("{jobs} jobs took {seconds} s and {pops:?} pops");
    assert!(seconds >= f64::from(jobs / 14 - 1));
}
