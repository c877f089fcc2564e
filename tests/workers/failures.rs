//! Jobs fail.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{BRIEF_WAIT, QUEUE, Scene, job, task, with};
use queen_tests::SUPERUSER;
use queen_tests::sidecar::program;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::process::Command;
use tokio::net::TcpSocket;

/// The first worker leaves the queue with a limit of 20 deliveries.
pub async fn a_later_worker_with_more_attempts_gets_all_of_them(language: Language) {
    let scene = Scene::new(language).await;
    scene.ready_worker(json!({"attempts": 1})).await.stop().await;
    scene.push([task("hopeless", &["fail"])]).await;
    let _worker = scene.worker(json!({"attempts": 25}));
    scene.settled().await;
    assert_eq!(scene.attempts("hopeless"), Vec::from_iter(1..=25));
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

/// Runs `queen dlq`, and returns its answer.
fn dlq(scene: &Scene<'_>, arguments: &[&str]) -> Value {
    let (folder, port) = (scene.cluster.socket_dir().display(), scene.cluster.port());
    let url = format!("host={folder} port={port} dbname={} user={SUPERUSER}", scene.database);
    let mut command = Command::new(program());
    let output =
        command.arg("dlq").args(arguments).arg("--json").env_clear().env("DATABASE_URL", url).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().last().unwrap().unwrap()
}

pub async fn the_victims_of_a_refused_connection_are_found_and_replayed_alone(language: Language) {
    let scene = Scene::new(language).await;
    // It holds its port without listening.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let refused = format!("sync:refused:{}", closed.local_addr().unwrap().port());
    let causes = [refused.as_str(), "sync:missing", "sync:leak"];
    scene.push((0..6).map(|n| task(&n.to_string(), &[causes[n % 3]]))).await;
    let _worker = scene.worker(json!({"attempts": 3}));
    scene.settled().await;

    let filter = ["--queue", QUEUE, "--error", "refused"];
    let list = dlq(&scene, &[&["list"][..], &filter].concat());
    let mut found: Vec<_> =
        list["records"].as_array().unwrap().iter().map(|one| one["transactionId"].as_str()).collect();
    found.sort();
    assert_eq!(found, [Some("0"), Some("3")], "{:?}", scene.dead_letters("error").await);
    let fingerprints = scene.dead_letters("fingerprint").await;
    assert_eq!(fingerprints[..3], fingerprints[3..]);
    assert_eq!(HashSet::<_>::from_iter(&fingerprints).len(), 3);
    assert_eq!(scene.dead_letters("starts_with(error, reason || E'\\ncaused by: ')").await, ["t"; 6]);

    scene.open_gate();
    let plan = dlq(&scene, &[&["plan", "--reason", "outage", "--remediation", "restart"][..], &filter].concat());
    dlq(&scene, &["run", plan["planId"].as_str().unwrap()]);
    scene.event("done", "0").await;
    scene.event("done", "3").await;
    scene.settled().await;
    assert_eq!(scene.all("done").len(), 2);
    let pending = format!(
        "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.dlq_list_v2('{QUEUE}', status => 'pending')"
    );
    assert_eq!(scene.session.one(&pending).await, "1 2 4 5");
}

pub async fn a_cause_is_masked_in_failed_attempts_and_dead_letters(language: Language) {
    let scene = Scene::new(language).await;
    scene.configure(json!({"deadLetterPayload": "redact"})).await;
    scene.push([task("a", &["sync:leak", "gate fail"])]).await;
    let mut worker = scene.worker(json!({"attempts": 2}));
    wait_for("the second attempt", async || scene.attempts("a").len() == 2).await;
    let of_attempt = scene.errors_of_jobs("running").await.remove(0);
    scene.push([task("b", &["sync:leak"])]).await;
    wait_for("the dead letter", async || !scene.dead_letters("error").await.is_empty()).await;
    for error in [of_attempt, scene.dead_letters("error").await.remove(0)] {
        assert!(error.contains("could not sync the token\ncaused by: "), "{error}");
        assert!(error.ends_with("postgres://[REDACTED]db/x: Key (email)=([REDACTED]) already exists."), "{error}");
    }
    scene.open_gate();
    worker.stop().await;
}

pub async fn a_log_shows_only_keys_that_look_like_ids(language: Language) {
    const IDS: [&str; 2] = ["order-7", "67e55044-10b1-426f-9247-bb680e5fe0c8"];
    const PERSONAL: [&str; 4] = ["ada@example.com", "Lovelace", "4111111111111111", "phone:4915112345678"];
    let check = |log: &str| {
        for key in PERSONAL {
            assert!(!log.contains(key), "{log}");
        }
        let failures = Vec::from_iter(log.lines().filter(|line| line.contains("no rate")));
        for key in IDS {
            // One line announces the retry, and one the dead letter.
            assert_eq!(failures.iter().filter(|line| line.contains(&format!("key=\"{key}\""))).count(), 2, "{log}");
        }
        assert!(failures.len() >= 2 * (IDS.len() + PERSONAL.len()), "{log}");
    };
    let scene = Scene::new(language).await;
    let keys = || IDS.into_iter().chain(PERSONAL).enumerate();
    for (n, key) in keys() {
        let jobs = [job("reset", &format!("fails {n}"), &["fail"]), job("fax", &format!("unknown {n}"), &[])];
        scene.push(jobs.map(|one| with(one, json!({"queue": "passwords", "partition": key})))).await;
    }
    let mut worker = scene.worker(json!({"attempts": 2, "unknown_jobs_wait": BRIEF_WAIT, "until_empty": true}));
    assert!(worker.exit().await.success());
    check(&worker.log());

    let scene = Scene::new(language).await;
    for (n, key) in keys() {
        scene.publish(key, &format!("a{n}:fail a{n}.blocked")).await;
    }
    check(&scene.subscribe_until_empty(json!({})).await);
}
