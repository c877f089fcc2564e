//! Messages that only ever come back, and jobs that wait on purpose.

use crate::support::Db;
use queen_tests::clock::Clock;
use std::time::Duration;

const POP: &str =
    "queen.pop('q', 'g', batch => 1, subscription_mode => 'all', lease_seconds => 3600, partition => 'k')";
const OTHERS_FLOW: &str = "SELECT queen.push('q', '1', 'other'); COMMIT;
    SELECT queen.pop('q', 'g', subscription_mode => 'all', partition => 'other', auto_ack => true)";
const PROBLEMS: &str = "SELECT kind FROM queen.problems() WHERE severity <> 'info'";
const LOOP: &str = "SELECT string_agg(details ->> 'name', ' ') FROM queen.problems() WHERE details ? 'messageId'";

/// The group `g` of a queue whose key `k` has one message.
struct Scene {
    db: Db,
    clock: Clock,
}

impl Scene {
    async fn new() -> Self {
        let (db, clock) = Db::with_clock().await;
        db.configure("q", "{}").await;
        db.pop("'q', 'g', subscription_mode => 'all'").await;
        db.push_to("q", "k", "a").await;
        Self { db, clock }
    }

    /// Runs `work` each minute, and housekeeping every five. Returns what `problems()` has listed at any time.
    async fn work_for(&self, minutes: u32, work: &[&str]) -> String {
        let mut seen = std::collections::BTreeSet::new();
        for minute in 1..=minutes {
            self.clock.advance(Duration::from_secs(60));
            for sql in work {
                self.db.run(sql).await;
            }
            if minute % 5 == 0 {
                self.db.run("SELECT queen.maintain()").await;
                seen.extend(self.db.rows(PROBLEMS).await.split_whitespace().map(str::to_owned));
            }
        }
        Vec::from_iter(seen).join(" ")
    }
}

fn give_back(status: &str, delay: &str) -> String {
    format!(
        "SELECT queen.nack(lease_id, transaction_id, 'down', '{status}', delay => nullif('{delay}', '')::interval) FROM {POP}"
    )
}

#[queen_tests::on_both_engines]
async fn a_message_that_keeps_coming_back_is_a_stall_also_while_others_flow() {
    for delay in ["", "30 s", "5 min"] {
        for others in ["", OTHERS_FLOW] {
            let (scene, case) = (Scene::new().await, format!("{delay} {others}"));
            let work = [&give_back("retry", delay), others];
            assert_eq!(scene.work_for(25, &work).await, "", "{case}");
            scene.work_for(25, &work).await;
            for _ in 0..3 {
                assert_eq!(scene.work_for(5, &work).await, "stalled", "{case}");
            }
            let metrics = scene.db.rows(include_str!("../../../sidecar/sql/dlq_metrics.sql")).await;
            assert!(metrics.replace(' ', "").contains(r#"[[["queue","q"],["what","group"]],1]"#), "{case}: {metrics}");

            scene.clock.advance(Duration::from_secs(301));
            scene.db.run(&format!("SELECT queen.ack_lease(lease_id) FROM {POP}")).await;
            assert_eq!(scene.db.rows(PROBLEMS).await, "", "{case}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn the_problem_names_the_message_and_its_key() {
    let scene = Scene::new().await;
    scene.work_for(50, &[&give_back("retry", ""), OTHERS_FLOW]).await;
    let problem = "SELECT p.consumer_group, p.details ->> 'cause', m.transaction_id, p.description
                     FROM queen.problems() p JOIN queen.messages('q') m ON m.message_id::text = p.details ->> 'messageId'";
    let problem = scene.db.rows(problem).await;
    assert!(problem.starts_with("g|deferred|a|A message of key k in queue q keeps coming back."), "{problem}");
    scene.db.run("SELECT queen.pause_group('q', 'g', 'outage')").await;
    assert_eq!(scene.db.rows(PROBLEMS).await, "paused");
}

#[queen_tests::on_both_engines]
async fn a_loop_is_found_although_its_message_is_always_leased() {
    let scene = Scene::new().await;
    scene.db.run(&format!("CREATE TABLE held AS SELECT lease_id FROM {POP}")).await;
    let retry = "SELECT queen.nack(lease_id, 'a', 'timeout', 'retry') FROM held";
    let pop = format!("UPDATE held SET lease_id = (SELECT lease_id FROM {POP})");
    assert_eq!(scene.work_for(50, &[retry, &pop, OTHERS_FLOW]).await, "stalled");
}

#[queen_tests::on_both_engines]
async fn a_loop_is_found_behind_hundreds_of_keys_that_wait_on_purpose() {
    let scene = Scene::new().await;
    scene.db.run(&format!("SELECT queen.ack_lease(lease_id) FROM {POP}")).await;
    scene.db.run("SELECT queen.push('q', '1', 'waits-' || n) FROM generate_series(1, 450) n").await;
    let defer = "SELECT queen.nack(lease_id, transaction_id, status => 'retry', delay => '1 day')
                   FROM queen.pop('q', 'g', batch => 450, max_partitions => 450)";
    scene.db.run(defer).await;
    scene.db.push_to("q", "last", "b").await;
    scene.work_for(60, &[&give_back("retry", "").replace("'k'", "'last'"), OTHERS_FLOW]).await;
    assert_eq!(scene.db.rows(LOOP).await, "last");
}

#[queen_tests::on_both_engines]
async fn a_released_message_leaves_its_group_behind() {
    for others in ["", OTHERS_FLOW] {
        let seen = Scene::new().await.work_for(50, &[&give_back("release", ""), others]).await;
        assert!(seen.contains("behind"), "{others}: {seen}");
    }
}

#[queen_tests::on_ordered_engine]
async fn a_message_that_waits_behind_a_loop_leaves_its_group_behind() {
    for others in ["", OTHERS_FLOW] {
        let scene = Scene::new().await;
        scene.db.push_to("q", "k", "b").await;
        assert_eq!(scene.work_for(50, &[&give_back("retry", ""), others]).await, "behind stalled", "{others}");
    }
}

#[queen_tests::on_both_engines]
async fn long_pauses_and_failures_are_no_loop() {
    for (status, delay) in [("retry", "11 min"), ("retry", "15 min"), ("retry", "1 hour"), ("failed", "7 min")] {
        let seen = Scene::new().await.work_for(120, &[&give_back(status, delay), OTHERS_FLOW]).await;
        assert_eq!(seen, "", "{status} {delay}");
    }
}

#[queen_tests::on_both_engines]
async fn a_job_that_reports_progress_may_keep_deferring_itself() {
    let poll = format!(
        "SELECT queen.set_progress(lease_id, transaction_id, to_jsonb(now())),
                queen.nack(lease_id, transaction_id, status => 'retry', delay => '30 s') FROM {POP}"
    );
    assert_eq!(Scene::new().await.work_for(60, &[&poll, OTHERS_FLOW]).await, "");
}

#[queen_tests::on_both_engines]
async fn a_loop_counts_from_its_beginning_and_not_from_the_push() {
    let scene = Scene::new().await;
    scene.db.run(&give_back("retry", "1 hour")).await;
    assert_eq!(scene.work_for(75, &[&give_back("retry", "30 s"), OTHERS_FLOW]).await, "");
}

#[queen_tests::on_both_engines]
async fn a_deferred_message_that_nobody_takes_is_no_loop() {
    let scene = Scene::new().await;
    scene.work_for(10, &[&give_back("retry", ""), OTHERS_FLOW]).await;
    assert_eq!(scene.work_for(60, &[OTHERS_FLOW]).await, "behind");
}
