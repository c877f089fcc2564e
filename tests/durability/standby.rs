//! A synchronous standby is down. Messages whose commit waits for it are not visible yet, like rows of ordinary tables.

use queen_tests::session::{BackgroundCall, Session, WAIT_TIMEOUT};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};
use std::time::{Duration, Instant};

async fn wait_until_waiting_for_standby(observer: &Session, pid: i32) {
    let waits = format!("SELECT count(*) = 1 FROM pg_stat_activity WHERE pid = {pid} AND wait_event = 'SyncRep'");
    observer.wait_for(&waits).await;
}

/// Ends the wait of a commit for the standby. The commit succeeds with a warning.
async fn cancel_wait(observer: &Session, pid: i32, waiting: BackgroundCall) {
    observer.run(&format!("SELECT pg_cancel_backend({pid})")).await;
    waiting.result().await;
}

/// Creates a queue whose group has read all messages. Returns four sessions. The first two do not wait for a standby.
async fn sessions(cluster: &Cluster) -> Vec<Session> {
    let db = cluster.fresh_database().await;
    let mut s = Vec::new();
    for _ in 0..4 {
        s.push(Session::open(cluster, &db).await);
    }
    s[0].append("q", "Default", &["before"]).await;
    s[0].pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    s[0].run("CREATE TABLE probe (n int)").await;
    for session in &s[..2] {
        session.run("SET synchronous_commit = local").await;
    }
    s
}

/// Configures a standby that does not exist.
async fn require_standby(cluster: &Cluster, s: &[Session]) {
    cluster.configure(&[("synchronous_standby_names", "nobody")]);
    s[0].run("SELECT pg_reload_conf()").await;
    // Commits wait as soon as the checkpointer has read the setting.
    let begun = Instant::now();
    loop {
        let probe = s[2].start("INSERT INTO probe VALUES (1)");
        tokio::time::sleep(Duration::from_millis(50)).await;
        if !probe.is_finished() {
            wait_until_waiting_for_standby(&s[0], s[2].pid).await;
            return cancel_wait(&s[0], s[2].pid, probe).await;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "commits do not wait for the standby");
    }
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn messages_are_not_delivered_before_the_standby_has_them() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions(&cluster).await;
    require_standby(&cluster, &s).await;
    s[1].run("BEGIN").await;
    s[1].append("q", "Default", &["held"]).await;
    // This push waits for the lock of the partition. In an ordered one, it first offers its message for half a second.
    let (pushed, waits) = s[2].start_and_watch(&s[0], "SELECT queen.push('q', '1')").await;
    assert!(waits);
    s[1].run("ROLLBACK").await;
    wait_until_waiting_for_standby(&s[0], s[2].pid).await;
    assert_eq!(s[0].pop("'q', 'g'").await, []);
    cancel_wait(&s[0], s[2].pid, pushed).await;
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 1);
}

/// Sessions read changed settings only between two statements.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn push_waits_for_a_standby_that_was_configured_after_its_begin() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions(&cluster).await;
    s[1].run("BEGIN").await;
    s[1].append("q", "Default", &["held"]).await;
    let (pushed, waits) = s[3].start_and_watch(&s[0], "SELECT queen.push('q', '1')").await;
    assert!(waits);
    require_standby(&cluster, &s).await;
    s[1].run("ROLLBACK").await;
    wait_until_waiting_for_standby(&s[0], s[3].pid).await;
    cancel_wait(&s[0], s[3].pid, pushed).await;
}

/// If two pushes wait for a partition, one session may append both messages. A session whose commit does not wait for
/// the standby must not append a message of one whose commit does.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn synchronous_push_is_not_stored_by_an_asynchronous_one() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions(&cluster).await;
    require_standby(&cluster, &s).await;
    for round in 0..10 {
        s[0].run("BEGIN").await;
        s[0].append("q", "Default", &["held"]).await;
        let synchronous = s[2].start("SELECT queen.push('q', '\"synchronous\"')");
        let local = s[1].start("SELECT queen.push('q', '\"local\"')");
        tokio::time::sleep(Duration::from_millis(100)).await;
        s[0].run("COMMIT").await;
        wait_until_waiting_for_standby(&s[0], s[2].pid).await;
        let stored = "SELECT count(*) FROM queen.messages('q') WHERE payload_text = '\"synchronous\"'";
        assert_eq!(s[0].number(stored).await, round);
        cancel_wait(&s[0], s[2].pid, synchronous).await;
        assert_eq!(s[0].number(stored).await, round + 1);
        local.result().await;
    }
}

/// A job that reads the newest data when it starts must not start between the check of a duplicate push and the moment
/// at which the changes of the pushing transaction become visible.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn a_message_does_not_start_before_the_changes_of_a_duplicate_push_are_visible() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let s = sessions(&cluster).await;
    require_standby(&cluster, &s).await;
    let push = "SELECT status FROM queen.push('q', '1', transaction_id => 'a', unique_until => 'started')";
    for parallel in ["none", "all"] {
        s[0].run(&format!("SELECT queen.configure('q', '{{\"parallel\": \"{parallel}\"}}')")).await;
        s[0].run("DELETE FROM probe").await;
        assert_eq!(s[0].one(push).await, "queued");
        s[2].run("BEGIN; INSERT INTO probe VALUES (2)").await;
        assert_eq!(s[2].one(push).await, "duplicate");
        let commit = s[2].start("COMMIT");
        wait_until_waiting_for_standby(&s[0], s[2].pid).await;
        let consumer = s[1].clone();
        let started = tokio::spawn(async move {
            while consumer.pop("'q', 'g', auto_ack => true").await.is_empty() {}
            consumer.number("SELECT count(*) FROM probe").await
        });
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert!(!started.is_finished(), "{parallel}");
        cancel_wait(&s[0], s[2].pid, commit).await;
        assert_eq!(started.await.unwrap(), 1, "{parallel}");
        assert_eq!(s[0].pop("'q', 'g'").await, [], "{parallel}: the second push was a duplicate");
    }
}
