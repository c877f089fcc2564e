//! A dead letter that queen files itself has the last reported failure as its traceback.

use crate::support::Db;
use queen_tests::by_engine;
use queen_tests::session::quote;

const POP: &str = "'q', 'g', subscription_mode => 'all'";
const TRACEBACKS: &str = r#"SELECT traceback FROM queen.dlq('q', 'g') ORDER BY "offset""#;

/// Pushes the message a. Its third pop makes it a dead letter.
async fn start(db: &Db, options: &str) {
    db.run("SELECT queen.drop_queue('q')").await;
    db.configure("q", r#"{"maxDeliveries": 2, "retryLimit": 0, "deadlines": true, "leaseTime": 10}"#).await;
    db.configure("q", options).await;
    push(db, "a").await;
}

async fn push(db: &Db, id: &str) {
    let headers = "jsonb_build_object('x-deadline', now() + '1 hour')";
    db.run(&format!("SELECT queen.push('q', '1', 'k', '{id}', headers => {headers})")).await;
}

/// `report` has the arguments of `nack` from the error on.
async fn fail_with(db: &Db, pop: &str, report: &str) {
    let nack = format!("queen.nack(m.lease_id, m.transaction_id, {report}, delay => '0 s')");
    assert_eq!(db.rows(&format!("SELECT n.success FROM queen.pop({pop}) m, {nack} n")).await, "t");
}

async fn fail(db: &Db, report: &str) {
    fail_with(db, POP, report).await;
}

/// Returns the tracebacks after some time, housekeeping, and a pop that delivers nothing.
async fn filed_after(db: &Db, seconds: i32) -> String {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.pop({POP})")).await, "0");
    db.rows(TRACEBACKS).await
}

#[queen_tests::on_both_engines]
async fn only_the_traceback_depends_on_what_was_reported() {
    let db = Db::new().await;
    let mut first = None;
    for (report, traceback) in [
        ("NULL", "~"),
        ("' '", "~"),
        ("'smtp down'", "Last reported failure: smtp down"),
        ("NULL, job => 'mail'", "Last reported failure of mail"),
        ("'timeout', job => 'mail', traceback => 'in send'", "Last reported failure of mail: timeout\n\nin send"),
    ] {
        start(&db, "{}").await;
        fail(&db, "'earlier'").await;
        fail(&db, report).await;
        assert_eq!(filed_after(&db, 0).await, traceback);
        let rest = db.rows("SELECT error, failure_class, job, error_code, fingerprint FROM queen.dlq('q')").await;
        assert!(rest.starts_with("delivered 2 times and never acknowledged|poison|~|"), "{rest}");
        assert_eq!(rest, *first.get_or_insert(rest.clone()));
    }
}

#[queen_tests::on_both_engines]
async fn the_failure_outlasts_an_expired_lease_until_the_limit_or_the_deadline() {
    let db = Db::new().await;
    for (seconds, reason) in [(600, "max_deliveries"), (7200, "expired")] {
        start(&db, "{}").await;
        fail(&db, "'smtp down'").await;
        db.pop(POP).await;
        assert_eq!(filed_after(&db, seconds).await, "Last reported failure: smtp down");
        assert_eq!(db.rows("SELECT reason FROM queen.dlq('q')").await, reason);
    }
}

#[queen_tests::on_both_engines]
async fn no_failure_comes_from_a_neighbour_another_group_or_before_a_seek() {
    let db = Db::new().await;
    for (then, tracebacks) in [
        ("SELECT", "Last reported failure: of a\n~"),
        ("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')", "~\n~"),
        ("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g')", "~"),
    ] {
        start(&db, "{}").await;
        push(&db, "b").await;
        fail(&db, "'of a'").await;
        fail_with(&db, "'q', 'other', subscription_mode => 'all'", "'of another group'").await;
        db.run(then).await;
        assert_eq!(filed_after(&db, 7200).await, tracebacks, "{then}");
    }
}

#[queen_tests::on_both_engines]
async fn a_failure_in_an_ordered_batch_belongs_to_its_first_unacknowledged_message() {
    let db = Db::new().await;
    let kept = "Last reported failure: of b";
    for acknowledges_first in [true, false] {
        start(&db, r#"{"maxDeliveries": 20}"#).await;
        push(&db, "b").await;
        let batch = db.pop(&format!("{POP}, batch => 2")).await;
        if acknowledges_first {
            db.ack(&batch, "a", "completed").await;
        }
        db.run(&format!("SELECT queen.nack('{}', 'b', 'of b', delay => '1 min')", batch.lease)).await;
        let both = by_engine([kept, "~"], ["~", kept]).join("\n");
        assert_eq!(filed_after(&db, 7200).await, if acknowledges_first { kept } else { both.as_str() });
    }
}

#[tokio::test]
async fn with_conflation_the_failure_stays_with_the_delivered_message() {
    let db = Db::new().await;
    for (is_replaced, traceback) in [(false, "Last reported failure: of b"), (true, "~")] {
        start(&db, "{}").await;
        push(&db, "b").await;
        fail_with(&db, &format!("{POP}, conflation => true"), "'of b'").await;
        if is_replaced {
            push(&db, "c").await;
        }
        assert_eq!(filed_after(&db, 7200).await, traceback);
    }
}

#[tokio::test]
async fn the_replay_of_a_blocked_key_keeps_its_own_failure() {
    let db = Db::new().await;
    start(&db, "{}").await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
    push(&db, "waits").await;
    for error in ["of the original", "of the replay"] {
        fail(&db, "'earlier'").await;
        fail(&db, &quote(error)).await;
        assert_eq!(filed_after(&db, 600).await, format!("Last reported failure: {error}"));
        db.run("SELECT queen.dlq_move_all('q')").await;
    }
}

#[queen_tests::on_both_engines]
async fn each_part_is_masked_by_the_options_at_the_time_of_the_dead_letter() {
    let db = Db::new().await;
    db.run(&format!("SET queen.encryption_keys = '1:{}'", "ab".repeat(32))).await;
    let text = "'password=hunter2 Key (name)=(Ada) already exists.'";
    for (options, key) in [
        ("{}", "Ada"),
        (r#"{"deadLetterPayload": "redact"}"#, "[REDACTED]"),
        (r#"{"deadLetterPayload": "encrypt"}"#, "[REDACTED]"),
        (r#"{"encryptionEnabled": true}"#, "[REDACTED]"),
    ] {
        for at_first in [options, "{}"] {
            start(&db, at_first).await;
            fail(&db, &format!("{text}, traceback => {text}")).await;
            db.configure("q", options).await;
            let masked = format!("password=[REDACTED] Key (name)=({key}) already exists.");
            assert_eq!(
                filed_after(&db, 7200).await,
                format!("Last reported failure: {masked}\n\n{masked}"),
                "{options}"
            );
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_long_traceback_loses_its_beginning_and_the_error_stays() {
    let db = Db::new().await;
    start(&db, "{}").await;
    let (job, error) = ("é".repeat(255), "zu spät ".repeat(450) + "!");
    let traceback = format!("outermost\n{}innermost", "in größe\n".repeat(1400));
    fail(&db, &format!("'{error}', job => '{job}', traceback => '{traceback}'")).await;
    let kept = filed_after(&db, 7200).await;
    assert!(kept.starts_with(&format!("Last reported failure of {job}: {error}\n\nin größe\n")), "{kept}");
    assert!(kept.ends_with("innermost") && (16_350..=16_384).contains(&kept.len()), "{}", kept.len());
}
