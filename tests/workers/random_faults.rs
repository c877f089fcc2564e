//! Three workers under random faults. Each round pushes jobs, causes up to three faults while they run, and then waits
//! until all jobs are settled.

use crate::Language;
use crate::process::{Worker, wait_for};
use crate::scene::{QUEUE, Scene, job, task};
use fastrand::Rng;
use queen_tests::Cluster;
use queen_tests::relay::Relay;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const ATTEMPTS: usize = 4;
const CONCURRENCY: usize = 4;
const LEASE_SECONDS: u64 = 2;
const JOBS_IN_A_ROUND: usize = 40;

/// The runs of the jobs. A few are longer than a lease.
const SCRIPTS: &[&[&str]] = &[
    &["done"],
    &["sleep:50"],
    &["sleep:200"],
    &["sleep:500"],
    &["sleep:100 fail", "done"],
    &["panic", "sleep:100"],
    &["defer", "defer", "sleep:100"],
    &["sleep:20 fail"],
    &["sleep:20 fatal"],
    &["sleep:2500"],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    Stop,
    Freeze,
    Silence,
    CutOff,
    Disconnect,
    TerminateBackends,
    Restart,
    Crash,
}

const FAULTS: &[Fault] = {
    use Fault::*;
    &[Kill, Stop, Freeze, Silence, CutOff, Disconnect, TerminateBackends, Restart, Crash]
};

/// That of a new queue, which is more than these attempts need.
const MAX_DELIVERIES: usize = 20;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a whole number")))
}

/// Returns for how long new rounds begin. Without a duration, the case is left out.
pub fn duration() -> Option<Duration> {
    variable("QUEEN_WORKER_SECONDS").map(Duration::from_secs)
}

/// A worker behind its own relay, which is started again when it ends.
struct Supervised {
    relay: Relay,
    settings: Value,
    worker: Worker,
    is_stopping: bool,
}

impl Supervised {
    async fn start(scene: &Scene<'_>) -> Self {
        let (relay, url) = scene.relay().await;
        let settings = json!({"database": url, "attempts": ATTEMPTS, "concurrency": CONCURRENCY, "lease": LEASE_SECONDS, "grace": 0.3});
        Self { relay, worker: scene.worker(settings.clone()), settings, is_stopping: false }
    }

    fn keep_running(&mut self, scene: &Scene) {
        let Some(status) = self.worker.status() else { return };
        let was_ended = status.signal() == Some(libc::SIGKILL) || (self.is_stopping && status.success());
        // A worker may give up if it cannot reach the database when it starts.
        let has_worked = || scene.events().iter().any(|one| one.pid == self.worker.pid);
        assert!(was_ended || !has_worked(), "worker {} has ended with {status}", self.worker.pid);
        (self.worker, self.is_stopping) = (scene.worker(self.settings.clone()), false);
    }

    async fn suffer(&mut self, fault: Fault, scene: &mut Scene<'_>) {
        match fault {
            Fault::Kill => self.worker.signal(libc::SIGKILL),
            Fault::Stop if self.is_stopping => {}
            Fault::Stop => {
                self.is_stopping = true;
                self.worker.signal(libc::SIGTERM);
            }
            Fault::Freeze => self.worker.signal(libc::SIGSTOP),
            Fault::Silence => self.relay.silence_connections(),
            Fault::CutOff => self.relay.cut_off(),
            Fault::Disconnect => self.relay.close_connections(),
            Fault::TerminateBackends => scene.terminate_backends().await,
            Fault::Restart | Fault::Crash => {
                if fault == Fault::Crash {
                    scene.cluster.stop_immediate();
                }
                scene.cluster.restart();
                scene.connect_to(scene.cluster).await;
            }
        }
    }

    /// Ends the faults that last. Silent connections stay silent.
    fn recover(&mut self, scene: &Scene) {
        self.worker.signal(libc::SIGCONT);
        self.relay.lead_to(scene.cluster);
    }
}

pub async fn no_job_is_lost_stuck_or_dead_without_cause(language: Language) {
    let seed = variable("QUEEN_WORKER_SEED").unwrap_or_else(|| fastrand::u64(..1_000_000));
    println!("{}: QUEEN_WORKER_SEED={seed}", language.name);
    let mut random = Rng::with_seed(seed);
    let cluster = Cluster::start();
    let mut scene = Scene::on(&cluster, language).await;
    let mut workers =
        [Supervised::start(&scene).await, Supervised::start(&scene).await, Supervised::start(&scene).await];
    check_that_all_work(&scene, &mut workers, 0).await;

    let (begun, mut rounds, mut longest, mut faults) = (Instant::now(), 0, Duration::ZERO, BTreeMap::new());
    while rounds == 0 || begun.elapsed() < duration().unwrap_or_default() {
        rounds += 1;
        let mut jobs: Vec<_> =
            (0..JOBS_IN_A_ROUND).map(|n| (format!("{rounds}.{n}"), *random.choice(SCRIPTS).unwrap())).collect();
        let has_poison = random.usize(..20) == 0;
        if has_poison {
            jobs.push((format!("{rounds}.poison"), &["crash"]));
        }
        scene.push(jobs.iter().map(|(id, runs)| job(random.choice(["task", "thread"]).unwrap(), id, runs))).await;
        for _ in 0..random.usize(1..=3) {
            sleep(Duration::from_millis(random.u64(..700))).await;
            let fault = *random.choice(FAULTS).unwrap();
            *faults.entry(fault).or_insert(0) += 1;
            workers[random.usize(..3)].suffer(fault, &mut scene).await;
        }
        sleep(Duration::from_millis(random.u64(..1500 * LEASE_SECONDS))).await;
        workers.iter_mut().for_each(|worker| worker.recover(&scene));
        let recovered = Instant::now();
        if has_poison {
            wait_for_each_crash(&scene, &mut workers, &format!("{rounds}.poison")).await;
        }
        wait_until_settled(&scene, &mut workers).await;
        // The poison takes one lease for each of its deliveries.
        if !has_poison {
            longest = longest.max(recovered.elapsed());
        }
        judge(&scene, &jobs).await;
        if rounds % 10 == 0 {
            check_that_all_work(&scene, &mut workers, rounds).await;
        }
    }
    check_that_all_work(&scene, &mut workers, rounds + 1).await;
    assert_eq!(scene.session.number("SELECT count(*) FROM queen.verify()").await, 0);
    let jobs = rounds * JOBS_IN_A_ROUND;
    println!("{}: {jobs} jobs, {faults:?}, longest wait after a fault, without poison: {longest:.1?}", language.name);
}

/// Each delivery of the poison needs a new process, so each gets the time of one wait.
async fn wait_for_each_crash(scene: &Scene<'_>, workers: &mut [Supervised], poison: &str) {
    for crashes in 1..=MAX_DELIVERIES {
        wait_for("the next delivery of the poison", async || {
            workers.iter_mut().for_each(|worker| worker.keep_running(scene));
            scene.attempts(poison).len() >= crashes || scene.unsettled().await == 0
        })
        .await;
    }
}

async fn wait_until_settled(scene: &Scene<'_>, workers: &mut [Supervised]) {
    wait_for("all jobs of the round to be settled", async || {
        workers.iter_mut().for_each(|worker| worker.keep_running(scene));
        scene.unsettled().await == 0
    })
    .await;
}

/// Checks that each worker takes jobs. Otherwise one that hangs would hide behind the others.
async fn check_that_all_work(scene: &Scene<'_>, workers: &mut [Supervised], round: usize) {
    let prefix = format!("check {round}.");
    // Enough for all places, also if some jobs are in leases that were lost.
    scene.push((0..2 * workers.len() * CONCURRENCY).map(|n| task(&format!("{prefix}{n}"), &["gate"]))).await;
    wait_for("a job in each worker", async || {
        workers.iter_mut().for_each(|worker| worker.keep_running(scene));
        let starts = scene.all("start");
        workers
            .iter()
            .all(|one| starts.iter().any(|start| start.pid == one.worker.pid && start.id.starts_with(&prefix)))
    })
    .await;
    scene.open_gate();
    wait_until_settled(scene, workers).await;
    scene.close_gate();
    // PostgreSQL has a limited number of connections, and the silent ones count.
    workers.iter().for_each(|worker| worker.relay.close_connections());
}

/// Checks that each job of a round is done, or a dead letter for a cause of its own. Removes the dead letters.
async fn judge(scene: &Scene<'_>, jobs: &[(String, &[&str])]) {
    let ids = scene.dead_letters("transaction_id").await;
    let errors: HashMap<_, _> = ids.iter().zip(scene.dead_letters("error").await).collect();
    assert_eq!(errors.len(), ids.len(), "a job has two dead letters: {ids:?}");
    // Three faults do not reach the limit for crashes. A job that kills its workers does, and may take others with it.
    let has_poison = jobs.iter().any(|(_, runs)| *runs == ["crash"]);
    for (id, runs) in jobs {
        let history: Vec<_> = scene.events().iter().filter(|one| one.id == *id).cloned().collect();
        let count = |event: &str| history.iter().filter(|one| one.event == event).count();
        let is_right = match errors.get(id) {
            None => count("done") > 0,
            Some(error) if error.starts_with("fatal error") => runs[0].ends_with("fatal") && count("failed") > 0,
            Some(error) if error.starts_with("max attempts") => count("failed") >= ATTEMPTS,
            Some(error) => has_poison && error.contains(&format!("delivered {MAX_DELIVERIES} times")),
        };
        assert!(is_right, "job {id} {runs:?}, dead letter: {:?}\n{history:?}", errors.get(id));
    }
    scene.session.run(&format!("SELECT queen.dlq_purge('{QUEUE}')")).await;
}
