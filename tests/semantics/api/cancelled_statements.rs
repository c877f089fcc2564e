//! Functions that read much stored data can be cancelled.

use crate::support::Db;
use queen_tests::session::{Session, sqlstate};
use queen_tests::shared_cluster;
use std::time::Duration;

/// Returns the CPU time that a session has used. Unlike the clock, it stands still while the machine does other work.
fn cpu_time(session: &Session) -> Duration {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both functions write only to the variables that they get.
    let has_worked = unsafe {
        libc::clock_getcpuclockid(session.pid, &raw mut clock) == 0 && libc::clock_gettime(clock, &raw mut time) == 0
    };
    assert!(has_worked, "cannot read the CPU time of process {}", session.pid);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

#[tokio::test]
async fn every_function_that_reads_stored_messages_can_be_cancelled() {
    let db = Db::with_real_clock().await;
    // Each of 100 segments takes some milliseconds to decode.
    db.run("SELECT count(queen.push('dead', to_jsonb(repeat('x', 500000)))) FROM generate_series(1, 100)").await;
    let bytes = if queen_tests::is_long() { 4_000_000 } else { 1_000_000 };
    for _ in 0..100 {
        db.run(&format!("SELECT queen.push('q', to_jsonb(repeat('x', {bytes})))")).await;
    }
    db.run(
        "DO $$ BEGIN
             FOR i IN 1..100 LOOP
                 PERFORM queen.nack(m.lease_id, m.transaction_id, 'no', 'dlq')
                    FROM queen.pop('dead', 'g', subscription_mode => 'all') m;
             END LOOP;
         END $$",
    )
    .await;
    let session = Session::open(shared_cluster(), &db.name).await;
    for call in [
        "queen.messages('q')",
        "queen.partitions p CROSS JOIN queen.read(p.partition_id, 0) WHERE p.queue = 'q'",
        "queen.verify('q')",
        "queen.dlq()",
    ] {
        let sql = format!("SELECT count(*) FROM {call}");
        session.run(&sql).await;
        let before = cpu_time(&session);
        session.run(&sql).await;
        let uncancelled = cpu_time(&session) - before;
        session.run(&format!("SET statement_timeout = {}", (uncancelled.as_millis() / 10).max(1))).await;
        let before = cpu_time(&session);
        let error = session.try_rows(&sql).await.expect_err(call);
        let used = cpu_time(&session) - before;
        session.reset_statement_timeout().await;
        assert_eq!(sqlstate(&error), "57014", "{call}");
        assert!(used < uncancelled / 2, "{call}: not cancelled in time, used {used:?} of {uncancelled:?}");
    }
}
