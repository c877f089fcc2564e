//! Schedules: timers that repeat. Instead of waiting for a time, the tests move the stored one.

use crate::support::Db;

/// No run of this expression comes by itself.
const RARELY: &str = "0 0 29 2 *";
const FIRST: &str = "2026-03-29T01:00:00Z";
const SECOND: &str = "2026-03-30T00:30:00Z";

impl Db {
    /// Returns a database whose queue `q` drops no duplicates.
    async fn without_deduplication() -> Self {
        let db = Db::new().await;
        db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
        db
    }

    /// Declares the schedule `s` of `q`, and returns the status.
    async fn declare(&self, cron: &str, more_arguments: &str) -> String {
        self.rows(&format!("SELECT status FROM queen.schedule('q', 's', '{cron}', {more_arguments})")).await
    }

    async fn move_next_run_to(&self, time: &str) {
        let sql = format!(
            "UPDATE queen.timer SET next_run_at = '{time}', deliver_at = '{time}', due_at = now() WHERE runs_left IS DISTINCT FROM 0 AND cron IS NOT NULL"
        );
        self.run(&sql).await;
    }

    /// Makes the call of a Rust worker of 0.1.0 for one time.
    async fn push_as_old_worker(&self, time: &str) {
        let key = format!("'cron:s:{time}'");
        let arguments = format!("transaction_id => {key}, timer_key => {key}, deliver_at => '{time}'");
        self.run(&format!(r#"SELECT queen.push('q', '"old"', {arguments})"#)).await;
    }

    /// Stores what is due, and returns the transaction ids in `q`. A new session searches all timers.
    async fn fire(&self) -> String {
        self.session().await.run("CALL queen.run_timers(60000)").await;
        self.rows(r#"SELECT string_agg(transaction_id, ' ' ORDER BY "offset") FROM queen.messages('q')"#).await
    }

    async fn schedule_has(&self, columns: &str) -> String {
        self.rows(&format!("SELECT {columns} FROM queen.schedules")).await
    }
}

#[queen_tests::on_both_engines]
async fn each_time_has_one_run_and_a_dead_letter_does_not_end_the_schedule() {
    let db = Db::without_deduplication().await;
    let message = r#"'{"job_type": "report"}', 'p', '{"h": 1}'"#;
    for expected in ["created", "unchanged", "unchanged"] {
        assert_eq!(db.session().await.declare(RARELY, message).await, expected);
    }
    assert_eq!(
        db.schedule_has("queue, name, cron, time_zone, partition, job_type, last_run_at, runs_left, last_error").await,
        "q|s|0 0 29 2 *|UTC|p|report|~|~|~"
    );
    assert_eq!(db.fire().await, "~");
    db.move_next_run_to(FIRST).await;
    db.fire().await;
    assert_eq!(db.fire().await, format!("cron:s:{FIRST}"));
    assert_eq!(
        db.rows("SELECT partition, payload, headers FROM queen.messages('q')").await,
        r#"p|{"job_type": "report"}|{"h": 1}"#
    );
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('q')").await;
    assert_eq!(db.schedule_has("queen.job_state(queue, last_message_id)").await, "dead");

    db.move_next_run_to(SECOND).await;
    assert_eq!(db.fire().await, format!("cron:s:{FIRST} cron:s:{SECOND}"));
    assert_eq!(db.schedule_has("queen.job_state(queue, last_message_id)").await, "waiting");
    db.verify().await;
}

#[tokio::test]
async fn one_run_stands_for_all_times_of_an_outage() {
    let db = Db::without_deduplication().await;
    db.declare(&format!("{RARELY} Asia/Tokyo"), "'1'").await;
    let upcoming = db.schedule_has("next_run_at").await;
    assert_eq!(db.schedule_has("to_char(next_run_at AT TIME ZONE 'UTC', 'MM-DD HH24:MI')").await, "02-28 15:00");
    db.move_next_run_to("2016-02-28T15:00:00Z").await;
    assert_eq!(db.fire().await, "cron:s:2016-02-28T15:00:00Z");
    assert_eq!(db.schedule_has("next_run_at").await, upcoming);
}

/// The next time follows the last run, if that is ahead of the clock. So the database can be asked about any day.
#[tokio::test]
async fn a_fixed_time_runs_once_on_both_days_on_which_the_clock_changes() {
    let db = Db::without_deduplication().await;
    for (cron, times) in [
        ("30 2 * * *", ["2099-03-28 01:30", "2099-03-29 01:00", "2099-03-30 00:30"]),
        ("30 2 * * *", ["2099-10-24 00:30", "2099-10-25 00:30", "2099-10-26 01:30"]),
        ("30 2,14 * * *", ["2099-03-28 13:30", "2099-03-29 01:00", "2099-03-29 12:30"]),
        ("30 2,14 * * *", ["2099-10-24 12:30", "2099-10-25 00:30", "2099-10-25 13:30"]),
    ] {
        db.declare(&format!("{cron} Europe/Berlin"), "'1'").await;
        db.run(&format!("UPDATE queen.timer SET next_run_at = '{}Z'", times[0])).await;
        for next in &times[1..] {
            db.run("UPDATE queen.timer SET deliver_at = now(), due_at = now()").await;
            db.run("CALL queen.run_timers(60000)").await;
            assert_eq!(db.schedule_has("to_char(next_run_at AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI')").await, *next);
        }
    }
}

#[tokio::test]
async fn only_a_new_expression_moves_the_next_run_and_only_if_that_is_not_due() {
    let db = Db::new().await;
    db.declare(RARELY, "'1'").await;
    db.run("UPDATE queen.timer SET next_run_at = '2099-01-01Z'").await;
    for message in ["'2'", "'2', 'p'", r#"'2', 'p', '{"h": 1}'"#] {
        assert_eq!(db.declare(RARELY, message).await, "changed");
        assert_eq!(db.declare(" 0  0 29 2 * UTC", message).await, "unchanged");
        assert_eq!(db.schedule_has("next_run_at = '2099-01-01Z'").await, "t");
    }
    assert_eq!(db.declare("1 0 29 2 *", "'2'").await, "changed");
    assert_eq!(db.schedule_has("to_char(next_run_at AT TIME ZONE 'UTC', 'MM-DD HH24:MI')").await, "02-29 00:01");
    db.move_next_run_to(FIRST).await;
    db.declare(RARELY, "'3'").await;
    assert_eq!(db.fire().await, format!("cron:s:{FIRST}"));
    assert_eq!(db.rows("SELECT payload FROM queen.messages('q')").await, "3");
}

#[tokio::test]
async fn an_unchanged_declaration_writes_nothing() {
    let db = Db::new().await;
    db.declare(RARELY, "'1', runs => 2").await;
    db.run("BEGIN").await;
    assert_eq!(db.declare(RARELY, "'1', runs => 2").await, "unchanged");
    assert_eq!(db.rows("SELECT pg_current_xact_id_if_assigned()").await, "~");
}

#[tokio::test]
async fn a_schedule_ends_after_its_runs_unless_it_is_declared_again() {
    let db = Db::new().await;
    db.declare(RARELY, "'1', runs => 2").await;
    for (day, left) in [(1, "1"), (2, "1"), (3, "")] {
        db.move_next_run_to(&format!("2026-01-0{day}Z")).await;
        db.fire().await;
        assert_eq!(db.schedule_has("runs_left").await, left);
        if day == 1 {
            assert_eq!(db.declare(RARELY, "'1', runs => 2").await, "unchanged");
        }
    }
    assert_eq!(db.rows("SELECT queen.unschedule('q', 's'), queen.run_schedule('q', 's')").await, "f|~");
    assert_eq!(db.rows("UPDATE queen.timer SET deliver_at = now(), due_at = now() RETURNING payload").await, "null");
    assert_eq!(db.fire().await.split(' ').count(), 3);
    assert_eq!(db.rows("SELECT count(*) FROM queen.timer").await, "0");
}

#[tokio::test]
async fn a_clock_that_steps_back_repeats_no_time() {
    let db = Db::new().await;
    db.run("SET queen.fire_timers = off").await;
    db.declare("* * * * *", "'1'").await;
    let step_back = |by: &str| {
        format!("UPDATE queen.timer SET last_run_at = now() + '{by}', next_run_at = now() + '{by}' + '1 min'")
    };
    db.run(&step_back("1 hour")).await;
    assert_eq!(db.declare("*/2 * * * *", "'1'").await, "changed");
    assert_eq!(db.schedule_has("next_run_at > last_run_at").await, "t");
    assert_eq!(db.rows("SELECT queen.unschedule('q', 's')").await, "t");
    assert_eq!(db.declare("* * * * *", "'1'").await, "created");
    assert_eq!(db.schedule_has("next_run_at > last_run_at").await, "t");
    // A clock that was a year ahead must not silence the schedule for a year.
    db.run(&step_back("1 year")).await;
    assert_eq!(db.declare("* * * * *", "'1'").await, "changed");
    assert_eq!(db.schedule_has("next_run_at <= now() + '1 min'").await, "t");
}

#[tokio::test]
async fn beside_a_worker_of_0_1_0_each_time_has_one_job() {
    let db = Db::without_deduplication().await;
    for runs in ["NULL", "1"] {
        for order in ["together", "old timer first", "old push late"] {
            db.run("SELECT queen.drop_queue('q')").await;
            db.configure("q", r#"{"dedupWindowSeconds": 0}"#).await;
            db.declare(RARELY, &format!("'1', runs => {runs}")).await;
            db.move_next_run_to(FIRST).await;
            match order {
                "old timer first" => {
                    db.run("UPDATE queen.timer SET deliver_at = 'infinity', due_at = '2099-01-01'").await
                }
                "old push late" => _ = db.fire().await,
                _ => {}
            }
            db.push_as_old_worker(FIRST).await;
            if order == "old timer first" {
                assert_eq!(db.fire().await, "~");
                db.move_next_run_to(FIRST).await;
            }
            assert_eq!(db.fire().await, format!("cron:s:{FIRST}"), "{order}, runs {runs}");
            assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "0");
        }
    }
}

#[tokio::test]
async fn a_timer_of_0_1_0_runs_if_no_schedule_covers_its_time() {
    let db = Db::without_deduplication().await;
    db.declare(RARELY, "'1'").await;
    db.push_as_old_worker(FIRST).await;
    assert_eq!(db.fire().await, format!("cron:s:{FIRST}"));
    db.move_next_run_to(SECOND).await;
    db.run("SELECT queen.unschedule('q', 's')").await;
    db.push_as_old_worker(SECOND).await;
    assert_eq!(db.fire().await, format!("cron:s:{FIRST} cron:s:{SECOND}"));
}

#[tokio::test]
async fn a_timer_of_0_1_0_waits_for_an_open_declaration_that_may_cover_it() {
    let db = Db::without_deduplication().await;
    let declaring = db.session().await;
    declaring.run("BEGIN").await;
    declaring.declare(RARELY, "'1'").await;
    declaring.move_next_run_to(FIRST).await;
    db.push_as_old_worker(FIRST).await;
    db.run("SELECT queen.push('q', '1', transaction_id => 'other', delay => '0')").await;
    assert_eq!(db.fire().await, "other");
    declaring.run("COMMIT").await;
    db.run("UPDATE queen.timer SET deliver_at = now(), due_at = now()").await;
    assert_eq!(db.fire().await, format!("other cron:s:{FIRST}"));
}

#[tokio::test]
async fn timers_and_schedules_do_not_touch_each_other() {
    let db = Db::new().await;
    db.declare(RARELY, "'1'").await;
    let before = db.rows("SELECT t FROM queen.timer t").await;
    let calls =
        "SELECT queen.cancel_timer('q', timer_key), queen.timer('q', timer_key) IS NULL, queen.cancel('q', message_id),
                        queen.job_state('q', message_id), (SELECT count(*) FROM queen.timers) FROM queen.timer";
    assert_eq!(db.rows(calls).await, "f|t|unknown|unknown|0");
    let replace = "SELECT queen.push('q', '2', delay => '1 day', timer_key => timer_key) FROM queen.timer";
    assert_eq!(db.sqlstate(replace).await, "QN001");
    assert_eq!(
        db.rows("SELECT status FROM queen.push('q', '2', delay => '1 day', timer_key => 's')").await,
        "scheduled"
    );
    assert_eq!(db.rows("SELECT queen.cancel_timer('q', 's')").await, "t");
    assert_eq!(db.rows("SELECT t FROM queen.timer t").await, before);

    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    let calls = "SELECT count(*), queen.unschedule('q', 's'), queen.run_schedule('q', 's') FROM queen.schedules";
    assert_eq!(db.rows(calls).await, "0|f|~");
    db.run("RESET queen.tenant").await;
    assert_eq!(db.rows("SELECT queen.drop_queue('q'), queen.drop_queue('q')").await, "t|f");
    assert_eq!(db.schedule_has("name").await, "");
}

#[tokio::test]
async fn a_schedule_without_a_next_time_delays_no_other_timer() {
    let db = Db::new().await;
    db.declare(RARELY, "'1'").await;
    db.move_next_run_to(FIRST).await;
    db.run("UPDATE queen.timer SET time_zone = 'Mars/Olympus'").await;
    for (id, stored) in [("a", "a"), ("b", "a b")] {
        db.run(&format!("SELECT queen.push('q', '1', transaction_id => '{id}', delay => '0')")).await;
        assert_eq!(db.fire().await, stored);
    }
    assert_eq!(db.schedule_has("last_error").await, r#"unknown time zone "Mars/Olympus""#);
    db.declare(RARELY, "'1'").await;
    assert_eq!(db.fire().await, format!("a b cron:s:{FIRST}"));
    assert_eq!(db.schedule_has("last_error").await, "~");
}

#[tokio::test]
async fn an_operator_runs_a_schedule_once_more_and_the_log_shows_it() {
    let db = Db::new().await;
    db.declare(RARELY, r#"'7', 'p', '{"h": 1}', runs => 1"#).await;
    let all_but_state = "to_jsonb(schedules) - 'last_state'";
    let before = db.schedule_has(all_but_state).await;
    let id = db.rows("SELECT queen.run_schedule('q', 's')").await;
    assert_eq!(
        db.rows("SELECT message_id, partition, payload, headers FROM queen.messages('q')").await,
        format!(r#"{id}|p|7|{{"h": 1}}"#)
    );
    assert_eq!(db.schedule_has(all_but_state).await, before);
    assert_eq!(db.schedule_has("last_state").await, "waiting");
    db.run("SELECT queen.unschedule('q', 's')").await;
    let log = "SELECT string_agg(concat_ws(' ', action, detail ->> 'name', detail ->> 'messageId'), ', ' ORDER BY seq)
                 FROM queen.dlq_events(queue => 'q')";
    assert_eq!(db.rows(log).await, format!("schedule_run s {id}, schedule_removed s"));
}

#[tokio::test]
async fn a_refused_declaration_names_its_mistake() {
    let db = Db::new().await;
    for (arguments, state, named) in [
        ("'s', '61 * * * *', '1'", "22023", r#"invalid cron expression "61 * * * *""#),
        ("'s', '0 0 30 2 *', '1'", "22023", r#""0 0 30 2 *": no future date"#),
        ("'s', '@daily Europe/Berlim', '1'", "22023", r#"unknown time zone "Europe/Berlim""#),
        ("'s', '@daily', '1', runs => 0", "22023", "runs must be at least 1"),
        ("repeat('n', 487), '@daily', '1'", "QN001", "at most 486 bytes"),
        ("'s', '@daily', '1', ''", "QN001", "partition name is blank"),
    ] {
        let (code, text) = db.error(&format!("SELECT queen.schedule('q', {arguments})")).await;
        assert!(code == state && text.contains(named), "{arguments}: {code} {text}");
    }
}

#[tokio::test]
async fn the_payload_is_encrypted_and_follows_the_newest_key() {
    let db = Db::new().await;
    let keys = async |ids: &[&str]| {
        let keys: Vec<_> = ids.iter().map(|id| format!("{id}:{}", id.repeat(64))).collect();
        db.run(&format!("SET queen.encryption_keys = '{}'", keys.join(","))).await;
    };
    let problems = "SELECT (SELECT count(*) FROM queen.key_problems() WHERE problem LIKE 'schedule \"s\"%'), count(*)
                      FROM queen.verify() WHERE problem LIKE 'schedule%with a key that is not configured'";
    let secret = r#"'{"job_type": "secret"}'"#;
    keys(&["a"]).await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    db.declare(RARELY, secret).await;
    let stored = db.rows("SELECT t FROM queen.timer t").await;
    assert!(!stored.contains("secret"), "{stored}");
    assert_eq!(db.declare(RARELY, secret).await, "unchanged");
    assert_eq!(db.rows("SELECT t FROM queen.timer t").await, stored);

    keys(&["b"]).await;
    assert_eq!(db.rows(problems).await, "1|1");
    keys(&["b", "a"]).await;
    assert_eq!(db.declare(RARELY, secret).await, "unchanged");
    keys(&["c", "b"]).await;
    db.move_next_run_to(FIRST).await;
    db.run("CALL queen.run_timers(60000)").await;
    keys(&["c"]).await;
    assert_eq!(db.rows(problems).await, "0|0");
    db.run("SELECT queen.run_schedule('q', 's')").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q') WHERE payload ->> 'job_type' = 'secret'").await, "2");
}

#[tokio::test]
async fn no_schedule_runs_while_timers_are_off() {
    let db = Db::new().await;
    db.declare(RARELY, "'1'").await;
    db.move_next_run_to(FIRST).await;
    db.run("SET queen.fire_timers = off").await;
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.schedule_has("last_run_at").await, "~");
    assert_eq!(db.fire().await, format!("cron:s:{FIRST}"));
}

#[tokio::test]
async fn an_old_snapshot_does_not_revive_or_run_an_ended_schedule() {
    let db = Db::new().await;
    let declare = "SELECT queen.schedule('q', 's', '0 0 29 2 *', '1')";
    for call in [declare, "SELECT queen.run_schedule('q', 's')"] {
        db.run(declare).await;
        let old = db.session().await;
        old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
        db.run("SELECT queen.unschedule('q', 's')").await;
        assert_eq!(old.sqlstate(call).await, "40001", "{call}");
        old.run("ROLLBACK").await;
    }
}
