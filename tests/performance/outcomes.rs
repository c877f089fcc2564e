//! Progress and flows cost the same however many came before.

use crate::support::{Backend, Report, cluster};

const REPORT: &str = "PERFORM queen.set_progress(current_setting('test.lease')::uuid, 'a', to_jsonb(n))";

/// Also returns a session whose snapshot keeps all old reports.
async fn after_reports(count: usize) -> [Backend; 2] {
    let database = cluster().database_with_stopped_clock();
    let [worker, export] = [Backend::open(&database).await, Backend::open(&database).await];
    worker.run("SELECT queen.push('q', '1', transaction_id => 'a')").await;
    worker
        .run("SELECT set_config('test.lease', lease_id::text, false) FROM queen.pop('q', lease_seconds => 3600)")
        .await;
    export.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    report_progress(&worker, count).await;
    [worker, export]
}

async fn report_progress(worker: &Backend, count: usize) {
    worker.run(&format!("DO $$ BEGIN FOR n IN 1..{count} LOOP {REPORT}; COMMIT; END LOOP; END $$")).await;
}

#[tokio::test]
async fn progress_stays_cheap_beside_an_open_transaction() {
    let (few, many, mut report) = (after_reports(400).await, after_reports(4000).await, Report::default());
    report
        .compare("set_progress", 1.3, &few[0], &many[0], async |worker| {
            worker.cost(10, report_progress(worker, 10)).await
        })
        .await;
    report.assert_within_limits();
}
