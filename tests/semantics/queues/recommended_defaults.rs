//! How a queue with the recommended preset behaves, and what the checkup says if its options were changed.

use crate::support::Db;

const WEEK: i32 = 604_800;

#[queen_tests::on_both_engines]
async fn retention_waits_for_every_known_group() {
    let db = Db::new().await;
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'late')").await;
    let queues = ["unread", "by_name", "shop.q", "settled"];
    for queue in queues {
        db.push(queue, "a").await;
        if queue != "unread" {
            assert_eq!(db.pop(&format!("'{queue}', 'g', auto_ack => true")).await.ids, "a");
        }
    }
    db.pop("'by_name', 'late', partition => 'other'").await;
    let kept = async || {
        for queue in queues {
            db.age(queue, WEEK + 1).await;
        }
        db.run("SELECT queen.maintain()").await;
        db.rows("SELECT string_agg(queue, ' ' ORDER BY queue) FROM queen.messages()").await
    };
    assert_eq!(kept().await, "by_name shop.q unread");
    db.pop("'by_name', 'late', partition => 'Default', auto_ack => true").await;
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'late', auto_ack => true)").await;
    assert_eq!(kept().await, "unread");
}

#[queen_tests::on_both_engines]
async fn a_message_waits_for_its_key() {
    let db = Db::new().await;
    let key = |id: &str| format!("SET queen.encryption_keys = '{id}:{}'", id.repeat(64));
    db.run(&key("a")).await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    db.push("q", "secret").await;
    db.run(&key("b")).await;
    db.run(r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["A"]}]}')"#).await;
    for pop in [
        "pop('q')",
        "pop_json('q')",
        "pop_jobs('q')",
        r#"pop_events('q', 'g', settings => '{"handlers": [{"types": ["A"]}]}')"#,
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{pop}")).await, "QN010", "{pop}");
    }
    db.run(&key("a")).await;
    assert_eq!(db.rows("SELECT transaction_id, delivery_attempt FROM queen.pop('q')").await, "secret|1");
}

#[tokio::test]
async fn problems_name_a_queue_that_waits_for_a_key_until_it_is_back() {
    let key = |id: &str| format!("SET queen.encryption_keys = '{id}:{}'", id.repeat(64));
    let problem = "SELECT severity, description FROM queen.problems() WHERE kind = 'invalid_keys'";
    let waits = r#"critical|messages of queue "q" wait, because they are encrypted with a key that is not configured"#;
    for is_scheduled in [false, true] {
        let db = Db::new().await;
        db.run(&key("a")).await;
        db.configure("q", r#"{"encryptionEnabled": true}"#).await;
        db.run(&format!("SELECT queen.push('q', '1', delay => {})", if is_scheduled { "'1 s'" } else { "NULL" })).await;
        db.run(&format!("{}; SELECT pg_sleep(2)", key("b"))).await;
        let need_the_key = async || match is_scheduled {
            true => db.run("CALL queen.run_timers()").await,
            false => assert_eq!(db.sqlstate("SELECT queen.pop('q')").await, "QN010"),
        };
        need_the_key().await;
        assert_eq!(db.rows(problem).await, waits);
        let other_tenant = "SET LOCAL queen.tenant = '00000000-0000-4000-8000-000000000007'";
        assert_eq!(db.rows(&format!("BEGIN; {other_tenant}; {problem}; COMMIT")).await, "");

        db.run("SELECT pg_sleep(301)").await;
        assert_eq!(db.rows(problem).await, "", "nothing has asked for the key");
        need_the_key().await;
        assert_eq!(db.rows(problem).await, waits);
        db.run(&key("a")).await;
        assert_eq!(db.rows(problem).await, "");
    }
}

#[queen_tests::on_both_engines]
async fn the_copy_of_a_late_message_reaches_its_reader() {
    let db = Db::new().await;
    let late = r#"headers => '{"x-deadline": "2020-01-01T00:00:00Z"}'"#;
    for (queue, target) in [("a", "a.dead"), ("b", "failures")] {
        db.configure(queue, &format!(r#"{{"deadLetterTo": "{target}"}}"#)).await;
        db.run(&format!("SELECT queen.push('{queue}', '1', {late})")).await;
        assert_eq!(db.rows(&format!("SELECT payload FROM queen.pop('{queue}')")).await, "");
        db.run(&format!("SELECT queen.push('{target}', '2', transaction_id => 'dead:no copy', {late})")).await;
        let pop = format!("SELECT payload FROM queen.pop('{target}', auto_ack => true)");
        assert_eq!([db.rows(&pop).await, db.rows(&pop).await], ["1", ""], "{target}");
    }
}

#[queen_tests::on_both_engines]
async fn the_recommended_limit_of_deliveries_cuts_no_chosen_retries() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 30, "retryBackoff": "none"}"#).await;
    db.push("q", "a").await;
    for _ in 0..31 {
        assert_eq!(db.rows("SELECT n.success FROM queen.pop('q') m, queen.nack(m.lease_id, 'a', 'no') n").await, "t");
    }
    assert_eq!(db.rows("SELECT retry_count, error FROM queen.dlq('q')").await, "30|no");

    for (changes, limit) in [
        (r#"{"retryLimit": 50}"#, "58"),
        (r#"{"maxDeliveries": 5}"#, "5"),
        (r#"{"retryLimit": 60}"#, "5"),
        (r#"{"maxDeliveries": null}"#, "68"),
    ] {
        db.configure("q", changes).await;
        assert_eq!(db.options("q", "maxDeliveries").await, limit, "{changes}");
    }
}

#[tokio::test]
async fn copies_of_dead_letters_expire_and_are_in_no_namespace() {
    let db = Db::new().await;
    db.run("SELECT queen.declare_jobs('shop.q'), queen.push('shop.q', '1')").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('shop.q')").await;
    assert_eq!(db.options("shop.q.dead", "retentionEnabled namespace retentionSeconds").await, "true||2592000");
}

#[tokio::test]
async fn problems_name_a_queue_that_the_reader_of_its_namespace_misses() {
    let db = Db::new().await;
    let problems = "FROM queen.problems() WHERE kind = 'outside_namespace'";
    db.run("SELECT queen.configure_json('shop.it''s', '{}'), queen.push('shop.paid', '1')").await;
    assert_eq!(db.rows(&format!("SELECT queue {problems}")).await, "");
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'g')").await;
    assert_eq!(db.rows(&format!("SELECT queue, consumer_group {problems}")).await, "shop.it's|g");
    db.run(&db.rows(&format!("SELECT substring(description FROM 'SELECT .*') {problems}")).await).await;
    assert_eq!(db.rows(&format!("SELECT queue {problems}")).await, "");
}

#[tokio::test]
async fn checkup_finds_the_copies_that_the_defaults_do_not_delete() {
    let db = Db::new().await;
    for suffix in [".dead", ".failed"] {
        db.configure(&suffix[1..], &format!(r#"{{"deadLetterTo": "{suffix}"}}"#)).await;
        db.configure(&format!("{}{suffix}", &suffix[1..]), "{}").await;
    }
    let rows = "FROM queen.checkup() WHERE kind IN ('copies_kept', 'no_retention')";
    assert_eq!(db.rows(&format!("SELECT kind, subject {rows}")).await, "copies_kept|failed.failed");
    db.run(&db.rows(&format!("SELECT statement {rows}")).await).await;
    db.push("failed.failed", "copy").await;
    db.age("failed.failed", 31 * 86400).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('failed.failed')").await, "0");
    assert_eq!(db.rows(&format!("SELECT count(*) {rows}")).await, "0");
}

/// Runs the statements of this kind, and returns their subjects.
async fn mend(db: &Db, kind: &str) -> String {
    let rows = format!("FROM queen.checkup() WHERE kind = '{kind}'");
    let subjects = db.rows(&format!("SELECT string_agg(subject, ' ') {rows}")).await;
    db.run(&db.rows(&format!("SELECT coalesce(string_agg(statement, ' '), '') {rows}")).await).await;
    assert_eq!(db.rows(&format!("SELECT count(*) {rows}")).await, "0");
    subjects
}

#[tokio::test]
async fn the_reader_of_a_namespace_gets_no_copy_of_its_dead_letters() {
    let db = Db::new().await;
    for (queue, creation) in [("shop.a", "configure"), ("shop.b", "pop"), ("shop.c", "declare_jobs")] {
        db.configure(queue, r#"{"deadLetterTo": ".failed"}"#).await;
        db.run(&format!("SELECT queen.{creation}('{queue}.failed'); SELECT queen.{creation}('{queue}.eu')")).await;
        assert_eq!(db.options(&format!("{queue}.failed"), "namespace task").await, "|");
        assert_eq!(db.options(&format!("{queue}.eu"), "namespace").await, "shop");
    }
    db.run("SELECT queen.configure('shop.it''s')").await;
    db.run(r#"SELECT queen.configure('shop.d', '{"deadLetterTo": "shop.it''s"}')"#).await;
    assert_eq!(mend(&db, "copies_in_namespace").await, "shop.it's");

    let pop = "queen.pop_matching('shop', consumer_group => 'g')";
    let fail = format!("SELECT queue FROM {pop} m, queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq')");
    for queue in ["shop.a", "shop.d"] {
        db.push(queue, "a").await;
        assert_eq!((&*db.rows(&fail).await, &*db.rows(&fail).await), (queue, ""));
    }
}

#[tokio::test]
async fn checkup_finds_short_retries_beside_other_limits() {
    let db = Db::new().await;
    db.configure("elapsed", r#"{"maxElapsedSeconds": 1}"#).await;
    for queue in ["limited", "subscribed"] {
        db.configure(queue, r#"{"retryLimit": 3}"#).await;
    }
    db.run(r#"SELECT queen.configure_group('limited', 'g', '{"maxDeliveries": 50}')"#).await;
    db.run(r#"SELECT queen.declare_events('subscribed', 'g', '{"handlers": [{"types": ["*"]}]}')"#).await;
    assert_eq!(mend(&db, "short_retries").await, "elapsed limited");
    assert_eq!(db.options("elapsed", "maxElapsedSeconds").await, "3600");
}
