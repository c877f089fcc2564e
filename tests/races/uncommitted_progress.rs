//! Progress of a group that may still roll back. Nothing is deleted or decided for good because of it.

use crate::one_queue::*;
use queen_tests::session::{Session, describe};
use queen_tests::sidecar_sql::acknowledge;
use serde_json::json;

/// A change that makes the group pass the messages `a`, `b` and `c` if it commits.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    SeekToEnd,
    SeekAndPop,
    DropGroup,
    RestartGroup,
    PopAndAck,
    AckEarlierPop,
    AutoAck,
    Cancel,
    SetSubscription,
    Configure,
}

/// Whether the group has completed a message in the partition before, so that it has a cursor there.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Partition {
    Read,
    Unread,
}

fn cases(engines: &[&'static str]) -> Vec<(&'static str, Change, Partition)> {
    use Change::*;
    let changes = [
        SeekToEnd,
        SeekAndPop,
        DropGroup,
        RestartGroup,
        PopAndAck,
        AckEarlierPop,
        AutoAck,
        Cancel,
        SetSubscription,
        Configure,
    ];
    let mut cases = Vec::new();
    for &parallel in engines {
        for change in changes.into_iter().filter(|&change| change != Cancel || parallel == "all") {
            cases.extend([Partition::Read, Partition::Unread].map(|partition| (parallel, change, partition)));
        }
    }
    cases
}

/// Stores the messages `a` to `d`, which another group has completed, and makes the change in an open transaction
/// of `open`. Returns the statement that undoes all that the group has done with them.
async fn begin(session: &Session, open: &Session, (parallel, change, partition): (&str, Change, Partition)) -> String {
    create(session, json!({"parallel": parallel, "retentionEnabled": true, "completedRetentionSeconds": 60})).await;
    if partition == Partition::Read {
        push(session, "before").await;
        assert_eq!(drain(session).await, "before");
    }
    push(session, "a b c").await;
    push(session, "d").await;
    session.pop("'q', 'other', batch => 9, auto_ack => true, subscription_mode => 'all'").await;
    let mut undo = "ROLLBACK".to_owned();
    let statement = match change {
        Change::SeekToEnd => "SELECT queen.seek('q', 'g', to_end => true)".to_owned(),
        Change::SeekAndPop => "SELECT queen.seek('q', 'g', to_timestamp => max(created_at), allow_skip => true)
                                 FROM queen.messages('q');
                               SELECT queen.pop('q', 'g', auto_ack => true)"
            .to_owned(),
        Change::DropGroup => "SELECT queen.drop_consumer_group('g', 'q')".to_owned(),
        Change::RestartGroup => "SELECT queen.set_subscription('g', now()), queen.drop_consumer_group('g', 'q', false);
                                 SELECT queen.pop('q', 'g')"
            .to_owned(),
        Change::PopAndAck => "SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g', 3) LIMIT 1".to_owned(),
        Change::AckEarlierPop => {
            let lease = lease(&pop(session, "batch => 3").await[0]);
            undo = format!("ROLLBACK; SELECT queen.release({lease})");
            format!("SELECT queen.ack_lease({lease})")
        }
        Change::AutoAck => "SELECT queen.pop('q', 'g', 3, auto_ack => true)".to_owned(),
        Change::Cancel => ["c", "b", "a"].map(cancel).join(";"),
        Change::SetSubscription => "SELECT queen.set_subscription('g', now())".to_owned(),
        Change::Configure => configure(json!({"retentionSeconds": 1, "maxWaitTimeSeconds": 1})),
    };
    let result = open.one(&format!("BEGIN; {statement}")).await;
    assert!(change != Change::Cancel || result == "cancelled");
    undo
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_keeps_the_messages_that_a_rollback_gives_back() {
    let [session, open, observer] = sessions().await;
    for case in cases(&ENGINES) {
        let undo = begin(&session, &open, case).await;
        age(&session).await;
        let (maintenance, _) = session.start_and_watch(&observer, "SELECT queen.maintain()").await;
        open.run(&undo).await;
        maintenance.result().await;
        assert_eq!(drain(&session).await, "a b c d", "{case:?}");
        session.run("SELECT queen.maintain()").await;
        assert_eq!(stored(&session).await, "", "{case:?}: retention deletes completed messages");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_stays_unique_while_a_rollback_can_give_its_message_back() {
    let [session, open, observer] = sessions().await;
    for case in cases(&ENGINES) {
        let undo = begin(&session, &open, case).await;
        let (repeated, _) = session.start_and_watch(&observer, &push_unique("a", "settled")).await;
        open.run(&undo).await;
        assert_eq!(text(repeated.result().await), "duplicate", "{case:?}");
        assert_eq!(session.one(&push_unique("a", "settled")).await, "duplicate", "{case:?}");
        assert_eq!(drain(&session).await, "a b c d", "{case:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_does_not_call_a_message_done_that_a_rollback_gives_back() {
    let [session, open, observer] = sessions().await;
    for case in cases(&["all"]) {
        let undo = begin(&session, &open, case).await;
        let (cancelling, _) = session.start_and_watch(&observer, &cancel("b")).await;
        open.run("ROLLBACK").await;
        let answer = text(cancelling.try_result().await.unwrap_or_else(|e| panic!("{case:?}: {}", describe(&e))));
        open.run(&undo).await;
        let allowed: &[&str] = match case.1 {
            // A cancel may answer at once, or wait for the acknowledgment.
            Change::PopAndAck | Change::AutoAck => &["running: a b c d", "cancelled: a c d"],
            Change::AckEarlierPop => &["running: a c d"],
            _ => &["cancelled: a c d"],
        };
        let outcome = format!("{answer}: {}", drain(&session).await);
        assert!(allowed.contains(&outcome.as_str()), "{case:?}: {outcome}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_pop_that_commits_does_not_settle_the_messages_that_a_rollback_gives_back() {
    let [session, open] = sessions().await;
    let mut lost = Vec::new();
    for case in cases(&ENGINES) {
        let undo = begin(&session, &open, case).await;
        push(&session, "e").await;
        let early = drain(&session).await;
        age(&session).await;
        session.run("SELECT queen.maintain()").await;
        open.run(&undo).await;
        session.run("SELECT queen.maintain()").await;
        let all = format!("{early} {}", drain(&session).await);
        let mut all: Vec<&str> = all.split_whitespace().collect();
        all.sort_unstable();
        if all != ["a", "b", "c", "d", "e"] {
            lost.push(format!("{case:?}: {all:?}"));
        }
    }
    assert!(lost.is_empty(), "{lost:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ack_without_lease_is_refused_if_the_pop_is_open_or_rolled_back() {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b").await;
    open.run("BEGIN").await;
    let a = pop(&open, "").await.remove(0);
    assert_eq!(drain(&session).await, "b");
    let ack = |id: &str| {
        let items = json!([{"partitionId": a.partition_id, "transactionId": id}]);
        format!("SELECT * FROM json_to_recordset({}) a (success bool, noop bool)", acknowledge(items, "g"))
    };
    for end in ["SELECT", "ROLLBACK"] {
        open.run(end).await;
        assert_eq!(text(session.rows(&ack("a")).await), "f|f", "{end}");
        assert_eq!(text(session.rows(&ack("b")).await), "t|t", "{end}");
    }
    assert_eq!(drain(&session).await, "a");
}
