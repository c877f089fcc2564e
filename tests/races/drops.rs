//! Consumer groups and queues are dropped while other transactions use them.

use queen_tests::session::{Session, WAIT_TIMEOUT, describe, sqlstate};
use queen_tests::shared_cluster;
use std::collections::HashMap;
use std::time::Instant;

async fn sessions(n: usize) -> Vec<Session> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..n {
        let session = Session::open(cluster, &db).await;
        session.run("SET statement_timeout = '20s'").await;
        sessions.push(session);
    }
    sessions
}

/// Calls of a consumer that has leased the first of three messages. Each call replaces the row of the cursor.
const CALLS: &[&str] = &[
    "SELECT queen.ack_lease('{lease}')",
    "SELECT queen.renew_lease('{lease}', 7200)",
    "SELECT queen.release('{lease}')",
    "SELECT queen.ack_lease('{lease}'); SELECT queen.pop('q', 'g', {arguments})",
    "SELECT queen.seek('q', 'g', to_end => true)",
];

// The drop waits for the transaction that replaces the cursor's row. Then it must also delete the new row, which a
// plain DELETE would not see.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn dropped_group_starts_again_at_the_first_message() {
    for call in CALLS {
        // The group pops any partition, or a named one.
        for arguments in ["1, auto_ack => true", "1, 'Default', auto_ack => true"] {
            let s = sessions(3).await;
            let [observer, consumer, dropper] = s.as_slice() else { unreachable!() };
            observer.append("q", "Default", &["one", "two", "three"]).await;
            let pop = arguments.replace("auto_ack => true", "lease_seconds => 3600, subscription_mode => 'all'");
            let lease = observer.pop(&format!("'q', 'g', {pop}")).await.remove(0).lease.expect("a lease");
            let call = call.replace("{lease}", &lease).replace("{arguments}", arguments);
            consumer.run(&format!("BEGIN; {call}")).await;
            let drop = "SELECT queen.drop_consumer_group('g', 'q', delete_metadata => false)";
            let (drop, waits) = dropper.start_and_watch(observer, drop).await;
            assert!(waits, "{call}: the drop does not wait");
            consumer.run("COMMIT").await;
            assert_eq!(drop.result().await, vec![vec![Some("1".to_owned())]], "{call}: cursors removed");
            assert_eq!(observer.number("SELECT count(*) FROM queen.cursor").await, 0, "{call}");
            let got = observer.pop(&format!("'q', 'g', {arguments}")).await;
            assert_eq!(got.len(), 1, "{call}, {arguments}");
            assert_eq!(got[0].transaction_id, "one", "{call}, {arguments}");
        }
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn dropping_a_group_removes_a_cursor_that_is_being_created() {
    let s = sessions(3).await;
    let [observer, consumer, dropper] = s.as_slice() else { unreachable!() };
    for partition in ["a", "b"] {
        observer.append("q", partition, &["one", "two"]).await;
    }
    observer.pop("'q', 'g', 1, 'a', auto_ack => true, subscription_mode => 'all'").await;
    consumer.run("BEGIN; SELECT queen.pop('q', 'g', 1, 'b', auto_ack => true)").await;
    let (drop, _) = dropper.start_and_watch(observer, "SELECT queen.drop_consumer_group('g')").await;
    consumer.run("COMMIT").await;
    assert_eq!(drop.result().await, vec![vec![Some("2".to_owned())]]);
    for table in ["cursor", "subscription", "ready"] {
        assert_eq!(observer.number(&format!("SELECT count(*) FROM queen.{table}")).await, 0, "{table}");
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn dropping_a_group_removes_cursors_that_are_newer_than_the_snapshot() {
    let s = sessions(2).await;
    let [dropper, other] = s.as_slice() else { unreachable!() };
    other.append("q", "a", &["one"]).await;
    dropper.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queue").await;
    other.pop("'q', 'g', 1, auto_ack => true, subscription_mode => 'all'").await;
    assert_eq!(dropper.number("SELECT queen.drop_consumer_group('g')").await, 1);
    dropper.run("COMMIT").await;
    for table in ["cursor", "subscription"] {
        assert_eq!(other.number(&format!("SELECT count(*) FROM queen.{table}")).await, 0, "{table}");
    }
}

/// Files a dead letter in the queue `q`, and returns its id.
async fn file_dead_letter(observer: &Session) -> String {
    observer.append("q", "Default", &["one", "two"]).await;
    observer
        .run("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'g', subscription_mode => 'all')")
        .await;
    observer.one("SELECT id FROM queen.dlq('q')").await
}

// Both calls lock partitions and the dead letter. If they did so in different orders, they would deadlock.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn moving_a_dead_letter_waits_for_an_earlier_drop_of_its_queue() {
    // Into its old partition, into a new partition, and into a new queue.
    for target in ["", ", NULL, 'new'", ", 'new'"] {
        let s = sessions(4).await;
        let [observer, holder, dropper, mover] = s.as_slice() else { unreachable!() };
        let id = file_dead_letter(observer).await;
        // This lock stops the drop when it has locked everything but the segments.
        holder.run("BEGIN; SELECT 1 FROM queen.segment FOR UPDATE").await;
        let (drop, waits) = dropper.start_and_watch(observer, "SELECT queen.drop_queue('q')").await;
        assert!(waits);
        let verdict = format!("SELECT queen.dlq_move_v1('{id}'{target}) ->> 'result'");
        let (moved, waits) = mover.start_and_watch(observer, &verdict).await;
        assert!(waits, "the move does not wait for the drop");
        holder.run("COMMIT").await;
        assert_eq!(drop.result().await, vec![vec![Some("t".to_owned())]]);
        match moved.try_result().await {
            Ok(rows) => assert_eq!(rows, vec![vec![Some("gone".to_owned())]], "moved to {target:?}"),
            Err(e) => panic!("moved to {target:?}: {}", sqlstate(&e)),
        }
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn dropping_a_queue_waits_for_an_earlier_move_of_its_dead_letter() {
    for target in ["", ", NULL, 'new'", ", 'new'"] {
        let s = sessions(4).await;
        let [observer, holder, dropper, mover] = s.as_slice() else { unreachable!() };
        let id = file_dead_letter(observer).await;
        // This lock stops the move when it has locked its dead letter, but not the partition.
        holder.run("BEGIN; LOCK TABLE queen.transaction_id IN ACCESS EXCLUSIVE MODE").await;
        let verdict = format!("SELECT queen.dlq_move_v1('{id}'{target}) ->> 'result'");
        let (moved, waits) = mover.start_and_watch(observer, &verdict).await;
        assert!(waits);
        let (drop, waits) = dropper.start_and_watch(observer, "SELECT queen.drop_queue('q')").await;
        assert!(waits);
        holder.run("COMMIT").await;
        assert_eq!(moved.result().await, vec![vec![Some("moved".to_owned())]], "moved to {target:?}");
        assert_eq!(drop.result().await, vec![vec![Some("t".to_owned())]], "moved to {target:?}");
        assert_eq!(observer.number("SELECT count(*) FROM queen.dlq()").await, 0);
        let left = if target == ", 'new'" { 1 } else { 0 };
        assert_eq!(observer.number("SELECT count(*) FROM queen.partition").await, left, "moved to {target:?}");
    }
}

/// Where the row of the dropped partition was.
#[derive(PartialEq)]
enum RemovedRow {
    BeforeAnother,
    LastOfPage,
}

/// A transaction finds its partition with its first push and appends to it at its commit. If the queue is dropped and
/// VACUUM removes the partition's row in between, the position of the row holds something else.
async fn push_after_drop_and_vacuum(removed_row: RemovedRow) {
    let row_is_last = removed_row == RemovedRow::LastOfPage;
    let s = sessions(2).await;
    let [producer, other] = s.as_slice() else { panic!("two sessions") };
    producer.append("q", "Default", &["before"]).await;
    producer.run("SELECT queen.push('q', '1', transaction_id => 'remembered')").await;
    if !row_is_last {
        other.append("keep", "Default", &["kept"]).await;
    }
    producer.run("BEGIN; SELECT queen.push('q', '2', transaction_id => 'pending')").await;
    other.run("SELECT queen.drop_queue('q')").await;
    other.run("VACUUM queen.partition").await;
    // If pageinspect is installed, check that the commit does not write to the page of the removed row.
    let inspect = other.number("SELECT count(*) FROM pg_available_extensions WHERE name = 'pageinspect'").await > 0;
    let prune_xid = "SELECT prune_xid FROM page_header(get_raw_page('queen.partition', 0))";
    let mut before = String::new();
    if inspect {
        other.run("CREATE EXTENSION pageinspect").await;
        let rows = "SELECT count(*) FROM heap_page_items(get_raw_page('queen.partition', 0)) WHERE lp_flags = 1";
        // Vacuum keeps the row as long as an older transaction runs in this database, for example the worker's.
        let begun = Instant::now();
        while other.number(rows).await != i64::from(!row_is_last) {
            assert!(begun.elapsed() < WAIT_TIMEOUT, "VACUUM does not remove the row, so nothing is tested");
            other.run("VACUUM queen.partition").await;
        }
        before = other.one(prune_xid).await;
    }
    producer.run("COMMIT").await;
    if inspect {
        assert_eq!(other.one(prune_xid).await, before, "the page's header was written to");
    }
    assert_eq!(other.stored_ids("q").await, HashMap::from([("Default".to_owned(), vec!["pending".to_owned()])]));
    assert_eq!(other.stored_ids("keep").await.len(), usize::from(!row_is_last));
    assert_eq!(other.rows("SELECT * FROM queen.verify()").await.len(), 0);
    producer.append("q", "Default", &["next"]).await;
    assert_eq!(other.stored_ids("q").await["Default"], ["pending", "next"]);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn pending_push_creates_a_new_queue_after_drop_and_vacuum() {
    push_after_drop_and_vacuum(RemovedRow::BeforeAnother).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn pending_push_creates_a_new_queue_after_drop_and_vacuum_of_the_last_row() {
    push_after_drop_and_vacuum(RemovedRow::LastOfPage).await;
}

/// A transaction with an old snapshot would not delete rows that were committed since, so it must not drop a queue.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn drop_queue_leaves_no_rows_at_any_isolation_level() {
    let s = sessions(2).await;
    let [admin, producer] = s.as_slice() else { panic!("two sessions") };
    producer.append("q", "0", &["before"]).await;
    producer.pop("'q', 'g', max_partitions => 0, subscription_mode => 'all'").await;
    for (n, isolation) in ["REPEATABLE READ", "SERIALIZABLE"].into_iter().enumerate() {
        admin.run(&format!("BEGIN ISOLATION LEVEL {isolation}; SELECT 1")).await;
        producer.append("q", &format!("later {n}"), &["meanwhile"]).await;
        let refused = admin.try_rows("SELECT queen.drop_queue('q')").await.expect_err("refused");
        assert_eq!(sqlstate(&refused), "22023", "{isolation}: {}", describe(&refused));
        admin.run("ROLLBACK").await;
        assert_eq!(admin.stored_ids("q").await.len(), n + 2);
    }
    admin.run("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT count(*) FROM queen.segment").await;
    producer.append("q", "last", &["meanwhile"]).await;
    assert_eq!(admin.one("SELECT queen.drop_queue('q')").await, "t");
    admin.run("COMMIT").await;
    for table in ["queue", "partition", "segment", "transaction_id", "subscription", "cursor", "ready"] {
        assert_eq!(admin.number(&format!("SELECT count(*) FROM queen.{table}")).await, 0, "{table}");
    }
}

#[queen_tests::on_both_engines]
async fn a_seek_skips_no_message_that_commits_while_it_waits() {
    let s = sessions(3).await;
    s[0].append("q", "k", &["a"]).await;
    s[0].pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    s[0].run("BEGIN; SELECT queen.seek('q', 'g', to_end => true)").await;
    let (seek, waits) = s[1].start_and_watch(&s[2], "SELECT queen.seek('q', 'g', to_timestamp => 'infinity')").await;
    assert!(waits);
    s[2].append("q", "k", &["b"]).await;
    s[0].run("COMMIT").await;
    assert_eq!(sqlstate(&seek.try_result().await.unwrap_err()), "QN015");
    assert_eq!(s[0].one("SELECT transaction_id FROM queen.pop('q', 'g')").await, "b");
}
