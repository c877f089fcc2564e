//! How a job has ended, with its result and its progress.

use crate::support::{Batch, Db};
use queen_tests::session::quote;

pub const KEY: &str =
    "SET queen.encryption_keys = 'one:0101010101010101010101010101010101010101010101010101010101010101'";
pub const POP: &str = "'q', 'g', batch => 1, subscription_mode => 'all'";

impl Db {
    /// Pushes to `q`, and returns the quoted message id.
    pub async fn enqueue(&self, key: &str, more: &str) -> String {
        let push = format!("queen.push('q', '{{\"to\": \"ada\"}}', transaction_id => '{key}'{more})");
        quote(&self.rows(&format!("SELECT message_id FROM {push}")).await)
    }

    async fn result_of(&self, id: &str, columns: &str) -> String {
        self.rows(&format!("SELECT {columns} FROM queen.job_result('q', {id})")).await
    }

    /// Returns the outcomes of all messages of `q` for the group `g`.
    async fn outcomes(&self) -> String {
        self.rows(
            r#"SELECT string_agg(coalesce(r.outcome, r.state), ' ' ORDER BY m."offset")
                 FROM queen.messages('q') m, queen.job_result('q', m.message_id, 'g') r"#,
        )
        .await
    }

    pub async fn settle_next(&self, status: &str) {
        let batch = self.pop(POP).await;
        let nack =
            format!("SELECT success FROM queen.nack('{}', '{}', 'no mailbox', '{status}')", batch.lease, batch.ids);
        assert_eq!(self.rows(&nack).await, "t");
    }

    /// `result` is SQL.
    async fn complete_with(&self, batch: &Batch, result: &str) -> String {
        self.rows(&format!("SELECT success FROM queen.ack_with_result('{}', '{}', {result})", batch.lease, batch.ids))
            .await
    }

    async fn report_progress(&self, batch: &Batch, json: &str) -> String {
        self.rows(&format!("SELECT queen.set_progress('{}', '{}', '{json}')", batch.lease, batch.ids)).await
    }

    /// Lets retention delete all messages of `q`.
    pub async fn delete_all_messages(&self) {
        self.configure("q", r#"{"maxWaitTimeSeconds": 3600}"#).await;
        self.age("q", 7200).await;
        self.run("SELECT queen.maintain()").await;
        assert_eq!(self.rows("SELECT count(*) FROM queen.messages('q')").await, "0");
    }
}

#[queen_tests::on_both_engines]
async fn each_way_to_settle_a_message_has_its_outcome_even_without_dead_letters() {
    let db = Db::new().await;
    db.configure("q", r#"{"retryLimit": 0, "deadlines": true, "deadLetterQueue": false, "dlqAfterMaxRetries": false}"#)
        .await;
    db.push("q", "completed filed dropped").await;
    db.enqueue("late", r#", headers => '{"x-deadline": "2020-01-01T00:00:00Z"}'"#).await;
    let leased = db.enqueue("leased", "").await;
    db.enqueue("unread", "").await;
    for status in ["completed", "dlq", "failed"] {
        db.settle_next(status).await;
    }
    assert_eq!(db.pop(POP).await.ids, "leased");
    assert_eq!(db.outcomes().await, "completed dead dead expired running waiting");
    db.run("SET queen.actor = 'ada'; SELECT queen.dlq_purge('q'), queen.seek('q', 'g', to_end => true)").await;
    assert_eq!(db.outcomes().await, "completed dead dead expired skipped skipped");
    assert_eq!(db.result_of(&leased, "state, ended_by, ended_at <= now()").await, "ended|ada|t");
    let shown =
        "SELECT g.state, g.outcome, g.ended_by FROM queen.partitions p, queen.message_groups(p.partition_id, 5) g";
    assert_eq!(db.rows(shown).await, "processed|skipped|ada");
}

#[queen_tests::on_both_engines]
async fn a_seek_back_forgets_only_the_outcomes_and_results_behind_it() {
    let db = Db::new().await;
    for key in ["a", "b", "c"] {
        db.enqueue(key, "").await;
    }
    db.pop(POP).await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    let last = db.enqueue("d", "").await;
    db.complete_with(&db.pop(POP).await, "'1'").await;
    db.run(
        "SELECT queen.seek('q', 'g', to_timestamp => created_at) FROM queen.messages('q') WHERE transaction_id = 'c'",
    )
    .await;
    assert_eq!(db.outcomes().await, "skipped skipped waiting waiting");
    db.settle_next("completed").await;
    db.settle_next("completed").await;
    assert_eq!(db.outcomes().await, "skipped skipped completed completed");
    assert_eq!(db.result_of(&last, "result").await, "~");
}

#[queen_tests::on_parallel_engine]
async fn a_cancelled_job_names_who_has_cancelled_it() {
    let db = Db::new().await;
    let (running, waiting) = (db.enqueue("a", "").await, db.enqueue("b", "").await);
    let scheduled = db.enqueue("c", ", delay => '1 day'").await;
    let batch = db.pop(POP).await;
    assert_eq!(db.result_of(&scheduled, "state, outcome").await, "scheduled|~");
    for (id, group) in [(&running, "'g'"), (&waiting, "'g'"), (&scheduled, "NULL")] {
        db.run(&format!("SET queen.actor = 'ada'; SELECT queen.cancel('q', {id}, {group})")).await;
        assert_eq!(
            db.result_of(id, "outcome, ended_by, now() - ended_at BETWEEN '0' AND '1 h'").await,
            "cancelled|ada|t"
        );
    }
    assert_eq!(db.complete_with(&batch, "'1'").await, "f");
    assert_eq!(db.result_of(&running, "outcome, result").await, "cancelled|~");
}

#[queen_tests::on_both_engines]
async fn a_message_that_the_group_may_not_have_got_is_not_called_completed() {
    let db = Db::new().await;
    db.enqueue("before", "").await;
    db.pop("'q', 'g', subscription_mode => 'new'").await;
    db.enqueue("after", "").await;
    db.settle_next("completed").await;
    assert_eq!(db.outcomes().await, "settled completed");
    db.run("SELECT queen.set_subscription('g', '2020-01-01')").await;
    assert_eq!(db.outcomes().await, "settled completed");

    db.run("SELECT queen.drop_consumer_group('g')").await;
    db.complete_with(&db.pop(&format!("{POP}, conflation => true")).await, "'1'").await;
    assert_eq!(db.outcomes().await, "settled completed");
}

#[queen_tests::on_parallel_engine]
async fn what_an_older_release_has_settled_is_judged_by_dead_letters_and_the_audit_log() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let cancelled = db.enqueue("c", "").await;
    db.settle_next("completed").await;
    db.settle_next("dlq").await;
    db.run(&format!("SELECT queen.cancel('q', {cancelled}, 'g')")).await;
    db.run("DELETE FROM queen.outcome; UPDATE queen.version_history SET at = now()").await;
    db.enqueue("d", "").await;
    db.settle_next("completed").await;
    assert_eq!(db.outcomes().await, "settled dead cancelled completed");
}

#[queen_tests::on_both_engines]
async fn a_result_commits_with_its_acknowledgment_and_ends_with_its_message() {
    let db = Db::new().await;
    db.retry_at_once("q").await;
    let id = db.enqueue("a", "").await;
    let first = db.pop(POP).await;
    for json in ["10", "20"] {
        assert_eq!(db.report_progress(&first, json).await, "t");
    }
    db.run(&format!("SELECT queen.nack('{}', 'a', 'timeout')", first.lease)).await;
    assert_eq!(db.report_progress(&first, "30").await, "f");
    let columns = "state, outcome, result_text, progress, error, attempts";
    assert_eq!(db.result_of(&id, columns).await, "waiting|~|~|20|timeout|1");

    let second = db.pop(POP).await;
    db.run("BEGIN").await;
    db.complete_with(&second, "'1'").await;
    db.run("ROLLBACK").await;
    assert_eq!(db.result_of(&id, columns).await, "running|~|~|20|timeout|2");
    assert_eq!(db.complete_with(&first, "'2'").await, "f");
    assert_eq!(db.complete_with(&second, "'[3,  4]'").await, "t");
    assert_eq!(db.result_of(&id, columns).await, "ended|completed|[3,  4]|20|~|2");
    assert_eq!(db.result_of(&id, "result, enqueued_at < ended_at AND started_at < ended_at").await, "[3, 4]|t");

    db.enqueue("b", "").await;
    db.settle_next("dlq").await;
    let rows = "SELECT (SELECT count(*) FROM queen.job_value), (SELECT count(*) FROM queen.outcome)";
    assert_eq!(db.rows(rows).await, "2|1");
    db.run("CREATE TABLE late AS TABLE queen.job_value").await;
    db.delete_all_messages().await;
    assert_eq!([db.result_of(&id, "state").await, db.rows(rows).await], ["unknown", "0|0"]);
    // An acknowledgment may commit after retention has run.
    db.run("INSERT INTO queen.job_value TABLE late; SELECT queen.maintain()").await;
    assert_eq!(db.rows(rows).await, "0|0");
}

#[queen_tests::on_both_engines]
async fn a_bad_result_completes_the_job_and_the_reader_gets_the_error() {
    let db = Db::new().await;
    for (key, result, expected) in [
        ("large", "to_json(repeat('x', 65535))::text", "~|the result has 65537 bytes, the limit is 65536"),
        ("text", "'done'", "~|the result is not JSON; a text needs double quotes"),
        ("null", "NULL", "null|~"),
        ("nul", r#"E'"\\u0000"'"#, r#""\u0000"|~"#),
    ] {
        let id = db.enqueue(key, "").await;
        assert_eq!(db.complete_with(&db.pop(POP).await, result).await, "t");
        assert_eq!(db.result_of(&id, "outcome, result_text, result_error").await, format!("completed|{expected}"));
    }
    assert_eq!(
        db.sqlstate("SELECT queen.set_progress(gen_random_uuid(), 'a', to_jsonb(repeat('x', 65535)))").await,
        "QN003"
    );
}

#[queen_tests::on_both_engines]
async fn a_batch_stores_the_results_of_the_messages_that_it_completes() {
    let db = Db::new().await;
    db.push("q", "a b c d e").await;
    let batch = db.pop("'q', 'g', batch => 5, subscription_mode => 'all'").await;
    let items = [
        ("a", r#""jobResult": 1"#),
        ("b", r#""jobResultError": "a set is no JSON""#),
        ("c", r#""result": 3"#),
        ("d", r#""jobResult": 4, "status": "retry""#),
        ("e", r#""jobResult": 5"#),
    ];
    let Batch { partition_id, lease, .. } = &batch;
    let items = items.map(|(key, more)| {
        format!(r#"{{"transactionId": "{key}", "partitionId": "{partition_id}", "leaseId": "{lease}", {more}}}"#)
    });
    db.run(&format!("SELECT queen.ack_batch('[{}]')", items.join(","))).await;
    let stored =
        db.rows("SELECT string_agg(coalesce(value, problem), ', ' ORDER BY at_offset) FROM queen.job_value").await;
    assert_eq!(stored, queen_tests::by_engine("1, a set is no JSON", "1, a set is no JSON, 5"));
}

#[queen_tests::on_both_engines]
async fn results_are_encrypted_and_redacted_like_payloads() {
    let db = Db::new().await;
    db.run(KEY).await;
    db.configure("q", r#"{"encryptionEnabled": true, "deadLetterPayload": "redact", "redactionAllow": ["$.n"]}"#).await;
    let (hidden, shown) =
        (db.enqueue("a", "").await, db.enqueue("b", r#", headers => '{"x-show-payload": true}'"#).await);
    let (batch, json) = (db.pop(POP).await, r#"{"n": 1, "to": "ada lovelace"}"#);
    db.report_progress(&batch, json).await;
    db.complete_with(&batch, &quote(json)).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.job_value WHERE value !~ 'ada lovelace'").await, "2");
    assert_eq!(db.result_of(&hidden, "result, progress, payload_text").await, format!("{json}|{json}|~"));
    assert_eq!(db.result_of(&shown, "payload_text::jsonb ->> 'to'").await, "ada");
    let redacted = db.result_of(&format!("{hidden}, redacted => true"), "result, progress = result").await;
    assert_eq!(redacted, r#"{"n": 1, "to": "[REDACTED]"}|t"#);

    let batch = db.pop(POP).await;
    db.run("SET queen.encryption_keys = ''").await;
    assert_eq!(db.complete_with(&batch, &quote(json)).await, "t");
    for id in [&hidden, &shown] {
        assert_eq!(db.result_of(id, "outcome, result, result_error ~ 'key'").await, "completed|~|t");
    }
}

#[queen_tests::on_both_engines]
async fn a_dead_job_has_its_error_and_after_a_replay_the_new_result() {
    let db = Db::new().await;
    let id = quote(&db.rows("SELECT message_id FROM queen.push('q', '1')").await);
    db.settle_next("dlq").await;
    assert_eq!(db.result_of(&id, "outcome, error, attempts").await, "dead|no mailbox|1");
    db.delete_all_messages().await;
    assert_eq!(db.result_of(&id, "outcome, error, attempts").await, "dead|no mailbox|1");
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q')").await;
    db.complete_with(&db.pop(POP).await, "'7'").await;
    assert_eq!(db.result_of(&id, "outcome, result").await, "completed|7");
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000009'").await;
    assert_eq!(db.result_of(&id, "state").await, "unknown");
}

impl Db {
    async fn run_nightly_job(&self) {
        self.run(
            "UPDATE queen.timer SET due_at = now(), deliver_at = now(),
                    next_run_at = timestamptz '2020-01-01Z' + nextval('night') * interval '1 day' WHERE cron IS NOT NULL",
        )
        .await;
        self.session().await.run("CALL queen.run_timers(60000)").await;
    }

    async fn with_nightly_job(headers: &str) -> Self {
        let db = Db::new().await;
        db.run("CREATE SEQUENCE night; SET queen.actor = 'ada'").await;
        db.run(&format!("SELECT queen.schedule('q', 's', '0 0 29 2 *', '1', headers => '{headers}')")).await;
        db
    }
}

#[queen_tests::on_both_engines]
async fn a_schedule_shows_how_its_runs_have_ended_also_after_retention_and_its_end() {
    let db = Db::with_nightly_job("{}").await;
    let last = "SELECT last_state, last_outcome, last_completed_run_at = (SELECT min(run_at) FROM queen.schedule_runs)
                  FROM queen.schedules";
    assert_eq!(db.rows(last).await, "~|~|~");
    db.run_nightly_job().await;
    assert_eq!(db.rows(last).await, "waiting|~|~");
    db.settle_next("completed").await;
    for _ in 0..12 {
        db.run_nightly_job().await;
        db.settle_next("dlq").await;
    }
    db.delete_all_messages().await;
    assert_eq!(db.rows(last).await, "ended|dead|t");
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q', max_rows => 1)").await;
    db.settle_next("completed").await;
    assert_eq!(db.rows(last).await, "ended|completed|f");

    let runs = "SELECT count(*), bool_and(schedule_has_ended), (SELECT count(*) FROM queen.watched_job) FROM queen.schedule_runs";
    db.run("UPDATE queen.schedule_run SET run_at = run_at - interval '31 days'; SELECT queen.maintain()").await;
    db.run("SELECT queen.unschedule('q', 's')").await;
    assert_eq!(db.rows(runs).await, "11|t|11");
    db.run_nightly_job().await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(runs).await, "0|~|0");
}

#[queen_tests::on_both_engines]
async fn a_schedule_can_skip_its_times_while_the_last_run_is_unfinished() {
    let db = Db::with_nightly_job(r#"{"x-skip-if-unfinished": true}"#).await;
    let counts =
        "SELECT (SELECT count(*) FROM queen.messages('q')), skipped_runs, next_run_at > now() FROM queen.schedules";
    db.run_nightly_job().await;
    db.run_nightly_job().await;
    let batch = db.pop(POP).await;
    db.run_nightly_job().await;
    assert_eq!(db.rows(counts).await, "1|2|t");
    db.ack(&batch, &batch.ids, "dlq").await;
    db.run_nightly_job().await;
    assert_eq!(db.rows(counts).await, "2|2|t");
}

#[tokio::test]
async fn runs_have_the_declarer_as_producer_and_a_change_is_audited() {
    let db = Db::with_nightly_job("{}").await;
    db.run("SET queen.actor = 'bob'; SELECT queen.schedule('q', 's', '0 0 29 2 *', '1', headers => '{}')").await;
    db.run_nightly_job().await;
    db.run("SELECT queen.schedule('q', 's', '1 0 29 2 *', '1', runs => 1)").await;
    db.run_nightly_job().await;
    assert_eq!(db.rows(r#"SELECT producer FROM queen.messages('q') ORDER BY "offset""#).await, "ada\nbob");
    let events = "SELECT action, actor, detail ->> 'to' FROM queen.dlq_event ORDER BY seq";
    assert_eq!(db.rows(events).await, "schedule_changed|bob|1 0 29 2 * UTC\nschedule_ended|queen|~");
}

#[tokio::test]
async fn a_producer_sees_the_cause_of_an_error_only_with_its_traceback() {
    let db = Db::new().await;
    let shown = r#", headers => '{"x-show-payload": true}'"#;
    let whole = "no rate\ncaused by: refused";
    for (key, headers, traceback, wanted) in
        [("a", "", "'in main'", "no rate"), ("b", shown, "'in main'", whole), ("c", "", "NULL", whole)]
    {
        let id = db.enqueue(key, headers).await;
        let nack = format!("queen.nack(lease_id, transaction_id, {}, 'dlq', traceback => {traceback})", quote(whole));
        db.run(&format!("SELECT {nack} FROM queen.pop({POP})")).await;
        assert_eq!(db.result_of(&id, "error").await, wanted);
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('q') WHERE error LIKE '%refused'").await, "3");
}

#[tokio::test]
async fn a_replay_to_another_queue_answers_with_its_group_and_the_redaction_of_both() {
    let db = Db::new().await;
    db.run(KEY).await;
    db.configure("q", r#"{"encryptionEnabled": true, "deadLetterPayload": "encrypt"}"#).await;
    let id = db.enqueue("a", r#", headers => '{"x-show-payload": true}'"#).await;
    db.settle_next("dlq").await;
    db.run("SELECT queen.dlq_move_v1(id, 'other') FROM queen.dlq('q')").await;
    db.complete_with(&db.pop("'other'").await, r#"'{"to": "ada"}'"#).await;
    let columns = "outcome, result_text ~ 'ada', payload_text ~ 'ada'";
    assert_eq!(db.result_of(&format!("{id}, 'g'"), columns).await, "completed|t|t");
    assert_eq!(db.result_of(&format!("{id}, 'g', true"), columns).await, "completed|f|f");
}

#[tokio::test]
async fn a_run_is_dead_until_each_group_has_made_up_for_it() {
    let db = Db::with_nightly_job("{}").await;
    let last = "SELECT last_outcome FROM queen.schedules";
    db.run_nightly_job().await;
    db.settle_next("dlq").await;
    let second = "queen.pop('q', 'h', subscription_mode => 'all')";
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM {second}")).await;
    db.run("SELECT queen.dlq_move_v1(id, 'other') FROM queen.dlq('q', 'h')").await;
    db.run("SELECT queen.pop('other', auto_ack => true)").await;
    assert_eq!(db.rows(last).await, "dead");
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_eq!(db.rows(last).await, "~");
    db.settle_next("completed").await;
    assert_eq!(db.rows(last).await, "completed");
}
