//! Jobs in PostgreSQL have the same outcomes and texts as jobs in memory.

use crate::support::{BRIEF_WAIT, Database, Running, wait_for};
use queen_tests::session::quote;
use std::time::Duration;

#[path = "../../crates/queen-jobs/tests/common/mod.rs"]
mod common;

#[tokio::test]
async fn jobs_in_postgresql_follow_the_policy_vectors() {
    for vector in common::vectors() {
        let name = &vector.title;
        let db = Database::new().await;
        let item = format!(r#"[{{"queue": "vectors", "payload": {}}}]"#, vector.body);
        db.session.run(&format!("SELECT queen.push_batch({})", quote(&item))).await;
        let (script, worker) = common::Script::worker(&vector, Duration::from_millis(10));
        let worker = Running::start(worker.unknown_jobs_wait(BRIEF_WAIT), db.pool.clone());
        wait_for(name, async || {
            let unsettled = "SELECT sum(pending + processing) FROM queen.queues WHERE queue = 'vectors'";
            db.session.number(unsettled).await == 0
        })
        .await;
        worker.stop().await;
        script.check(&vector);
        let dead_letters = db
            .session
            .rows(
                "SELECT d.reason, d.failure_class, d.error_code, d.payload_text, c.payload_text,
                        c.headers ->> 'x-death-reason' = d.reason, c.headers ->> 'x-original-queue',
                        c.headers ->> 'x-attempts'
                   FROM queen.dlq('vectors') d FULL JOIN queen.messages('vectors.dead') c ON true",
            )
            .await;
        let Some(expected) = &vector.dead_letter else {
            assert!(dead_letters.is_empty(), "{name}: {dead_letters:?}");
            continue;
        };
        let [row] = dead_letters.as_slice() else { panic!("{name}: {dead_letters:?}") };
        let row: Vec<&str> = row.iter().map(|column| column.as_deref().unwrap_or("NULL")).collect();
        assert!(row[0].starts_with(&expected.reason), "{name}: {}", row[0]);
        let rest = [expected.class.as_str(), &expected.code, &vector.body, &vector.body, "t", "vectors"];
        assert_eq!(row[1..7], rest, "{name}");
        assert_eq!(row[7], expected.attempts, "{name}: x-attempts");
        let exhausted = db.session.one("SELECT exhaustion_rate FROM queen.dlq_stats('vectors')").await;
        assert_eq!(exhausted == "1", expected.code == "retries_exhausted", "{name}");
    }
}
