//! Pops delete the delivery hints of empty partitions. They must keep those that a concurrent push relies on.

use queen_tests::session::{BackgroundCall, Session, batch};
use queen_tests::shared_cluster;

async fn sessions(n: usize) -> (String, Vec<Session>) {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..n {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '20s'").await;
        sessions.push(session);
    }
    (db, sessions)
}

/// Stops appends when they have read the end of the partition, but have not written the segment: in between, they
/// search this table for the transaction id.
const STOP_APPENDS: &str = "BEGIN; LOCK TABLE queen.transaction_id IN ACCESS EXCLUSIVE MODE";

async fn start_append(pusher: &Session, observer: &Session, id: &str) -> BackgroundCall {
    let sql = format!("SELECT queen.push_batch({})", batch("q", "Default", &[id]));
    let (append, waits) = pusher.start_and_watch(observer, &sql).await;
    assert!(waits, "the append does not wait");
    append
}

// The pop finds the partition empty through the first hint. It must not delete the second hint as a repetition, because
// that may belong to a message that was stored in between.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn pop_keeps_a_second_hint_of_a_partition_that_was_empty_at_the_first() {
    let (db, s) = sessions(3).await;
    let [observer, holder, pusher] = s.as_slice() else { unreachable!() };
    observer.append("q", "Default", &["first"]).await;
    observer.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    for round in 0..25 {
        // An old hint of the partition, and many hints of deleted partitions that keep the pop busy.
        observer
            .run(
                "INSERT INTO queen.ready SELECT gid, clock_timestamp() - interval '2 seconds', pid FROM queen.cursor;
                 INSERT INTO queen.ready SELECT gid, clock_timestamp() - interval '1 second', 1000000 + n
                   FROM queen.subscription, generate_series(1, 2000) n",
            )
            .await;
        let popper = Session::open(shared_cluster(), &db).await;
        holder.run(STOP_APPENDS).await;
        // The append takes its time before the pop starts, so its hint is older than the pop.
        let append = start_append(pusher, observer, &format!("m{round}")).await;
        let pop = popper.start("SELECT transaction_id FROM queen.pop('q', 'g', auto_ack => true)");
        // By now, the pop has probably used the old hint, and is still busy with the others.
        tokio::time::sleep(std::time::Duration::from_millis(3)).await;
        holder.run("COMMIT").await;
        append.result().await;
        let mut found = pop.result().await.len();
        let next = Session::open(shared_cluster(), &db).await;
        found += next.pop("'q', 'g', auto_ack => true").await.len();
        assert_eq!(found, 1, "round {round}: the message has no hint");
    }
}

#[derive(PartialEq)]
enum Group {
    New,
    HasCursor,
}

/// An append reads the end of a partition. As the group is behind and has a hint, the append decides to write none.
/// Then retention empties the partition, so a pop would delete the hint.
async fn empty_partition_during_append(group: Group) {
    let (_, s) = sessions(5).await;
    let [observer, holder, second, pusher, popper] = s.as_slice() else { unreachable!() };
    observer.run(r#"SELECT queen.configure('q', '{"maxWaitTimeSeconds": 100}')"#).await;
    observer.pop("'q', 'g', subscription_mode => 'all'").await;
    observer.append("q", "Default", &["one"]).await;
    observer.append("q", "Default", &["two"]).await;
    if group == Group::HasCursor {
        assert_eq!(popper.pop("'q', 'g', auto_ack => true").await.len(), 1);
    }
    observer.run("UPDATE queen.segment SET created_at = created_at - interval '1 hour'").await;

    holder.run(STOP_APPENDS).await;
    let (hold, waits) = second.start_and_watch(observer, STOP_APPENDS).await;
    assert!(waits);
    let append = start_append(pusher, observer, "three").await;
    holder.run("SELECT queen.maintain()").await;
    holder.run("COMMIT").await;
    hold.result().await;
    // The partition has no messages now, committed or not.
    assert_eq!(popper.pop("'q', 'g'").await, []);
    second.run("COMMIT").await;
    append.result().await;
    let got = popper.pop("'q', 'g', auto_ack => true").await;
    assert_eq!(got.len(), 1, "the message has no hint");
    assert_eq!(got[0].transaction_id, "three");
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn message_appended_while_retention_empties_the_partition_has_a_hint() {
    empty_partition_during_append(Group::HasCursor).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn message_appended_while_retention_empties_the_partition_has_a_hint_for_a_new_group() {
    empty_partition_during_append(Group::New).await;
}

// A pop reads several hints before it follows the first one. Meanwhile, another pop can move a hint that the first pop
// has already read.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn a_partition_keeps_a_hint_if_the_followed_one_was_moved_meanwhile() {
    let (_, s) = sessions(4).await;
    let [observer, holder, slow, fast] = s.as_slice() else { unreachable!() };
    observer.run(r#"SELECT queen.configure('q', '{"deadlines": true}')"#).await;
    observer.pop("'q', 'g'").await;
    observer
        .run(
            r#"SELECT queen.push_batch('[{"queue": "q", "partition": "late", "payload": 1,
                                          "headers": {"x-deadline": "2020-01-01T00:00:00Z"}}]')"#,
        )
        .await;
    observer.append("q", "moved", &["one", "two", "three"]).await;

    slow.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    // The first pop has read both hints, and waits while it files the late message as a dead letter.
    holder.run("BEGIN; LOCK TABLE queen.dead_letter_record IN ACCESS EXCLUSIVE MODE").await;
    let (pop, waits) = slow.start_and_watch(observer, "SELECT transaction_id FROM queen.pop('q', 'g')").await;
    assert!(waits, "the pop does not wait");
    observer.append("q", "other", &["four"]).await;
    let got = fast.pop("'q', 'g'").await;
    assert_eq!(got[0].transaction_id, "one");
    fast.run(&format!("SELECT queen.ack_lease('{}')", got[0].lease.as_deref().expect("a lease"))).await;
    holder.run("COMMIT").await;

    assert_eq!(pop.result().await, Vec::<Vec<_>>::new(), "it does not see the other one's ack");
    slow.run("COMMIT").await;
    assert_eq!(observer.rows("SELECT problem FROM queen.verify()").await, Vec::<Vec<_>>::new());
    let rest = "SELECT string_agg(transaction_id, ' ' ORDER BY partition, \"offset\")
                  FROM queen.pop('q', 'g', 9, max_partitions => 0)";
    assert_eq!(slow.one(rest).await, "two three four");
    assert_eq!(observer.rows("SELECT problem FROM queen.verify()").await, Vec::<Vec<_>>::new());
}
