//! Reads `vectors/policy.json`, and runs its outcomes. The tests with PostgreSQL include this file, too.

use queen_jobs::{Context, Job, JobError, Retry, State, Worker};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Deserialize)]
pub struct Vector {
    pub title: String,
    pub body: String,
    pub outcomes: VecDeque<serde_json::Value>,
    pub attempts: Vec<u32>,
    pub deferrals: Option<Vec<u32>>,
    #[serde(default)]
    pub pauses: Vec<f64>,
    pub dead_letter: Option<DeadLetter>,
}

#[derive(Deserialize)]
#[allow(dead_code)] // The test in memory needs only the reason.
pub struct DeadLetter {
    /// The beginning of the reason.
    pub reason: String,
    pub class: String,
    pub code: String,
    #[serde(rename = "x-attempts")]
    pub attempts: String,
}

pub fn vectors() -> Vec<Vector> {
    serde_json::from_str(include_str!("../../vectors/policy.json")).expect("vectors/policy.json")
}

#[derive(Serialize, Deserialize)]
pub struct ThreeAttempts {
    pub n: u32,
}

impl Job for ThreeAttempts {
    const NAME: &'static str = "three_attempts";
    const QUEUE: &'static str = "vectors";

    fn retry() -> Retry {
        Retry::fixed(3, Duration::from_millis(1))
    }
}

#[derive(Serialize, Deserialize)]
pub struct FiveAttempts {
    pub n: u32,
}

impl Job for FiveAttempts {
    const NAME: &'static str = "five_attempts";
    const QUEUE: &'static str = "vectors";
}

/// The outcomes of a vector that the handler has not returned yet, and the attempts that the handler has recorded.
#[derive(Clone)]
pub struct Script(Arc<Mutex<Progress>>);

struct Progress {
    outcomes: VecDeque<serde_json::Value>,
    /// The length of a vector's second.
    second: Duration,
    /// Attempt, deferrals, and the times of begin and end.
    runs: Vec<(u32, u32, Instant, Instant)>,
    job_ids: Vec<uuid::Uuid>,
}

impl Script {
    /// Returns a worker that runs the outcomes of a vector.
    pub fn worker(vector: &Vector, second: Duration) -> (Self, Worker) {
        let outcomes = vector.outcomes.clone();
        let script = Self(Arc::new(Mutex::new(Progress { outcomes, second, runs: Vec::new(), job_ids: Vec::new() })));
        let worker = Worker::new()
            .state(script.clone())
            .timeout(Duration::from_secs(1))
            .handle(|_: ThreeAttempts, State(script): State<Self>, context: Context| script.run(context))
            .handle(|_: FiveAttempts, State(script): State<Self>, context: Context| script.run(context));
        (script, worker)
    }

    async fn run(self, context: Context) -> Result<(), JobError> {
        let (outcome, second) = {
            let mut progress = self.0.lock().unwrap();
            let now = Instant::now();
            progress.runs.push((context.attempt(), context.deferrals(), now, now));
            progress.job_ids.push(context.job_id());
            (progress.outcomes.pop_front().expect("another outcome"), progress.second)
        };
        if outcome == "ok" {
            return Ok(());
        }
        if outcome == "hang" {
            std::future::pending::<()>().await;
        }
        let text = |name: &str| outcome[name].as_str().map(str::to_owned);
        let wait = outcome["wait"].as_f64().map(|seconds| second.mul_f64(seconds));
        if let Some(text) = text("panic") {
            panic!("{text}");
        }
        Err(match (text("fatal"), text("fail"), wait) {
            (Some(text), ..) => JobError::fatal(text),
            (None, Some(text), None) => JobError::retryable(text),
            (None, Some(text), Some(wait)) => JobError::retry_after(wait, text),
            (None, None, wait) => JobError::deferred(wait.expect("wait"), "busy"),
        })
    }

    /// Compares the recorded attempts with the vector.
    pub fn check(&self, vector: &Vector) {
        let progress = self.0.lock().unwrap();
        let name = &vector.title;
        assert!(progress.outcomes.is_empty(), "{name}: outcomes are left");
        let attempts: Vec<u32> = progress.runs.iter().map(|run| run.0).collect();
        assert_eq!(attempts, vector.attempts, "{name}: attempts");
        if let Some(deferrals) = &vector.deferrals {
            let seen: Vec<u32> = progress.runs.iter().map(|run| run.1).collect();
            assert_eq!(&seen, deferrals, "{name}: deferrals");
        }
        for (n, pause) in vector.pauses.iter().enumerate() {
            let seen = progress.runs[n + 1].2 - progress.runs[n].3;
            assert!(seen >= progress.second.mul_f64(*pause), "{name}: pause of {seen:?}");
        }
        assert!(progress.job_ids.windows(2).all(|ids| ids[0] == ids[1]), "{name}: the id of the job changes");
    }
}
