//! Calls of `process_once` exclude each other only if they have a group in common. A call without one has all.

use queen_tests::session::{BackgroundCall, Session, sqlstate};
use queen_tests::shared_cluster;

const LEVELS: [&str; 3] = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const RIVALS: [(&str, &str); 4] = [("NULL", "NULL"), ("NULL", "'a'"), ("'a'", "NULL"), ("'a'", "'a'")];

async fn sessions() -> [Session; 3] {
    let database = shared_cluster().fresh_database().await;
    let open = || Session::open(shared_cluster(), &database);
    [open().await, open().await, open().await]
}

fn pairs_of_levels() -> impl Iterator<Item = (&'static str, &'static str)> {
    LEVELS.into_iter().flat_map(|first| LEVELS.map(|second| (first, second)))
}

/// Also takes the snapshot.
async fn begin(session: &Session, level: &str) {
    session.run(&format!("BEGIN ISOLATION LEVEL {level}; SELECT 1")).await;
}

fn once(message: &str, group: &str) -> String {
    format!("SELECT queen.process_once('event', md5($${message}$$)::uuid, {group})")
}

/// Returns the result, or the SQLSTATE.
async fn answer(call: BackgroundCall) -> String {
    call.try_result().await.map_or_else(|error| sqlstate(&error).to_owned(), |rows| rows[0][0].clone().unwrap())
}

async fn answer_without_waiting(session: &Session, observer: &Session, sql: &str) -> String {
    let (call, waits) = session.start_and_watch(observer, sql).await;
    assert!(!waits, "{sql} waits");
    answer(call).await
}

fn answer_after_a_newer_commit(level: &str) -> &'static str {
    if level == "READ COMMITTED" { "f" } else { "40001" }
}

#[tokio::test]
async fn groups_mark_messages_in_opposite_orders_without_waiting_or_failing() {
    let [first, second, observer] = sessions().await;
    for levels in pairs_of_levels() {
        let [x, y, z] = ["x", "y", "z"].map(|name| format!("{name} {levels:?}"));
        begin(&first, levels.0).await;
        begin(&second, levels.1).await;
        for (session, message, group) in
            [(&first, &x, "'a'"), (&second, &y, "'b'"), (&first, &y, "'a'"), (&second, &x, "'b'"), (&first, &z, "'a'")]
        {
            assert_eq!(answer_without_waiting(session, &observer, &once(message, group)).await, "t");
        }
        first.run("COMMIT").await;
        assert_eq!(second.one(&once(&z, "'b'")).await, "t");
        second.run("COMMIT").await;
    }
}

#[tokio::test]
async fn a_call_waits_for_an_open_call_with_a_common_group() {
    let [first, second, observer] = sessions().await;
    for (levels, groups) in pairs_of_levels().flat_map(|levels| RIVALS.map(|groups| (levels, groups))) {
        for (end, expected) in
            [("COMMIT", answer_after_a_newer_commit(levels.1)), ("ROLLBACK", "t"), ("ROLLBACK TO before", "t")]
        {
            let case = format!("{levels:?} {groups:?} {end}");
            begin(&first, levels.0).await;
            begin(&second, levels.1).await;
            first.run("SAVEPOINT before").await;
            assert_eq!(first.one(&once(&case, groups.0)).await, "t", "{case}");
            let (call, waits) = second.start_and_watch(&observer, &once(&case, groups.1)).await;
            assert!(waits, "{case}");
            first.run(end).await;
            assert_eq!(answer(call).await, expected, "{case}");
            first.run("ROLLBACK").await;
            second.run("ROLLBACK").await;
        }
    }
}

#[tokio::test]
async fn a_mark_that_is_newer_than_the_snapshot_counts() {
    let [first, second, _] = sessions().await;
    for (level, groups) in LEVELS.into_iter().flat_map(|level| RIVALS.map(|groups| (level, groups))) {
        let case = format!("{level} {groups:?}");
        begin(&second, level).await;
        first.run(&once(&case, groups.0)).await;
        assert_eq!(answer(second.start(&once(&case, groups.1))).await, answer_after_a_newer_commit(level), "{case}");
        second.run("ROLLBACK").await;
        begin(&second, level).await;
        assert_eq!(second.one(&once(&case, groups.1)).await, "f", "{case}");
        second.run("COMMIT").await;
    }
}

#[tokio::test]
async fn a_waiting_call_without_a_group_holds_up_no_group() {
    let [first, for_all, last] = sessions().await;
    first.run(&format!("BEGIN; {}", once("x", "'a'"))).await;
    let (call, waits) = for_all.start_and_watch(&last, &once("x", "NULL")).await;
    assert!(waits);
    assert_eq!(answer_without_waiting(&last, &first, &once("x", "'b'")).await, "t");
    first.run("ROLLBACK").await;
    assert_eq!(answer(call).await, "f");
}

#[tokio::test]
async fn no_call_gets_between_the_search_and_the_insert_of_another() {
    let [first, second, blocker] = sessions().await;
    for groups in RIVALS {
        let case = format!("{groups:?}");
        // A call opens this index after its search.
        let table = if groups.0 == "NULL" { "processed_message" } else { "processed_in_group" };
        blocker.run(&format!("BEGIN; ALTER INDEX queen.{table}_at_idx SET TABLESPACE pg_default")).await;
        let (stopped, is_stopped) = first.start_and_watch(&blocker, &once(&case, groups.0)).await;
        let (following, waits) = second.start_and_watch(&blocker, &once(&case, groups.1)).await;
        assert!(is_stopped && waits, "{case}");
        blocker.run("ROLLBACK").await;
        assert_eq!([answer(stopped).await, answer(following).await], ["t", "f"], "{case}");
    }
}

#[tokio::test]
async fn a_mark_counts_until_its_deletion_commits() {
    let [consumer, housekeeping, observer] = sessions().await;
    for (table, group) in [("processed_message", "NULL"), ("processed_in_group", "'a'")] {
        let call = once(table, group);
        consumer.run(&format!("{call}; UPDATE queen.{table} SET at = at - interval '31 days'")).await;
        housekeeping.run("BEGIN; SELECT queen.maintain()").await;
        assert_eq!(answer_without_waiting(&consumer, &observer, &call).await, "f");
        housekeeping.run("COMMIT").await;
        assert_eq!(consumer.one(&call).await, "t");
    }
}
