//! A backend remembers where it has found rows. After a rollback, a change by another session, or VACUUM, these
//! positions may be wrong.

use crate::first_contact::{drain, sessions};

async fn push_after_rolled_back_pop(begin: &str, end: &str) {
    let s = sessions(3).await;
    let [consumer, producer, seeker] = s.as_slice() else { panic!("three sessions") };
    let back = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')";
    consumer.pop("'q', 'g', subscription_mode => 'all'").await;
    consumer.append("q", "Default", &["done"]).await;
    assert_eq!(drain(consumer, "q", "g").await, ["done"]);
    producer.run(&format!("{begin}; {back}")).await;
    assert_eq!(drain(producer, "q", "g").await, ["done"]);
    producer.append("q", "Default", &["undone"]).await;
    producer.run(end).await;
    // Write at least as many rows as the producer has rolled back.
    seeker.run(&format!("BEGIN; {back}; {back}; {back}; {back}")).await;
    producer.append("q", "Default", &["message"]).await;
    seeker.run("ROLLBACK").await;
    assert_eq!(drain(consumer, "q", "g").await, ["message"]);
    producer.append("q", "Default", &["next"]).await;
    assert_eq!(drain(consumer, "q", "g").await, ["next"]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn push_is_delivered_after_a_rolled_back_pop() {
    push_after_rolled_back_pop("BEGIN", "ROLLBACK").await;
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn push_is_delivered_after_a_pop_in_a_rolled_back_savepoint() {
    push_after_rolled_back_pop("BEGIN; SAVEPOINT s", "ROLLBACK TO s; COMMIT").await;
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_finds_its_queue_after_vacuum_has_shortened_the_tables() {
    for vacuum in ["VACUUM FULL", "VACUUM (TRUNCATE on, INDEX_CLEANUP on)"] {
        let s = sessions(2).await;
        s[1].append("q", "p", &["a"]).await;
        s[0].pop("'q'").await;
        s[0].pop("'q'").await;
        s[1].run("SELECT queen.drop_queue('q')").await;
        // A snapshot of a background worker can keep VACUUM from removing the rows at the first attempt.
        while s[1].number("SELECT pg_relation_size('queen.queue')").await > 0 {
            s[1].run(&format!("{vacuum} queen.queue, queen.partition, queen.subscription")).await;
        }
        assert!(s[0].pop("'q'").await.is_empty());
        s[1].append("q", "p", &["b"]).await;
        assert_eq!(s[0].pop("'q'").await[0].transaction_id, "b");
    }
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_does_not_read_a_queue_whose_row_has_taken_the_place_of_its_own() {
    let s = sessions(2).await;
    for queue in ["b", "a"] {
        s[1].append(queue, "p", &[&format!("{queue}1"), &format!("{queue}2")]).await;
    }
    assert_eq!(s[0].pop("'a', auto_ack => true").await[0].transaction_id, "a1");
    let position = s[1].one("SELECT ctid FROM queen.queue WHERE name = 'a'").await;
    s[1].run("CLUSTER queen.queue USING queue_tenant_name_key").await;
    assert_eq!(s[1].one(&format!("SELECT name FROM queen.queue WHERE ctid = '{position}'")).await, "b");
    assert_eq!(s[0].pop("'a'").await[0].transaction_id, "a2");
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_ignores_segments_that_it_has_cached_before_the_extension_was_created_again() {
    let s = sessions(2).await;
    s[1].append("q", "p", &["old1", "old2", "old3", "old4"]).await;
    s[0].pop("'q', auto_ack => true").await;
    s[1].run("SELECT queen.drop_queue('q')").await;
    s[1].run("DROP EXTENSION queen; CREATE EXTENSION queen").await;
    for id in ["a", "b"] {
        s[1].append("q", "p", &[id]).await;
    }
    s[1].pop("'q', batch => 2, auto_ack => true").await;
    assert!(s[0].pop("'q', partition => 'p'").await.is_empty());
    s[1].append("q", "p", &["c"]).await;
    assert_eq!(s[0].pop("'q'").await[0].transaction_id, "c");
}
