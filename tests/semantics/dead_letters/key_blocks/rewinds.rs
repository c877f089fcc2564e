//! A dead letter that is closed after its group has gone back before the message.

use super::*;

async fn assert_group_and_rebuild_get(db: &Db, expected: &str) {
    declare(db, "r", json!({"rebuildOf": "g"})).await;
    assert_eq!([drain(db, "g").await, drain(db, "r").await], [expected; 2]);
    assert_nothing_is_held_up(db).await;
}

fn repair_in_any_place(name: &str) -> String {
    repair(name).replace("'typo'", "'typo', if_overtaken => 'replay'")
}

#[tokio::test]
async fn a_decision_stands_in_a_place_that_lies_ahead() {
    let db = Db::new().await;
    for back in [REWIND, "SELECT queen.drop_consumer_group('g', 'q', false)"] {
        for (closing, expected) in [(repair("A"), "A b c"), (discard("test"), "b c"), (discard("satisfied"), "a b c")] {
            start_blocked(&db, "{}").await;
            db.run(back).await;
            db.run(&closing).await;
            assert_group_and_rebuild_get(&db, expected).await;
        }
    }
}

#[tokio::test]
async fn the_last_decision_wins() {
    let db = Db::new().await;
    for (closing, expected) in [(repair("A2"), "A2 b c"), (discard("test"), "b c")] {
        start_blocked(&db, "{}").await;
        db.run(&format!("{REWIND}; {}", repair("A"))).await;
        assert_eq!(fail_next(&db, "g").await, "A");
        db.run(&format!("{REWIND}; {RELEASE_NEXT}; {REWIND}; {closing}")).await;
        assert_group_and_rebuild_get(&db, expected).await;

        start_blocked(&db, "{}").await;
        db.run(REWIND).await;
        let running = lease(&db).await;
        db.run(&repair_in_any_place("A")).await;
        db.ack(&running, "a", "dlq").await;
        db.run(&closing).await;
        assert_group_and_rebuild_get(&db, expected).await;
    }
}

#[tokio::test]
async fn a_repair_needs_a_decision_if_the_group_may_complete_the_original() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(REWIND).await;
    let running = lease(&db).await;
    assert_eq!(db.sqlstate(&repair("A")).await, "QN028");
    db.run(&repair_in_any_place("A")).await;
    db.run(&format!("SELECT queen.ack_lease('{}')", running.lease)).await;
    assert_eq!(fail_next(&db, "g").await, "A");
    db.run(&format!("{}; {REWIND}", repair("A2"))).await;
    assert_group_and_rebuild_get(&db, "a b c A2").await;
}
