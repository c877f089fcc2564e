//! Schedules in a dump, and `job_state` on a standby.

use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_schedule_waits_for_the_restore_and_then_runs_without_a_call() {
    let cluster = Cluster::start();
    let source = cluster.fresh_database().await;
    cluster.psql(&source, "SELECT queen.schedule('q', 's', '0 0 29 2 * Europe/Berlin', '1', 'p', runs => 2)");
    let copy = cluster.empty_database();
    cluster.pg_restore(&cluster.pg_dump(&source, &["--format=custom"]), &copy, &[]);
    assert_eq!(cluster.psql(&copy, "TABLE queen.schedules"), cluster.psql(&source, "TABLE queen.schedules"));

    let session = Session::open(&cluster, &copy).await;
    session.run("DELETE FROM queen.restored_table WHERE name = 'segment'").await;
    session.run("INSERT INTO queen.restored_table (name) VALUES ('timer') ON CONFLICT DO NOTHING").await;
    assert_eq!(session.one("SELECT sign FROM queen.hold_reason()").await, "tables");
    session.run("UPDATE queen.timer SET next_run_at = '2026-01-01Z', deliver_at = now(), due_at = now()").await;
    session.try_rows("CALL queen.run_timers(100)").await.expect("a hold is no error");
    assert_eq!(session.number("SELECT runs_left FROM queen.schedules").await, 2);
    session.run("SELECT queen.finish_restore()").await;
    session.wait_for("SELECT runs_left = 1 FROM queen.schedules").await;
    assert_eq!(session.stored_ids("q").await["p"], ["cron:s:2026-01-01T00:00:00Z"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_tells_the_state_of_jobs_and_lists_schedules() {
    let primary = Cluster::durable_with(&[NO_BACKGROUND_WORKER]);
    let db = primary.fresh_database().await;
    let session = Session::open(&primary, &db).await;
    session.run("SELECT queen.schedule('q', 's', '0 0 29 2 *', '1'); CREATE TABLE job (id uuid, state text)").await;
    for partition in ["Default", "ordered"] {
        let pop = format!("queen.pop('q', partition => '{partition}', lease_seconds => 3600)");
        for (state, delay, then) in [
            ("done", "NULL", format!("SELECT queen.ack_lease(lease_id) FROM {pop}")),
            ("dead", "NULL", format!("SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM {pop}")),
            ("running", "NULL", format!("SELECT FROM {pop}")),
            ("waiting", "NULL", "SELECT".to_owned()),
            ("scheduled", "'1 day'", "SELECT".to_owned()),
        ] {
            let push = format!("queen.push('q', '1', '{partition}', delay => {delay})");
            session.run(&format!("INSERT INTO job SELECT message_id, '{state}' FROM {push}")).await;
            session.run(&then).await;
        }
    }
    let standby = primary.start_standby(&[]);
    let reader = Session::open(&standby, &db).await;
    assert_eq!(reader.number("SELECT count(*) FROM job WHERE queen.job_state('q', id) = state").await, 10);
    assert_eq!(reader.one("SELECT name FROM queen.schedules").await, "s");
}
