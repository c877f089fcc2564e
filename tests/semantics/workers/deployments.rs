//! What the broker does for workers with different code. Instead of waiting, the tests move the stored times.

use crate::support::Db;

impl Db {
    /// Returns the status, and the expression that holds afterwards.
    async fn keep(&self, worker: &str, is_start: bool, cron: &str) -> String {
        let call = format!("queen.keep_schedule('{worker}', {is_start}, 'q', 's', '{cron}', '1')");
        let status = self.rows(&format!("SELECT status FROM {call}")).await;
        format!("{status} {}", self.rows("SELECT cron FROM queen.schedules").await)
    }

    /// Returns the status, and the limit that holds afterwards.
    async fn keep_rate(&self, worker: &str, is_start: bool, limit: i32) -> String {
        let status =
            self.rows(&format!("SELECT status FROM queen.keep_rate('{worker}', {is_start}, 'q', {limit}, 1)")).await;
        format!("{status} {}", self.rows("SELECT options ->> 'rateLimit' FROM queen.queues").await)
    }

    async fn report(&self, worker: &str, details: &str) {
        self.run(&format!("SELECT queen.report_worker('{worker}', NULL, '{{q}}', '{details}')")).await;
    }

    async fn stop(&self, worker: &str) {
        self.report(worker, r#"{"stopped": true}"#).await;
    }

    /// Lets time pass in which only the workers `alive` have reported.
    async fn pass(&self, time: &str, alive: &str) {
        let back = |column: &str| format!("{column} = {column} - interval '{time}'");
        let (since, created, seen, started) = (back("since"), back("created_at"), back("seen_at"), back("started_at"));
        self.run(&format!(
            "UPDATE queen.worker_claim SET {since}, {created};
             UPDATE queen.worker_claim SET {seen} WHERE worker <> ALL ('{{{alive}}}');
             UPDATE queen.worker_report SET {started};
             UPDATE queen.worker_report SET {seen} WHERE name <> ALL ('{{{alive}}}')"
        ))
        .await;
    }

    /// Returns an expression for each day at the time that is so far from now.
    async fn daily(&self, offset: &str) -> String {
        self.rows(&format!("SELECT to_char((now() + '{offset}') AT TIME ZONE 'UTC', 'MI HH24 * * *')")).await
    }
}

const OLD: &str = "0 0 29 2 *";
const NEW: &str = "1 0 29 2 *";

#[tokio::test]
async fn the_newest_schedule_holds_until_its_last_worker_has_stopped() {
    let db = Db::new().await;
    assert_eq!(db.keep("a", true, OLD).await, format!("created {OLD}"));
    assert_eq!(db.keep("b", true, NEW).await, format!("changed {NEW}"));
    assert_eq!(db.keep("c", true, NEW).await, format!("unchanged {NEW}"));
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    // Neither an old worker that starts again after a crash, nor one more of them, is a rollback.
    assert_eq!(db.keep("a", true, OLD).await, format!("superseded {NEW}"));
    assert_eq!(db.keep("d", true, OLD).await, format!("superseded {NEW}"));
    db.stop("b").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.stop("c").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("changed {OLD}"));
    // The same name again, as in a container that is started again.
    assert_eq!(db.keep("b", true, NEW).await, format!("changed {NEW}"));
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.stop("a").await;
    db.stop("d").await;
    assert_eq!(db.keep("e", true, OLD).await, format!("changed {OLD}"));
    assert_eq!(db.keep("b", false, NEW).await, format!("superseded {OLD}"));
}

#[tokio::test]
async fn a_killed_worker_loses_its_schedule_but_an_outage_changes_nothing() {
    let db = Db::new().await;
    for (worker, cron) in [("a", OLD), ("b", NEW)] {
        db.keep(worker, true, cron).await;
        db.report(worker, "{}").await;
    }
    db.pass("10 min", "a,b").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.pass("10 min", "").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.report("a", "{}").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.pass("30 s", "a").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("changed {OLD}"));
}

#[tokio::test]
async fn a_worker_without_reports_stays_alive_by_its_calls() {
    let db = Db::new().await;
    db.keep("a", true, OLD).await;
    db.keep("b", true, NEW).await;
    db.pass("20 s", "").await;
    db.keep("b", false, NEW).await;
    db.pass("20 s", "").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
    db.pass("10 s", "").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("changed {OLD}"));
    db.report("a", "{}").await;
    db.pass("1 hour", "a").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT worker FROM queen.worker_claim").await, "a");
}

#[tokio::test]
async fn a_rollback_makes_up_for_a_time_unless_the_other_version_has_just_run() {
    for (other_run, runs) in [("NULL", "1"), ("now() - interval '23 hours'", "1"), ("now() - interval '2 hours'", "0")]
    {
        let db = Db::new().await;
        let old = db.daily("-1 hour").await;
        db.keep("a", true, &old).await;
        db.keep("b", true, NEW).await;
        db.pass("5 hours", "").await;
        db.run(&format!("UPDATE queen.timer SET last_run_at = {other_run}, (created_at, updated_at) = (now() - interval '1 day', now() - interval '1 day')"))
            .await;
        for _ in 0..2 {
            db.keep("a", false, &old).await;
            db.run("CALL queen.run_timers()").await;
        }
        assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q')").await, runs, "{other_run}");
    }
}

#[tokio::test]
async fn a_worker_takes_its_schedule_back_from_a_plain_declaration() {
    let db = Db::new().await;
    db.keep("b", true, NEW).await;
    db.run(&format!("SELECT queen.schedule('q', 's', '{OLD}', '1', runs => 2)")).await;
    assert_eq!(db.keep("b", false, NEW).await, format!("changed {NEW}"));
}

#[tokio::test]
async fn a_rate_comes_back_with_a_rollback_and_that_of_an_administrator_stays() {
    let db = Db::new().await;
    assert_eq!(db.keep_rate("a", true, 10).await, "created 10");
    assert_eq!(db.keep_rate("b", true, 20).await, "changed 20");
    assert_eq!(db.keep_rate("a", false, 10).await, "superseded 20");
    assert_eq!(db.keep_rate("c", true, 10).await, "superseded 20");
    db.stop("b").await;
    assert_eq!(db.keep_rate("c", false, 10).await, "changed 10");
    db.configure("q", r#"{"rateLimit": 20}"#).await;
    assert_eq!(db.keep_rate("a", false, 10).await, "superseded 20");
    assert_eq!(db.sqlstate("SELECT queen.keep_rate('d', true, 'q', -1, 1)").await, "QN006");
}

#[tokio::test]
async fn a_rollback_over_two_versions_forgets_both_rates() {
    let db = Db::new().await;
    for (worker, limit) in [("a", 10), ("b", 20), ("c", 30)] {
        db.keep_rate(worker, true, limit).await;
    }
    db.stop("b").await;
    db.stop("c").await;
    assert_eq!(db.keep_rate("a", false, 10).await, "changed 10");
    db.configure("q", r#"{"rateLimit": 20}"#).await;
    assert_eq!(db.keep_rate("a", false, 10).await, "superseded 20");
}

#[tokio::test]
async fn a_later_process_with_the_same_name_keeps_no_claim_alive() {
    let db = Db::new().await;
    for (worker, cron) in [("a", OLD), ("b", NEW)] {
        db.keep(worker, true, cron).await;
        db.report(worker, "{}").await;
    }
    let reports_without_calls = async |time: &str| {
        db.pass(time, "a,b").await;
        db.run(&format!("UPDATE queen.worker_claim SET seen_at = seen_at - interval '{time}'")).await;
    };
    for _ in 0..2 {
        reports_without_calls("3 min").await;
        assert_eq!(db.keep("a", false, OLD).await, format!("superseded {NEW}"));
        db.keep("b", false, NEW).await;
    }
    reports_without_calls("5 min").await;
    assert_eq!(db.keep("a", false, OLD).await, format!("changed {OLD}"));
}

#[tokio::test]
async fn a_schedule_that_was_dropped_with_its_queue_makes_up_for_nothing() {
    let db = Db::new().await;
    let new = db.daily("-1 hour").await;
    db.keep("a", true, OLD).await;
    db.keep("b", true, &new).await;
    db.pass("5 hours", "a,b").await;
    db.run("SELECT queen.drop_queue('q')").await;
    db.keep("a", false, OLD).await;
    assert_eq!(db.keep("b", false, &new).await, format!("changed {new}"));
    assert_eq!(db.rows("SELECT next_run_at > now() FROM queen.schedules").await, "t");
}

#[tokio::test]
async fn only_another_able_worker_of_the_group_and_queue_is_a_handler() {
    let db = Db::new().await;
    let ask = "SELECT queen.has_handler('q', NULL, 'export', 'me')";
    let knows = r#""jobTypes": ["mail", "export"], "concurrency": 2"#;
    db.report("me", &format!("{{{knows}}}")).await;
    db.report("other", r#"{"jobTypes": ["mail", 7], "stuck": "any"}"#).await;
    db.run(&format!(
        "SELECT queen.report_worker('x', 'g', '{{q}}', '{{{knows}}}'), queen.report_worker('y', NULL, '{{r}}', '{{{knows}}}')"
    ))
    .await;
    assert_eq!(db.rows(ask).await, "f");
    for (more, answer) in [(r#""stuck": 2"#, "f"), (r#""stopped": true"#, "f"), (r#""stuck": 1"#, "t")] {
        db.report("other", &format!("{{{knows}, {more}}}")).await;
        assert_eq!(db.rows(ask).await, answer, "{more}");
    }
    assert_eq!(db.rows("SELECT stuck FROM queen.workers WHERE name = 'other'").await, "1");
    db.pass("10 min", "").await;
    assert_eq!(db.rows(ask).await, "t", "during an outage, nobody can report");
    db.report("me", "{}").await;
    assert_eq!(db.rows(ask).await, "t");
    db.pass("30 s", "me").await;
    assert_eq!(db.rows(ask).await, "f");
}

#[queen_tests::on_both_engines]
async fn a_group_has_work_until_its_last_message_is_settled() {
    let db = Db::new().await;
    let has_work = async || db.rows("SELECT queen.has_work('q', 'g')").await;
    db.run("SELECT queen.push('q', '1', delay => '1 day'); SELECT queen.pop('q', 'g', subscription_mode => 'all')")
        .await;
    assert_eq!(has_work().await, "f");
    db.run("SELECT queen.push('q', '1', transaction_id => 'a', delay => '0')").await;
    assert_eq!(has_work().await, "t");
    db.run("CALL queen.run_timers()").await;
    let batch = db.pop("'q', 'g', subscription_mode => 'all'").await;
    assert_eq!(has_work().await, "t");
    db.run("SELECT queen.pause_group('q', 'g')").await;
    assert_eq!(has_work().await, "f");
    db.run("SELECT queen.resume_group('q', 'g')").await;
    db.ack(&batch, "a", "completed").await;
    assert_eq!(has_work().await, "f");
}

#[tokio::test]
async fn a_failure_can_name_its_class_and_code_beside_a_long_reason() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1')").await;
    db.run(
        r#"SELECT queen.ack_batch(json_agg(json_build_object(
                  'partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id, 'status', 'failed',
                  'class', 'permanent', 'code', 'no card', 'reason', e'a\nb' || repeat('" ', 9000))))
             FROM queen.pop('q')"#,
    )
    .await;
    let dead = "SELECT failure_class, error_code, left(reason, 4), length(reason) FROM queen.dlq('q')";
    assert_eq!(db.rows(dead).await, "permanent|no_card|a b\"|1500");
}
