//! `queen.run_now`.

use crate::inspect::job_lists::{POP, fail};
use crate::support::Db;

const AUDIT: &str = "SELECT actor, consumer_group, detail ->> 'was' FROM queen.dlq_events(action => 'message_run_now')";

#[queen_tests::on_both_engines]
async fn a_scheduled_message_runs_early_and_is_still_found_by_its_id() {
    let db = Db::new().await;
    let id = db.rows("SET queen.actor = 'ada'; SELECT message_id FROM queen.push('q', '1', delay => '1 day')").await;
    let run_now = format!("SELECT queen.run_now('q', '{id}')");
    assert_eq!(db.rows(&format!("SELECT queen.run_now('r', '{id}')")).await, "unknown");
    assert_eq!(db.rows(&format!("{run_now}; {run_now}")).await, "due\nwaiting");
    // The background worker may be storing the message already.
    while db.rows("SELECT count(*) FROM queen.timers WHERE deliver_at <= now()").await == "1" {
        db.run("CALL queen.run_timers(0)").await;
    }
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, id);
    assert_eq!(db.rows(&run_now).await, "running");
    assert_eq!(db.ack(&batch, &id, "completed").await, "ok released");
    assert_eq!(db.rows(&run_now).await, "done");
    assert_eq!(db.rows(AUDIT).await, "ada|~|scheduled");
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn a_pause_ends_only_for_the_named_group_and_only_with_the_commit() {
    let db = Db::new().await;
    let id =
        db.rows("SET queen.actor = 'ada'; SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    let pops = [POP, "'q', 'h', subscription_mode => 'all'"];
    for pop in pops {
        fail(&db, &db.pop(pop).await, "").await;
    }
    let run_now = |group: &str| format!("SELECT queen.run_now('q', '{id}', {group})");
    db.run(&format!("BEGIN; {}; ROLLBACK", run_now("NULL"))).await;
    assert_eq!(db.rows(&run_now("'nobody'")).await, "unknown");
    assert_eq!(db.pop(pops[0]).await.ids, "");
    assert_eq!(db.rows(&run_now("'g'")).await, "due");
    assert_eq!(db.rows(&run_now("'g'")).await, "waiting");
    assert_eq!((db.pop(pops[0]).await.attempt, db.pop(pops[1]).await.ids), (2, String::new()));
    assert_eq!(db.rows(&run_now("NULL")).await, "due");
    assert_eq!(db.pop(pops[1]).await.ids, "a");
    assert_eq!(db.rows(AUDIT).await, "ada|g|retrying\nada|h|retrying");
    db.verify().await;
}

#[tokio::test]
async fn a_message_that_the_queue_holds_back_is_waiting_also_after_a_later_one_is_cancelled() {
    for option in ["delayedProcessing", "windowBuffer"] {
        let db = Db::new().await;
        db.run(&format!(r#"SELECT queen.configure('q', '{{"parallel": "all", "{option}": 600}}')"#)).await;
        assert_eq!(db.pop(POP).await.ids, "");
        let first = db.rows("SELECT message_id FROM queen.push('q', '1')").await;
        let second = db.rows("SELECT message_id FROM queen.push('q', '2')").await;
        assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{second}', 'g')")).await, "cancelled");
        assert_eq!(db.pop(POP).await.ids, "");
        assert_eq!(db.rows(&format!("SELECT queen.run_now('q', '{first}')")).await, "waiting", "{option}");
        let counts = r#"SELECT c ->> 'waiting', c ->> 'retrying' FROM queen.count_jobs('{"queue": "q"}') c"#;
        assert_eq!(db.rows(counts).await, "1|0", "{option}");
        assert_eq!(db.rows(AUDIT).await, "");
    }
}

#[queen_tests::on_both_engines]
async fn the_commit_tells_waiting_consumers() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'a')").await;
    fail(&db, &db.pop(POP).await, "").await;
    let start = db.rows("CALL queen.wait_changes(NULL, 0)").await;
    let position = start.split('"').nth(3).expect("a position");
    db.run(&format!("SELECT queen.run_now('q', '{id}')")).await;
    let changes = db.rows(&format!("CALL queen.wait_changes('{position}', 0)")).await;
    assert!(changes.contains(r#""q""#), "{changes}");
}

#[tokio::test]
async fn a_message_is_not_moved_to_a_time_at_which_a_duplicate_is_dropped() {
    let db = Db::new().await;
    let push = |key: &str, delay: &str| {
        format!("SELECT message_id FROM queen.push('q', '1', transaction_id => '{key}', delay => {delay})")
    };
    // The other message with the key is stored, is scheduled for soon, or is far enough away.
    for (key, delay, is_refused) in [("a", "NULL", true), ("b", "'30 min'", true), ("c", "'3 hours'", false)] {
        db.run(&push(key, delay)).await;
        let id = db.rows(&push(key, "'1 day'")).await;
        let run_now = format!("SELECT queen.run_now('q', '{id}')");
        if is_refused {
            assert_eq!(db.sqlstate(&run_now).await, "22023", "{key}");
            let is_kept = format!("SELECT deliver_at > now() + '23 h' FROM queen.timers WHERE message_id = '{id}'");
            assert_eq!(db.rows(&is_kept).await, "t");
        } else {
            assert_eq!(db.rows(&run_now).await, "due");
        }
    }
}
