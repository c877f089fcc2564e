//! Pauses of groups and pauses after failures, while other sessions use the same queue.

use queen_tests::session::{Session, batch, quote};
use queen_tests::shared_cluster;
use queen_tests::sidecar_sql::acknowledge;
use std::time::Duration;

async fn sessions(n: usize, options: &str) -> Vec<Session> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..n {
        sessions.push(Session::open(cluster, &db).await);
    }
    sessions[0].run(&format!("SELECT queen.configure('q', {})", quote(options))).await;
    sessions
}

/// Leases the next message of a partition, and returns the call of `nack` for it.
async fn lease_and_prepare_nack(s: &Session, partition: &str, status: &str) -> String {
    let got = s.pop(&format!("'q', 'g', partition => {}, subscription_mode => 'all'", quote(partition))).await;
    let lease = got[0].lease.clone().expect("a lease");
    format!("SELECT queen.nack('{lease}', '{}', 'boom', '{status}')", got[0].transaction_id)
}

async fn count_paused_groups(s: &Session) -> String {
    s.one("SELECT count(paused_at) FROM queen.consumer_groups WHERE consumer_group = 'g'").await
}

/// Ends all pauses after failures now, including the times of their delivery hints.
const END_RETRY_PAUSES: &str = "DO $$
    DECLARE c record; t timestamptz := clock_timestamp();
    BEGIN
      FOR c IN SELECT gid, pid, seq, not_before FROM queen.cursor WHERE not_before > t LOOP
        UPDATE queen.ready SET due_at = t WHERE gid = c.gid AND pid = c.pid AND due_at = c.not_before;
        UPDATE queen.cursor SET not_before = t WHERE gid = c.gid AND pid = c.pid AND seq = c.seq;
      END LOOP;
    END $$";

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_a_paused_group_is_ended_by_resume_and_not_by_a_push() {
    let s = sessions(3, "{}").await;
    s[0].pop("'q', 'g', subscription_mode => 'all'").await;
    s[0].run("SELECT queen.pause_group('q', 'g')").await;
    let waiter = s[1].start("CALL queen.wait('q', 'g', 40000)");
    let asleep =
        format!("SELECT count(*) FROM pg_stat_activity WHERE pid = {} AND wait_event_type = 'Extension'", s[1].pid);
    while s[0].number(&asleep).await == 0 {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    s[0].append("q", "Default", &["a"]).await;
    // The push ends the wait of a group that is not paused, while the first one still waits.
    s[2].run("SELECT queen.release(lease_id) FROM queen.pop('q', 'h', subscription_mode => 'all')").await;
    assert_eq!(s[2].one("CALL queen.wait('q', 'h', 40000)").await, "t");
    assert!(!waiter.is_finished());
    s[0].run("SELECT queen.resume_group('q', 'g')").await;
    assert_eq!(waiter.result().await, vec![vec![Some("t".to_owned())]]);
    assert_eq!(s[1].pop("'q', 'g'").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_pause_counts_dead_letters_of_concurrent_transactions() {
    for (prepared, end, expected) in [
        (false, "COMMIT", "1"),
        (false, "ROLLBACK", "0"),
        (true, "COMMIT PREPARED 'filing'", "1"),
        (true, "ROLLBACK PREPARED 'filing'", "0"),
    ] {
        let s = sessions(3, r#"{"autoPauseCount": 2}"#).await;
        for partition in ["one", "two"] {
            s[0].append("q", partition, &[partition]).await;
        }
        let (first, second) =
            (lease_and_prepare_nack(&s[0], "one", "dlq").await, lease_and_prepare_nack(&s[1], "two", "dlq").await);
        s[0].run("BEGIN").await;
        s[0].run(&first).await;
        if prepared {
            s[0].run("PREPARE TRANSACTION 'filing'").await;
        }
        // Filing does not wait for an open transaction. Only a commit waits while another transaction is being
        // committed.
        let (started, waits) = s[1].start_and_watch(&s[2], &second).await;
        assert_eq!(waits, prepared, "{end}");
        s[0].run(end).await;
        started.result().await;
        assert_eq!(count_paused_groups(&s[2]).await, expected, "{end}");
        assert_eq!(s[2].one("SELECT count(*) FROM queen.dlq_event WHERE actor = 'queen'").await, expected);
    }
}

/// If the first session locked the count of dead letters when it files, and not at its commit, these two would
/// deadlock.
#[tokio::test(flavor = "multi_thread")]
async fn sessions_that_file_dead_letters_and_use_each_others_partition_do_not_deadlock() {
    let s = sessions(3, r#"{"autoPauseCount": 2}"#).await;
    for partition in ["one", "two"] {
        s[0].append("q", partition, &[partition]).await;
    }
    let (first, second) =
        (lease_and_prepare_nack(&s[0], "one", "dlq").await, lease_and_prepare_nack(&s[1], "two", "dlq").await);
    s[0].run("BEGIN").await;
    s[0].run(&first).await;
    s[1].run("BEGIN").await;
    s[1].run(&second).await;
    let other = "SELECT queen.ack_many_json(json_build_array(json_build_object('consumerGroup', 'g', 'acknowledgments', items))::text)
                   FROM queen.partitions, json_build_array(json_build_object('partitionId', partition_id, 'transactionId', 'two')) items
                  WHERE partition = 'two'";
    let (started, waits) = s[0].start_and_watch(&s[2], other).await;
    assert!(waits, "the ack waits for the cursor of the other partition");
    s[1].run("COMMIT").await;
    started.result().await;
    s[0].run("COMMIT").await;
    assert_eq!(count_paused_groups(&s[2]).await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn filing_does_not_wait_if_automatic_pauses_are_off() {
    let s = sessions(3, "{}").await;
    for partition in ["one", "two"] {
        s[0].append("q", partition, &[partition]).await;
    }
    let (first, second) =
        (lease_and_prepare_nack(&s[0], "one", "dlq").await, lease_and_prepare_nack(&s[1], "two", "dlq").await);
    s[0].run("BEGIN").await;
    s[0].run(&first).await;
    let (started, waits) = s[1].start_and_watch(&s[2], &second).await;
    assert!(!waits);
    started.result().await;
    s[0].run("COMMIT").await;
}

/// An automatic pause replaces the group's row without a lock on the groups of the queue.
#[tokio::test(flavor = "multi_thread")]
async fn changing_a_group_during_its_automatic_pause_keeps_both_changes() {
    for (change, end, left) in [
        ("SELECT queen.pause_group('q', 'g', 'by hand')", "COMMIT", "1 dead letters"),
        ("SELECT queen.pause_group('q', 'g', 'by hand')", "ROLLBACK", "by hand"),
        ("SELECT queen.set_subscription('g', '2020-01-01')", "COMMIT", "1 dead letters"),
        ("SELECT queen.resume_group('q', 'g')", "COMMIT", "~"),
        ("SELECT queen.pop('q', 'g')", "COMMIT", "1 dead letters"),
        ("SELECT queen.drop_consumer_group('g')", "COMMIT", "gone"),
    ] {
        let s = sessions(3, r#"{"autoPauseCount": 1}"#).await;
        s[0].append("q", "one", &["a"]).await;
        let nack = lease_and_prepare_nack(&s[0], "one", "dlq").await;
        s[0].run("BEGIN").await;
        s[0].run(&nack).await;
        s[0].run("PREPARE TRANSACTION 'pausing'").await;
        let (started, waits) = s[1].start_and_watch(&s[2], change).await;
        assert!(waits, "{change}");
        s[0].run(&format!("{end} PREPARED 'pausing'")).await;
        started.result().await;
        let now = s[2].rows("SELECT pause_reason, mode, registered FROM queen.subscription").await;
        match now.first() {
            None => assert_eq!(left, "gone", "{change}"),
            Some(row) => {
                let reason = row[0].as_deref().unwrap_or("~");
                assert!(reason.starts_with(left), "{change}: {reason}");
                let sought = change.contains("set_subscription");
                assert_eq!(row[1].as_deref(), Some(if sought { "timestamp" } else { "all" }), "{change}");
                assert_eq!(row[2].as_deref() == Some("t"), change.contains("pop("), "{change}");
            }
        }
        assert!(now.len() <= 1, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_pause_does_not_affect_other_sessions() {
    let s = sessions(3, "{}").await;
    s[0].append("q", "one", &["a", "b"]).await;
    let nack = lease_and_prepare_nack(&s[0], "one", "failed").await;
    s[0].pop("'q', 'g'").await;
    s[0].run("BEGIN; SELECT queen.pause_group('q', 'g')").await;
    for call in [nack.as_str(), "SELECT queen.push('q', '1', 'two')", "SELECT queen.pop('q', 'g', auto_ack => true)"] {
        let (started, waits) = s[1].start_and_watch(&s[2], call).await;
        assert!(!waits, "{call}");
        started.result().await;
    }
    s[0].run("COMMIT").await;
    assert_eq!(s[1].pop("'q', 'g'").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn message_pushed_during_a_failure_is_delivered_after_the_pause() {
    let options = r#"{"retryBackoff": "fixed", "retryDelay": 600000}"#;
    for (failure_first, end) in [(true, "COMMIT"), (true, "ROLLBACK"), (false, "COMMIT"), (false, "ROLLBACK")] {
        let s = sessions(2, options).await;
        s[0].append("q", "one", &["a"]).await;
        s[0].pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
        s[0].append("q", "one", &["b"]).await;
        let nack = lease_and_prepare_nack(&s[0], "one", "failed").await;
        let push = format!("SELECT queen.push_batch({})", batch("q", "one", &["c"]));
        let (first, second) = if failure_first { (&nack, &push) } else { (&push, &nack) };
        s[0].run("BEGIN").await;
        s[0].run(first).await;
        s[1].run(second).await;
        s[0].run(end).await;
        s[0].run(END_RETRY_PAUSES).await;
        if failure_first && end == "ROLLBACK" {
            s[0].run("SELECT queen.release(lease_id) FROM queen.cursor WHERE lease_id IS NOT NULL").await;
        }
        let got: Vec<String> = s[1].pop("'q', 'g', 9").await.into_iter().map(|m| m.transaction_id).collect();
        let both = failure_first || end == "COMMIT";
        assert_eq!(got.join(" "), if both { "b c" } else { "b" }, "{failure_first} {end}");
    }
}

/// The ack ends the pause, but the push may still see the paused cursor.
#[tokio::test(flavor = "multi_thread")]
async fn message_pushed_while_a_pause_ends_is_delivered_at_once() {
    let options = r#"{"retryBackoff": "fixed", "retryDelay": 600000}"#;
    for completion_first in [true, false] {
        let s = sessions(2, options).await;
        s[0].append("q", "one", &["b"]).await;
        s[0].pop("'q', 'g', auto_ack => true, partition => 'none', subscription_mode => 'all'").await;
        let nack = lease_and_prepare_nack(&s[0], "one", "failed").await;
        s[0].run("SELECT queen.pop('q', 'g')").await;
        s[0].run(&nack).await;
        let partition = s[0].one("SELECT partition_id FROM queen.partitions").await;
        let items = serde_json::json!([{"partitionId": partition, "transactionId": "b"}]);
        let complete = format!("SELECT {}", acknowledge(items, "g"));
        let push = format!("SELECT queen.push_batch({})", batch("q", "one", &["c"]));
        let (first, second) = if completion_first { (&complete, &push) } else { (&push, &complete) };
        s[0].run("BEGIN").await;
        s[0].run(first).await;
        s[1].run(second).await;
        s[0].run("COMMIT").await;
        let got: Vec<String> = s[1].pop("'q', 'g', 9").await.into_iter().map(|m| m.transaction_id).collect();
        assert_eq!(got, ["c"], "{completion_first}");
    }
}
