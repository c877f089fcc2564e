//! The option `parallel` changes while a group pops.

use crate::one_queue::*;
use queen_tests::session::{Message, Session};
use serde_json::json;

/// Turns `parallel` on, and pushes `b`, `c` and `d`. The group's first parallel pop rolls back after a second consumer
/// has popped. Returns the messages that this one holds.
async fn roll_back_first_parallel_pop(session: &Session, open: &Session) -> Vec<Message> {
    session.run(&configure(json!({"parallel": "all"}))).await;
    push(session, "b c d").await;
    open.run("BEGIN").await;
    assert!(!pop(open, "batch => 2").await.is_empty());
    let held = pop(session, "").await;
    open.run("ROLLBACK").await;
    held
}

/// Creates an ordered queue whose message `a` has failed three times, the last time with this delay.
async fn fail_three_times(session: &Session, delay: Option<&str>) {
    create(session, json!({"parallel": "none", "retryLimit": 9})).await;
    push(session, "a").await;
    for delay in [None, None, delay] {
        succeed(session, &nack(&pop(session, "").await[0], delay)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_keeps_its_time_if_the_first_parallel_pop_rolls_back() {
    let [session, open] = sessions().await;
    fail_three_times(&session, Some("1 hour")).await;
    let mut all = roll_back_first_parallel_pop(&session, &open).await;
    while all.len() < 3 {
        all.extend(wait_and_pop(&session, "batch => 9").await);
    }
    assert_eq!((ids(&all).as_str(), drain(&session).await.as_str()), ("b c d", ""));
    let state = "SELECT g.state, g.due_at > now() + interval '30 minutes'
                   FROM queen.partitions p, queen.message_groups(p.partition_id, 0) g";
    assert_eq!(text(session.rows(state).await), "resting|t");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_keeps_its_counts_if_the_first_parallel_pop_rolls_back() {
    let [session, open] = sessions().await;
    fail_three_times(&session, None).await;
    roll_back_first_parallel_pop(&session, &open).await;
    let counts = "SELECT delivery_attempt, failures FROM queen.pop('q', 'g', 9) WHERE transaction_id = 'a'";
    assert_eq!(text(session.rows(counts).await), "4|3");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_of_an_expired_lease_can_fail_after_the_first_parallel_pop_has_rolled_back() {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "none"})).await;
    push(&session, "a").await;
    pop(&session, "lease_seconds => 1").await;
    outlast_short_leases(&session).await;
    let mut all = roll_back_first_parallel_pop(&session, &open).await;
    while all.len() < 4 {
        all.extend(wait_and_pop(&session, "batch => 9").await);
    }
    assert_eq!(ids(&all), "a b c d");
    let a = all.iter().find(|message| message.transaction_id == "a").unwrap();
    succeed(&session, &nack(a, None)).await;
    assert_eq!(a.attempt, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_that_began_before_the_switch_takes_no_message_that_another_consumer_holds() {
    let [session, open, slow, blocker] = sessions().await;
    create(&session, json!({"parallel": "none", "deadlines": true})).await;
    push(&session, "before").await;
    assert_eq!(drain(&session).await, "before");
    // The slow pop reads the options, and then stops in another partition, where it files a dead letter.
    session.run(r#"SELECT queen.push('q', '1', 'other', headers => '{"x-deadline": "2001-01-01T00:00:00Z"}')"#).await;
    push(&session, "a b c").await;
    blocker.run("BEGIN; LOCK TABLE queen.dead_letter_record").await;
    let pop_all = "SELECT transaction_id FROM queen.pop('q', 'g', 9, max_partitions => 0)";
    let (slow_pop, waits) = slow.start_and_watch(&session, pop_all).await;
    assert!(waits);
    session.run(&configure(json!({"parallel": "default"}))).await;
    open.run("BEGIN").await;
    assert_eq!(ids(&pop(&open, "partition => 'Default'").await), "a");
    let held = pop(&session, "partition => 'Default'").await;
    open.run("ROLLBACK").await;
    blocker.run("COMMIT").await;
    let all = [text(slow_pop.result().await), ids(&held), drain(&session).await].join(" ");
    let mut all: Vec<&str> = all.split_whitespace().collect();
    all.sort_unstable();
    assert_eq!(all, ["a", "b", "c"]);
}

/// Checks that the partition gives `a`, `b` and `c` to one consumer after the other, and that the views count them.
async fn assert_ordered(session: &Session) {
    for id in ["a", "b", "c"] {
        let next = wait_and_pop(session, "").await;
        assert_eq!(ids(&next), id);
        assert_eq!(pop(session, "").await, []);
        succeed(session, &ack(&next[0], "completed")).await;
    }
    for view in ["consumer_groups", "group_partitions", "queues"] {
        assert_eq!(text(session.rows(&format!("SELECT pending, processing FROM queen.{view}")).await), "0|0", "{view}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_pop_gets_nothing_until_it_is_known_whether_parallel_is_turned_off() {
    let [session, open, observer] = sessions().await;
    for create_group_first in [true, false] {
        for end in ["COMMIT", "ROLLBACK"] {
            create_unread(&session, json!({"parallel": "all"})).await;
            if create_group_first {
                pop(&session, "").await;
            }
            push(&session, "a b c").await;
            open.run(&format!("BEGIN; {}", configure(json!({"parallel": "none"})))).await;
            for partition in ["NULL", "'Default'"] {
                let first =
                    format!("SELECT count(*) FROM queen.pop('q', 'g', 5, {partition}, subscription_mode => 'all')");
                assert_eq!(without_waiting(&session, &observer, &first).await, "0", "{partition}");
            }
            open.run(end).await;
            if end == "COMMIT" {
                assert_ordered(&session).await;
            } else {
                assert_eq!(ids(&wait_and_pop(&session, "").await), "a");
                assert_eq!(ids(&pop(&session, "").await), "b");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_does_not_make_a_partition_parallel_while_parallel_is_turned_off() {
    let [session, open, observer] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b c").await;
    open.run(&format!("BEGIN; {}", configure(json!({"parallel": "none"})))).await;
    let (cancelling, _) = session.start_and_watch(&observer, &cancel("b")).await;
    open.run("COMMIT").await;
    let error = cancelling.try_result().await.expect_err("an ordered partition refuses a cancel");
    assert_eq!(queen_tests::session::sqlstate(&error), "22023");
    assert_ordered(&session).await;
}

/// States that a release can have stored: the option `parallel`, and whether the ordered cursor exists, too.
const HALF_SWITCHED: [(&str, bool); 3] = [("none", false), ("all", true), ("none", true)];

/// Builds such a state. By the parallel cursor, `a` and `c` are completed, `b` is leased, `d` rests and `e` waits. By
/// the ordered one, nothing is completed. Returns `b`.
async fn half_switch(session: &Session, (parallel, has_ordered_cursor): (&str, bool)) -> Message {
    create(session, json!({"parallel": "none"})).await;
    for id in ["a", "b", "c", "d", "e"] {
        push(session, id).await;
    }
    succeed(session, &nack(&pop(session, "").await[0], None)).await;
    let cursor = session.one("SELECT c FROM queen.cursor c ORDER BY gid DESC, seq DESC LIMIT 1").await;
    session.run(&configure(json!({"parallel": "all"}))).await;
    let mut all = Vec::new();
    while all.len() < 5 {
        all.extend(wait_and_pop(session, "").await);
    }
    all.sort_by_key(|message| message.offset);
    succeed(session, &ack(&all[0], "completed")).await;
    succeed(session, &ack(&all[2], "completed")).await;
    succeed(session, &nack(&all[3], Some("1 hour"))).await;
    succeed(session, &ack(&all[4], "retry")).await;
    if has_ordered_cursor {
        session.run(&format!("INSERT INTO queen.cursor SELECT ($${cursor}$$::queen.cursor).*")).await;
    }
    set_stored_options(session, json!({"parallel": parallel})).await;
    if has_ordered_cursor && parallel == "none" {
        // Pops of an ordered queue do not look for a second cursor, so the update and maintenance delete the first.
        session.run("SELECT queen.maintain()").await;
    }
    all.remove(1)
}

/// Changes options as `configure` would refuse to.
async fn set_stored_options(session: &Session, options: serde_json::Value) {
    session.run(&format!("UPDATE queen.queue SET options = options::jsonb || '{options}'")).await;
    // Sessions forget their cached options when `configure` changes any.
    session.run(&configure(json!({"leaseTime": 601}))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_views_follow_a_stored_parallel_cursor() {
    let [session] = sessions().await;
    for state in HALF_SWITCHED {
        half_switch(&session, state).await;
        for source in [
            "queen.consumer_groups",
            "queen.group_partitions",
            "queen.queues",
            "queen.partitions",
            "queen.group_lag('q')",
            "queen.partition_list('q')",
            "queen.partition_list('q', 'g')",
            "json_to_record(queen.status() -> 'totals') t(waiting int, \"inProgress\" int),
             LATERAL (SELECT waiting, \"inProgress\") c(pending, processing)",
        ] {
            let counts = text(session.rows(&format!("SELECT pending, processing FROM {source}")).await);
            assert_eq!(counts, "2|1", "{state:?} {source}");
        }
        let statuses = "SELECT string_agg(status, ' ' ORDER BY \"offset\") FROM queen.messages('q')";
        assert_eq!(session.one(statuses).await, "completed processing completed pending pending", "{state:?}");
        let states = "SELECT string_agg(g.state, ' ' ORDER BY n)
                        FROM queen.partitions p, generate_series(0, 4) n, queen.message_groups(p.partition_id, n) g";
        assert_eq!(session.one(states).await, "processed in_progress processed resting waiting", "{state:?}");
        assert_eq!(text(session.rows("SELECT problem FROM queen.verify()").await), "", "{state:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pops_acks_and_unique_keys_follow_a_stored_parallel_cursor() {
    let [session] = sessions().await;
    for state in HALF_SWITCHED {
        let b = half_switch(&session, state).await;
        assert_eq!(ids(&wait_and_pop(&session, "batch => 9, auto_ack => true").await), "e", "{state:?}");
        succeed(&session, &nack(&b, None)).await;
        assert_eq!(session.one(&push_unique("b", "settled")).await, "duplicate", "{state:?}");
        assert_eq!(session.one(&push_unique("c", "settled")).await, "queued", "{state:?}");
        assert_eq!(drain(&session).await, "b c", "{state:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_follows_a_stored_parallel_cursor() {
    let [session] = sessions().await;
    for state in HALF_SWITCHED {
        half_switch(&session, state).await;
        push(&session, "f g").await;
        for (id, answer) in [("b", "running"), ("c", "done"), ("d", "cancelled"), ("g", "cancelled")] {
            assert_eq!(session.one(&cancel(id)).await, answer, "{state:?} {id}");
        }
        assert_eq!(drain(&session).await, "e f", "{state:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_follows_a_stored_parallel_cursor() {
    let [session] = sessions().await;
    for state in HALF_SWITCHED {
        for option in ["retentionSeconds", "completedRetentionSeconds"] {
            half_switch(&session, state).await;
            session.run(&configure(json!({"retentionEnabled": true, option: 60}))).await;
            age(&session).await;
            session.run("SELECT queen.maintain()").await;
            assert_eq!(stored(&session).await, "b c d e", "{state:?} {option}");
        }
    }
}
