//! Runs `vectors/policy.json` in memory.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod common;

use common::{Script, vectors};
use queen_jobs::testing::Harness;
use std::time::Duration;

#[tokio::test(start_paused = true)]
async fn jobs_in_memory_follow_the_policy_vectors() {
    for vector in vectors() {
        let name = &vector.title;
        let (script, worker) = Script::worker(&vector, Duration::from_secs(1));
        let h = Harness::start(worker);
        h.backend.publish_raw("vectors", &vector.body).unwrap();
        let is_settled = || h.backend.acked("vectors").len() + h.backend.dead_letters("vectors").len() == 1;
        h.wait_for(name, is_settled).await;
        script.check(&vector);
        let dead_letters = h.backend.dead_letters("vectors");
        assert_eq!(dead_letters.len(), usize::from(vector.dead_letter.is_some()), "{name}");
        if let (Some(expected), [(_, reason)]) = (&vector.dead_letter, dead_letters.as_slice()) {
            assert!(reason.starts_with(&expected.reason), "{name}: {reason}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_no_job_does_not_affect_others() {
    let (_, worker) = Script::worker(&vectors()[2], Duration::from_secs(1));
    let h = Harness::start(worker);
    for body in ["[1]", "null", r#"{"job_type": "three_attempts", "payload": {"n": 1}}"#, "{}"] {
        h.backend.publish_raw("vectors", body).unwrap();
    }
    h.wait_for("the job", || h.backend.acked("vectors").len() == 1).await;
    assert_eq!(h.backend.dead_letters("vectors").len(), 3);
    assert_eq!(h.backend.dead_letters("vectors")[0].0.payload.get(), "[1]");
}
