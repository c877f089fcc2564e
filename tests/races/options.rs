//! As soon as `configure` has returned, all pushes use the new options, even those that have already started.

use crate::first_contact::sessions;
use queen_tests::session::{Session, batch, sqlstate};

const KEYS: &str = "SET queen.encryption_keys = 'one:0101010101010101010101010101010101010101010101010101010101010101'";
const ENCRYPT: &str = r#"SELECT queen.configure('q', '{"encryptionEnabled": true}')"#;

fn push(partition: &str) -> String {
    format!(r#"SELECT queen.push_batch('[{{"queue": "q", "partition": "{partition}", "payload": "secret"}}]')"#)
}

/// Counts the segments with an unencrypted payload.
async fn count_plaintexts(s: &Session) -> i64 {
    s.number("SELECT count(*) FROM queen.segment WHERE position('secret'::bytea IN data) > 0").await
}

#[tokio::test(flavor = "multi_thread")]
async fn push_that_waits_for_a_new_partition_is_encrypted_if_configured_meanwhile() {
    let s = sessions(3).await;
    for session in &s {
        session.run(KEYS).await;
    }
    s[0].append("q", "old", &["before"]).await;
    s[1].run("BEGIN").await;
    s[1].append("q", "new", &["first"]).await;
    let (pushed, waits) = s[2].start_and_watch(&s[0], &push("new")).await;
    assert!(waits, "the partition is not committed yet");
    s[0].run(ENCRYPT).await;
    s[1].run("COMMIT").await;
    pushed.result().await;
    assert_eq!(count_plaintexts(&s[0]).await, 0);
}

/// The consumer has received messages in any order, so the partition must not become ordered when it commits.
#[queen_tests::on_ordered_engine]
async fn queue_stays_parallel_while_a_transaction_has_received_its_first_messages() {
    let s = sessions(2).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].append("q", "Default", &["a", "b"]).await;
    s[1].run("BEGIN; SELECT queen.pop('q', 'g', batch => 1, subscription_mode => 'all')").await;
    let refused = s[0].try_rows(r#"SELECT queen.configure('q', '{"parallel": "none"}')"#).await.expect_err("in use");
    assert_eq!(sqlstate(&refused), "QN006");
    s[1].run("ROLLBACK").await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "none"}')"#).await;
}

/// The options are stored in a TOAST table. Another transaction rebuilds its index, which stops the session while it
/// reads the options.
#[tokio::test(flavor = "multi_thread")]
async fn session_does_not_cache_options_that_change_while_it_reads_them() {
    let s = sessions(3).await;
    for session in &s {
        session.run(KEYS).await;
    }
    s[0].append("q", "Default", &["before"]).await;
    s[0].run(
        "ALTER TABLE queen.queue ALTER COLUMN options SET STORAGE EXTERNAL;
         UPDATE queen.queue SET options = options || repeat(' ', 10000)",
    )
    .await;
    let toast = s[0].one("SELECT reltoastrelid::regclass FROM pg_class WHERE oid = 'queen.queue'::regclass").await;
    s[1].run(&format!("BEGIN; REINDEX TABLE {toast}; {ENCRYPT}")).await;
    let (pushed, waits) = s[2].start_and_watch(&s[0], &push("Default")).await;
    assert!(waits, "the options are read without the index");
    s[1].run("COMMIT").await;
    pushed.result().await;
    s[2].run(&push("Default")).await;
    s[2].run("SELECT queen.push('q', '\"secret\"')").await;
    assert_eq!(count_plaintexts(&s[0]).await, 0);
    assert_eq!(s[0].stored_ids("q").await["Default"].len(), 4);
}

/// Returns for each message of the queue, in order, whether it is encrypted in its segment.
async fn encrypted(s: &Session, queue: &str) -> Vec<bool> {
    let rows = s
        .rows(&format!(
            "SELECT f.is_encrypted AND position('secret'::bytea IN s.data) = 0
               FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
              CROSS JOIN queen.decode_segment(s.data) f WHERE q.name = '{queue}' ORDER BY s.pid, s.base, f.frame_index"
        ))
        .await;
    rows.into_iter().map(|row| row[0].as_deref() == Some("t")).collect()
}

/// Pushes are stored at the commit, with the options of that time, even if the transaction has read older ones.
#[tokio::test(flavor = "multi_thread")]
async fn pending_push_is_encrypted_if_configured_before_its_commit() {
    let s = sessions(2).await;
    let [producer, admin] = s.as_slice() else { panic!("two sessions") };
    for session in &s {
        session.run(KEYS).await;
    }
    for (n, push) in ["", ", transaction_id => 'one'", ", 'fresh partition'"].into_iter().enumerate() {
        let queue = format!("q{n}");
        producer.append(&queue, "Default", &["zero"]).await;
        producer.run(&format!("SELECT queen.push('{queue}', '0', transaction_id => 'remembered')")).await;
        producer.run(&format!("BEGIN; SELECT queen.push('{queue}', '\"secret\"'{push})")).await;
        admin.run(&format!("SELECT queen.configure('{queue}', '{{\"encryptionEnabled\": true}}')")).await;
        producer.run(&format!("SELECT queen.push('{queue}', '\"secret\"', transaction_id => 'two'); COMMIT")).await;
        let mut found = encrypted(admin, &queue).await;
        found.sort();
        assert_eq!(found, [false, false, true, true], "push(…{push})");
        let opened = format!("SELECT count(*) FROM queen.messages('{queue}') WHERE payload_text = '\"secret\"'");
        assert_eq!(admin.number(&opened).await, 2, "push(…{push}): encrypted payloads can be read");
    }
}

/// A push that waits for a locked partition uses the options that are committed when it gets the lock.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_push_is_encrypted_if_configured_meanwhile() {
    let s = sessions(4).await;
    let [holder, waiter, admin, observer] = s.as_slice() else { panic!("four sessions") };
    for session in &s {
        session.run(KEYS).await;
    }
    let calls = [
        r#"SELECT queen.push_batch('[{"queue": "{q}", "payload": "secret"}]')"#,
        r#"SELECT queen.push_batch('[{"queue": "{q}", "partition": "A", "payload": "secret"}, {"queue": "{q}", "payload": "secret"}]')"#,
        r#"SELECT queen.push('{q}', '"secret"')"#,
        r#"SELECT queen.push('{q}', '"secret"', transaction_id => 'own')"#,
        r#"SELECT queen.push_many('{q}', ARRAY['"secret"', '"secret"']::jsonb[])"#,
        r#"BEGIN; SELECT queen.push('{q}', '"secret"'); SELECT queen.flush(); COMMIT"#,
        r#"SELECT queen.transaction('[{"type": "push", "queue": "{q}", "payload": "secret"}]')"#,
    ];
    for (n, call) in calls.into_iter().enumerate() {
        let queue = format!("q{n}");
        observer.append(&queue, "Default", &["zero"]).await;
        observer.append(&queue, "A", &["zero"]).await;
        let plain = encrypted(observer, &queue).await.len();
        holder.run(&format!("BEGIN; SELECT queen.push_batch({})", batch(&queue, "Default", &["held"]))).await;
        let (pushed, waits) = waiter.start_and_watch(observer, &call.replace("{q}", &queue)).await;
        assert!(waits, "{call}");
        admin.run(&format!("SELECT queen.configure('{queue}', '{{\"encryptionEnabled\": true}}')")).await;
        holder.run("COMMIT").await;
        pushed.result().await;
        let secrets = call.matches("secret").count();
        // Partition A was written to before encryption was configured.
        let early = usize::from(call.contains(r#""A""#));
        let encrypted = encrypted(observer, &queue).await;
        let counted = (encrypted.iter().filter(|s| !**s).count(), encrypted.iter().filter(|s| **s).count());
        assert_eq!(counted, (plain + 1 + early, secrets - early), "{call}");
    }
}

/// Regression: the pop took over the lease, which its consumer could not find until the pop had committed. So the
/// acknowledgment was refused, and the messages were delivered twice.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn lease_from_before_a_switch_to_parallel_is_usable_while_another_pop_is_uncommitted() {
    let calls = [
        "SELECT queen.ack_lease('{lease}')",
        "SELECT settled FROM queen.partitions p, queen.ack(p.partition_id, 'a', lease_id => '{lease}')",
        "SELECT count(*) FROM queen.nack('{lease}', 'a', delay => '1 hour') WHERE success",
        "SELECT count(*) FROM queen.renew_leases('{{lease}}')",
    ];
    for call in calls {
        let s = sessions(2).await;
        s[0].append("q", "x", &["a", "b"]).await;
        let lease = s[0].one("SELECT lease_id FROM queen.pop('q')").await;
        s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}'); SET lock_timeout = '10s'"#).await;
        s[1].run("BEGIN; SELECT queen.pop('q')").await;
        assert_eq!(s[0].number(&call.replace("{lease}", &lease)).await, 1, "{call}");
        s[1].run("COMMIT").await;
    }
}

/// Regression: the pop used the group's cursor for ordered pops, and delivered a message that another consumer had.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_that_began_before_a_switch_to_parallel_gets_no_leased_message() {
    for has_cursor in [false, true] {
        let s = sessions(3).await;
        s[0].pop("'q'").await;
        if has_cursor {
            s[0].append("q", "x", &["old"]).await;
            s[0].pop("'q', auto_ack => true").await;
        }
        s[0].append("q", "x", &["a"]).await;
        // The lock stops the pop after it has read the queue's options.
        s[0].run("BEGIN; LOCK TABLE queen.cursor").await;
        let (late, waits) = s[1].start_and_watch(&s[2], "SELECT 1 FROM queen.pop('q', partition => 'x')").await;
        assert!(waits);
        s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
        assert_eq!(s[0].pop("'q'").await.len(), 1);
        s[0].run("COMMIT").await;
        assert_eq!(late.result().await.len(), 0, "{has_cursor}");
    }
}

/// Regression: the push found no cursor for ordered pops. So it wrote no delivery hint, and it counted the settled
/// message with the same transaction id as waiting.
#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn push_that_began_before_a_switch_to_parallel_is_delivered() {
    for arguments in ["transaction_id => NULL", "transaction_id => 'old', unique_until => 'settled'"] {
        let s = sessions(3).await;
        s[0].pop("'q'").await;
        s[0].append("q", "x", &["old"]).await;
        s[0].pop("'q', auto_ack => true").await;
        // The lock stops the push after it has read the queue's options.
        s[0].run("BEGIN; LOCK TABLE queen.segment").await;
        let (push, waits) =
            s[1].start_and_watch(&s[2], &format!("SELECT queen.push('q', '1', 'x', {arguments})")).await;
        assert!(waits);
        s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}'); SELECT queen.pop('q'); COMMIT"#).await;
        push.result().await;
        assert_eq!(s[0].pop("'q'").await.len(), 1, "{arguments}");
    }
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn seek_that_waits_for_a_rolled_back_switch_to_parallel_leaves_the_partition_ordered() {
    let s = sessions(3).await;
    s[0].pop("'q', 'g'").await;
    s[0].append("q", "x", &["a", "b"]).await;
    s[0].run(r#"BEGIN; SELECT queen.configure('q', '{"parallel": "all"}'); SELECT queen.pop('q', 'g')"#).await;
    let seek = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity', partition => 'x')";
    let (seek, waits) = s[1].start_and_watch(&s[2], seek).await;
    assert!(waits);
    s[0].run("ROLLBACK").await;
    seek.result().await;
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 1);
    assert_eq!(s[0].pop("'q', 'g'").await.len(), 0, "the partition is leased");
}

#[queen_tests::on_ordered_engine]
async fn group_that_pops_while_parallel_is_being_turned_off_gets_each_message_once() {
    let s = sessions(2).await;
    s[0].run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
    s[0].append("q", "x", &["a", "b"]).await;
    s[0].run(r#"BEGIN; SELECT queen.configure('q', '{"parallel": "none"}')"#).await;
    assert_eq!(s[1].one("SELECT count(*) FROM queen.pop('q')").await, "0");
    s[0].run("COMMIT").await;
    let first = s[1].one("SELECT lease_id FROM queen.pop('q')").await;
    let ack = format!("SELECT success FROM queen.partitions p, queen.ack(p.partition_id, 'a', lease_id => '{first}')");
    assert_eq!(s[1].one(&ack).await, "t");
    assert_eq!(s[1].one("SELECT string_agg(transaction_id, ' ') FROM queen.pop('q', batch => 9)").await, "b");
}

/// `configure` cannot tell these groups to look again, because they do not exist yet.
#[queen_tests::on_both_engines]
async fn shorter_delay_applies_to_groups_that_subscribe_before_its_commit() {
    let s = sessions(2).await;
    s[0].run(r#"SELECT queen.configure('q', '{"delayedProcessing": 3600}')"#).await;
    s[0].append("q", "old", &["a"]).await;
    s[1].run(r#"BEGIN; SELECT queen.configure('q', '{"delayedProcessing": 0}')"#).await;
    for mode in ["all", "new"] {
        assert!(s[0].pop(&format!("'q', '{mode}', subscription_mode => '{mode}'")).await.is_empty());
    }
    s[0].append("q", "new", &["b"]).await;
    for group in ["all", "new"] {
        assert!(s[0].pop(&format!("'q', '{group}'")).await.is_empty(), "the old delay still holds");
        assert_eq!(s[0].one(&format!("CALL queen.wait('q', '{group}', 0)")).await, "f");
    }
    s[1].run("COMMIT").await;
    for (group, messages) in [("all", 2), ("new", 1)] {
        assert_eq!(s[0].one(&format!("CALL queen.wait('q', '{group}', 0)")).await, "t", "{group}");
        assert_eq!(s[0].pop(&format!("'q', '{group}', batch => 10, max_partitions => 0")).await.len(), messages);
    }
}

/// Parallel partitions take turns by the clock.
#[queen_tests::on_ordered_engine]
async fn partitions_take_turns_for_a_new_group_beside_an_open_configure() {
    let s = sessions(2).await;
    s[0].append("q", "busy", &["a", "b"]).await;
    s[0].append("q", "quiet", &["c"]).await;
    s[1].run(r#"BEGIN; SELECT queen.configure('q', '{"retryLimit": 7}')"#).await;
    let mut partitions = Vec::new();
    for n in 0..5 {
        let pop = "SELECT partition FROM queen.pop('q', 'g', subscription_mode => 'all', auto_ack => true)";
        partitions.push(s[0].one(pop).await);
        s[0].append("q", "busy", &[&n.to_string()]).await;
    }
    assert!(partitions.iter().any(|name| name == "quiet"), "{partitions:?}");
}

#[queen_tests::on_parallel_engine]
async fn wait_respects_the_limit_of_a_partition_beside_an_open_sweep_or_configure() {
    for open in [r#"configure('q', '{"retryLimit": 7}')"#, "pop('q', 'g')"] {
        let s = sessions(2).await;
        s[0].run(r#"SELECT queen.configure('q', '{"partitionConcurrency": 1}')"#).await;
        s[0].append("q", "p", &["a", "b"]).await;
        assert_eq!(s[0].pop("'q', 'g', subscription_mode => 'all', lease_seconds => 3600").await.len(), 1);
        s[0].run("SELECT queen.pause_group('q', 'g'); SELECT queen.resume_group('q', 'g')").await;
        s[1].run(&format!("BEGIN; SELECT queen.{open}")).await;
        assert!(s[0].pop("'q', 'g'").await.is_empty());
        assert_eq!(s[0].one("CALL queen.wait('q', 'g', 0)").await, "f", "{open}");
    }
}
