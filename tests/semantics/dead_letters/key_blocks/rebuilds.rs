//! A new group that follows the decisions of another.

use super::*;

async fn rebuild(db: &Db, group: &str) -> String {
    declare(db, group, json!({"rebuildOf": "g"})).await
}

#[tokio::test]
async fn a_rebuild_gets_the_last_decision_for_each_event_even_before_its_source() {
    let db = Db::new().await;
    start(&db, "{}").await;
    publish(&db, "k", "d").await;
    for (failing, closing) in [
        ("a", repair("A1")),
        ("A1", repair("A2")),
        ("A2", discard("satisfied")),
        ("b", repair("B")),
        ("B", discard("malformed")),
        ("c", repair("C")),
    ] {
        assert_eq!(fail_next(&db, "g").await, failing);
        db.run(&closing).await;
    }
    assert_eq!([rebuild(&db, "r").await, drain(&db, "r").await], ["[]", "A2 C d"]);
    assert_eq!([drain(&db, "g").await, drain(&db, "plain").await], ["C d", "a b c d"]);
    db.run("SELECT queen.drop_consumer_group('g', force => true), queen.drop_consumer_group('r', force => true)").await;
    for group in ["r", "later"] {
        assert_eq!(
            [rebuild(&db, group).await, rebuild(&db, group).await, drain(&db, group).await],
            ["[]", "[]", "A2 C d"]
        );
    }
    assert_nothing_is_held_up(&db).await;
}

#[tokio::test]
async fn a_rebuild_warns_of_what_it_cannot_follow_and_blocks_by_itself() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    assert!(rebuild(&db, "r").await.contains("1 blocked key(s)"));
    db.run(&repair("A")).await;
    assert_eq!([drain(&db, "g").await, rebuild(&db, "r").await], ["A b c", "[]"]);
    assert_eq!([fail_next(&db, "r").await, drain(&db, "r").await], ["a", ""]);
    db.run(r#"SELECT queen.configure_group('q', 'plain', '{"blockOnDeadLetter": false}')"#).await;
    drain(&db, "plain").await;
    assert!(rebuild(&db, "plain").await.contains("exists already"));
    assert!(declare(&db, "s", json!({"rebuildOf": "plain"})).await.contains("does not have blockOnDeadLetter"));
    assert!(declare(&db, "t", json!({"rebuildOf": "typo"})).await.contains("there is no group"));
}

#[tokio::test]
async fn a_rebuild_that_becomes_parallel_loses_no_repair() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(&repair("A")).await;
    rebuild(&db, "r").await;
    db.run(r#"SELECT queen.configure_group('q', 'r', '{"parallel": "all"}')"#).await;
    assert_eq!(drain(&db, "r").await, "a b c A");
}

#[tokio::test]
async fn a_rebuild_gets_an_event_in_the_key_to_which_it_was_replayed() {
    let db = Db::new().await;
    let of_key = async |group: &str, key: &str| drain_with(&db, &format!("pop('q', '{group}', 9, '{key}')")).await;
    start_blocked(&db, "{}").await;
    db.run("SELECT queen.dlq_move_v1(id, 'q', 'other') FROM queen.dlq('q')").await;
    rebuild(&db, "r").await;
    assert_eq!([of_key("g", "k").await, of_key("r", "k").await], ["b c"; 2]);
    assert_eq!(db.rows("SELECT payload ->> 'n' FROM queen.pop('q', 'r')").await, "a");
    assert_eq!(
        db.rows("SELECT pending, processing FROM queen.consumer_groups WHERE consumer_group = 'r'").await,
        "0|1"
    );
    assert_eq!(fail_next(&db, "g").await, "a");
    db.run(&repair("A")).await;
    for (group, source, expected) in [("s", "r", "a"), ("t", "g", "A")] {
        declare(&db, group, json!({"rebuildOf": source})).await;
        assert_eq!([of_key(group, "k").await, of_key(group, "other").await], ["b c", expected]);
    }
    assert_eq!([drain(&db, "g").await, drain(&db, "plain").await], ["A", "a b c"]);
}

#[tokio::test]
async fn a_rebuild_has_no_decision_of_a_dropped_group_with_its_name() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(&repair("A")).await;
    rebuild(&db, "r").await;
    for closing in [repair("X"), discard("test"), repair("Y")] {
        fail_next(&db, "r").await;
        db.run(&closing.replace("'g'", "'r'")).await;
    }
    assert_eq!(drain(&db, "r").await, "Y c");
    db.run("SELECT queen.drop_consumer_group('r', force => true)").await;
    assert_eq!([rebuild(&db, "r").await, drain(&db, "r").await], ["[]", "A b c"]);
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups WHERE consumer_group = 'r'").await, "0");
}
