//! Background workers that apply retention, delete unused rows, replay dead letters, and append scheduled messages to
//! their queues when they are due. The background workers run only if `shared_preload_libraries` contains `queen`.
//!
//! One process, the **launcher**, starts a **worker** in each database that has work. The module [`schedule`] stores
//! the time at which each database needs its next worker. The process that launches the background workers has no
//! database connection, because a connection would block `DROP DATABASE`, `ALTER DATABASE … RENAME` and copies of the
//! database. A worker ends after [`WORKER_LIFE`], because `DROP DATABASE` waits only 5 seconds for other sessions to
//! end. A worker also ends if its database has no work due within the duration [`IDLE`], or if another database
//! waits for its slot. When a database without a worker has work again, the launcher starts another worker there.
//!
//! If the launcher was terminated or has crashed, PostgreSQL restarts it. If a worker was terminated or has crashed,
//! the launcher starts another one after a second, and after twice as long each time that this repeats.
#![allow(unsafe_code)]

use crate::broker::consume::claim::split;
use crate::broker::dead_letters::plan;
use crate::broker::due_work;
use crate::broker::groups::subscribe;
use crate::broker::housekeeping::round;
use crate::pg::calls::worker::{self, Worker};
use crate::pg::process::lock_timeout::with_lock_timeout;
use crate::pg::process::{clock, extension_version, report};
use crate::pg::rows::table_size::has_no_page;
use crate::pg::shared::worker_times;
use crate::pg::shared::worker_times::Work;
use crate::settings;
use pgrx::bgworkers::{BackgroundWorker, BackgroundWorkerBuilder, BgWorkerStartTime, SignalWakeFlags};
use pgrx::pg_sys::{Datum, Oid};
use std::time::{Duration, Instant};

/// Maximum number of queen's background workers that run at the same time, each in a different database. Queen's
/// background workers count towards PostgreSQL's setting `max_worker_processes` (8 by default).
const MAX_WORKERS: usize = 3;
/// Maximum time that a background worker waits for more work.
const IDLE: Duration = Duration::from_secs(1);
/// Time after which a background worker ends, even if its database has more work.
const WORKER_LIFE: Duration = Duration::from_secs(3);
/// Time for which a busy worker keeps its slot although another database waits.
const TURN: Duration = Duration::from_millis(100);
/// Length of a step of maintenance, during which no timer fires.
const STEP: Duration = Duration::from_millis(50);
/// Time after which PostgreSQL restarts a launcher that has ended.
const LAUNCHER_RESTART: Duration = Duration::from_secs(5);
/// Time until the launcher tries again to start a worker if all `max_worker_processes` are in use.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How often the launcher looks whether the clock was set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum time between two warnings that all `max_worker_processes` are in use.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum time that [`work_for_pop`] waits for any one lock, which the waiting pop may hold.
const FOR_POP_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// Registers the launcher of background workers with PostgreSQL. Does nothing unless the library is preloaded, because
/// PostgreSQL registers workers only at startup, and nothing during `pg_upgrade`.
pub fn register() {
    if !worker::is_server_starting() || worker::is_being_upgraded() {
        return;
    }
    BackgroundWorkerBuilder::new("queen launcher")
        .set_type("queen launcher")
        .set_library("queen")
        .set_function("queen_launcher")
        .enable_spi_access()
        .set_start_time(BgWorkerStartTime::RecoveryFinished)
        .set_restart_time(Some(LAUNCHER_RESTART))
        .load();
}

/// The main loop of the launcher: starts a worker in each database in which maintenance, replays or scheduled messages
/// are due.
#[pgrx::pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn queen_launcher(_argument: Datum) {
    BackgroundWorker::attach_signal_handlers(SignalWakeFlags::SIGHUP | SignalWakeFlags::SIGTERM);
    BackgroundWorker::connect_worker_to_spi(None, None);
    worker_times::announce_launcher();
    // Start a worker in every database once, because the launcher cannot see where the extension is installed.
    for database in worker::databases() {
        worker_times::bring_forward(database, Duration::ZERO, Work::Housekeeping);
    }
    let mut running: Vec<(Oid, Worker)> = Vec::new();
    let mut warned_at: Option<Instant> = None;
    loop {
        worker::reload_settings();
        if clock::step_since_last_call().is_some() {
            for (database, _) in worker_times::by_due_time() {
                worker_times::bring_forward(database, Duration::ZERO, Work::Housekeeping);
            }
        }
        for (database, _) in running.extract_if(.., |(_, worker)| !worker.is_running()) {
            worker_times::note_end(database);
        }
        let next =
            if settings::background_worker() { start_due_workers(&mut running) } else { Ok(worker_times::LONGEST) };
        // A slot that one of queen's workers occupies is free again within seconds.
        let lacks_slot = next.is_err() && running.is_empty();
        if lacks_slot && warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            report::warning!(
                "queen cannot start a background worker, because all max_worker_processes are in use; raise the setting"
            );
            warned_at = Some(Instant::now());
        }
        worker_times::set_lacks_worker_slot(lacks_slot);
        let sleep = next.unwrap_or(RETRY_INTERVAL).min(CLOCK_INTERVAL);
        if !BackgroundWorker::wait_latch(Some(sleep)) {
            // End the process that launches queen's workers with exit status 1, because PostgreSQL does not restart
            // background workers that end with status 0.
            worker::exit_for_restart();
        }
    }
}

/// All `max_worker_processes` are in use.
struct NoSlot;

/// Starts a worker in each database in which maintenance, replays or scheduled messages are due. Returns how long the
/// launcher may sleep until it must start the next worker.
fn start_due_workers(running: &mut Vec<(Oid, Worker)>) -> Result<Duration, NoSlot> {
    let want_slot = |running: &[(Oid, Worker)]| {
        worker_times::want_slot_of(&running.iter().map(|(database, _)| *database).collect::<Vec<_>>());
    };
    want_slot(&[]);
    for (database, wait) in worker_times::by_due_time() {
        if running.iter().any(|(busy, _)| *busy == database) {
            continue;
        }
        if wait > Duration::ZERO {
            return Ok(wait.min(worker_times::LONGEST));
        }
        if running.len() == MAX_WORKERS {
            want_slot(running);
            break;
        }
        if !worker::accepts_connections(database) {
            worker_times::forget(database);
            continue;
        }
        match Worker::start("queen_worker", database, "") {
            Some(worker) => {
                worker_times::note_start(database);
                running.push((database, worker));
            }
            None => {
                want_slot(running);
                return Err(NoSlot);
            }
        }
    }
    // At this point, every database with work has a background worker, or `MAX_WORKERS` workers are running. PostgreSQL
    // wakes the launcher when a worker ends, so the launcher may sleep long.
    Ok(worker_times::LONGEST)
}

#[pgrx::pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn queen_worker(argument: Datum) {
    let database = Oid::from(argument.value() as u32);
    worker::connect(database);
    worker_times::announce_worker(database);
    let started = Instant::now();
    loop {
        let Some(next) = worker_times::in_round(database, || run_tasks(database)) else { return };
        let wait = next.saturating_duration_since(Instant::now());
        let has_had_turn = !wait.is_zero() || started.elapsed() > TURN;
        if wait > IDLE || started.elapsed() > WORKER_LIFE || (has_had_turn && worker_times::gives_up_slot()) {
            return;
        }
        worker::sleep(wait);
        if !wait.is_zero() && Instant::now() < next && worker_times::gives_up_slot() {
            return;
        }
    }
}

/// Returns when the next task is due, or `None` if the database lacks this version of the extension.
fn run_tasks(database: Oid) -> Option<Instant> {
    if let Err(error) = BackgroundWorker::transaction(extension_version::require_current) {
        let hint = error.hint.unwrap_or_default();
        report::warning!("no background work is done in database {}: {}. {hint}", database.to_u32(), error.message);
        return None;
    }
    // Each task has a transaction of its own, because it locks partitions until that ends.
    let mut next = Instant::now() + worker_times::LONGEST;
    for (task, work) in TASKS {
        let Some(wait) = BackgroundWorker::transaction(|| worker::keep_extension().then(task)) else {
            worker_times::postpone_without_extension(database);
            return None;
        };
        if wait < worker_times::LONGEST {
            worker_times::bring_forward(database, wait, work);
            next = next.min(Instant::now() + wait);
        }
    }
    Some(next)
}

/// Runs the background worker that subscribes a pop's consumer group in a separate transaction while the pop waits. A
/// background worker that subscribes a consumer group needs a lock timeout, because the pop that waits for it may hold
/// a lock that the worker needs. PostgreSQL's deadlock detection does not see waits for background workers.
#[pgrx::pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn queen_subscriber(argument: Datum) {
    work_for_pop(argument, subscribe::in_worker);
}

/// Splits returned batches for a pop whose transaction may stay open.
#[pgrx::pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn queen_splitter(argument: Datum) {
    work_for_pop(argument, split::in_worker);
}

/// Commits `work` in a database, while the pop that has started this worker waits.
fn work_for_pop(database: Datum, work: fn(&str)) {
    worker::connect(Oid::from(database.value() as u32));
    // The pop must not wait for a standby. Whatever builds on this commit comes later in the WAL.
    worker::set(c"synchronous_commit", c"off");
    BackgroundWorker::transaction(|| {
        with_lock_timeout(FOR_POP_LOCK_TIMEOUT, || worker::keep_extension().then(|| work(worker::text())));
    });
}

/// What a worker does in turn. Each task is short, and returns the time until it is due again.
const TASKS: [(fn() -> Duration, Work); 3] =
    [(fire_timers, Work::Urgent), (replay, Work::Urgent), (|| round::step_of(STEP), Work::Housekeeping)];

fn fire_timers() -> Duration {
    if [c"timer", c"flow", c"replay_plan"].into_iter().all(has_no_page) {
        return worker_times::LONGEST;
    }
    // `COMMIT PREPARED` wakes no worker. Ask before the work, so that a commit in between is not missed.
    let longest = if worker::has_prepared_transactions() { IDLE } else { worker_times::LONGEST };
    due_work::run(None).min(longest)
}

fn replay() -> Duration {
    if has_no_page(c"replay_plan") {
        return worker_times::LONGEST;
    }
    // Rounded up, so that the worker does not wake before the next batch is due.
    let wait = plan::run_due_plan(None).wait;
    wait.map_or(worker_times::LONGEST, |wait| Duration::from_millis(wait.millis_rounded_up() as u64))
}
