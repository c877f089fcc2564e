//! A job without arguments is `null` for serde, and `{}` in other languages.

use queen_jobs::{Job, MemoryBackend, Worker};
use serde::{Deserialize, Serialize};
use std::future::pending;

#[derive(Serialize, Deserialize)]
struct Unit;

#[derive(Serialize, Deserialize)]
struct Grown {
    #[serde(default)]
    days: u32,
}

#[derive(Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    inner: Grown,
}

#[derive(Serialize, Deserialize)]
struct Required {
    days: u32,
}

#[derive(Serialize, Deserialize)]
struct Optional(Option<Required>);

#[derive(Serialize, Deserialize)]
struct Wrapped(Grown);

macro_rules! jobs {
    ($($job:ty),*) => {$(
        impl Job for $job {
            const NAME: &'static str = "cleanup";
            const QUEUE: &'static str = "tasks";
        }
    )*};
}

jobs!(Unit, Grown, Flattened, Required, Optional, Wrapped);

/// Returns the payloads that a worker for `J` runs.
async fn accepted<J: Job>() -> Vec<String> {
    let backend = MemoryBackend::new();
    for payload in ["null", "{}", "{ }", r#"{"days":1}"#, r#""{}""#] {
        backend.publish_raw("tasks", &format!(r#"{{"job_type": "cleanup", "payload": {payload}}}"#)).unwrap();
    }
    let worker = Worker::new().concurrency(1).handle(|_: J| async { Ok(()) });
    worker.until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
    assert!(backend.acked("tasks").iter().all(|job| job.decode::<J>().is_ok()));
    backend.acked("tasks").iter().map(|job| job.payload.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_unit_struct_takes_an_empty_object_but_no_arguments() {
    assert_eq!(accepted::<Unit>().await, ["null", "{}", "{ }"]);
}

#[tokio::test(start_paused = true)]
async fn a_unit_struct_can_get_fields_with_defaults() {
    assert_eq!(accepted::<Grown>().await, ["null", "{}", "{ }", r#"{"days":1}"#]);
    assert_eq!(accepted::<Flattened>().await, accepted::<Grown>().await);
    assert_eq!(accepted::<Wrapped>().await, accepted::<Grown>().await);
}

/// A hook for dead letters can tell job types apart by trying to decode them.
#[tokio::test(start_paused = true)]
async fn a_unit_struct_is_not_taken_for_a_job_of_another_type() {
    let backend = MemoryBackend::new();
    backend.publish_raw("tasks", r#"{"job_type": "other", "payload": null}"#).unwrap();
    let worker = Worker::new().handle(|_: Unit| async { Ok(()) }).unknown_jobs_wait(std::time::Duration::ZERO);
    worker.until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
    assert!(backend.dead_letters("tasks")[0].0.decode::<Grown>().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_required_field_stays_required() {
    assert_eq!(accepted::<Required>().await, [r#"{"days":1}"#]);
    assert_eq!(accepted::<Optional>().await, ["null", r#"{"days":1}"#]);
}
