//! Interrupts the background workers. Each interrupt ends its worker, and a later one must do the work.

use crate::interrupter::Interrupt;
use crate::scene::{Checked, Scene, run};
use crate::sweep::{Sweep, is_chosen};
use queen_tests::session::Pauses;

/// The cases of a short run.
const SAMPLE: &[&str] = &["queen_subscriber"];

/// A worker that a pop starts and waits for. If it fails, the pop does without it.
struct WorkerOfPop {
    function: &'static str,
    before: &'static [&'static str],
    /// Delivers one message.
    pop: &'static str,
}

const WORKERS_OF_POPS: [WorkerOfPop; 2] = [
    WorkerOfPop { function: "queen_subscriber", before: &[], pop: "queen.pop('orders', 'late')" },
    WorkerOfPop {
        function: "queen_splitter",
        before: &[
            "SELECT queen.push('jobs', to_jsonb(n)) FROM generate_series(1, 10) n",
            "SELECT queen.release(lease_id) FROM queen.pop('jobs', batch => 10) LIMIT 1",
        ],
        pop: "queen.pop('jobs')",
    },
];

async fn check_after_worker(sweep: &mut Sweep, scene: &Scene, interrupt: &Interrupt) -> Checked {
    scene.wait_for_exit(interrupt.pid).await?;
    scene.check_witnesses(sweep.next_attempt(), &[]).await
}

/// Pops in a transaction that rolls back, so that the next pop needs a worker again until one has committed.
async fn pop_and_roll_back(sweep: &Sweep, scene: &mut Scene, pop: &str) -> Checked {
    let session = scene.victim(&sweep.cluster).await?;
    let delivered = run(&session, &format!("BEGIN; SELECT message_id FROM {pop}")).await?.len();
    run(&session, "ROLLBACK").await?;
    if delivered == 1 { Ok(()) } else { Err(format!("the pop has delivered {delivered} messages")) }
}

/// Returns the number of interrupts.
async fn interrupt_worker_of_pop(sweep: &mut Sweep, worker: &WorkerOfPop) -> usize {
    let mut scene = sweep.scene_for_workers(worker.function, worker.before).await;
    let mut count = 0;
    loop {
        let mut checked = pop_and_roll_back(sweep, &mut scene, worker.pop).await;
        let interrupt = sweep.take_interrupt();
        if let (Ok(()), Some(interrupt)) = (&checked, &interrupt) {
            checked = check_after_worker(sweep, &scene, interrupt).await;
        }
        if let Err(broken_rule) = checked {
            sweep.report(&mut scene, worker.function, interrupt.as_ref(), &broken_rule).await;
        }
        if interrupt.is_none() {
            sweep.close(scene, worker.function).await;
            return count;
        }
        count += 1;
    }
}

/// Gives the worker a replay and a flow to finish, beside the shop's timer, expired keys and round of maintenance.
const DUE_WORK: &[&str] = &[
    "SELECT queen.dlq_run((queen.dlq_plan('outage', 'restart', array_agg(id)) ->> 'planId')::uuid) FROM queen.dlq('orders')",
    "SELECT queen.seal_flow(queen.open_flow('orders', '1'))",
];

/// Pushes a timer, which starts a worker. Returns the next interrupt, or nothing once a worker has done all that is due.
async fn start_worker(sweep: &mut Sweep, scene: &Scene, timers: &mut usize) -> Checked<Option<Interrupt>> {
    const IS_DONE: &str = "
        SELECT NOT EXISTS (SELECT FROM queen.timer WHERE queue = 'timers')
           AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'queen worker' AND datname = current_database())";
    run(&scene.observer, &format!("SELECT queen.push('timers', '{timers}', delay => '1 millisecond')")).await?;
    *timers += 1;
    let mut pauses = Pauses::default();
    loop {
        let is_done = run(&scene.observer, IS_DONE).await.is_ok_and(|answer| answer == ["t"]);
        let interrupt = sweep.take_interrupt();
        if is_done || interrupt.is_some() {
            return Ok(interrupt);
        }
        if !pauses.sleep().await {
            return Err("no worker delivers the timers".to_owned());
        }
    }
}

/// Interrupts the worker for timers, replays and maintenance. Returns the number of interrupts.
async fn interrupt_worker(sweep: &mut Sweep, function: &str) -> usize {
    let mut scene = sweep.scene_for_workers(function, DUE_WORK).await;
    sweep.cluster.configure(&[("queen.background_worker", "on")]);
    scene.observer.run("SELECT pg_reload_conf()").await;
    let (mut count, mut timers) = (0, 0);
    loop {
        let interrupt = match start_worker(sweep, &scene, &mut timers).await {
            Ok(Some(interrupt)) => interrupt,
            Ok(None) => break,
            Err(broken_rule) => {
                sweep.report(&mut scene, function, None, &broken_rule).await;
                break;
            }
        };
        count += 1;
        if let Err(broken_rule) = check_after_worker(sweep, &scene, &interrupt).await {
            sweep.report(&mut scene, function, Some(&interrupt), &broken_rule).await;
        }
    }
    let arrivals =
        "SELECT count(*) || ' of ' || count(DISTINCT payload) FROM queen.messages('timers', max_rows => 100000)";
    let arrivals = scene.observer.one(arrivals).await;
    if arrivals != format!("{timers} of {timers}") {
        sweep.add_finding(format!("{function}: {timers} timers were pushed, but there are messages {arrivals}"));
    }
    sweep.close(scene, function).await;
    count
}

#[tokio::test]
async fn an_interrupted_background_worker_loses_no_work() {
    let Some(mut sweep) = Sweep::start().await else { return };
    let mut counts = Vec::new();
    for worker in WORKERS_OF_POPS.iter().filter(|worker| is_chosen(worker.function, SAMPLE)) {
        counts.push((worker.function, interrupt_worker_of_pop(&mut sweep, worker).await));
    }
    // This comes last, because it turns the launcher on.
    if is_chosen("queen_worker", SAMPLE) {
        counts.push(("queen_worker", interrupt_worker(&mut sweep, "queen_worker").await));
    }
    for (function, _) in counts.iter().filter(|(_, count)| *count == 0) {
        sweep.add_finding(format!("{function} was never interrupted"));
    }
    let each: Vec<String> = counts.iter().map(|(function, count)| format!("{function} {count}")).collect();
    sweep.finish(&format!("background workers ({})", each.join(", ")));
}
