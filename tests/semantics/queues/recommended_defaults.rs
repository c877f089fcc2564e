//! `queen.use_defaults`: what it changes, and what it leaves alone.

use crate::support::Db;
use queen_tests::defaults;

const USE: &str = "SELECT queen.use_defaults('0.4')";
const WEEK: i32 = 604_800;

/// Returns a database whose queue `old` is older than the call.
async fn with_defaults() -> Db {
    let db = Db::new().await;
    db.push("old", "a").await;
    db.run(USE).await;
    db
}

async fn options(db: &Db, queue: &str, names: &str) -> String {
    let columns = Vec::from_iter(names.split(' ').map(|name| format!("options ->> '{name}'"))).join(", ");
    db.rows(&format!("SELECT {columns} FROM queen.queues WHERE queue = '{queue}'")).await
}

#[tokio::test]
async fn new_queues_get_the_same_options_whoever_creates_them() {
    let db = with_defaults().await;
    db.run(
        r#"SELECT queen.push('shop.a', '1'), queen.configure('shop.b'), queen.configure_json('shop.c', '{}'),
                  queen.push_batch_json('[{"queue": "shop.d", "payload": 1}]'),
                  queen.declare_jobs('shop.e', settings => '{"attempts": 13, "copies": false}'),
                  queen.declare_events('shop.f', 'g', '{"handlers": [{"types": ["*"]}]}');
           SELECT queen.pop('shop.g')"#,
    )
    .await;
    let all =
        "SELECT count(DISTINCT options - 'parallel' - 'task'), string_agg(options ->> 'parallel', ' ' ORDER BY queue)
                 FROM queen.queues WHERE queue <> 'old'";
    assert_eq!(db.rows(all).await, "1|default default none none all default default");
    let names = "namespace task retentionEnabled completedRetentionSeconds retryLimit retryBackoff maxDeliveries replayTo overlappingPushes";
    assert_eq!(options(&db, "shop.d", names).await, "shop|d|true|604800|12|exponential|20|group|all");
}

#[tokio::test]
async fn a_queue_keeps_its_defaults_and_explicit_values() {
    defaults::pin_original("retryLimit");
    let db = with_defaults().await;
    db.configure("new", r#"{"retryLimit": 1, "maxDeliveries": 2, "completedRetentionSeconds": 0}"#).await;
    db.run(r#"SELECT queen.declare_jobs('new', settings => '{"keepSeconds": 5}')"#).await;
    let names = "retryLimit maxDeliveries completedRetentionSeconds";
    assert_eq!(options(&db, "new", names).await, "1|2|0");
    db.run("SELECT queen.configure_json('old', '{}', 'replace'); SELECT queen.use_defaults(NULL)").await;
    db.run("SELECT queen.configure_json('new', '{}', 'replace'), queen.configure('later')").await;
    for (queue, expected) in [("old", "3|0|0"), ("new", "12|20|604800"), ("later", "3|0|0")] {
        assert_eq!(options(&db, queue, names).await, expected, "{queue}");
    }
    assert_eq!(db.rows("SELECT queen.defaults() IS NULL, queen.defaults('new') ->> 'version'").await, "t|0.4");
}

#[tokio::test]
async fn the_call_names_deletions_is_audited_and_leaves_the_compatibility_alone() {
    defaults::pin_original("the audit log records it");
    let db = Db::new().await;
    db.run("SELECT queen.configure('q')").await;
    let choices = "SELECT queen.compatibility(), queen.defaults() IS NOT NULL";
    db.run(&format!("SELECT queen.set_compatibility('0.0.1'); COMMIT; BEGIN; {USE}; ROLLBACK")).await;
    assert_eq!(db.sqlstate("SELECT queen.use_defaults('0.3')").await, "22023");
    assert_eq!(db.rows(choices).await, "0.0.1|f");
    assert_eq!(db.rows(USE).await.matches("DELETES").count(), 2);
    db.run("SELECT queen.use_defaults('0.4.0'); SELECT queen.set_compatibility('0.0.1')").await;
    assert_eq!(db.session().await.rows(choices).await, "0.0.1|t");
    assert_eq!(db.rows("SELECT action, detail ->> 'to' FROM queen.dlq_events()").await, "defaults_chosen|0.4");
}

#[test]
fn a_dump_keeps_the_choice() {
    defaults::pin_original("dumps with data keep the choice");
    let cluster = queen_tests::shared_cluster();
    let (source, target) = (cluster.fresh_database_blocking(), cluster.empty_database());
    cluster.psql(&source, &format!("SELECT queen.configure('old'); {USE}; SELECT queen.configure('new')"));
    cluster.pg_restore(&cluster.pg_dump(&source, &["-Fc"]), &target, &[]);
    let has = "SELECT concat(queen.defaults() IS NULL, queen.defaults('old') IS NULL, queen.defaults('new') IS NULL)";
    assert_eq!(cluster.psql(&target, has).trim(), "ftf");
}

#[tokio::test]
async fn a_new_group_gets_the_stored_messages_unless_somebody_has_chosen_otherwise() {
    defaults::pin_original("a new group starts at");
    let db = with_defaults().await;
    db.push("new", "a").await;
    for (pop, expected) in [("'new', 'g'", "a"), ("'old', 'g'", ""), ("'new', 'h', subscription_mode => 'new'", "")] {
        assert_eq!(db.pop(pop).await.ids, expected, "{pop}");
    }
    db.run("SET queen.default_subscription_mode = 'new'").await;
    assert_eq!(db.pop("'new', 'i'").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn retention_waits_for_every_known_group() {
    let db = with_defaults().await;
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
    assert_eq!(kept().await, "by_name old shop.q unread");
    db.pop("'by_name', 'late', partition => 'Default', auto_ack => true").await;
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'late', auto_ack => true)").await;
    assert_eq!(kept().await, "old unread");
}

#[queen_tests::on_both_engines]
async fn a_message_waits_for_its_key() {
    let db = with_defaults().await;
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
        let db = with_defaults().await;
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
    let db = with_defaults().await;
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
    let db = with_defaults().await;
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
        assert_eq!(options(&db, "q", "maxDeliveries").await, limit, "{changes}");
    }
}

#[tokio::test]
async fn copies_of_dead_letters_expire_and_are_in_no_namespace() {
    let db = with_defaults().await;
    db.run("SELECT queen.declare_jobs('shop.q'), queen.push('shop.q', '1')").await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('shop.q')").await;
    assert_eq!(options(&db, "shop.q.dead", "retentionEnabled namespace retentionSeconds").await, "true||2592000");
}

#[tokio::test]
async fn problems_name_a_queue_that_the_reader_of_its_namespace_misses() {
    defaults::pin_original("namespace and task");
    let db = Db::new().await;
    let problems = "FROM queen.problems() WHERE kind = 'outside_namespace'";
    db.run("SELECT queen.configure('shop.it''s'), queen.push('shop.paid', '1')").await;
    assert_eq!(db.rows(&format!("SELECT queue {problems}")).await, "");
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'g')").await;
    assert_eq!(db.rows(&format!("SELECT queue, consumer_group {problems}")).await, "shop.it's|g");
    db.run(&db.rows(&format!("SELECT substring(description FROM 'SELECT .*') {problems}")).await).await;
    assert_eq!(db.rows(&format!("SELECT queue {problems}")).await, "");
}

#[tokio::test]
async fn checkup_finds_the_copies_that_the_defaults_do_not_delete() {
    let db = with_defaults().await;
    for suffix in [".dead", ".failed"] {
        db.configure(&suffix[1..], &format!(r#"{{"deadLetterTo": "{suffix}"}}"#)).await;
        db.configure(&format!("{}{suffix}", &suffix[1..]), "{}").await;
    }
    let rows = "FROM queen.checkup() WHERE kind IN ('copies_kept', 'no_retention') AND subject <> 'old'";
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
    let rows = format!("FROM queen.checkup() WHERE kind = '{kind}' AND subject <> 'old'");
    let subjects = db.rows(&format!("SELECT string_agg(subject, ' ') {rows}")).await;
    db.run(&db.rows(&format!("SELECT coalesce(string_agg(statement, ' '), '') {rows}")).await).await;
    assert_eq!(db.rows(&format!("SELECT count(*) {rows}")).await, "0");
    subjects
}

#[tokio::test]
async fn the_reader_of_a_namespace_gets_no_copy_of_its_dead_letters() {
    let db = with_defaults().await;
    for (queue, creation) in [("shop.a", "configure"), ("shop.b", "pop"), ("shop.c", "declare_jobs")] {
        db.configure(queue, r#"{"deadLetterTo": ".failed"}"#).await;
        db.run(&format!("SELECT queen.{creation}('{queue}.failed'); SELECT queen.{creation}('{queue}.eu')")).await;
        assert_eq!(options(&db, &format!("{queue}.failed"), "namespace task").await, "|");
        assert_eq!(options(&db, &format!("{queue}.eu"), "namespace").await, "shop");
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
    let db = with_defaults().await;
    db.configure("elapsed", r#"{"maxElapsedSeconds": 1}"#).await;
    for queue in ["limited", "subscribed"] {
        db.configure(queue, r#"{"retryLimit": 3}"#).await;
    }
    db.run(r#"SELECT queen.configure_group('limited', 'g', '{"maxDeliveries": 50}')"#).await;
    db.run(r#"SELECT queen.declare_events('subscribed', 'g', '{"handlers": [{"types": ["*"]}]}')"#).await;
    assert_eq!(mend(&db, "short_retries").await, "elapsed limited");
    assert_eq!(options(&db, "elapsed", "maxElapsedSeconds").await, "3600");
}

#[tokio::test]
async fn an_explicit_limit_stays_in_a_call_like_that_of_the_first_libraries() {
    let db = with_defaults().await;
    db.configure("q", r#"{"maxDeliveries": 0}"#).await;
    db.configure("q", r#"{"maxDeliveries": 6, "parallel": "all", "deadlines": true, "deadLetterTo": ".dead"}"#).await;
    assert_eq!(options(&db, "q", "maxDeliveries").await, "6");
}
