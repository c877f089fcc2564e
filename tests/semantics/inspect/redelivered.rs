//! `status` reports a message that keeps coming back without an answer.

use crate::support::Db;

const REPORT: &str = "SELECT a ->> 'queue', a ->> 'group', a ->> 'count', a ->> 'offset', a ->> 'deliveries',
                             a ->> 'text' LIKE '%maxDeliveries%'
                        FROM json_array_elements(queen.status() -> 'attention') a WHERE a ->> 'kind' = 'redelivered'";

/// Returns a queue whose next message is `a`, with offset 1.
async fn queue(parallel: &str, pop: &str) -> Db {
    let db = Db::new().await;
    db.configure("q", &format!(r#"{{"parallel": "{parallel}", "retryLimit": 99, "retryBackoff": "none"}}"#)).await;
    db.push("q", "before a").await;
    db.pop(&format!("{pop}, auto_ack => true")).await;
    db
}

#[tokio::test]
async fn a_message_is_reported_after_five_deliveries_without_an_answer_until_it_is_settled() {
    for parallel in ["all", "none"] {
        for partition in ["NULL", "'Default'"] {
            let pop = format!("'q', 'g', partition => {partition}, subscription_mode => 'all'");
            let db = queue(parallel, &pop).await;
            for n in 0..5 {
                let batch = db.pop(&pop).await;
                assert_eq!((batch.ids.as_str(), db.rows(REPORT).await.as_str()), ("a", ""), "{parallel} {partition}");
                if n % 2 == 0 {
                    db.expire_leases().await;
                } else {
                    db.run(&format!("SELECT queen.release('{}')", batch.lease)).await;
                }
            }
            assert_eq!(db.rows(REPORT).await, "q|g|1|1|5|t", "{parallel} {partition}");
            let batch = db.pop(&pop).await;
            assert_eq!(db.rows(REPORT).await, "q|g|1|1|5|t", "{parallel} {partition}");
            let with_limit = r#"BEGIN; DO $$ BEGIN PERFORM queen.configure('q', '{"maxDeliveries": 9}'); END $$"#;
            assert_eq!(db.rows(&format!("{with_limit}; {REPORT}; ROLLBACK")).await, "q|g|1|1|5|t");
            db.ack(&batch, "a", "completed").await;
            assert_eq!(db.rows(REPORT).await, "", "{parallel} {partition}");
        }
    }
}

#[tokio::test]
async fn a_failure_is_an_answer() {
    for parallel in ["all", "none"] {
        let db = queue(parallel, "'q'").await;
        for _ in 0..7 {
            let batch = db.pop("'q'").await;
            assert_eq!(db.ack(&batch, "a", "failed").await, "ok released");
        }
        assert_eq!(db.rows(REPORT).await, "", "{parallel}");
    }
}

#[tokio::test]
async fn the_dead_letter_of_a_job_that_kills_its_workers_has_its_type_unless_that_is_redacted() {
    let allowed = r#""deadLetterPayload": "redact", "redactionAllow": ["$.job_type"]"#;
    for (options, job) in [
        (r#""deadLetterPayload": "keep""#, "thumbnail"),
        (r#""deadLetterPayload": "redact""#, "none"),
        (allowed, "thumbnail"),
    ] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"maxDeliveries": 1, {options}}}"#)).await;
        let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        db.run(&format!(
            r#"SELECT queen.push('q', '{{"job_type": "thumbnail"}}', headers => '{{"traceparent": "{trace}"}}')"#
        ))
        .await;
        db.pop("'q'").await;
        db.expire_leases().await;
        db.pop("'q'").await;
        let dead = "SELECT coalesce(job, 'none'), traceparent, headers ->> 'traceparent' FROM queen.dlq('q')";
        assert_eq!(db.rows(dead).await, format!("{job}|{trace}|{trace}"), "{options}");
    }
}
