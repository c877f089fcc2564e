//! A process leaves the types for which it has no handler to the other processes of its group.

use crate::groups::subscribers::{handle, publish};
use crate::support::Db;
use serde_json::{Value, json};

const NONE: [&str; 0] = [];

struct Process {
    db: Db,
    settings: Value,
}

impl Process {
    async fn start(db: Db, name: &str, types: &[&str], ordered: bool) -> Self {
        db.run(&format!("SELECT queen.report_worker('{name}', 'g', '{{q}}', '{}')", json!({"jobTypes": types}))).await;
        let process = Self { db, settings: json!({"handlers": [{"types": types}], "ordered": ordered}) };
        process.handle().await;
        process
    }

    /// Handles events until `wait` announces no more.
    async fn handle(&self) -> Vec<String> {
        let mut handled = Vec::new();
        for _ in 0..3 {
            handled.extend(handle(&self.db, &self.settings).await);
            if !self.is_ready().await {
                return handled;
            }
        }
        panic!("the process would spin");
    }

    async fn is_ready(&self) -> bool {
        self.db.rows("CALL queen.wait('q', 'g', 0)").await == "t"
    }
}

async fn old_and_new(ordered: bool) -> (Process, Process) {
    let old = Process::start(Db::new().await, "old", &["a"], ordered).await;
    let new = Process::start(old.db.session().await, "new", &["a", "b"], ordered).await;
    (old, new)
}

#[tokio::test]
async fn a_key_waits_for_the_process_that_knows_its_event_and_others_go_on() {
    let (old, new) = old_and_new(true).await;
    publish(&old.db, "k", "a1 x1 b2 a3").await;
    publish(&old.db, "l", "a4").await;
    let mut handled = old.handle().await;
    handled.sort();
    assert_eq!(handled, ["a1", "a4"]);
    assert!(new.is_ready().await);
    let one = format!(
        "SELECT delivery_attempt, queen.ack_lease(lease_id) FROM queen.pop_events('q', 'g', '{}')",
        new.settings
    );
    assert_eq!(new.db.rows(&one).await, "1|1");
    assert!(old.is_ready().await);
    assert_eq!(old.handle().await, ["a3"]);
    old.db.verify().await;
}

#[tokio::test]
async fn without_order_a_new_type_holds_up_nothing_behind_it() {
    let (old, new) = old_and_new(false).await;
    publish(&old.db, "k", "b1 b2 a3 b4 a5").await;
    old.db.run(&format!("BEGIN; SELECT FROM queen.pop_events('q', 'g', '{}'); ROLLBACK", new.settings)).await;
    assert_eq!(old.handle().await, ["a3", "a5"]);
    old.db.run("SELECT pg_sleep(2)").await;
    assert_eq!(old.handle().await, NONE);
    publish(&old.db, "k", "a6").await;
    assert!(old.is_ready().await);
    assert_eq!(old.handle().await, ["a6"]);
    assert_eq!(new.handle().await, ["b1", "b2", "b4"]);
    assert_eq!(old.db.rows("SELECT passed, pending FROM queen.consumer_groups").await, "0|0");
    old.db.verify().await;
}

#[tokio::test]
async fn an_event_is_delivered_when_its_process_has_stopped_hangs_or_is_silent() {
    let report = |details: &str| {
        format!(r#"SELECT queen.report_worker('new', 'g', '{{q}}', '{{"jobTypes": ["b"], {details}}}')"#)
    };
    for end in
        [report(r#""stopped": true"#), report(r#""concurrency": 1, "stuck": 1"#), "SELECT pg_sleep(30)".to_owned()]
    {
        for ordered in [true, false] {
            let (old, new) = old_and_new(ordered).await;
            publish(&old.db, "k", "b1").await;
            assert_eq!(old.handle().await, NONE);
            new.db.run(&end).await;
            old.db.run("SELECT pg_sleep(1.1)").await;
            assert!(old.is_ready().await);
            assert_eq!(old.handle().await, ["b1"], "{end}");
        }
    }
}

#[tokio::test]
async fn a_pooler_may_give_one_session_to_both_processes() {
    for ordered in [true, false] {
        let (old, new) = old_and_new(ordered).await;
        publish(&old.db, "__URGENT__", "b1").await;
        publish(&old.db, "__LOW__", "b2").await;
        assert_eq!(old.handle().await, NONE);
        assert_eq!(handle(&old.db, &new.settings).await, ["b1", "b2"]);
    }
}

#[tokio::test]
async fn a_client_that_waits_in_another_session_gets_the_event_instead_of_spinning() {
    for ordered in [true, false] {
        let (old, _new) = old_and_new(ordered).await;
        publish(&old.db, "k", "b1").await;
        for _ in 0..4 {
            assert_eq!(handle(&old.db, &old.settings).await, NONE);
        }
        assert_eq!(handle(&old.db, &old.settings).await, ["b1"]);
    }
}

#[tokio::test]
async fn a_long_backlog_of_a_new_type_hides_no_other_event() {
    for (ordered, keys) in [(true, 1002), (false, 1)] {
        let (old, _new) = old_and_new(ordered).await;
        let backlog = r#"'{"type": "b", "id": "b"}'"#;
        old.db
            .run(&format!(
                "SELECT count(queen.push('q', {backlog}, (n % {keys})::text)) FROM generate_series(1, 1002) n"
            ))
            .await;
        publish(&old.db, "last", "a1").await;
        let mut handled = old.handle().await;
        handled.sort();
        assert_eq!(handled, ["a1", "b", "b"]);
    }
}
