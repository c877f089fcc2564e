//! Every id that a push has returned leads to its job.

use crate::outcomes::results::POP;
use crate::support::Db;
use std::time::Duration;

pub const DAY: Duration = Duration::from_secs(86_400);

impl Db {
    /// Completes the next job of the group `g` with this result.
    pub async fn return_next(&self, result: i32) {
        let ack = format!("queen.ack_with_result(m.lease_id, m.transaction_id, '{result}')");
        assert_eq!(self.rows(&format!("SELECT success FROM queen.pop({POP}) m, {ack}")).await, "t");
    }

    pub async fn replay_open(&self) {
        self.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    }

    async fn ask(&self, function: &str, id: &str) -> String {
        self.rows(&format!("SELECT queen.{function}('q', {id}, 'g')")).await
    }

    async fn answer_for(&self, id: &str) -> String {
        self.rows(&format!("SELECT concat_ws(' ', coalesce(outcome, state), result) FROM queen.job_result('q', {id})"))
            .await
    }

    /// Returns the id of a push that its commit drops as a duplicate, and that of the original.
    async fn double_click(&self) -> (String, String) {
        self.configure("q", r#"{"parallel": "all"}"#).await;
        self.push("q", "first").await;
        self.settle_next("completed").await;
        let other = self.session().await;
        other.run("BEGIN").await;
        let ids = (other.enqueue("export", "").await, self.enqueue("export", "").await);
        other.run("COMMIT").await;
        assert_ne!(ids.0, ids.1);
        ids
    }
}

#[tokio::test]
async fn the_id_of_a_duplicate_leads_through_replays_until_retention() {
    let (db, clock) = Db::with_clock().await;
    let (dropped, original) = db.double_click().await;
    assert_eq!(db.rows(&format!("SELECT queen.job('q', {dropped}) ->> 'messageId' = {original}")).await, "t");
    for _ in 0..2 {
        assert_eq!(db.ask("job_state", &dropped).await, "waiting");
        db.settle_next("dlq").await;
        assert_eq!(db.answer_for(&dropped).await, "dead");
        db.replay_open().await;
    }
    db.return_next(14).await;
    clock.advance(3 * DAY);
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.answer_for(&dropped).await, "completed 14");
    assert_eq!(db.rows(&format!("CALL queen.wait_job('q', {dropped})")).await, "ended");
    db.delete_all_messages().await;
    assert_eq!(db.answer_for(&dropped).await, "unknown");
    clock.advance(9 * DAY);
    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.job_alias").await, "0");
}

#[tokio::test]
async fn a_replayed_job_is_run_and_cancelled_by_each_of_its_ids() {
    for is_deleted in [false, true] {
        let db = Db::new().await;
        let (dropped, original) = db.double_click().await;
        db.settle_next("dlq").await;
        if is_deleted {
            db.delete_all_messages().await;
        }
        db.replay_open().await;
        db.run(&format!("SELECT queen.nack(lease_id, transaction_id, delay => '1 hour') FROM queen.pop({POP})")).await;
        assert_eq!(db.ask("run_now", &original).await, "due");
        assert_eq!(db.ask("cancel", &dropped).await, "cancelled");
        assert_eq!(db.pop(POP).await.ids, "");
        assert_eq!(db.answer_for(&original).await, "cancelled");
    }
}

#[queen_tests::on_both_engines]
async fn a_timer_that_fires_as_a_duplicate_leads_to_the_original() {
    let db = Db::new().await;
    let scheduled = db.enqueue("a", ", delay => '1 s'").await;
    db.enqueue("a", "").await;
    db.run("SELECT pg_sleep(1.1)").await;
    db.run("CALL queen.run_timers()").await;
    db.return_next(7).await;
    assert_eq!(db.answer_for(&scheduled).await, "completed 7");
}

#[tokio::test]
async fn a_replaced_timer_leads_to_its_successor() {
    let db = Db::new().await;
    let keyed = ", delay => '1 hour', timer_key => 'k'";
    let cancelled = db.enqueue("a", keyed).await;
    db.run("SELECT queen.cancel_timer('q', 'k')").await;
    let ids = [db.enqueue("b", keyed).await, db.enqueue("c", keyed).await, db.enqueue("d", keyed).await];
    assert_eq!(db.answer_for(&ids[0]).await, "scheduled");
    assert_eq!(db.ask("run_now", &ids[0]).await, "due");
    db.run("CALL queen.run_timers()").await;
    db.return_next(7).await;
    for id in &ids {
        assert_eq!(db.answer_for(id).await, "completed 7");
    }
    assert_eq!(db.answer_for(&cancelled).await, "cancelled");
}

#[tokio::test]
async fn the_id_of_a_replaced_timer_cancels_its_successor() {
    let keyed = ", delay => '1 hour', timer_key => 'k'";
    for step in ["scheduled", "unwritten", "stored"] {
        let db = Db::new().await;
        db.push("q", "first").await;
        db.settle_next("completed").await;
        let earlier = db.enqueue("a", keyed).await;
        db.run("SELECT queen.cancel_timer('q', 'k')").await;
        let old = db.enqueue("b", keyed).await;
        db.run("BEGIN").await;
        let ids = [db.enqueue("c", keyed).await, db.enqueue("d", keyed).await];
        if step != "unwritten" {
            db.run("COMMIT").await;
        }
        if step == "stored" {
            db.ask("run_now", &old).await;
            db.run("CALL queen.run_timers()").await;
        }
        assert_eq!(db.ask("cancel", &earlier).await, "unknown", "{step}");
        assert_eq!(db.ask("cancel", &old).await, "cancelled", "{step}");
        db.run("COMMIT").await;
        for id in [&old, &ids[0], &ids[1]] {
            assert_eq!(db.answer_for(id).await, "cancelled", "{step}");
        }
        assert_eq!([db.rows("SELECT count(*) FROM queen.timers").await, db.pop(POP).await.ids], ["0", ""], "{step}");
    }
}

#[queen_tests::on_both_engines]
async fn a_second_group_neither_breaks_the_question_nor_hides_a_skip() {
    let db = Db::new().await;
    db.push("q", "first").await;
    db.run(
        "SELECT queen.pop('q', g, subscription_mode => 'all', auto_ack => true) FROM unnest('{g,billing}'::text[]) g",
    )
    .await;
    let flow = db.open_tolerant_flow("").await;
    let member = db.add_member(&flow, "").await;
    db.seal(&flow).await;
    db.return_next(7).await;
    assert_eq!(db.answer_for(&member).await, "waiting");
    db.run("SELECT queen.seek('q', 'billing', to_end => true)").await;
    assert_eq!(db.answer_for(&member).await, "skipped");
    assert_eq!(db.last_jobs().await, "1 skipped, 1 total");
}
