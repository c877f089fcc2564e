//! `process_once` returns true only the first time that a consumer passes a message id.

use crate::support::Db;
use queen_tests::session::Session;
use queen_tests::shared_cluster;

const ID: &str = "0190aaaa-0000-7000-8000-00000000000f";
const FORGET: &str = "DELETE FROM queen.processed_message; DELETE FROM queen.processed_in_group";

#[queen_tests::on_both_engines]
async fn process_once_is_true_once_for_each_consumer_and_tenant() {
    let db = Db::new().await;
    let once = |consumer: &str| format!("SELECT queen.process_once('{consumer}', '{ID}')");
    assert_eq!(db.rows(&once("a")).await, "t");
    assert_eq!(db.rows(&once("a")).await, "f");
    assert_eq!(db.rows(&once("b")).await, "t");
    assert_eq!(db.rows(&format!("BEGIN; {}; ROLLBACK; {}", once("c"), once("c"))).await.lines().last(), Some("t"));
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    assert_eq!(db.rows(&once("a")).await, "t");
    assert_eq!(db.sqlstate(&once(" ")).await, "QN001");
    assert_eq!(db.sqlstate("SELECT queen.process_once('a', NULL)").await, "22023");
}

#[queen_tests::on_both_engines]
async fn a_second_caller_waits_until_the_first_commits_or_rolls_back() {
    let name = shared_cluster().fresh_database().await;
    for (end, expected) in [("COMMIT", "f"), ("ROLLBACK", "t")] {
        let (first, second, observer) = (
            Session::open(shared_cluster(), &name).await,
            Session::open(shared_cluster(), &name).await,
            Session::open(shared_cluster(), &name).await,
        );
        let once = format!("SELECT queen.process_once('{end}', '{ID}')");
        first.run("BEGIN").await;
        assert_eq!(first.one(&once).await, "t");
        let (started, waits) = second.start_and_watch(&observer, &once).await;
        assert!(waits, "the second call does not wait");
        first.run(end).await;
        assert_eq!(started.result().await[0][0].as_deref(), Some(expected), "{end}");
    }
}

#[queen_tests::on_both_engines]
async fn maintenance_removes_only_old_ids() {
    let db = Db::new().await;
    db.run("SELECT queen.process_once('c', gen_random_uuid()) FROM generate_series(1, 3)").await;
    db.run("UPDATE queen.processed_message SET at = now() - interval '31 days' WHERE ctid = (SELECT min(ctid) FROM queen.processed_message)").await;
    assert_eq!(db.rows("SELECT queen.maintain() ->> 'processedForgotten'").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.processed_message").await, "2");
    db.run("SET queen.processed_message_days = 60").await;
    db.run("UPDATE queen.processed_message SET at = now() - interval '31 days'").await;
    assert_eq!(db.rows("SELECT queen.maintain() ->> 'processedForgotten'").await, "0");
}

fn once_in(group: &str) -> String {
    format!("SELECT queen.process_once('send', '{ID}', consumer_group => {group})")
}

#[tokio::test]
async fn each_group_processes_once_and_a_call_without_a_group_stands_for_all() {
    let db = Db::new().await;
    for calls in [
        [("'crm'", "t"), ("'mail'", "t"), ("'crm'", "f"), ("'mail'", "f"), ("NULL", "f"), ("'__QUEUE_MODE__'", "t")],
        [("NULL", "t"), ("'mail'", "f"), ("'crm'", "f"), ("'mail'", "f"), ("NULL", "f"), ("'__QUEUE_MODE__'", "f")],
    ] {
        db.run(FORGET).await;
        for (group, expected) in calls {
            assert_eq!(db.rows(&once_in(group)).await, expected, "{group} in {calls:?}");
        }
    }
    assert_eq!(db.sqlstate(&once_in("''")).await, "QN001");
}

#[tokio::test]
async fn workers_with_and_without_a_group_never_both_process() {
    let name = shared_cluster().fresh_database().await;
    let open = || Session::open(shared_cluster(), &name);
    let (first, second, observer) = (open().await, open().await, open().await);
    for (one, other) in [("NULL", "'g'"), ("'g'", "NULL"), ("'g'", "'g'")] {
        for (end, expected) in [("COMMIT", "f"), ("ROLLBACK", "t")] {
            first.run(FORGET).await;
            first.run("BEGIN").await;
            assert_eq!(first.one(&once_in(one)).await, "t");
            let (started, waits) = second.start_and_watch(&observer, &once_in(other)).await;
            assert!(waits, "{other} does not wait for {one}");
            first.run(end).await;
            assert_eq!(started.result().await[0][0].as_deref(), Some(expected), "{one} {other} {end}");
        }
    }
}

#[tokio::test]
async fn the_entry_of_each_group_ages_from_its_own_call() {
    let db = Db::new().await;
    db.run(&once_in("'crm'")).await;
    db.run("UPDATE queen.processed_in_group SET at = now() - interval '31 days'").await;
    db.run(&once_in("'mail'")).await;
    assert_eq!(db.rows("SELECT queen.maintain() ->> 'processedForgotten'").await, "1");
    for (group, expected) in [("'mail'", "f"), ("NULL", "f"), ("'crm'", "t")] {
        assert_eq!(db.rows(&once_in(group)).await, expected, "{group}");
    }
}

#[tokio::test]
async fn an_entry_with_a_list_of_groups_counts_for_these() {
    let db = Db::new().await;
    // An update may have added the list behind an administrator's column. The long list is stored in TOAST.
    db.run(&format!(
        "ALTER TABLE queen.processed_message DROP consumer_groups, ADD note int, ADD consumer_groups text[];
         INSERT INTO queen.processed_message (tenant, consumer, message_id, consumer_groups)
         VALUES (queen.current_tenant(), 'short', '{ID}', '{{crm, mail}}'),
                (queen.current_tenant(), 'long', '{ID}',
                 ARRAY(SELECT md5(n::text) FROM generate_series(1, 500) n) || '{{crm, mail}}')"
    ))
    .await;
    for consumer in ["short", "long"] {
        for (group, expected) in [("'crm'", "f"), ("'mail'", "f"), ("NULL", "f"), ("'new'", "t"), ("'new'", "f")] {
            let once = format!("SELECT queen.process_once('{consumer}', '{ID}', {group})");
            assert_eq!(db.rows(&once).await, expected, "{once}");
        }
    }
}

#[tokio::test]
async fn a_batch_takes_no_room_in_the_lock_table_and_sees_its_own_entries() {
    let db = Db::new().await;
    let locks = "SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid() AND (locktype <> 'relation' OR mode = 'SIReadLock')";
    for group in ["NULL", "'g'"] {
        db.run(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {}", once_in(group))).await;
        let before = db.rows(locks).await;
        let batch = format!(
            "SELECT count(*) FILTER (WHERE queen.process_once('c', md5((n % 20000)::text)::uuid, {group}))
               FROM generate_series(1, 21000) n"
        );
        assert_eq!(db.rows(&batch).await, "20000");
        assert_eq!(db.rows(locks).await, before);
        db.run("ROLLBACK").await;
    }
}

#[tokio::test]
async fn consumer_and_group_may_both_have_the_longest_name() {
    let db = Db::new().await;
    let longest = "(SELECT string_agg(chr(70000 + n * 251), '') FROM generate_series(1, 255) n)";
    for name in [longest, "chr(160)"] {
        assert_eq!(db.rows(&format!("SELECT queen.process_once({name}, '{ID}', {name})")).await, "t");
    }
    for name in ["NULL", "repeat('x', 256)", "chr(10)"] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.process_once({name}, '{ID}')")).await, "QN001");
    }
}
