//! The option `blockOnDeadLetter`. The queue is `q`, the group `g`, and the key `k`. An event's name is its transaction id and
//! the member `n` of its payload, which a replay keeps.

mod advice;
mod endings;
mod failures;
mod gaps;
mod giving_up;
mod options;
mod previews;
mod rebuilds;
mod replays;
mod retention;
mod rewinds;
mod transactions;

use crate::support::{Batch, Db};
use serde_json::{Value, json};

const REPLAY: &str = "SELECT queen.dlq_move_v1(id) ->> 'result' FROM queen.dlq('q', 'g')";
const REWIND: &str = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')";
const FAIL_BATCH: &str = r#"SELECT queen.fail_once(lease_id, array_agg(message_id), '{"error": "early"}')
    FROM queen.pop('q', 'g', 9) GROUP BY lease_id"#;
const RELEASE_NEXT: &str = "SELECT queen.release(lease_id) FROM queen.pop('q', 'g')";
const HAS_DUE_EVENTS: &str = "CALL queen.wait('q', 'g', 0)";
const OPEN_DEAD_LETTERS: &str = "SELECT string_agg(payload ->> 'n', ' ' ORDER BY \"offset\") FROM queen.dlq('q', 'g')";

fn set_blocking(value: &str) -> String {
    format!(r#"SELECT queen.configure_group('q', 'g', '{{"blockOnDeadLetter": {value}}}')"#)
}

fn discard(cause: &str) -> String {
    format!("SELECT queen.dlq_discard(ARRAY[id], '{cause}', 'why') FROM queen.dlq('q', 'g')")
}

fn repair(name: &str) -> String {
    format!(r#"SELECT queen.dlq_repair(id, '{{"type": "t", "n": "{name}"}}', 'typo') FROM queen.dlq('q', 'g')"#)
}

/// Creates the queue anew, with the events a, b and c.
async fn start(db: &Db, queue_options: &str) {
    db.run("SELECT queen.drop_queue('q')").await;
    db.configure("q", r#"{"replayTo": "group", "retryBackoff": "none", "retryLimit": 0}"#).await;
    db.configure("q", queue_options).await;
    db.run(&set_blocking("true")).await;
    publish(db, "k", "a b c").await;
}

/// Like [`start`], and a blocks the key.
async fn start_blocked(db: &Db, queue_options: &str) {
    start(db, queue_options).await;
    assert_eq!(fail_next(db, "g").await, "a");
    assert_eq!(drain(db, "g").await, "");
}

async fn publish(db: &Db, key: &str, names: &str) {
    for name in names.split(' ') {
        db.run(&format!(r#"SELECT queen.push('q', '{{"type": "t", "n": "{name}"}}', '{key}', '{name}')"#)).await;
    }
}

async fn lease(db: &Db) -> Batch {
    db.pop("'q', 'g', 9, lease_seconds => 10").await
}

/// Makes a dead letter of the group's next event, and returns its name.
async fn fail_next(db: &Db, group: &str) -> String {
    db.rows(&format!(
        "SELECT payload ->> 'n' FROM queen.pop('q', '{group}') p, queen.nack(p.lease_id, p.transaction_id, 'boom', 'dlq') a
          WHERE a.dlq"
    ))
    .await
}

/// Completes all that the group can get, and returns the names in order.
async fn drain(db: &Db, group: &str) -> String {
    drain_with(db, &format!("pop('q', '{group}', 9, subscription_mode => 'all')")).await
}

async fn drain_with(db: &Db, pop: &str) -> String {
    let step = format!(
        "SELECT payload_text::json ->> 'n', CASE WHEN lease_id IS NOT NULL THEN queen.ack_lease(lease_id) END FROM queen.{pop}"
    );
    let mut names = Vec::new();
    while names.len() < 50 {
        let rows = db.rows(&step).await;
        if rows.is_empty() {
            break;
        }
        names.extend(rows.lines().filter_map(|row| Some(row.split_once('|')?.0.to_owned())));
    }
    names.join(" ")
}

/// Returns the settings of a subscriber for the type t.
fn subscriber(mut settings: Value) -> String {
    settings["handlers"] = json!([{"types": ["t"]}]);
    settings.to_string()
}

/// Returns the notes.
async fn declare(db: &Db, group: &str, settings: Value) -> String {
    db.rows(&format!("SELECT queen.declare_events('q', '{group}', '{}') -> 'notes'", subscriber(settings))).await
}

async fn assert_nothing_is_held_up(db: &Db) {
    let held = "SELECT (SELECT count(*) FROM queen.cursor WHERE blocked_by IS NOT NULL OR replay_at IS NOT NULL),
                       (SELECT count(*) FROM queen.ready WHERE due_at > '9000-01-01')";
    assert_eq!(db.rows(held).await, "0|0");
    db.verify().await;
}
