//! Shared appends with keys, headers and encryption, and in partitions whose appends overlap.

use crate::first_contact::{drain, sessions};
use crate::overlap::push;
use crate::shared_append::OVERLAP_IF_PARALLEL;
use queen_tests::frozen::Frozen;
use queen_tests::session::{BackgroundCall, Session};
use queen_tests::stopped_commit::{StoppedCommit, commit_behind};

const HOLD: &str = "BEGIN; SELECT queen.push('q', '0'), queen.flush()";

/// Returns an observer, a holder and seven producers. Where appends overlap, those have met a crowd.
async fn scene() -> Vec<Session> {
    let s = sessions(17).await;
    s[0].run(OVERLAP_IF_PARALLEL).await;
    s[0].run(&push("old")).await;
    if queen_tests::by_engine(false, true) {
        let mut crowd = Vec::new();
        for pair in s[9..].chunks(2) {
            crowd.push(StoppedCommit::of(&pair[0], &pair[1], "SELECT queen.push('q', '0')").await);
        }
        for producer in &s[2..9] {
            commit_behind(producer, "SELECT queen.push('q', '0')").await;
        }
        for commit in crowd {
            commit.succeed().await;
        }
    }
    s[0].pop("'q', 'g', 100, auto_ack => true, subscription_mode => 'all'").await;
    s
}

/// Lets the first push get the partition while the others offer their messages. Those stay stopped.
async fn share(s: &[Session], pushes: &[String]) -> (BackgroundCall, Vec<(BackgroundCall, Frozen)>) {
    s[1].run(HOLD).await;
    let (leader, waits) = s[2].start_and_watch(&s[0], &pushes[0]).await;
    assert!(waits);
    let mut offers = Vec::new();
    for (producer, push) in s[3..].iter().zip(&pushes[1..]) {
        offers.push(Frozen::offering(&s[0], producer, push).await);
    }
    (leader, offers)
}

async fn finish(offers: Vec<(BackgroundCall, Frozen)>) {
    for (call, frozen) in offers {
        drop(frozen);
        call.result().await;
    }
}

async fn sorted_keys(observer: &Session) -> String {
    let mut keys = drain(observer, "q", "g").await;
    keys.sort();
    keys.join(" ")
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn a_shared_append_stores_each_key_once() {
    let s = scene().await;
    let with_headers = r#"SELECT queen.push('q', '7', NULL, 'c', '00000000-0000-0000-0000-000000000001', '{"h": 1}')"#;
    let (leader, offers) =
        share(&s, &[push("a"), push("a"), push("b"), push("b"), push("held"), with_headers.into()]).await;
    s[1].run(&format!("{}; SELECT queen.flush(); COMMIT", push("held"))).await;
    leader.result().await;
    assert_eq!(s[0].one("SELECT frames FROM queen.segment ORDER BY base DESC").await, "3");
    finish(offers).await;
    assert_eq!(s[0].one("SELECT status FROM queen.push('q', '1', NULL, 'c')").await, "duplicate");
    let keys =
        "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.messages('q') WHERE payload <> '0'";
    assert_eq!(s[0].one(keys).await, "a b c held old");
    let parts = "SELECT concat_ws(' ', payload, headers, right(trace_id::text, 2)) FROM queen.messages('q') WHERE transaction_id = 'c'";
    assert_eq!(s[0].one(parts).await, r#"7 {"h": 1} 01"#);
    assert!(s[0].rows("SELECT * FROM queen.verify()").await.is_empty());
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn an_encrypted_queue_shares_only_encrypted_offers() {
    let s = scene().await;
    for session in &s {
        session.run(&format!("SET queen.encryption_keys = 'k:{}'", "01".repeat(32))).await;
    }
    // The first offer is made before the queue is encrypted.
    for (keys, shared) in [(["a", "b"], "a"), (["c", "d"], "b c d")] {
        let (leader, offers) =
            share(&s, &keys.map(|key| format!(r#"SELECT queen.push('q', '"a secret"', NULL, '{key}')"#))).await;
        s[0].run(r#"SELECT queen.configure('q', '{"encryptionEnabled": true}')"#).await;
        s[1].run("ROLLBACK").await;
        leader.result().await;
        assert_eq!(sorted_keys(&s[0]).await, shared);
        finish(offers).await;
    }
    assert_eq!(s[0].number("SELECT count(*) FROM queen.segment WHERE position('a secret' IN data) > 0").await, 0);
    assert_eq!(s[0].number(r#"SELECT count(*) FROM queen.messages('q') WHERE payload = '"a secret"'"#).await, 4);
}

#[queen_tests::on_parallel_engine(flavor = "multi_thread")]
async fn a_shared_push_returns_when_its_message_can_be_popped() {
    let s = scene().await;
    let predecessor = StoppedCommit::of(&s[9], &s[10], &push("p")).await;
    let (leader, mut offers) = share(&s, &[push("a"), push("p"), push("b")]).await;
    s[1].run("ROLLBACK").await;
    s[0].wait_for("SELECT count(*) = 1 FROM queen.segment WHERE frames = 2").await;
    let (shared, _) = offers.pop().expect("an offer");
    // It has committed, and still waits.
    let has_committed = "wait_event = 'Extension' AND NOT EXISTS (SELECT FROM pg_locks l WHERE l.pid = a.pid)";
    s[0].wait_for(&format!("SELECT {has_committed} FROM pg_stat_activity a WHERE pid = {}", s[4].pid)).await;
    predecessor.fail().await;
    leader.result().await;
    shared.result().await;
    finish(offers).await;
    assert_eq!(drain(&s[0], "q", "g").await, ["a", "b", "p"]);
}
