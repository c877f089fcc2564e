//! Old and new code side by side, with the recommended defaults and with options of their own.

use crate::process::{Worker, wait_for};
use crate::scene::{BRIEF_WAIT, QUEUE, Scene, job, task, with};
use crate::{Language, random_faults};
use queen_tests::libraries::{CURRENT, Program};
use queen_tests::releases::older;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Both versions run each minute, so any run that is skipped or doubled shows.
const CRON: [&str; 2] = ["* * * * *", "*/1 * * * *"];
const RATE: [u32; 2] = [1000, 2000];

/// Where the workers get their settings.
#[derive(Clone, Copy, PartialEq)]
enum Settings {
    Options,
    Defaults,
}

struct Deployment {
    scene: Scene<'static>,
    /// The programs for code 1 and 2.
    programs: [Arc<Program>; 2],
    /// The seconds of `grace`, and those from SIGTERM to SIGKILL.
    limits: (u64, u64),
    settings: Settings,
    pushed: RefCell<Vec<String>>,
}

impl Deployment {
    async fn new(language: Language, old_library: &str, settings: Settings) -> Self {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../workers/programs/deploy").join(language.main_file);
        let programs = [old_library, CURRENT].map(|release| Program::shared(&source, release));
        let scene = Scene::new(language).await;
        // So a second run for one time would be stored.
        scene.session.run(r#"SELECT queen.configure('shop', '{"dedupWindowSeconds": 0}')"#).await;
        let limits = if random_faults::duration().is_some() { (25, 30) } else { (1, 2) };
        Self { scene, programs, limits, settings, pushed: RefCell::default() }
    }

    /// Starts a worker, and waits until its schedule and its rate hold.
    async fn start(&self, code: usize) -> Worker {
        self.start_with(code, json!({})).await
    }

    async fn start_with(&self, code: usize, own_settings: Value) -> Worker {
        let settings = match self.settings {
            Settings::Options => json!({"unknown_jobs_wait": 900, "grace": self.limits.0, "lease": 15}),
            Settings::Defaults => json!({"grace": null, "lease": null, "concurrency": null}),
        };
        let settings = with(settings, json!({"code": code, "cron": CRON[code - 1], "rate": [RATE[code - 1], 1]}));
        let settings = with(settings, own_settings);
        let mut command = self.programs[code - 1].command();
        if self.scene.language.has_processes {
            // The wrapper needs the source.
            command = std::process::Command::new(crate::PYTHON);
            command.arg("tests/workers/programs/deploy/main.py");
        }
        let worker = self.scene.worker_of(command, settings);
        self.until_declared(code).await;
        worker
    }

    async fn until_declared(&self, code: usize) {
        let holds = format!(
            "SELECT count(*) FROM queen.schedules s, queen.queues q
              WHERE s.cron = '{}' AND q.queue = 'shop' AND q.options -> 'rateLimit' = '{}'",
            CRON[code - 1],
            RATE[code - 1]
        );
        wait_for(&format!("the schedule and rate of code {code}"), async || {
            self.scene.session.number(&holds).await == 1
        })
        .await;
    }

    /// Stops a worker as an orchestrator does.
    async fn stop(&self, mut worker: Worker) {
        let kill_after = if self.settings == Settings::Defaults { 30 } else { self.limits.1 };
        let begun = Instant::now();
        worker.signal(libc::SIGTERM);
        wait_for("the stop", async || worker.status().is_some() || begun.elapsed().as_secs() >= kill_after).await;
        worker.signal(libc::SIGKILL);
        worker.exit().await;
        if self.settings == Settings::Defaults {
            assert!(worker.log().contains("waits up to 25 s"));
        }
    }

    async fn push(&self, name: &str, id: &str, mut payload: Value) {
        self.pushed.borrow_mut().push(id.to_owned());
        payload["id"] = id.into();
        self.scene.push([json!({"queue": "shop", "payload": {"job_type": name, "payload": payload}})]).await;
    }

    /// Pushes what each version would, and waits until the workers have seen it all.
    async fn push_all(&self, phase: &str) {
        self.push("export", &format!("export {phase}"), json!({"ms": 0})).await;
        self.push("mail", &format!("new mail {phase}"), json!({"ms": 0})).await;
        self.push("mail", phase, json!({"ms": 0, "to": "ada"})).await;
        self.scene.event("done", phase).await;
    }

    /// Starts a job that outlasts `grace`. It outlasts the default only in the long tests.
    async fn start_long_job(&self, id: &str) {
        self.push("mail", id, json!({"ms": self.limits.1 * 1000 + 1000, "to": "ada"})).await;
        self.scene.event("start", id).await;
    }

    /// Waits for the next run of the schedule, and for the renewals after it.
    async fn pass_a_minute(&self) {
        let last_run = "SELECT coalesce(max(last_run_at)::text, '') FROM queen.schedules";
        let before = self.scene.session.one(last_run).await;
        wait_for("a run of the schedule", async || self.scene.session.one(last_run).await != before).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
    }

    async fn finish(&self, worker: Worker) {
        let dead = "SELECT coalesce(string_agg(reason, ', '), '') FROM queen.dlq('shop')";
        assert_eq!(self.scene.session.one(dead).await, "");
        for id in self.pushed.take() {
            self.scene.event("done", &id).await;
        }
        self.stop(worker).await;
        assert_eq!(self.scene.session.one(dead).await, "");
        let minutes = "SELECT extract(epoch FROM substr(transaction_id, 11)::timestamptz)::bigint / 60
                         FROM queen.messages('shop', max_rows => 1000) WHERE transaction_id LIKE 'cron:tick:%' ORDER BY 1";
        let minutes = self.scene.session.rows(minutes).await;
        let minutes: Vec<i64> = minutes.into_iter().flatten().flatten().map(|text| text.parse().unwrap()).collect();
        assert_eq!(minutes, Vec::from_iter((minutes[0]..).take(minutes.len())));
    }
}

pub async fn a_deployment_and_its_rollback_lose_no_job_and_no_run(language: Language) {
    deploy_and_roll_back(Deployment::new(language, CURRENT, Settings::Options).await).await;
}

pub async fn with_the_recommended_defaults_a_deployment_needs_no_option(language: Language) {
    deploy_and_roll_back(Deployment::new(language, CURRENT, Settings::Defaults).await).await;
}

async fn deploy_and_roll_back(deployment: Deployment) {
    let old = deployment.start(1).await;
    deployment.push_all("before new workers").await;
    let new = deployment.start(2).await;
    let changed_at = async || deployment.scene.session.one("SELECT updated_at FROM queen.schedules").await;
    let declared_at = changed_at().await;
    deployment.push_all("side by side").await;
    deployment.pass_a_minute().await;
    deployment.scene.event("done", "tick 2").await;
    assert_eq!(changed_at().await, declared_at, "the old worker has taken the schedule back");
    wait_for("a word about the conflict", async || old.log().contains("its version holds")).await;

    deployment.stop(new).await;
    deployment.until_declared(1).await;
    deployment.push_all("after the rollback").await;
    deployment.start_long_job("during the stop").await;
    let new = deployment.start(2).await;
    deployment.stop(old).await;
    deployment.finish(new).await;
}

pub async fn a_deployment_from_the_previous_library_loses_no_job_and_no_run(language: Language) {
    let previous = older().pop().unwrap();
    deploy_and_roll_back(Deployment::new(language, previous, Settings::Options).await).await;
}

pub async fn a_deployment_that_adds_an_argument_runs_no_job_without_it(language: Language) {
    let deployment = Deployment::new(language, CURRENT, Settings::Options).await;
    let scene = &deployment.scene;
    let alive = "SELECT count(*) FROM queen.worker_report WHERE NOT is_stopped";
    let reported = async |count| wait_for("a report", async || scene.session.number(alive).await == count).await;
    // The old worker's wait is always over, and the new one is busy: only its report keeps the jobs.
    let old = deployment.start_with(1, json!({"unknown_jobs_wait": BRIEF_WAIT})).await;
    reported(1).await;
    let busy = deployment.start_with(2, json!({"concurrency": 1})).await;
    reported(2).await;
    deployment.push("export", "long", json!({"ms": 86_400_000})).await;
    scene.event("start", "long").await;

    let partial = ["a", "b", "c"];
    for id in partial {
        deployment.push("refund", id, json!({"cents": 500})).await;
    }
    deployment.push("refund", "of old code", json!({})).await;
    deployment.push("refund", "without cents", json!({"cents": null})).await;
    scene.event_in(&old, "done", "of old code: all").await;
    scene.event_in(&old, "done", "without cents: all").await;
    let refusals = || old.log().matches("unknown field `cents`").count();
    let dead = "SELECT count(*) FROM queen.dlq('shop')";
    wait_for("two refusals of each job", async || {
        assert_eq!(scene.session.number(dead).await, 0);
        assert_eq!(scene.attempts("a: all"), [0; 0], "the old worker has dropped the argument");
        refusals() >= 2 * partial.len()
    })
    .await;

    let _new = deployment.start(2).await;
    deployment.stop(old).await;
    for id in partial {
        scene.event("done", &format!("{id}: 500")).await;
        assert_eq!((scene.attempts(&format!("{id}: 500")), scene.attempts(&format!("{id}: all"))), (vec![1], vec![]));
    }
    assert_eq!(scene.session.number(dead).await, 0);
    drop(busy);
}

/// Reports a worker that has the job `export`, and stays alive until it is reported as stopped.
async fn report_other(scene: &Scene<'_>, is_stopped: bool) {
    let details = json!({"jobTypes": ["export"], "stopped": is_stopped});
    let report = format!("SELECT queen.report_worker('other', NULL, '{{{QUEUE}}}', '{details}')");
    scene
        .session
        .run(&format!("{report}; UPDATE queen.worker_report SET seen_at = now() + '1 hour' WHERE name = 'other'"))
        .await;
}

pub async fn without_any_option_an_unknown_job_waits(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.ready_worker(json!({})).await;
    scene.push([job("export", "new", &["done"])]).await;
    wait_for("the worker's answer", async || {
        scene.assert_no_dead_letter().await;
        scene.errors_of_jobs("retrying").await.iter().any(|reason| reason.contains("no handler"))
    })
    .await;
    worker.stop().await;
    scene.assert_no_dead_letter().await;
    assert_eq!(scene.unsettled().await, 1);
}

pub async fn after_its_wait_a_job_stays_only_while_another_worker_knows_it(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.ready_worker(json!({"concurrency": 1, "unknown_jobs_wait": BRIEF_WAIT})).await;
    let is_known = format!("SELECT queen.has_handler('{QUEUE}', NULL, 'task', 'other')");
    wait_for("the worker's job types", async || scene.session.one(&is_known).await == "t").await;
    report_other(&scene, false).await;
    scene
        .push([job("export", "new", &["done"]), job("typo\nERROR forged", "wrong", &[]), task("last", &["done"])])
        .await;
    scene.event("done", "last").await;
    wait_for("only the new job", async || scene.unsettled().await <= 1).await;
    assert_eq!(scene.dead_letters("transaction_id").await, ["wrong"]);
    report_other(&scene, true).await;
    scene.settled().await;
    assert_eq!(scene.dead_letters("error_code").await, ["no_handler"; 2]);
    worker.stop().await;
    assert!(!worker.log().contains("\nERROR forged"));
    assert!(worker.log().contains("the worker has stopped"));
}

pub async fn with_a_wait_of_0_an_unknown_job_dies_at_once(language: Language) {
    let scene = Scene::new(language).await;
    report_other(&scene, false).await;
    let mut worker = scene.worker(json!({"unknown_jobs_wait": 0}));
    scene.push([job("export", "new", &["done"])]).await;
    scene.settled().await;
    assert_eq!(scene.dead_letters("error_code").await, ["no_handler"]);
    worker.stop().await;
}

pub async fn options_win_over_the_recommended_defaults(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.worker(json!({"attempts": 5, "grace": 30, "timeout": 0.5, "unknown_jobs_wait": 0}));
    scene.push([task("hangs", &["gate"]), job("export", "new", &["done"])]).await;
    scene.settled().await;
    assert_eq!(scene.dead_letters("error_code").await, ["retries_exhausted", "no_handler"]);
    assert_eq!(scene.attempts("hangs"), [1, 2, 3, 4, 5]);
    worker.stop().await;
    assert!(worker.log().contains("waits up to 30 s"));
}

pub async fn jobs_that_no_worker_learns_die_after_the_wait(language: Language) {
    let scene = Scene::new(language).await;
    let misfit = json!({"queue": QUEUE, "transactionId": "b", "payload": {"job_type": "task", "payload": {"id": "b"}}});
    let mut worker = scene.ready_worker(json!({"unknown_jobs_wait": 2})).await;
    scene.push([job("export", "a", &["done"]), misfit]).await;
    scene.settled().await;
    let has_waited = "error_code || ' ' || (failed_at - enqueued_at >= '1.99 s')";
    assert_eq!(scene.dead_letters(has_waited).await, ["no_handler true", "decode_error true"]);
    worker.stop().await;
}
