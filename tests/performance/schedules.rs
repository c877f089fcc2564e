//! Schedules and `job_state` cost the same with ten times as many timers, partitions and audit events.

use crate::support::{Backend, Report, cluster};

async fn filled(size: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    for sql in [
        r#"SELECT queen.configure('q', '{"parallel": "all"}'), queen.schedule('q', 's', '0 0 29 2 *', '1')"#,
        "CREATE TABLE job AS SELECT message_id FROM queen.push('q', '1')",
        "SELECT queen.ack_lease(lease_id) FROM queen.pop('q')",
        &format!(
            "SELECT count(queen.push('q', '1', n::text)), count(queen.push('q', '1', delay => '1 day')) FROM generate_series(1, {size}) n"
        ),
        &format!("SELECT count(queen.run_schedule('q', 's')) FROM generate_series(1, {size})"),
    ] {
        backend.run(sql).await;
    }
    // The runs that are kept lie in segments of equal size, and too far apart for a search by time to read a second one.
    for _ in 0..10 {
        backend.run("SELECT queen.run_schedule('q', 's')").await;
        backend.run("SELECT pg_sleep(0.011)").await;
    }
    backend
}

#[tokio::test]
async fn schedules_and_job_state_do_not_depend_on_the_size_of_the_queue() {
    let (few, many) = (filled(200).await, filled(2000).await);
    let mut report = Report::default();
    for statistics in ["SELECT", "ANALYZE queen.timer, queen.dlq_event"] {
        few.run(statistics).await;
        many.run(statistics).await;
        for sql in [
            "SELECT queen.job_state('q', message_id) FROM job",
            "SELECT queen.job_state('q', gen_random_uuid())",
            "SELECT queen.schedule('q', 's', '0 0 29 2 *', '1')",
            "SELECT * FROM queen.schedules WHERE queue = 'q'",
            "SELECT * FROM queen.key_problems()",
        ] {
            report.compare(sql, 2.0, &few, &many, async |b| b.cost(1, b.run(sql)).await).await;
        }
    }
    report.assert_within_limits();
}
