//! The last job of a flow runs only after success, unless the flow says otherwise.

use crate::outcomes::job_ids::DAY;
use crate::outcomes::results::POP;
use crate::support::{Db, quote};

const DEBOUNCED: &str = ", delay => '1 day', timer_key => 'k'";
const LISTED: &str = "SELECT (SELECT count(*) FROM queen.flow_member), count(*) FROM queen.kept_outcome";
const TOO_LONG: &str = "to_json(repeat('x', 70000))::text";

impl Db {
    /// Returns a sealed flow with these arguments of `configure_flow`.
    async fn sealed_flow(&self, options: &str, members: usize) -> String {
        let flow = self.open_flow("").await;
        if !options.is_empty() {
            self.run(&format!("SELECT queen.configure_flow({flow}, {options})")).await;
        }
        self.run(&format!("SELECT queen.push_to_flow({flow}, 'q', '1') FROM generate_series(1, {members})")).await;
        self.seal(&flow).await;
        flow
    }

    async fn debounce(&self) -> String {
        quote(&self.rows(&format!("SELECT message_id FROM queen.push('q', '2'{DEBOUNCED})")).await)
    }

    /// Returns whether the acknowledgment has made the next job a dead letter.
    async fn dies_of(&self, result: &str) -> bool {
        let ack = format!("queen.ack_with_result(m.lease_id, m.transaction_id, {result})");
        let answer = self.rows(&format!("SELECT a.success, a.dlq FROM queen.pop({POP}) m, {ack} a")).await;
        assert!(answer.starts_with("t|"), "{answer}");
        answer == "t|t"
    }
}

#[queen_tests::on_both_engines]
async fn a_dead_member_holds_the_last_job_back_until_its_replay_succeeds() {
    for is_counted_first in [true, false] {
        let db = Db::new().await;
        let flow = db.sealed_flow("", 3).await;
        for status in ["completed", "dlq", "completed"] {
            db.settle_next(status).await;
        }
        if is_counted_first {
            assert_eq!(db.last_jobs().await, "");
            assert_eq!(db.rows("SELECT state, is_stopped, completed, dead FROM queen.flows").await, "sealed|t|2|1");
            assert_eq!(db.rows(LISTED).await, "1|0");
            db.delete_all_messages().await;
        }
        db.replay_open().await;
        assert_eq!(db.last_jobs().await, "");
        let ack = "queen.ack_with_result(m.lease_id, m.transaction_id, '7')";
        let own_flow = format!("SELECT headers ->> 'x-queen-flow' = {flow} FROM queen.pop({POP}) m, {ack}");
        assert_eq!(db.rows(&own_flow).await, "t");
        db.delete_all_messages().await;
        assert_eq!(db.last_jobs().await, "3 completed, 3 total");
        assert_eq!(db.rows(LISTED).await, "0|0");
        assert_eq!(db.sqlstate(&format!("SELECT queen.flow_members({flow})")).await, "22023");
    }
}

#[tokio::test]
async fn a_member_that_cannot_complete_cancels_the_last_job_which_tells_why() {
    let dies = format!("queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop({POP}); COMMIT; SELECT");
    for end in [
        r#"queen.cancel_jobs('{"queue": "q"}')"#,
        "queen.seek('q', 'g', to_end => true)",
        "queen.drop_queue('q')",
        r#"queen.configure('q', '{"maxWaitTimeSeconds": 1}'), pg_sleep(2); COMMIT; SELECT queen.maintain()"#,
        &format!("{dies} queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'test', 'n')"),
    ] {
        let (db, clock) = Db::with_clock().await;
        let flow = db.sealed_flow("", 2).await;
        db.settle_next("completed").await;
        db.run(&format!("SELECT {end}")).await;
        assert_eq!(db.last_jobs().await, "", "{end}");
        let last_job = format!("SELECT outcome, ended_by, error FROM queen.job_result('last', {flow})");
        assert_eq!(db.rows(&last_job).await, "cancelled|queen|1 of the members of its flow did not complete", "{end}");
        assert_eq!(
            db.rows("SELECT actor, action FROM queen.dlq_event WHERE queue = 'last'").await,
            "queen|message_cancelled"
        );
        clock.advance(9 * DAY);
        db.run("SELECT queen.maintain()").await;
        assert_eq!([db.rows(LISTED).await, db.flow_has(&flow, "state").await], ["0|0", ""], "{end}");
    }
}

#[tokio::test]
async fn only_an_explicit_false_lets_the_last_job_follow_a_failure() {
    for (options, stops, keeps) in [
        ("NULL, NULL", true, false),
        ("keep_members => true", true, true),
        ("stop_on_failure => true", true, true),
        ("stop_on_failure => false", false, false),
        ("true, false", false, true),
    ] {
        let db = Db::new().await;
        db.sealed_flow(options, 1).await;
        db.settle_next("dlq").await;
        assert_eq!(db.last_jobs().await, if stops { "" } else { "1 dead, 1 total" }, "{options}");
        let is_set = format!("SELECT (stops_on_failure, keeps_members) = ({stops}, {keeps}) FROM queen.flows");
        assert_eq!(db.rows(&is_set).await, "t", "{options}");
    }
}

#[tokio::test]
async fn a_flow_waits_for_the_job_that_has_replaced_its_member() {
    for (status, last_job) in [("completed", "1 completed, 1 total"), ("dlq", "")] {
        let db = Db::new().await;
        let flow = db.open_flow("").await;
        db.run(&format!("SELECT queen.configure_flow({flow}, keep_members => true)")).await;
        let member = db.add_member(&flow, DEBOUNCED).await;
        db.seal(&flow).await;
        for _ in 0..2 {
            db.debounce().await;
            assert_eq!([db.last_jobs().await, db.flow_has(&flow, "state, unfinished").await], ["", "sealed|1"]);
        }
        db.run(&format!("SELECT queen.run_now('q', {member})")).await;
        db.run("CALL queen.run_timers()").await;
        db.settle_next(status).await;
        assert_eq!(db.last_jobs().await, last_job);
        if status == "dlq" {
            db.replay_open().await;
            db.settle_next("completed").await;
        }
        assert_eq!(db.last_jobs().await, "1 completed, 1 total");
        let listed = format!("SELECT message_id = {member}, outcome FROM queen.flow_members({flow})");
        assert_eq!(db.rows(&listed).await, "t|completed");
    }
}

#[tokio::test]
async fn a_flow_cancels_no_replacement_of_another_producer_but_notices_its_cancel() {
    let db = Db::new().await;
    let flow = db.open_flow("").await;
    db.add_member(&flow, DEBOUNCED).await;
    let replacement = db.debounce().await;
    assert_eq!(db.rows(&format!("SELECT queen.cancel_flow({flow}) -> 'left'")).await, r#"{"duplicate": 1}"#);
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', {replacement})")).await, "cancelled");
    db.last_jobs().await;
    assert_eq!(db.flow_has(&flow, "unfinished, cancelled").await, "0|1");
}

#[queen_tests::on_both_engines]
async fn a_member_whose_result_is_needed_and_cannot_be_stored_becomes_a_dead_letter() {
    let db = Db::new().await;
    let flow = db.sealed_flow("stop_on_failure => true", 1).await;
    for (result, error) in [(TOO_LONG, "70002 bytes"), ("'no JSON'", "not JSON")] {
        assert!(db.dies_of(result).await);
        assert_eq!(db.last_jobs().await, "");
        let dead = format!("SELECT reason, error ~ '{error}' FROM queen.dead_letter_record WHERE status = 'pending'");
        assert_eq!(db.rows(&dead).await, "flow_needs_result|t");
        db.replay_open().await;
    }
    assert!(!db.dies_of("'7'").await);
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    assert_eq!(db.rows(&format!("SELECT result FROM queen.flow_members({flow})")).await, "7");
}

#[queen_tests::on_both_engines]
async fn a_result_fails_no_member_whose_flow_can_do_without_or_whose_work_commits_with_it() {
    for options in ["", "true, false"] {
        let db = Db::new().await;
        db.sealed_flow(options, 1).await;
        assert!(!db.dies_of(TOO_LONG).await);
        assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    }
    let db = Db::new().await;
    db.sealed_flow("stop_on_failure => true", 3).await;
    db.run("BEGIN").await;
    assert!(!db.dies_of(TOO_LONG).await);
    db.run("COMMIT").await;
    let acks = "json_build_array(json_build_object('type', 'ack', 'partitionId', partition_id, 'transactionId', transaction_id,
                    'leaseId', lease_id, 'consumerGroup', 'g', 'status', 'completed', 'jobResultError', 'too long'))";
    for call in [
        format!("finish_once(pg_current_xact_id()::text, 'c', ARRAY[message_id], 'g', lease_id, acks => {acks})"),
        format!("transaction({acks})"),
    ] {
        db.run(&format!("SELECT queen.{call} FROM queen.pop({POP})")).await;
    }
    assert_eq!(db.last_jobs().await, "3 completed, 3 total");
}

#[queen_tests::on_ordered_engine]
async fn a_flow_waits_for_the_report_on_a_member_that_http_has_completed_in_passing() {
    for (report, last_jobs) in
        [(Some("failed"), ""), (Some("completed"), "2 completed, 2 total"), (None, "2 completed, 2 total")]
    {
        let db = Db::new().await;
        db.sealed_flow("", 2).await;
        let batch = db.pop("'q', 'g', batch => 2, lease_seconds => 60, subscription_mode => 'all'").await;
        let (first, second) = batch.ids.split_once(' ').expect("two members");
        db.ack_as_queen_mq(&batch, second, "completed").await;
        assert_eq!(db.last_jobs().await, "");
        match report {
            Some(status) => _ = db.ack_as_queen_mq(&batch, first, status).await,
            None => db.run("SELECT pg_sleep(61)").await,
        }
        assert_eq!(db.last_jobs().await, last_jobs, "{report:?}");
    }
}

#[queen_tests::on_both_engines]
async fn only_a_seek_of_an_existing_group_takes_members_from_their_flow() {
    for (exists, last_jobs) in [(false, "2 completed, 2 total"), (true, "")] {
        let db = Db::new().await;
        db.sealed_flow("", 2).await;
        db.settle_next("completed").await;
        if exists {
            db.run("SELECT queen.seek('q', 'second', to_timestamp => '-infinity')").await;
        }
        db.run("SELECT queen.seek('q', 'second', to_end => true)").await;
        db.settle_next("completed").await;
        assert_eq!(db.last_jobs().await, last_jobs);
    }
}
