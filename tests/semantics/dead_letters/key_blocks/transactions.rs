//! Blocks beside open transactions, rollbacks and old snapshots.

use super::*;

#[tokio::test]
async fn a_closing_counts_only_once_it_has_committed() {
    let db = Db::new().await;
    let operator = db.session().await;
    for (closing, expected) in [(repair("A"), "A b c"), (discard("test"), "b c"), (discard("satisfied"), "b c")] {
        start_blocked(&db, "{}").await;
        for (ending, expected) in [("ROLLBACK", ""), ("ROLLBACK TO s; COMMIT", ""), ("COMMIT", expected)] {
            operator.run(&format!("BEGIN; SAVEPOINT s; {closing}")).await;
            assert_eq!([drain(&db, "g").await, drain_with(&db, "pop('q', 'g', 9, 'k')").await], ["", ""]);
            operator.run(ending).await;
            db.run("BEGIN; SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g'); ROLLBACK").await;
            assert_eq!(drain(&db, "g").await, expected, "{closing}; {ending}");
        }
    }
}

#[tokio::test]
async fn the_first_pop_without_a_name_finds_a_key_that_is_being_freed() {
    let db = Db::new().await;
    let operator = db.session().await;
    for (closing, expected) in [(repair("A"), "A b"), (discard("satisfied"), "b")] {
        db.run("SELECT queen.drop_queue('q')").await;
        publish(&db, "k", "a b").await;
        let batch = db.pop("'q', 'g', 1, 'k', subscription_mode => 'all'").await;
        db.run(&set_blocking("true")).await;
        db.ack(&batch, "a", "dlq").await;
        operator.run(&format!("BEGIN; {closing}")).await;
        assert_eq!([drain(&db, "g").await, drain(&db, "g").await], ["", ""]);
        operator.run("COMMIT").await;
        assert_eq!(drain(&db, "g").await, expected);
    }
}

#[tokio::test]
async fn an_old_snapshot_sees_the_block_but_not_its_replay() {
    let db = Db::new().await;
    let old = db.session().await;
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1";
    start(&db, "{}").await;
    old.run(begin).await;
    fail_next(&db, "g").await;
    assert_eq!(drain_with(&old, "pop('q', 'g', 9, 'k')").await, "");
    db.run(&repair("A")).await;
    assert_eq!(drain(&old, "g").await, "");
    old.run("COMMIT").await;
    assert_eq!(drain(&old, "g").await, "A b c");

    // It cannot reopen a dead letter that it does not see.
    start(&db, "{}").await;
    old.run(begin).await;
    fail_next(&db, "g").await;
    db.run(&format!("{}; {REWIND}", discard("satisfied"))).await;
    let rewound = db.pop("'q', 'g'").await;
    assert_eq!(old.sqlstate(&format!("SELECT queen.nack('{}', 'a')", rewound.lease)).await, "40001");
}

#[tokio::test]
async fn a_key_that_is_blocked_while_the_option_is_turned_off_goes_on() {
    let db = Db::new().await;
    let other = db.session().await;
    db.run("SET queen.summary_min_partitions = 1").await;
    start(&db, "{}").await;
    db.run(&format!("BEGIN; {}", set_blocking("false"))).await;
    assert_eq!([fail_next(&other, "g").await, drain(&other, "g").await], ["a", ""]);
    db.run("COMMIT").await;
    assert_eq!(drain(&other, "g").await, "b c");
    assert_nothing_is_held_up(&db).await;
}
