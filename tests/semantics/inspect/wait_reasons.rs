//! Why a message waits that a consumer has given back without a failure.

use super::job_lists::{POP, fail};
use crate::support::{Db, jobs};

const STORED: &str = "SELECT count(*) FROM queen.wait_reason";

/// Ends the pause, and gives the message back for an hour.
async fn give_back(db: &Db, status: &str, text: &str) {
    db.run(&format!(r#"SELECT queen.run_now('q', "messageId") FROM {}"#, jobs("retrying"))).await;
    fail(db, &db.pop(POP).await, &format!(", status => '{status}', error => {text}")).await;
}

/// Returns error, reason and whether the job has failed, on which all lists must agree.
async fn shown(db: &Db) -> String {
    db.rows(
        r#"SELECT DISTINCT e ->> 'error', e ->> 'waitReason', e ->> 'failedAt' IS NOT NULL
             FROM json_array_elements(queen.list_jobs('{"state": "retrying"}') -> 'jobs') j,
                  unnest(ARRAY[j, queen.job('q', (j ->> 'messageId')::uuid) #> '{jobs,0}',
                               queen.key_history('q', j ->> 'partition') #> '{groups,0,current}']) e"#,
    )
    .await
}

#[queen_tests::on_both_engines]
async fn a_wait_shows_its_own_reason_and_hides_no_failure() {
    let db = Db::new().await;
    db.push("q", "a").await;
    give_back(&db, "release", "NULL").await;
    assert_eq!((shown(&db).await, db.rows(STORED).await), ("~|~|f".into(), "0".into()));
    give_back(&db, "retry", "'busy'").await;
    assert_eq!(shown(&db).await, "busy|busy|f");
    assert_eq!(db.rows("SELECT queen.find_jobs('busy') #>> '{retrying,0,waitReason}'").await, "busy");
    for status in ["retry", "release"] {
        give_back(&db, status, &format!("'{status}'")).await;
        assert_eq!(db.rows(STORED).await, "1");
        db.run("SELECT queen.maintain()").await;
        assert_eq!(shown(&db).await, format!("{status}|{status}|f"));
    }
    let others = format!(
        r#"SELECT j.error, r.error, queen.find_jobs('RELEASE') #>> '{{retrying,0,transactionId}}'
             FROM {}, queen.job_result('q', "messageId") r"#,
        jobs("retrying")
    );
    assert_eq!(db.rows(&others).await, "release|~|a");
    give_back(&db, "release", "NULL").await;
    assert_eq!(shown(&db).await, "~|~|f");

    give_back(&db, "failed", "'boom'").await;
    assert_eq!(shown(&db).await, "boom|~|t");
    give_back(&db, "retry", "'busy'").await;
    assert_eq!(shown(&db).await, "boom|busy|t");
    give_back(&db, "dlq", "NULL").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(
        db.rows(&format!("SELECT error, ({STORED}) FROM queen.dead_letter_record")).await,
        "Retries exhausted|0"
    );
}

#[queen_tests::on_both_engines]
async fn a_reason_is_masked_and_goes_with_its_message() {
    for removal in ["drop_queue('q')", "erase('q', 'Default', 'request')"] {
        let db = Db::new().await;
        db.configure("q", r#"{"deadLetterPayload": "redact"}"#).await;
        db.push("q", "a").await;
        give_back(&db, "release", "'postgres://u:hunter2@db/x: unknown variant `Ada`, expected `B`'").await;
        let text = shown(&db).await;
        assert!(text.contains("expected `B`") && !text.contains("hunter2") && !text.contains("Ada"), "{text}");
        db.run(&format!("SELECT queen.{removal}")).await;
        assert_eq!(db.rows(STORED).await, "0");
    }
}

#[tokio::test]
async fn untried_messages_wait_for_the_first_of_their_key_only_where_order_is_kept() {
    for (parallel, reasons, waits_for) in [("none", "b", "[1, null, null]"), ("all", "b\nc", "[null, null, null]")] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"parallel": "{parallel}"}}"#)).await;
        db.push("q", "a b c").await;
        db.run(
            "SELECT queen.ack_batch(json_agg(json_build_object(
                        'partitionId', partition_id, 'leaseId', lease_id, 'transactionId', transaction_id,
                        'status', CASE transaction_id WHEN 'a' THEN 'completed' ELSE 'release' END,
                        'delay', 3600, 'error', transaction_id)), 'g')
               FROM queen.pop('q', 'g', subscription_mode => 'all', batch => 3)",
        )
        .await;
        assert_eq!(db.rows(&format!("SELECT error FROM {} ORDER BY 1", jobs("retrying"))).await, reasons);
        let history =
            "SELECT jsonb_path_query_array(queen.key_history('q', 'Default')::jsonb, '$.events.groups.waitsFor')";
        assert_eq!(db.rows(history).await, waits_for);
    }
}
