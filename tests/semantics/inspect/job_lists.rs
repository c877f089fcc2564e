//! `queen.list_jobs`, `job`, `job_counts` and `find_jobs`.

use crate::support::{Batch, Db, jobs};
use serde_json::{Value, json};

pub const POP: &str = "'q', 'g', subscription_mode => 'all', batch => 1";
const PAYLOAD: &str = r#"'{"job_type": "mail", "payload": {"card": "hidden-card"}}'"#;

/// Fails a popped message, which then rests for an hour. `more` are further arguments of `nack`.
pub async fn fail(db: &Db, popped: &Batch, more: &str) {
    let nack = format!("SELECT success FROM queen.nack('{}', '{}', delay => '1 hour'{more})", popped.lease, popped.ids);
    assert_eq!(db.rows(&nack).await, "t");
}

/// Returns some fields of all jobs that match a filter, read in pages of two.
async fn in_pages(db: &Db, filter: Value, fields: &[&str]) -> String {
    let (mut found, mut after) = (Vec::new(), "NULL".to_owned());
    loop {
        let page = db.rows(&format!("SELECT queen.list_jobs('{filter}', {after}, 2)")).await;
        let page: Value = serde_json::from_str(&page).unwrap();
        let jobs = page["jobs"].as_array().unwrap();
        assert!(jobs.len() <= 2 && found.len() < 20, "{page}");
        found.extend(jobs.iter().map(|job| String::from_iter(fields.iter().map(|field| job[field].as_str().unwrap()))));
        match page["next"].as_str() {
            Some(next) => after = format!("'{next}'"),
            None => return found.join(" "),
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_job_shows_its_worker_its_attempt_and_its_last_error() {
    let db = Db::new().await;
    let id = db.rows(&format!("SELECT message_id FROM queen.push('q', {PAYLOAD}, transaction_id => 'a')")).await;
    let shown = async |state: &str| {
        let columns =
            r#""group", "jobType", attempt, error, traceback, worker, "dueAt" > now(), "runningSince" <= now()"#;
        db.rows(&format!("SELECT {columns} FROM {}", jobs(state))).await
    };
    let counts = async || db.rows("SELECT * FROM queen.job_counts('q', 'g')").await;
    assert_eq!(counts().await, "0|0|0");
    let popped = db.pop(POP).await;
    db.run(&format!(r#"SELECT queen.report_worker('w', 'g', '{{q}}', '{{"leases": ["{}"]}}')"#, popped.lease)).await;
    assert_eq!((shown("running").await, counts().await), ("g|mail|1|~|~|w|~|t".into(), "0|1|0".into()));

    fail(&db, &popped, ", error => 'at postgres://u:hunter2@db/x', traceback => 'line 1', job => 'Mail'").await;
    let retrying = shown("retrying").await;
    assert!(retrying.starts_with("g|Mail|1|at postgres://") && retrying.ends_with("|line 1|~|t|~"), "{retrying}");
    assert!(!retrying.contains("hunter2"), "{retrying}");
    assert_eq!((shown("running").await, counts().await), (String::new(), "0|0|1".into()));
    let found = |text: &str| format!("SELECT queen.find_jobs('{text}') #>> '{{retrying,0,messageId}}'");
    assert_eq!((db.rows(&found("POSTGRES")).await, db.rows(&found("other")).await), (id.clone(), "~".into()));

    let retry = async |more: &str| {
        db.run(&format!("SELECT queen.run_now('q', '{id}')")).await;
        fail(&db, &db.pop(POP).await, more).await;
    };
    retry(", error => 'second'").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(shown("retrying").await, "g|mail|2|second|~|~|t|~");
    let one = format!("SELECT j ->> 'jobType', j #>> '{{jobs,0,error}}' FROM queen.job('q', '{id}') j");
    assert_eq!(db.rows(&one).await, "mail|second");
    assert_eq!(db.rows("SELECT count(*) FROM queen.failed_attempt").await, "1");
    // A failure without a text must not show the error of the one before it.
    retry("").await;
    assert_eq!(shown("retrying").await, "g|mail|3|~|~|~|t|~");
    retry(", error => 'last'").await;

    db.run(&format!("SELECT queen.run_now('q', '{id}')")).await;
    db.run(&format!("SELECT queen.ack_lease(lease_id) FROM queen.pop({POP})")).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!((counts().await, db.rows(&one).await), ("0|0|0".into(), "mail|~".into()));
    assert_eq!(db.rows("SELECT count(*) FROM queen.failed_attempt").await, "0");
}

#[queen_tests::on_both_engines]
async fn pages_have_each_job_once() {
    let db = Db::new().await;
    db.push("q", "a b c d e").await;
    db.pop("'q', 'g', subscription_mode => 'all', batch => 5").await;
    db.pop("'q', 'h', subscription_mode => 'all', batch => 2").await;
    assert_eq!(in_pages(&db, json!({"state": "running"}), &["group", "transactionId"]).await, "ga gb gc gd ge ha hb");
    assert_eq!(
        in_pages(&db, json!({"state": "running", "queue": "q", "consumerGroup": "h"}), &["transactionId"]).await,
        "a b"
    );
    assert_eq!(in_pages(&db, json!({"state": "running", "queue": "other"}), &["transactionId"]).await, "");

    db.run(
        "SELECT queen.push(CASE n WHEN 3 THEN 'r' ELSE 'q' END, '1', timer_key => n::text,
                           deliver_at => now() + (1 + (n = 1)::int) * interval '1 day') FROM generate_series(1, 6) n;
         UPDATE queen.timer SET updated_at = now() + interval '1 hour', message_id = lpad(timer_key, 32, '0')::uuid
          WHERE timer_key > '3'",
    )
    .await;
    assert_eq!(in_pages(&db, json!({"state": "scheduled"}), &["timerKey"]).await, "2 3 4 5 6 1");
    assert_eq!(in_pages(&db, json!({"state": "scheduled", "queue": "q"}), &["timerKey"]).await, "2 4 5 6 1");
    assert_eq!(db.rows("SELECT * FROM queen.job_counts('q')").await, "5|7|0");

    db.run("SET queen.tenant = '0190aaaa-0000-7000-8000-000000000001'").await;
    assert_eq!(db.rows("SELECT * FROM queen.job_counts()").await, "0|0|0");
    assert_eq!(db.rows("SELECT queen.job('q', lpad('4', 32, '0')::uuid)").await, "~");
    assert_eq!(db.rows("SELECT queen.find_jobs(lpad('4', 32, '0')::uuid::text) -> 'scheduled'").await, "[]");
}

#[tokio::test]
async fn a_scheduled_job_is_found_by_id_and_key_and_obeys_redaction() {
    let db = Db::new().await;
    db.run("SET queen.encryption_keys = 'one:0101010101010101010101010101010101010101010101010101010101010101'").await;
    db.configure("q", r#"{"encryptionEnabled": true, "deadLetterPayload": "redact"}"#).await;
    let id = db
        .rows(&format!("SELECT message_id FROM queen.push('q', {PAYLOAD}, delay => '1 day', timer_key => 'K')"))
        .await;
    for text in [" K", &id.to_uppercase(), &format!("\"{}\"", id.replace('-', ""))] {
        assert_eq!(db.rows(&format!("SELECT queen.find_jobs('{text}') #>> '{{scheduled,0,messageId}}'")).await, id);
    }
    for (redacted, expected) in [(false, "mail|mail|t|scheduled"), (true, "~|~|f|scheduled")] {
        let shown = format!(
            "SELECT l #>> '{{jobs,0,jobType}}', j ->> 'jobType', j::text LIKE '%hidden-card%', j #>> '{{jobs,0,state}}'
               FROM queen.list_jobs('{{}}', redacted => {redacted}) l, queen.job('q', '{id}', {redacted}) j"
        );
        assert_eq!(db.rows(&shown).await, expected);
    }
}

#[tokio::test]
async fn a_schedule_is_found_by_name_but_is_no_scheduled_job() {
    let db = Db::new().await;
    db.run("SELECT queen.schedule('q', 'Nightly report', '0 0 29 2 *', '1')").await;
    assert_eq!(db.rows("SELECT queen.find_jobs('night') #>> '{schedules,0,name}'").await, "Nightly report");
    let as_job = "SELECT json_array_length(queen.list_jobs('{}') -> 'jobs'), (queen.job_counts()).scheduled,
                         queen.job('q', message_id), queen.run_now('q', message_id) FROM queen.timer";
    assert_eq!(db.rows(as_job).await, "0|0|~|unknown");
}

#[tokio::test]
async fn the_search_finds_dead_letters_by_job_and_error() {
    let db = Db::new().await;
    db.push("q", "a").await;
    fail(&db, &db.pop(POP).await, ", status => 'dlq', error => 'KeyError: total', job => 'invoice'").await;
    for (text, expected) in [("keyerror", "1"), ("Invoice", "1"), ("%", "~"), (" ", "~")] {
        assert_eq!(db.rows(&format!("SELECT queen.find_jobs('{text}') #>> '{{failures,0,count}}'")).await, expected);
    }
}

#[queen_tests::on_both_engines]
async fn dropping_a_queue_deletes_the_errors_of_its_retries() {
    let db = Db::new().await;
    db.push("q", "a").await;
    fail(&db, &db.pop(POP).await, ", error => 'boom'").await;
    assert_eq!(db.rows("SELECT queen.drop_queue('q'); SELECT count(*) FROM queen.failed_attempt").await, "t\n0");
}

#[tokio::test]
async fn a_page_is_full_although_finding_it_has_taken_all_the_time() {
    let db = Db::with_real_clock().await;
    db.push("q", "a b c").await;
    for _ in 0..3 {
        fail(&db, &db.pop(POP).await, "").await;
    }
    // The lock delays the search as a backlog in many keys does.
    let locker = db.session().await;
    locker.run("BEGIN; LOCK queen.delivery").await;
    let release = "DO $$ BEGIN
        WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))) LOOP
            PERFORM pg_sleep(0.05);
        END LOOP; END $$; SELECT pg_sleep(2); COMMIT";
    let list = r#"SELECT json_array_length(queen.list_jobs('{"state": "retrying"}') -> 'jobs')"#;
    assert_eq!(tokio::join!(db.rows(list), locker.run(release)).0, "3");
}
