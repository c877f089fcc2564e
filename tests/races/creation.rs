//! Several transactions create partitions of one queue at the same time.

use crate::first_contact::{drain, sessions};
use queen_tests::session::{Session, batch};

fn push(partition: &str, id: &str) -> String {
    format!("SELECT queen.push_batch({})", batch("q", partition, &[id]))
}

async fn count_partitions(session: &Session) -> i64 {
    session.number("SELECT count(*) FROM queen.partition").await
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_partition_does_not_block_the_creation_of_another() {
    for (first, second) in [("a", "b"), ("b", "a")] {
        let s = sessions(3).await;
        s[0].run("SET queen.default_subscription_mode = 'new'").await;
        s[0].append("q", "old", &["before"]).await;
        s[1].run(&format!("BEGIN; {}", push(first, "first"))).await;
        let (other, waits) = s[2].start_and_watch(&s[0], &push(second, "second")).await;
        assert!(!waits, "{second} waits for {first}");
        other.result().await;
        s[1].run("COMMIT").await;
        assert_eq!(drain(&s[0], "q", "g").await.len(), 0, "a new group starts at the end");
        assert_eq!(count_partitions(&s[0]).await, 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn push_to_an_uncommitted_partition_waits_for_the_end_of_its_transaction() {
    for (end, stored) in [("COMMIT", &["first", "second"][..]), ("ROLLBACK", &["second"])] {
        let s = sessions(3).await;
        s[0].append("q", "old", &["before"]).await;
        s[1].run(&format!("BEGIN; {}", push("a", "first"))).await;
        let (same, waits) = s[2].start_and_watch(&s[0], &push("a", "second")).await;
        assert!(waits, "the second does not wait for the first");
        // The waiting push does not block pushes to other partitions.
        s[0].append("q", "c", &["other"]).await;
        s[1].run(end).await;
        same.result().await;
        assert_eq!(s[0].stored_ids("q").await["a"], stored, "{end}");
        assert_eq!(count_partitions(&s[0]).await, 3, "{end}");
    }
}

/// Partitions get rising keys when they are created, but their transactions commit in any order. Existing and new
/// groups must also find a partition that is committed after one with a higher key.
#[tokio::test(flavor = "multi_thread")]
async fn groups_find_partitions_that_are_committed_in_any_order() {
    for group_first in [true, false] {
        for [earlier, later] in [[1, 2], [2, 1]] {
            let s = sessions(3).await;
            s[0].append("q", "old", &["before"]).await;
            let pop = "'q', 'g', 10, max_partitions => 0, auto_ack => true, subscription_mode => 'all'";
            let mut found = Vec::new();
            let mut pop_all = async || loop {
                let got = s[0].pop(pop).await;
                if got.is_empty() {
                    return found.clone();
                }
                found.extend(got.into_iter().map(|m| m.transaction_id));
            };
            if group_first {
                assert_eq!(pop_all().await, ["before"]);
            }
            s[1].run(&format!("BEGIN; {}", push("a", "one"))).await;
            s[2].run(&format!("BEGIN; {}", push("b", "two"))).await;
            assert_eq!(pop_all().await, ["before"], "no new partition is committed");
            s[earlier].run("COMMIT").await;
            assert_eq!(pop_all().await.len(), 2, "one new partition is committed");
            s[later].run("COMMIT").await;
            let mut all = pop_all().await;
            all.sort();
            assert_eq!(all, ["before", "one", "two"], "the group comes first: {group_first}, {earlier} commits first");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_queue_waits_for_uncommitted_partitions_and_removes_them() {
    let s = sessions(4).await;
    s[0].append("q", "old", &["before"]).await;
    s[1].run(&format!("BEGIN; {}", push("a", "one"))).await;
    s[2].run(&format!("BEGIN; {}", push("b", "two"))).await;
    let (drop, waits) = s[3].start_and_watch(&s[0], "SELECT queen.drop_queue('q')").await;
    assert!(waits, "the drop does not wait");
    s[1].run("COMMIT").await;
    s[2].run("COMMIT").await;
    assert_eq!(drop.result().await, vec![vec![Some("t".to_owned())]]);
    for table in ["partition", "segment", "cursor", "ready"] {
        assert_eq!(s[0].number(&format!("SELECT count(*) FROM queen.{table}")).await, 0, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn push_to_thousands_of_queues_holds_few_locks() {
    let s = sessions(1).await;
    let items = |partition: &str| {
        let items: Vec<String> =
            (0..8000).map(|n| format!(r#"{{"queue": "q{n}", "partition": "{partition}", "payload": 0}}"#)).collect();
        format!("'[{}]'", items.join(","))
    };
    // New queues, then new partitions of known queues, then nothing new.
    for partition in ["a", "b", "b"] {
        s[0].run("BEGIN").await;
        s[0].run(&format!("SELECT count(*) FROM queen.push_batch({})", items(partition))).await;
        let locks = s[0].number("SELECT count(*) FROM pg_locks WHERE pid = pg_backend_pid()").await;
        assert!(locks < 200, "{locks} locks");
        s[0].run("COMMIT").await;
    }
    assert_eq!(count_partitions(&s[0]).await, 16_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_queue_waits_for_a_push_to_many_queues_and_removes_its_partitions() {
    let s = sessions(3).await;
    let items = |partition: &str| {
        let items: Vec<String> =
            (100..400).map(|n| format!(r#"{{"queue": "q{n}", "partition": "{partition}", "payload": 0}}"#)).collect();
        format!("SELECT count(*) FROM queen.push_batch('[{}]')", items.join(","))
    };
    s[0].run(&items("a")).await;
    for queue in ["q100", "q399"] {
        s[1].run("BEGIN").await;
        s[1].run(&items(queue)).await;
        let (drop, waits) = s[2].start_and_watch(&s[0], &format!("SELECT queen.drop_queue('{queue}')")).await;
        assert!(waits, "the drop of {queue} does not wait");
        s[1].run("COMMIT").await;
        drop.result().await;
        assert_eq!(s[0].number(&format!("SELECT count(*) FROM queen.partitions WHERE queue = '{queue}'")).await, 0);
    }
    assert_eq!(
        s[0].number("SELECT count(*) FROM queen.partition p WHERE qid NOT IN (SELECT qid FROM queen.queue)").await,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn configure_and_drop_wait_for_an_uncommitted_queue() {
    for (call, left) in [("SELECT queen.configure('q', '{\"retryLimit\": 7}')", 1), ("SELECT queen.drop_queue('q')", 0)]
    {
        let s = sessions(3).await;
        s[1].run(&format!("BEGIN; {}", push("a", "one"))).await;
        let (other, waits) = s[2].start_and_watch(&s[0], call).await;
        assert!(waits, "{call} does not wait");
        // The transaction that creates the queue can still configure it.
        s[1].run("SELECT queen.configure('q', '{\"retryLimit\": 5}')").await;
        s[1].run("COMMIT").await;
        other.result().await;
        assert_eq!(s[0].number("SELECT count(*) FROM queen.queue").await, left, "{call}");
    }
}
