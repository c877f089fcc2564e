//! A group that has read in parallel becomes ordered while other sessions use it.

use crate::one_queue::*;
use queen_tests::session::Session;
use std::cell::{Cell, RefCell};

const ORDERED: &str = r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["*"]}]}')"#;
const UNORDERED: &str =
    r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["*"]}], "ordered": false}')"#;
const CONFIGURE_ORDER: &str = r#"SELECT queen.configure_group('q', 'g', '{"parallel": "none"}')"#;

/// The group has completed `a` in parallel, and `b` and `c` wait.
async fn read_in_parallel(session: &Session) {
    create(session, serde_json::json!({})).await;
    session.run(UNORDERED).await;
    push(session, "a").await;
    assert_eq!(drain(session).await, "a");
    push(session, "b c").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_new_message_overtakes_an_open_pop() {
    let [session, open] = sessions().await;
    for (end, next) in [("COMMIT", "c"), ("ROLLBACK", "b")] {
        read_in_parallel(&session).await;
        open.run("BEGIN").await;
        pop(&open, "auto_ack => true").await;
        assert!(session.try_rows(CONFIGURE_ORDER).await.is_err());
        session.run(ORDERED).await;
        assert_eq!(pop(&session, "").await, []);
        open.run(end).await;
        assert_eq!(ids(&wait_and_pop(&session, "").await), next);
        assert_eq!(pop(&session, "").await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ack_from_before_the_change_frees_the_key_when_it_commits() {
    let [session, open] = sessions().await;
    read_in_parallel(&session).await;
    let held = pop(&open, "").await;
    open.run(&format!("BEGIN; {}", ack(&held[0], "completed"))).await;
    session.run(ORDERED).await;
    assert_eq!(pop(&session, "").await, []);
    open.run("COMMIT").await;
    assert_eq!(ids(&wait_and_pop(&session, "").await), "c");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_conversion_repeats_and_hides_nothing() {
    let [session, open, observer] = sessions().await;
    for (end, left) in [("COMMIT", "d"), ("ROLLBACK", "b c d")] {
        read_in_parallel(&session).await;
        open.run(&format!("BEGIN; {CONFIGURE_ORDER}")).await;
        assert_eq!(drain(&open).await, "b c");
        assert_eq!(without_waiting(&session, &observer, "SELECT count(*) FROM queen.pop('q', 'g')").await, "0");
        push(&session, "d").await;
        open.run(end).await;
        assert_eq!(drain(&session).await, left);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seek_and_a_drop_wait_for_an_open_conversion() {
    let [session, open, observer] = sessions().await;
    for call in ["seek('q', 'g', to_timestamp => '-infinity')", "drop_consumer_group('g', 'q', false)"] {
        for end in ["COMMIT", "ROLLBACK"] {
            read_in_parallel(&session).await;
            session.run(ORDERED).await;
            open.run("BEGIN").await;
            assert_eq!(drain(&open).await, "b c");
            let (restart, waits) = session.start_and_watch(&observer, &format!("SELECT queen.{call}")).await;
            assert!(waits, "{call}");
            open.run(end).await;
            restart.result().await;
            assert_eq!(drain(&session).await, "a b c", "{call} {end}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_is_completed_once_while_the_order_comes_and_goes() {
    let [session, first, second, third] = sessions().await;
    read_in_parallel(&session).await;
    drain(&session).await;
    let mut pushed: Vec<String> = (0..if queen_tests::is_long() { 9000 } else { 450 }).map(|n| n.to_string()).collect();
    let (completed, is_done) = (RefCell::new(Vec::new()), Cell::new(false));
    let deploy = async {
        for (ids, declare) in pushed.chunks(3).zip([ORDERED, UNORDERED].iter().cycle()) {
            session.run(declare).await;
            for id in ids {
                push(&session, id).await;
            }
        }
        is_done.set(true);
    };
    let consume = async |consumer: &Session, transactions: &[[&str; 2]]| {
        for [begin, end] in transactions.iter().cycle().take_while(|_| !is_done.get()) {
            consumer.run(begin).await;
            for message in pop(consumer, "batch => 2").await {
                succeed(consumer, &ack(&message, "completed")).await;
                completed.borrow_mut().extend((*end != "ROLLBACK").then_some(message.transaction_id));
            }
            consumer.run(end).await;
        }
    };
    let mixed = [["BEGIN", "COMMIT"], ["BEGIN", "ROLLBACK"]];
    tokio::join!(deploy, consume(&first, &[["", ""]]), consume(&second, &mixed), consume(&third, &mixed));
    let mut completed = completed.into_inner();
    completed.extend(drain(&session).await.split_whitespace().map(str::to_owned));
    completed.sort();
    pushed.sort();
    assert_eq!(completed, pushed);
    session.run("CREATE EXTENSION amcheck").await;
    session.check_storage().await;
}
