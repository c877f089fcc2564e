//! How long `once` and `process_once` remember a message.

use super::bounds::run_round;
use crate::support::Db;

const OWNERS: &str = "SELECT string_agg(DISTINCT consumer_group, ' ') FROM queen.processed_in_group";
const FINDING: &str = "SELECT statement FROM queen.checkup() WHERE kind = 'once_forgets'";

async fn database() -> Db {
    let db = Db::new().await;
    db.run("SET statement_timeout = 0").await;
    db
}

/// Returns a database whose marks last 30 days, whatever the retention is.
async fn with_fixed_lifetime() -> Db {
    let db = database().await;
    db.run(&queen_tests::alter_database(&db.name, &[("queen.processed_message_days", "30")])).await;
    db.run("SET queen.processed_message_days = 30").await;
    db
}

async fn keep_for(db: &Db, queue: &str, days: i32) {
    db.configure(queue, &format!(r#"{{"completedRetentionSeconds": {}}}"#, days * 86_400)).await;
}

/// Returns for each delivered message whether it was new.
async fn book(db: &Db, queue: &str, group: &str) -> String {
    let pop = format!("queen.pop('{queue}', '{group}', auto_ack => true)");
    db.rows(&format!("SELECT queen.process_once('event', message_id, '{group}') FROM {pop}")).await
}

async fn book_new(db: &Db, queue: &str, days: i32, group: &str) {
    keep_for(db, queue, days).await;
    db.push(queue, "a").await;
    assert_eq!(book(db, queue, group).await, "t");
}

async fn pass_days(db: &Db, days: i32) {
    db.run(&format!("SELECT pg_sleep({days} * 86400)")).await;
    run_round(db).await;
}

async fn add_marks(db: &Db, group: &str, count: i32, at: &str) {
    let row = format!("queen.current_tenant(), gen_random_uuid(), {at}, 'event', '{group}'");
    db.run(&format!("INSERT INTO queen.processed_in_group SELECT {row} FROM generate_series(1, {count})")).await;
}

#[tokio::test]
async fn a_late_seek_repeats_nothing_unless_the_checkup_has_warned() {
    let explicit = "SET queen.processed_message_days = 30";
    for (setting, is_repeated) in [("", "f"), (explicit, "t")] {
        let db = database().await;
        db.run(setting).await;
        book_new(&db, "q", 365, "ledger").await;
        assert_eq!(db.rows(&format!("SELECT EXISTS ({FINDING})")).await, is_repeated, "{setting}");
        pass_days(&db, 40).await;
        db.run("SELECT queen.seek('q', 'ledger', to_timestamp => '2020-01-01')").await;
        assert_eq!(book(&db, "q", "ledger").await, is_repeated, "{setting}");
    }
}

#[tokio::test]
async fn the_checkup_warns_only_of_groups_with_marks_and_its_statement_keeps_them() {
    let db = with_fixed_lifetime().await;
    book_new(&db, "month", 30, "mailer").await;
    keep_for(&db, "ever", 0).await;
    db.pop("'ever', 'reader'").await;
    assert_eq!(db.rows(FINDING).await, "");
    for (queue, days, setting) in [("year", 365, "= 365;"), ("ever", 0, "= 36500;")] {
        book_new(&db, queue, days, "ledger").await;
        let statement = db.rows(FINDING).await;
        assert!(statement.ends_with(setting), "{statement}");
        db.run(&statement).await;
        assert_eq!(db.rows(FINDING).await, "");
    }
    pass_days(&db, 40).await;
    assert_eq!(db.rows(OWNERS).await, "ledger mailer");
}

#[tokio::test]
async fn each_group_follows_the_longest_retention_of_its_queues_in_its_tenant() {
    let db = database().await;
    for (queue, days, group) in [("week", 7, "a"), ("week", 7, "b"), ("long", 60, "b"), ("ever", 0, "c")] {
        book_new(&db, queue, days, group).await;
    }
    let other = db.session().await;
    other.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    keep_for(&other, "ever", 0).await;
    other.pop("'ever', 'a'").await;
    for (days, owners) in [(29, "a b c"), (2, "b c"), (28, "b c"), (2, "c")] {
        pass_days(&db, days).await;
        assert_eq!(db.rows(OWNERS).await, owners);
    }
}

#[tokio::test]
async fn the_marks_of_a_dropped_group_and_those_for_all_groups_follow_any_queue() {
    let db = database().await;
    book_new(&db, "long", 60, "ledger").await;
    book_new(&db, "week", 7, "mailer").await;
    db.run("SELECT queen.process_once(name, gen_random_uuid()) FROM unnest('{mailer,other}'::text[]) name").await;
    db.run("SELECT queen.drop_consumer_group('ledger', 'long')").await;
    let left = format!("SELECT ({OWNERS}), (SELECT string_agg(consumer, ' ') FROM queen.processed_message)");
    pass_days(&db, 40).await;
    assert_eq!(db.rows(&left).await, "ledger|other");
    pass_days(&db, 21).await;
    assert_eq!(db.rows(&left).await, "~|~");
}

#[tokio::test]
async fn housekeeping_reads_few_of_the_marks_that_stay_and_follows_a_shorter_retention() {
    let db = database().await;
    for (queue, days, group) in [("year", 365, "ledger"), ("week", 7, "mailer"), ("ever", 0, "audit")] {
        book_new(&db, queue, days, group).await;
    }
    add_marks(&db, "ledger", 30_000, "clock_timestamp() - interval '100 days'").await;
    // More than a batch with one time.
    for group in ["ledger", "mailer"] {
        add_marks(&db, group, 2500, "now() - interval '29 days'").await;
    }
    run_round(&db).await;
    pass_days(&db, 2).await;
    let count = "SELECT count(*) FROM queen.processed_in_group";
    assert_eq!(db.rows(count).await, "32503");

    let read = async || -> i64 {
        let entries = "SELECT pg_stat_get_xact_tuples_returned('queen.processed_in_group_at_idx'::regclass)";
        db.rows(entries).await.parse().unwrap()
    };
    db.run("BEGIN").await;
    let before = read().await;
    db.run("SELECT queen.maintain()").await;
    let entries = read().await - before;
    assert!((1..2100).contains(&entries), "{entries}");
    db.run("COMMIT").await;

    keep_for(&db, "year", 7).await;
    run_round(&db).await;
    assert_eq!(db.rows(count).await, "3");
}

fn is_warned(db: &Db, group: &str) -> bool {
    let said = db.notices(&format!("SELECT queen.seek_preview('q', '{group}', to_timestamp => '-infinity')"));
    assert!(!said.contains("ERROR"), "{said}");
    said.contains("may be done twice")
}

#[tokio::test]
async fn a_longer_lifetime_does_not_hide_that_marks_are_deleted() {
    for (is_fixed, change) in [
        (true, "ALTER DATABASE :db SET queen.processed_message_days = 36500"),
        (true, "ALTER DATABASE :db RESET queen.processed_message_days"),
        (false, r#"SELECT queen.configure('q', '{"completedRetentionSeconds": 0}')"#),
    ] {
        let db = if is_fixed { with_fixed_lifetime().await } else { database().await };
        book_new(&db, "q", 7, "ledger").await;
        db.run("SELECT queen.configure_group('q', 'slow', '{}'), queen.pop('q', 'plain', auto_ack => true)").await;
        pass_days(&db, 40).await;
        db.run(&change.replace(":db", &db.rows("SELECT quote_ident(current_database())").await)).await;
        assert!(is_warned(&db, "ledger") && !is_warned(&db, "plain"), "{change}");
    }
}

#[tokio::test]
async fn each_group_has_one_horizon_and_marks_of_unknown_groups_count_for_all() {
    let db = with_fixed_lifetime().await;
    book_new(&db, "q", 0, "ledger").await;
    db.run("SELECT queen.pop('q', 'plain', auto_ack => true)").await;
    let rows = "SELECT count(*) FROM queen.mark_horizon";
    for _ in 0..2 {
        add_marks(&db, "ledger", 2500, "clock_timestamp()").await;
        pass_days(&db, 31).await;
        assert_eq!([db.rows(rows).await, db.rows(FINDING).await], ["1", ""]);
    }
    db.run("SELECT queen.drop_consumer_group('ledger'), queen.process_once('unknown', gen_random_uuid())").await;
    pass_days(&db, 31).await;
    assert!(is_warned(&db, "plain"));
    assert_eq!(db.rows(rows).await, "1");
}

#[tokio::test]
async fn an_older_release_may_have_deleted_the_marks_before_the_oldest() {
    let db = database().await;
    add_marks(&db, "ledger", 1, "now() - interval '1 day'").await;
    book_new(&db, "q", 0, "ledger").await;
    pass_days(&db, 40).await;
    db.run("UPDATE queen.version_history SET updated_from = '0.5.0', at = now()").await;
    assert!(!is_warned(&db, "ledger"));
    db.run("DELETE FROM queen.processed_in_group").await;
    assert!(is_warned(&db, "ledger"));
}

#[tokio::test]
async fn the_checkup_judges_a_consumer_without_a_group_by_its_messages() {
    let db = with_fixed_lifetime().await;
    keep_for(&db, "week", 7).await;
    keep_for(&db, "ever", 0).await;
    for queue in ["week", "ever"] {
        db.push(queue, "a").await;
        db.run(&format!("SELECT queen.process_once('of {queue}', message_id) FROM queen.pop('{queue}', 'g')")).await;
        assert_eq!(db.rows(FINDING).await.is_empty(), queue == "week");
    }
}
