//! Flows: members in the queue `q`, and a last job in `last`.

use crate::outcomes::results::{KEY, POP};
use crate::support::Db;
use queen_tests::session::quote;

impl Db {
    /// Returns the quoted id.
    pub async fn open_flow(&self, more: &str) -> String {
        quote(&self.rows(&format!("SELECT queen.open_flow('last', '\"all done\"'{more})")).await)
    }

    /// Returns a flow whose last job also follows a failure.
    pub async fn open_tolerant_flow(&self, more: &str) -> String {
        let flow = self.open_flow(more).await;
        self.run(&format!("SELECT queen.configure_flow({flow}, stop_on_failure => false)")).await;
        flow
    }

    pub async fn add_member(&self, flow: &str, more: &str) -> String {
        quote(&self.rows(&format!("SELECT message_id FROM queen.push_to_flow({flow}, 'q', '1'{more})")).await)
    }

    pub async fn seal(&self, flow: &str) {
        assert_eq!(self.rows(&format!("SELECT queen.seal_flow({flow})")).await, "t");
    }

    /// Counts all members, and returns the counts of each last job that are not 0.
    pub async fn last_jobs(&self) -> String {
        self.run("UPDATE queen.flow SET check_at = '2020-01-01'").await;
        let is_counting = "SELECT FROM queen.flow WHERE ended_at IS NULL
                              AND (check_at < '2021-01-01' OR next_member > '00000000-0000-0000-0000-000000000000')";
        while self.rows(&format!("SELECT EXISTS ({is_counting})")).await == "t" {
            self.run("CALL queen.run_timers(1000)").await;
        }
        self.rows(
            r#"SELECT (SELECT string_agg(value || ' ' || key, ', ' ORDER BY key)
                         FROM jsonb_each_text(m.headers -> 'x-queen-flow-counts') WHERE value <> '0' OR key = 'total')
                 FROM queen.messages('last') m ORDER BY m."offset""#,
        )
        .await
    }

    pub async fn flow_has(&self, flow: &str, columns: &str) -> String {
        self.rows(&format!("SELECT {columns} FROM queen.flow_state({flow})")).await
    }
}

#[tokio::test]
async fn a_duplicate_whose_queue_is_dropped_counts_as_cancelled() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let flow = db.open_tolerant_flow("").await;
    db.add_member(&flow, ", transaction_id => 'a'").await;
    db.seal(&flow).await;
    db.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(db.last_jobs().await, "1 cancelled, 1 total");
}

#[queen_tests::on_both_engines]
async fn the_last_job_comes_once_when_the_flow_is_sealed_and_all_members_have_ended() {
    let db = Db::new().await;
    let flow = db.open_tolerant_flow("").await;
    db.add_member(&flow, "").await;
    db.settle_next("completed").await;
    assert_eq!(db.last_jobs().await, "");
    db.add_member(&flow, "").await;
    db.seal(&flow).await;
    assert_eq!(db.last_jobs().await, "");
    assert_eq!(db.flow_has(&flow, "state, total, unfinished, completed").await, "sealed|2|1|1");
    assert_eq!(db.rows(&format!("SELECT queen.job_state('last', {flow})")).await, "scheduled");

    let add = "queen.push_to_flow((m.headers ->> 'x-queen-flow')::uuid, 'q', '2')";
    db.run(&format!("SELECT queen.ack_lease(m.lease_id) FROM queen.pop({POP}) m, {add}")).await;
    assert_eq!(db.last_jobs().await, "");
    db.settle_next("dlq").await;
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('q')").await;
    assert_eq!(db.rows(&format!("SELECT headers ? 'x-queen-flow' FROM queen.pop({POP})")).await, "f");
    for _ in 0..2 {
        assert_eq!(db.last_jobs().await, "2 completed, 1 dead, 3 total");
    }
    assert_eq!(db.rows(&format!("SELECT state FROM queen.job_result('last', {flow})")).await, "waiting");
    assert_eq!(db.rows(&format!("SELECT queen.seal_flow({flow})")).await, "f");
    assert_eq!(db.sqlstate(&format!("SELECT queen.push_to_flow({flow}, 'q', '1')")).await, "QN031");

    db.run("SELECT queen.maintain()").await;
    assert_eq!(db.flow_has(&flow, "state").await, "finished");
    db.run("UPDATE queen.flow SET ended_at = now() - interval '8 days'; SELECT queen.maintain()").await;
    assert_eq!(db.flow_has(&flow, "state").await, "");
}

#[queen_tests::on_both_engines]
async fn members_keep_their_outcome_when_its_evidence_is_deleted_before_the_count() {
    for (deletion, third) in [
        (None, "1 completed, 1 dead, 1 expired"),
        (Some("queen.drop_queue('q')"), "1 cancelled, 1 completed, 1 dead"),
        (
            Some("queen.seek('q', 'g', to_timestamp => '-infinity'), queen.seek('q', 'g', to_end => true)"),
            "1 completed, 1 dead, 1 skipped",
        ),
        (
            Some("queen.drop_consumer_group('g'), queen.seek('q', 'h', to_end => true)"),
            "1 completed, 1 dead, 1 skipped",
        ),
    ] {
        let db = Db::new().await;
        let flow = db.open_tolerant_flow("").await;
        db.run(&format!("SELECT queen.push_to_flow({flow}, 'q', '1') FROM generate_series(1, 3)")).await;
        db.seal(&flow).await;
        db.settle_next("completed").await;
        db.settle_next("dlq").await;
        match deletion {
            Some(call) => db.run(&format!("SELECT {call}")).await,
            None => db.delete_all_messages().await,
        }
        assert_eq!(db.last_jobs().await, format!("{third}, 3 total"), "{deletion:?}");
    }
}

#[queen_tests::on_parallel_engine]
async fn scheduled_members_are_awaited_until_they_end_or_are_cancelled() {
    let db = Db::new().await;
    let flow = db.open_tolerant_flow("").await;
    db.add_member(&flow, ", delay => '1 day', timer_key => 'replaced'").await;
    let later = db.add_member(&flow, ", delay => '1 day', timer_key => 'replaced'").await;
    for more in [", delay => '1 day'", ""] {
        let id = db.add_member(&flow, more).await;
        db.run(&format!("SELECT queen.cancel('q', {id})")).await;
    }
    db.seal(&flow).await;
    assert_eq!([db.last_jobs().await, db.flow_has(&flow, "unfinished").await], ["", "2"]);
    db.run(&format!("SELECT queen.run_now('q', {later})")).await;
    db.session().await.run("CALL queen.run_timers()").await;
    db.run("SELECT queen.pop('q', auto_ack => true)").await;
    assert_eq!(db.last_jobs().await, "2 cancelled, 2 completed, 4 total");
}

#[queen_tests::on_both_engines]
async fn a_duplicate_member_waits_for_its_original_also_if_the_commit_drops_it() {
    let db = Db::new().await;
    let flow = db.open_tolerant_flow("").await;
    db.push("q", "known").await;
    db.run("BEGIN").await;
    db.add_member(&flow, ", transaction_id => 'known'").await;
    db.add_member(&flow, ", transaction_id => 'known', unique_until => 'started'").await;
    db.add_member(&flow, ", transaction_id => 'raced'").await;
    db.session().await.push("q", "raced").await;
    db.run("COMMIT").await;
    db.seal(&flow).await;
    assert_eq!([db.last_jobs().await, db.flow_has(&flow, "unfinished").await], ["", "3"]);
    db.settle_next("completed").await;
    db.settle_next("dlq").await;
    assert_eq!(db.last_jobs().await, "2 completed, 1 dead, 3 total");
}

#[queen_tests::on_both_engines]
async fn all_readers_must_settle_a_member_unless_the_flow_names_its_group() {
    let db = Db::new().await;
    for more in ["", ", consumer_group => 'g'"] {
        let flow = db.open_tolerant_flow(more).await;
        db.add_member(&flow, ", transaction_id => 'a'").await;
        db.seal(&flow).await;
    }
    let other = db.pop("'q', 'other', subscription_mode => 'all'").await;
    db.settle_next("completed").await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    db.ack(&other, "a", "dlq").await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total\n1 dead, 1 total");
}

#[tokio::test]
async fn a_last_job_can_be_a_member_of_another_flow_and_can_be_cancelled() {
    let db = Db::new().await;
    let parent = db.open_tolerant_flow("").await;
    let child = format!(", parent => {parent}");
    let (empty, cancelled) = (db.open_flow(&child).await, db.open_flow(&child).await);
    db.run(&format!("SELECT queen.open_flow('dropped', '1'{child})")).await;
    db.seal(&parent).await;
    assert_eq!([db.last_jobs().await, db.flow_has(&parent, "unfinished").await], ["", "3"]);
    db.seal(&empty).await;
    assert_eq!(
        db.rows(&format!("SELECT queen.cancel('last', {cancelled}), queen.drop_queue('dropped')")).await,
        "cancelled|t"
    );
    assert_eq!(db.last_jobs().await, "0 total");
    assert_eq!(db.rows(&format!("SELECT outcome FROM queen.job_result('last', {cancelled})")).await, "cancelled");
    db.run("SELECT queen.pop('last', auto_ack => true)").await;
    assert_eq!(db.last_jobs().await, "0 total\n2 cancelled, 1 completed, 3 total");
}

#[tokio::test]
async fn a_large_flow_is_counted_in_parts_past_an_unfinished_member() {
    let db = Db::new().await;
    let flow = db.open_flow("").await;
    let item = format!("json_build_object('queue', 'q', 'payload', n, 'flowId', {flow})");
    db.run(&format!(
        "SELECT count(*) FROM queen.push_items((SELECT json_agg({item})::text FROM generate_series(1, 4100) n))"
    ))
    .await;
    db.seal(&flow).await;
    let first = db.pop(POP).await;
    db.run("SELECT count(*) FROM queen.pop('q', 'g', batch => 5000, auto_ack => true)").await;
    assert_eq!([db.last_jobs().await, db.flow_has(&flow, "unfinished").await], ["", "1"]);
    db.ack(&first, &first.ids, "completed").await;
    assert_eq!(db.last_jobs().await, "4100 completed, 4100 total");
}

#[tokio::test]
async fn the_last_job_of_an_encrypted_queue_is_never_stored_as_plain_text() {
    let db = Db::new().await;
    db.run(KEY).await;
    db.configure("last", r#"{"encryptionEnabled": true}"#).await;
    db.seal(&db.open_flow("").await).await;
    assert_eq!(db.rows("SELECT payload ~ 'all done' FROM queen.flow").await, "f");
    db.last_jobs().await;
    assert_eq!(db.rows("SELECT payload FROM queen.pop('last')").await, "\"all done\"");
}

#[tokio::test]
async fn a_member_that_is_rolled_back_or_refused_is_not_counted() {
    let db = Db::new().await;
    let flow = db.open_flow("").await;
    db.run(&format!("BEGIN; SAVEPOINT s; SELECT queen.push_to_flow({flow}, 'q', '1'); ROLLBACK TO s; COMMIT")).await;
    let item = |id: &str| format!("json_build_object('queue', 'q', 'payload', 1, 'flowId', {id})");
    for (id, state, text) in
        [("7", "QN008", "flowId must be a UUID"), ("gen_random_uuid()", "22023", "there is no flow")]
    {
        let error =
            db.error(&format!("SELECT queen.push_items(json_build_array({}, {})::text)", item(&flow), item(id))).await;
        assert!(error.0 == state && error.1.contains(text) && error.1.contains("item 1"), "{error:?}");
    }
    assert_eq!(db.flow_has(&flow, "total").await, "0");
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000009'").await;
    assert_eq!(db.sqlstate(&format!("SELECT queen.seal_flow({flow})")).await, "22023");
    assert_eq!(db.flow_has(&flow, "total").await, "");
}
