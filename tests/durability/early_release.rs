//! A contended push to an ordered partition is visible before its commit is on disk. No consumer may get it that early.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_on_disk_when_a_consumer_gets_it() {
    // Only commits flush the WAL, and they wait for a tenth of a second before they do.
    let slow = [
        ("wal_writer_delay", "10s"),
        ("wal_writer_flush_after", "1GB"),
        ("commit_siblings", "0"),
        NO_BACKGROUND_WORKER,
    ];
    let cluster = Cluster::durable_with(&slow);
    let database = cluster.fresh_database().await;
    let open = async || Session::open(&cluster, &database).await;
    let [holder, producer, consumer] = [open().await, open().await, open().await];
    holder.append("q", "p", &["first"]).await;
    let partition = consumer.pop("'q', auto_ack => true").await.remove(0).partition_id;
    producer.run("SET commit_delay = 100000").await;
    for (offset, get) in [(1, "queen.pop('q')".to_owned()), (2, format!("queen.read('{partition}', 2)"))] {
        holder.run("BEGIN; SELECT FROM queen.partition FOR UPDATE").await;
        let push = format!("SELECT queen.push('q', '1', 'p', '{offset}')");
        let (pushed, waits) = producer.start_and_watch(&consumer, &push).await;
        assert!(waits);
        let before = holder.one("SELECT pg_current_wal_insert_lsn(); ROLLBACK").await;
        let is_flushed = loop {
            let is_flushed = consumer.one(&format!("SELECT pg_current_wal_flush_lsn() > '{before}' FROM {get}")).await;
            if !is_flushed.is_empty() {
                break is_flushed;
            }
        };
        assert_eq!(is_flushed, "t", "{get}");
        pushed.result().await;
    }
}
