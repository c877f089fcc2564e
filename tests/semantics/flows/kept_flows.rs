//! Flows that keep their members, stop at a failure, or are cancelled whole.

use crate::outcomes::job_ids::DAY;
use crate::outcomes::results::{KEY, POP};
use crate::support::{Db, quote};

const POP_LAST: &str = "queen.pop('last', 'g', subscription_mode => 'all')";

impl Db {
    /// Returns a sealed flow with only this option.
    async fn flow_with(&self, option: &str, members: usize) -> String {
        let flow = self.open_tolerant_flow("").await;
        self.run(&format!("SELECT queen.configure_flow({flow}, {option} => true)")).await;
        self.run(&format!("SELECT queen.push_to_flow({flow}, 'q', to_jsonb(n)) FROM generate_series(1, {members}) n"))
            .await;
        self.seal(&flow).await;
        flow
    }

    async fn members_of(&self, flow: &str) -> String {
        let each = "concat_ws(' ', coalesce(outcome, state), result, error)";
        self.rows(&format!("SELECT string_agg({each}, ', ') FROM queen.flow_members({flow})")).await
    }

    /// Settles the next message of `q` for the group `other`.
    async fn settle_for_other(&self, status: &str) {
        let pop = "queen.pop('q', 'other', subscription_mode => 'all')";
        let ack = format!("queen.ack(partition_id, transaction_id, '{status}', 'other', lease_id, 'no')");
        assert_eq!(self.rows(&format!("SELECT count({ack}) FROM {pop}")).await, "1");
    }

    async fn cancel_whole(&self, flow: &str) -> String {
        self.rows(&format!("SELECT c -> 'cancelled', c -> 'left' FROM queen.cancel_flow({flow}) c")).await
    }
}

#[queen_tests::on_both_engines]
async fn a_last_job_reads_its_members_after_retention_a_backlog_and_its_own_replay() {
    let (db, clock) = Db::with_clock().await;
    let flow = db.flow_with("keep_members", 4).await;
    db.return_next(1).await;
    db.settle_next("dlq").await;
    db.return_next(9).await;
    assert_eq!(db.last_jobs().await, "");
    assert_eq!(db.members_of(&flow).await, "completed 1, dead no mailbox, completed 9, waiting");
    db.replay_open().await;
    db.settle_next("dlq").await;
    assert_eq!(db.last_jobs().await, "");
    db.return_next(4).await;
    db.delete_all_messages().await;
    assert_eq!(db.last_jobs().await, "3 completed, 1 dead, 4 total");
    let much_later = async || {
        clock.advance(9 * DAY);
        db.run("SELECT queen.maintain()").await;
    };
    much_later().await;
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, 'bug', 'dlq') FROM {POP_LAST}")).await;
    much_later().await;
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('last')").await;
    let replay = quote(&db.rows(&format!("SELECT message_id FROM {POP_LAST} m, queen.ack_lease(m.lease_id)")).await);
    for id in [&flow, &replay] {
        assert_eq!(db.members_of(id).await, "completed 1, completed 4, completed 9, dead no mailbox");
    }
    much_later().await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.flow_members({flow})")).await, "22023");
    assert_eq!(
        db.rows("SELECT (SELECT count(*) FROM queen.flow_member), count(*) FROM queen.kept_outcome").await,
        "0|0"
    );
}

#[tokio::test]
async fn kept_results_stay_encrypted_and_go_with_their_queue() {
    let db = Db::new().await;
    db.run(KEY).await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    let flow = db.flow_with("keep_members", 1).await;
    db.return_next(123_456_789).await;
    db.delete_all_messages().await;
    assert_eq!(db.members_of(&flow).await, "completed 123456789");
    assert_eq!(db.rows("SELECT k::text LIKE '%123456789%' FROM queen.kept_outcome k").await, "f");
    db.run("SELECT queen.drop_queue('q')").await;
    let lost = db.rows(&format!("SELECT outcome, result, result_error FROM queen.flow_members({flow})")).await;
    assert_eq!(lost, "completed|~|the result was deleted with its message");
}

#[queen_tests::on_both_engines]
async fn a_flow_stops_at_each_death_and_goes_on_after_the_replay() {
    let db = Db::new().await;
    let flow = db.flow_with("stop_on_failure", 1).await;
    for _ in 0..2 {
        db.settle_next("dlq").await;
        assert_eq!(db.last_jobs().await, "");
        assert_eq!(
            db.rows("SELECT is_stopped, dead, unfinished, queen.has_work('last', 'g') FROM queen.flows").await,
            "t|1|0|f"
        );
        db.delete_all_messages().await;
        db.replay_open().await;
        assert_eq!(db.last_jobs().await, "");
        assert_eq!(db.rows("SELECT is_stopped, dead, unfinished FROM queen.flows").await, "f|0|1");
    }
    db.return_next(7).await;
    assert_eq!(db.rows("SELECT queen.has_work('last', 'g')").await, "t");
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    assert_eq!(db.members_of(&flow).await, "completed 7");
}

#[queen_tests::on_both_engines]
async fn a_stopped_flow_gives_up_when_its_member_cannot_be_completed() {
    for end in [
        "queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'test', 'n')",
        "queen.drop_queue('q')",
        "queen.dlq_move_v1(id) FROM queen.dlq(); COMMIT; SELECT queen.seek('q', 'g', to_end => true)",
    ] {
        let db = Db::new().await;
        let flow = db.flow_with("stop_on_failure", 1).await;
        db.settle_next("dlq").await;
        db.last_jobs().await;
        db.run(&format!("SELECT {end}")).await;
        assert_eq!(db.last_jobs().await, "");
        assert_eq!(
            db.rows(&format!("SELECT outcome FROM queen.job_result('last', {flow})")).await,
            "cancelled",
            "{end}"
        );
    }
}

#[tokio::test]
async fn a_death_outranks_the_cancellation_of_another_group_after_the_queue_is_dropped() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.pop('q', 'other', subscription_mode => 'all')").await;
    let flow = db.flow_with("keep_members", 1).await;
    db.run(&format!("SELECT queen.cancel('q', message_id, 'other'), queen.nack(lease_id, transaction_id, 'no', 'dlq'), queen.drop_queue('q') FROM queen.pop({POP})")).await;
    assert_eq!(db.last_jobs().await, "1 dead, 1 total");
    assert_eq!(db.members_of(&flow).await, "dead");
}

#[tokio::test]
async fn a_death_outranks_the_completion_of_another_group_after_its_own_is_dropped() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.pop('q', 'other', subscription_mode => 'all')").await;
    let flow = db.flow_with("keep_members", 1).await;
    db.run("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'other')").await;
    db.run(&format!(
        "SELECT queen.ack_lease(lease_id), queen.drop_consumer_group('other', 'q', true) FROM queen.pop({POP})"
    ))
    .await;
    assert_eq!(db.last_jobs().await, "1 dead, 1 total");
    assert_eq!(db.members_of(&flow).await, "dead no");
}

#[queen_tests::on_both_engines]
async fn a_stopped_flow_goes_on_when_its_member_is_completed_in_a_second_reading() {
    for chance in [
        "seek('q', 'g', to_timestamp => '-infinity')",
        "drop_consumer_group('g', 'q', false)",
        "drop_consumer_group('g', 'q', true)",
    ] {
        for is_counted_between in [false, true] {
            let db = Db::new().await;
            let flow = db.flow_with("stop_on_failure", 1).await;
            db.settle_next("dlq").await;
            db.last_jobs().await;
            db.run(&format!("SELECT queen.{chance}")).await;
            if is_counted_between {
                assert_eq!(db.last_jobs().await, "");
            }
            db.return_next(7).await;
            // One turn may only take the death back.
            db.last_jobs().await;
            assert_eq!(db.last_jobs().await, "1 completed, 1 total", "{chance}");
            assert_eq!(db.members_of(&flow).await, "completed 7", "{chance}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn the_replay_for_one_group_does_not_undo_the_death_in_a_dropped_one() {
    let drop = "SELECT queen.drop_consumer_group('other', 'q', true)";
    let come_back = format!("{drop}; SELECT queen.pop('q', 'other', subscription_mode => 'new')");
    for (before_retention, after_retention) in [(drop, ""), (&come_back, ""), ("", drop)] {
        let db = Db::new().await;
        db.configure("q", r#"{"replayTo": "group"}"#).await;
        let flow = db.flow_with("stop_on_failure", 1).await;
        db.settle_for_other("dlq").await;
        db.settle_next("dlq").await;
        db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q', 'g')").await;
        db.run(before_retention).await;
        db.return_next(7).await;
        assert_eq!((&*db.last_jobs().await, &*db.members_of(&flow).await), ("", "dead no"));
        db.delete_all_messages().await;
        db.run(after_retention).await;
        assert_eq!((&*db.last_jobs().await, &*db.members_of(&flow).await), ("", "dead no"));
        assert_eq!(db.rows("SELECT is_stopped FROM queen.flows").await, "t");

        db.run("SELECT queen.dlq_move_v1(id, 'elsewhere') FROM queen.dlq()").await;
        assert_eq!(db.last_jobs().await, "");
        db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('elsewhere')").await;
        assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    }
}

#[queen_tests::on_both_engines]
async fn a_replay_counts_as_it_has_ended_in_a_dropped_group() {
    for (status, counts) in [("completed", "1 completed, 1 total"), ("dlq", "1 dead, 1 total")] {
        let db = Db::new().await;
        db.configure("q", r#"{"replayTo": "group"}"#).await;
        db.flow_with("keep_members", 1).await;
        db.settle_for_other("dlq").await;
        db.return_next(7).await;
        db.replay_open().await;
        db.settle_for_other(status).await;
        db.run("SELECT queen.drop_consumer_group('other', 'q', true)").await;
        assert_eq!(db.last_jobs().await, counts);
    }
}

#[queen_tests::on_both_engines]
async fn the_groups_that_get_the_replay_stand_in_for_a_dropped_one() {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    db.flow_with("stop_on_failure", 1).await;
    db.settle_for_other("dlq").await;
    db.return_next(7).await;
    db.run("SELECT queen.drop_consumer_group('other', 'q', true)").await;
    assert_eq!(db.last_jobs().await, "");
    db.replay_open().await;
    assert_eq!(db.last_jobs().await, "");
    db.return_next(7).await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
}

#[queen_tests::on_both_engines]
async fn a_death_stands_if_its_group_is_dropped_before_it_has_used_its_second_chance() {
    let (drop, replay) = ("queen.drop_consumer_group('other', 'q')", "queen.dlq_move_v1(id) FROM queen.dlq()");
    let come_back = |mode: &str| format!("queen.configure_group('q', 'other', subscription_mode => '{mode}')");
    for calls in [
        &[drop][..],
        &[replay, drop],
        &[replay, drop, &come_back("new")],
        &[drop, &come_back("all"), drop],
        &["queen.seek('q', 'other', to_timestamp => '-infinity')", drop],
    ] {
        for is_completed_first in [false, true] {
            let db = Db::new().await;
            db.configure("q", r#"{"replayTo": "group"}"#).await;
            db.run("SELECT queen.configure_group('q', 'g', subscription_mode => 'all')").await;
            let flow = db.flow_with("keep_members", 1).await;
            db.settle_for_other("dlq").await;
            if is_completed_first {
                db.return_next(7).await;
            }
            for call in calls {
                db.run(&format!("SELECT {call}")).await;
            }
            if !is_completed_first {
                db.return_next(7).await;
            }
            assert_eq!(db.last_jobs().await, "1 dead, 1 total", "{calls:?}");
            assert!(db.members_of(&flow).await.starts_with("dead"), "{calls:?}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_replay_into_another_queue_counts_although_both_groups_were_dropped() {
    let db = Db::new().await;
    let flow = db.flow_with("stop_on_failure", 1).await;
    db.settle_next("dlq").await;
    db.run("SELECT queen.drop_consumer_group('g'), queen.configure_group('q', 'g', subscription_mode => 'new')").await;
    assert_eq!(db.last_jobs().await, "");
    db.run("SELECT queen.dlq_move_v1(id, 'r') FROM queen.dlq()").await;
    db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('r', 'w', subscription_mode => 'all')").await;
    db.run("SELECT queen.drop_consumer_group('w')").await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    assert_eq!(db.members_of(&flow).await, "completed");
}

#[tokio::test]
async fn options_come_before_members() {
    let db = Db::new().await;
    let flow = db.open_flow("").await;
    db.add_member(&flow, "").await;
    for call in [
        format!("configure_flow({flow}, true)"),
        format!("flow_members({flow})"),
        "cancel_flow(gen_random_uuid())".into(),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{call}")).await, "22023", "{call}");
    }
}

#[tokio::test]
async fn a_cancel_reaches_members_in_each_state_and_nested_flows_but_nobody_elses_job() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    let flow = db.flow_with("keep_members", 4).await;
    db.return_next(1).await;
    db.settle_next("dlq").await;
    db.last_jobs().await;
    db.replay_open().await;
    let running = db.pop(POP).await;
    db.add_member(&flow, ", delay => '1 day'").await;
    let inner = db.open_flow(&format!(", parent => {flow}")).await;
    db.add_member(&inner, "").await;
    db.push("q", "shared").await;
    db.add_member(&flow, ", transaction_id => 'shared'").await;
    // Two last jobs, a replay, and a running, a waiting, a scheduled and a nested member.
    assert_eq!(db.cancel_whole(&flow).await, r#"7|{"duplicate": 1}"#);
    assert_ne!(db.ack(&running, &running.ids, "completed").await, "ok released");
    assert_eq!(db.sqlstate(&format!("SELECT queen.push_to_flow({inner}, 'q', '1')")).await, "QN031");
    db.return_next(2).await;
    assert_eq!((db.pop(POP).await.ids, db.last_jobs().await), (String::new(), String::new()));
    assert_eq!(db.members_of(&flow).await, format!("completed 1, {}completed 2", "cancelled, ".repeat(5)));
    assert_eq!(db.cancel_whole(&flow).await, "0|{}");
}

#[tokio::test]
async fn a_cancel_names_the_members_of_an_ordered_partition() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "none"}"#).await;
    let flow = db.flow_with("keep_members", 2).await;
    assert_eq!(db.cancel_whole(&flow).await, r#"1|{"ordered": 2}"#);
}

#[queen_tests::on_both_engines]
async fn parked_flows_are_left_alone_until_their_members_can_end() {
    let db = Db::new().await;
    let open = |count: i32, more: &str| {
        format!(
            "SELECT queen.push_to_flow(f, 'q', '1'{more}), queen.seal_flow(f)
               FROM (SELECT queen.open_flow('last', '1') f FROM generate_series(1, {count})) flows"
        )
    };
    db.pop(POP).await;
    db.run(&open(150, ", delay => '1 day'")).await;
    db.run(&open(150, "")).await;
    db.run("UPDATE queen.flow SET changed_at = now() - interval '1 hour'").await;
    db.last_jobs().await;
    db.run("CREATE TABLE parked AS SELECT flow_id, check_at FROM queen.flow").await;
    let looked_at = async || {
        for _ in 0..4 {
            db.run("SELECT pg_sleep(0.5)").await;
            db.run("CALL queen.run_timers()").await;
        }
        db.rows("SELECT count(*), count(ended_at) FROM queen.flow WHERE (flow_id, check_at) NOT IN (TABLE parked)")
            .await
    };
    assert_eq!(looked_at().await, "0|0");
    db.settle_next("completed").await;
    db.run("SELECT queen.cancel('q', (SELECT message_id FROM queen.timers WHERE queue = 'q' LIMIT 1))").await;
    assert_eq!(looked_at().await, "2|2");
}

#[tokio::test]
async fn a_chain_shows_its_stop_at_its_end_and_its_cancel_discards_the_dead_letter() {
    let db = Db::new().await;
    let mail = db.flow_with("stop_on_failure", 0).await;
    let ship = db.open_flow(&format!(", parent => {mail}")).await;
    db.run(&format!("SELECT queen.configure_flow({ship}, stop_on_failure => true)")).await;
    db.add_member(&ship, "").await;
    db.settle_next("dlq").await;
    db.last_jobs().await;
    assert_eq!(db.rows("SELECT is_stopped FROM queen.flows").await, "t\nt");
    assert_eq!(db.cancel_whole(&mail).await, "3|{}");
}

#[tokio::test]
async fn the_replay_of_somebody_elses_job_is_kept_but_not_cancelled() {
    for is_replayed_first in [false, true] {
        let db = Db::new().await;
        db.push("q", "shared").await;
        db.settle_next("dlq").await;
        let flow = db.flow_with("stop_on_failure", 0).await;
        if is_replayed_first {
            db.replay_open().await;
        }
        db.add_member(&flow, ", transaction_id => 'shared'").await;
        db.last_jobs().await;
        db.replay_open().await;
        db.last_jobs().await;
        assert_eq!(db.cancel_whole(&flow).await, r#"1|{"duplicate": 1}"#);
        db.return_next(7).await;
        db.delete_all_messages().await;
        assert_eq!(db.members_of(&flow).await, "completed 7");
    }
}

#[tokio::test]
async fn a_cancel_finds_a_member_after_a_seek_and_in_a_queue_without_its_group() {
    for (chance, answer) in
        [("seek('q', 'g', to_timestamp => '-infinity')", "3|{}"), ("dlq_move_v1(id, 'other') FROM queen.dlq()", "2|{}")]
    {
        let db = Db::new().await;
        let flow = db.open_flow(", consumer_group => 'g'").await;
        db.run(&format!("SELECT queen.configure_flow({flow}, true), queen.declare_jobs('other', 'z')")).await;
        db.add_member(&flow, "").await;
        db.settle_next("dlq").await;
        db.last_jobs().await;
        db.run(&format!("SELECT queen.{chance}")).await;
        assert_eq!(db.cancel_whole(&flow).await, answer);
    }
}

#[tokio::test]
async fn one_replay_serves_two_groups_and_a_cancel_finds_the_replays_of_both() {
    let db = Db::new().await;
    db.configure("q", r#"{"replayTo": "all"}"#).await;
    db.configure("last", r#"{"replayTo": "all"}"#).await;
    let in_both = async |queue: &str, status: &str| {
        let pop = format!("unnest('{{g,h}}'::text[]) name, queen.pop('{queue}', name, subscription_mode => 'all')");
        db.rows(&format!(
            "SELECT count(queen.ack(partition_id, transaction_id, '{status}', name, lease_id)) FROM {pop}"
        ))
        .await
    };
    let flow = db.flow_with("stop_on_failure", 1).await;
    in_both("q", "dlq").await;
    db.last_jobs().await;
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q', 'g')").await;
    db.run("SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'test', 'n')").await;
    assert_eq!(db.last_jobs().await, "");
    in_both("q", "completed").await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");

    assert_eq!(in_both("last", "dlq").await, "2");
    db.replay_open().await;
    assert_eq!(db.cancel_whole(&flow).await, "4|{}");
    assert_eq!(in_both("last", "completed").await, "0");
}

#[queen_tests::on_both_engines]
async fn a_skipped_or_cancelled_second_chance_does_not_become_a_completion_when_its_group_is_dropped() {
    let (rewind, skip) = ("seek('q', 'other', to_timestamp => '-infinity')", "seek('q', 'other', to_end => true)");
    let (drop, cancel) =
        ("drop_consumer_group('other', 'q')", r#"cancel_jobs('{"queue": "q", "consumerGroup": "other"}')"#);
    for (calls, outcome) in [
        ([rewind, skip], "dead"),
        ([rewind, cancel], "dead"),
        ([drop, skip], "dead"),
        (["dlq_move_v1(id) FROM queen.dlq()", skip], "skipped"),
    ] {
        let db = Db::new().await;
        db.configure("q", r#"{"replayTo": "group"}"#).await;
        db.run("SELECT queen.configure_group('q', 'g', subscription_mode => 'all')").await;
        let flow = db.flow_with("keep_members", 1).await;
        db.settle_for_other("dlq").await;
        for call in calls.into_iter().chain([drop]) {
            db.run(&format!("SELECT queen.{call}")).await;
        }
        db.return_next(7).await;
        assert_eq!(db.last_jobs().await, format!("1 {outcome}, 1 total"), "{calls:?}");
        assert!(db.members_of(&flow).await.starts_with(outcome), "{calls:?}");
    }
}

#[queen_tests::on_both_engines]
async fn members_that_have_ended_do_not_wait_again_when_the_last_group_is_dropped() {
    let db = Db::new().await;
    let flow = db.flow_with("keep_members", 3).await;
    db.return_next(7).await;
    db.settle_next("dlq").await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    db.last_jobs().await;
    db.run("SELECT queen.drop_consumer_group('g', 'q')").await;
    assert_eq!(db.members_of(&flow).await, "completed 7, dead no mailbox, skipped");
}

const REWIND: &str = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')";

#[queen_tests::on_both_engines]
async fn only_another_result_or_an_erasure_takes_the_result_of_a_counted_member() {
    let db = Db::new().await;
    let flow = db.flow_with("stop_on_failure", 3).await;
    db.return_next(1).await;
    db.return_next(4).await;
    db.settle_next("dlq").await;
    db.replay_open().await;
    db.return_next(9).await;
    assert_eq!(db.last_jobs().await, "3 completed, 3 total");
    let results = async || db.members_of(&flow).await.replace("completed ", "");
    db.run(REWIND).await;
    assert_eq!(results().await, "1, 4, 9");
    db.return_next(2).await;
    db.settle_next("dlq").await;
    assert_eq!(results().await, "2, 4, 9");
    for call in ["SELECT queen.seek('q', 'g', to_end => true)", "SELECT queen.drop_consumer_group('g', 'q')", REWIND] {
        db.run(call).await;
        assert_eq!(results().await, "2, 4, 9", "{call}");
    }
    db.settle_next("completed").await;
    db.delete_all_messages().await;
    assert_eq!(results().await, "2, 4, 9");
    assert_eq!(db.rows("SELECT count(*) FROM queen.kept_outcome").await, "4");
    db.run("SELECT queen.erase('q', 'Default', 'a request', false)").await;
    assert_eq!(db.members_of(&flow).await, "completed, completed, completed");
}

#[queen_tests::on_both_engines]
async fn a_seek_keeps_the_result_of_the_acknowledgment_for_which_it_has_waited() {
    let db = Db::new().await;
    let flow = db.flow_with("keep_members", 1).await;
    let (worker, operator) = (db.session().await, db.session().await);
    worker.run(&format!("CREATE TABLE leased AS SELECT * FROM queen.pop({POP})")).await;
    worker.run("BEGIN; SELECT queen.ack_with_result(lease_id, transaction_id, '7') FROM leased").await;
    operator.run("BEGIN").await;
    let commit = async {
        while db.rows("SELECT count(*) FROM pg_locks WHERE NOT granted").await == "0" {
            db.run("SELECT pg_sleep(0.01)").await;
        }
        worker.run("COMMIT").await;
    };
    tokio::join!(operator.run(REWIND), commit);
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    operator.run("COMMIT").await;
    assert_eq!(db.members_of(&flow).await, "completed 7");
}
