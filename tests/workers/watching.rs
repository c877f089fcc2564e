//! What the outside sees of a worker: its end when the queues are empty, its probe, and its traces.

use crate::process::wait_for;
use crate::scene::{QUEUE, Scene, job, task, with};
use crate::{Language, PYTHON};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

pub async fn a_worker_can_run_until_its_queues_are_empty(language: Language) {
    let scene = Scene::new(language).await;
    assert!(scene.worker(json!({"until_empty": true})).exit().await.success());
    let later = task("later", &["done"])["payload"].to_string();
    scene.session.run(&format!("SELECT queen.push('{QUEUE}', '{later}', delay => '1 day')")).await;
    scene
        .push([task("retried", &["fail", "defer", "done"]), task("dead", &["fatal"]), task("slow", &["sleep:500"])])
        .await;
    assert!(scene.worker(json!({"until_empty": true, "rate": [3, 1]})).exit().await.success());
    assert_eq!((scene.unsettled().await, scene.all("done").len()), (0, 2));
}

/// Waits until the worker has touched the file again.
async fn touched(file: &Path) {
    let time = || file.metadata().and_then(|found| found.modified()).ok();
    let before = time();
    wait_for("a touch of the health file", async || time().is_some() && time() != before).await;
}

async fn fails_the_probe(language: Language, settings: Value, is_cancelled: bool) {
    let scene = Scene::new(language).await;
    let file = scene.folder.join("health");
    let _worker = scene.worker(with(settings, json!({"health_file": file, "concurrency": 1})));
    touched(&file).await;
    scene.push([job("thread", "hangs", &["block"])]).await;
    scene.event("start", "hangs").await;
    if is_cancelled {
        touched(&file).await;
        scene.session.run(&format!("SELECT queen.cancel('{QUEUE}', message_id) FROM queen.messages('{QUEUE}')")).await;
    }
    wait_for("the report", async || {
        scene.session.number("SELECT coalesce(max(stuck), 0) FROM queen.workers").await == 1
    })
    .await;
    let age = || file.metadata().and_then(|found| found.modified()).map(|time| time.elapsed().unwrap_or_default());
    wait_for("an old health file", async || !age().is_ok_and(|age| age < Duration::from_secs(3))).await;
}

pub async fn the_probe_fails_if_all_places_have_passed_their_time_limit(language: Language) {
    fails_the_probe(language, json!({"timeout": 1}), false).await;
}

pub async fn the_probe_fails_if_cancelled_jobs_hold_all_places(language: Language) {
    fails_the_probe(language, json!({"lease": 27}), true).await;
}

pub async fn the_probe_fails_until_the_worker_has_reached_its_database(language: Language) {
    let scene = Scene::new(language).await;
    let ((relay, url), file) = (scene.relay().await, scene.folder.join("health"));
    relay.cut_off();
    let _worker = scene.worker(json!({"database": url, "health_file": file}));
    wait_for("a login", async || relay.accepted() > 0).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(!file.exists());
}

pub async fn the_probe_fails_until_a_pop_succeeds_even_in_a_paused_or_empty_queue(language: Language) {
    let scene = Scene::new(language).await;
    let rename_pops = async |from: &str, to: &str| {
        let statements =
            ["jobs", "events"].map(|kind| format!("ALTER FUNCTION queen.{from}_{kind} RENAME TO {to}_{kind};"));
        scene.session.run(&statements.concat()).await;
    };
    rename_pops("pop", "hidden").await;
    let files = ["worker", "subscriber"].map(|name| scene.folder.join(name));
    let workers = [
        scene.worker(json!({"health_file": files[0], "group": "jobs", "ordered": true})),
        scene.subscriber(json!({"health_file": files[1]})),
    ];
    let failure = format!("cannot read the queue `{QUEUE}`");
    for (worker, file) in workers.iter().zip(&files) {
        wait_for("two failed pops", async || worker.log().matches(&failure).count() >= 2).await;
        assert!(!file.exists(), "{}", file.display());
    }

    scene.session.run(&format!("SELECT queen.pause_group('{QUEUE}', 'service')")).await;
    rename_pops("hidden", "pop").await;
    wait_for("both health files", async || files.iter().all(|file| file.exists())).await;
}

pub async fn the_probe_passes_although_the_first_queue_cannot_be_read(language: Language) {
    let scene = Scene::new(language).await;
    let lose_key = format!(
        "ALTER FUNCTION queen.pop_jobs RENAME TO real_pop_jobs;
         DO $do$ BEGIN EXECUTE format(
             'CREATE FUNCTION queen.pop_jobs(%s) RETURNS %s LANGUAGE plpgsql AS $$ BEGIN
                  IF $1 = ''{QUEUE}'' THEN RAISE SQLSTATE ''QN010''; END IF;
              END $$',
             pg_get_function_arguments('queen.real_pop_jobs'::regproc), pg_get_function_result('queen.real_pop_jobs'::regproc));
         END $do$"
    );
    scene.session.run(&lose_key).await;
    // Groups that exist do not end the worker's wait for messages.
    scene.session.run("SELECT queen.configure('passwords', '{}'); SELECT queen.pop('passwords')").await;
    let file = scene.folder.join("health");
    let worker = scene.worker(json!({"health_file": file, "queues": [QUEUE, "passwords"]}));
    wait_for("the health file", async || file.exists()).await;
    assert!(worker.log().contains(&format!("cannot read the queue `{QUEUE}`")));
}

pub async fn a_function_without_its_lease_is_stuck_and_fails_the_probe_once_the_database_is_back(language: Language) {
    let scene = Scene::new(language).await;
    let ((relay, url), file) = (scene.relay().await, scene.folder.join("health"));
    let _worker = scene.worker(json!({"database": url, "health_file": file, "concurrency": 1, "lease": 3}));
    scene.push([job("thread", "long", &["block"])]).await;
    scene.event("start", "long").await;
    relay.cut_off();
    for _ in 0..7 {
        touched(&file).await;
    }
    relay.lead_to(scene.cluster);
    relay.close_connections();
    scene.session.wait_for("SELECT count(*) = 1 FROM queen.workers WHERE stuck = 1").await;
    let age = || file.metadata().unwrap().modified().unwrap().elapsed().unwrap_or_default();
    wait_for("an old health file", async || age() > Duration::from_secs(3)).await;
}

pub async fn the_probe_passes_during_an_outage_of_the_database(language: Language) {
    let scene = Scene::new(language).await;
    let ((relay, url), file) = (scene.relay().await, scene.folder.join("health"));
    let mut worker =
        scene.worker(json!({"database": url, "health_file": file, "concurrency": 1, "lease": 2, "grace": 0}));
    scene.push([job("thread", "long", &["block"])]).await;
    scene.event("start", "long").await;
    relay.cut_off();
    // By then, the lease has run out.
    for _ in 0..5 {
        touched(&file).await;
    }
    worker.stop().await;
    assert!(!file.exists());
}

const PRODUCER: &str = "
import sys, psycopg, queen_jobs, queen_jobs.opentelemetry
from opentelemetry.sdk.trace import TracerProvider

provider = TracerProvider()
queen_jobs.opentelemetry.instrument(provider)
with provider.get_tracer('shop').start_as_current_span('request') as span, psycopg.connect(sys.argv[1]) as connection:
    queen_jobs.job(sys.argv[2], name='task')(lambda id, runs: None).enqueue(connection, 'traced', ['trace'])
print(f'trace:{span.get_span_context().trace_id:032x}', end='')
";

pub async fn a_job_continues_the_trace_of_a_producer_in_python(language: Language) {
    let scene = Scene::new(language).await;
    let output = std::process::Command::new(PYTHON).args(["-c", PRODUCER, &scene.url(), QUEUE]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(scene.worker(json!({"trace": true, "until_empty": true})).exit().await.success());
    let events: Vec<_> = scene.events().iter().map(|one| one.event.clone()).collect();
    assert_eq!(events, ["start", &*String::from_utf8_lossy(&output.stdout), "done"]);
}
