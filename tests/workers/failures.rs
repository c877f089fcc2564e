//! Jobs fail.

use crate::Language;
use crate::scene::{Scene, job, task};
use queen_tests::defaults;
use serde_json::json;

pub async fn a_later_worker_with_more_attempts_gets_all_of_them(language: Language) {
    defaults::pin_original("three times a worker's attempts");
    let scene = Scene::new(language).await;
    scene.ready_worker(json!({"attempts": 1})).await.stop().await;
    scene.push([task("hopeless", &["fail"])]).await;
    let _worker = scene.worker(json!({"attempts": 8}));
    scene.settled().await;
    assert_eq!(scene.attempts("hopeless"), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(scene.dead_letters("error_code").await, ["retries_exhausted"]);
}

pub async fn a_panic_or_a_garbled_error_is_a_failed_attempt(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.worker(json!({"attempts": 2}));
    for (name, action) in [("task", "panic"), ("thread", "panic"), ("task", "garble")] {
        let (once, always) = (format!("{name} {action} once"), format!("{name} {action} always"));
        scene.push([job(name, &once, &[action, "done"]), job(name, &always, &[action])]).await;
        scene.settled().await;
        assert_eq!([scene.attempts(&once), scene.attempts(&always)], [[1, 2], [1, 2]]);
    }
    assert_eq!(
        scene.dead_letters("concat_ws(', ', transaction_id, error_code, error LIKE '%out of bounds%')").await,
        [
            "task garble always, retries_exhausted, f",
            "task panic always, retries_exhausted, t",
            "thread panic always, retries_exhausted, t"
        ]
    );
    worker.stop().await;
}

pub async fn the_same_error_in_two_job_types_is_two_failures(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([job("task", "1", &["fail"]), job("task", "2", &["fail"]), job("reset", "3", &["fail"])]).await;
    let _worker = scene.worker(json!({"attempts": 1}));
    scene.settled().await;
    let fingerprints = scene.dead_letters("fingerprint").await;
    assert_eq!(fingerprints[0], fingerprints[1]);
    assert_ne!(fingerprints[0], fingerprints[2]);
    assert_eq!(scene.dead_letters("job").await, ["task", "task", "reset"]);
    for error in scene.dead_letters("error").await {
        assert!(error.starts_with("max attempts (1) exhausted after attempt 1: "), "{error}");
    }
    if let Some(place) = language.traceback {
        for traceback in scene.dead_letters("traceback").await {
            assert!(traceback.contains(place), "{traceback}");
        }
    }
}
