//! Results, progress and flows, with both drivers and in memory.

use crate::support::{DRIVERS, Database, Running, Task, wait_for};
use queen_jobs::{
    Connection, Context, Error, FlowCounts, FlowOptions, FlowStage, Job, JobError, JobOutcome, KeepResult,
    MemoryBackend, Options, Pool, Priority, ResultOf, ResultState, State, Worker, cancel, enqueue, enqueue_many,
    enqueue_with, flow_state, open_flow, open_flow_with, seal_flow,
};
use queen_tests::Cluster;
use queen_tests::session::WAIT_TIMEOUT;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use uuid::Uuid;

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Text(String),
    Number(u128),
    Pairs(BTreeMap<(u8, u8), u8>),
    #[serde(serialize_with = "panic")]
    Panic,
}

fn panic<S: Serializer>(_: S) -> Result<S::Ok, S::Error> {
    panic!("no JSON")
}

impl KeepResult for Task {
    type Output = Answer;
}

/// The answers up to 2 can be stored.
fn answer(n: u32) -> Answer {
    let longest = 65_536 - r#"{"Text":""}"#.len();
    match n {
        0 => Answer::Text(r"sesame ' $1 \u0000 €".to_owned()),
        1 => Answer::Number(u128::MAX),
        2 => Answer::Text("x".repeat(longest)),
        3 => Answer::Text("x".repeat(longest + 1)),
        4 => Answer::Text("\\\0".to_owned()),
        5 => Answer::Pairs([((1, 2), 3)].into()),
        _ => Answer::Panic,
    }
}

fn answering() -> Worker {
    Worker::new().handle_with_result(async |Task { n }| Ok(answer(n)))
}

async fn value_of<J: KeepResult>(db: impl Connection, id: Uuid) -> Result<J::Output, String> {
    let result = J::result_of(id).wait(db, WAIT_TIMEOUT).await.unwrap();
    result.into_value().map_err(|error| error.to_string())
}

async fn check_answers(db: impl Connection + Copy, attempts: u32) {
    let tasks: Vec<_> = (0..7).map(|n| Task { n }).collect();
    let ids = enqueue_many(db, &tasks, Options::default()).await.unwrap();
    for (n, id) in (0..3).zip(&ids) {
        assert_eq!(value_of::<Task>(db, *id).await, Ok(answer(n)));
    }
    for (id, problem) in ids[3..].iter().zip(["65537 bytes", "NUL", "no JSON", "no JSON"]) {
        assert!(value_of::<Task>(db, *id).await.unwrap_err().contains(problem), "{problem}");
        let job = Task::result_of(*id).read(db).await.unwrap();
        assert_eq!((job.outcome, job.attempts), (Some(JobOutcome::Completed), Some(attempts)));
    }
    let other_type = ResultOf::<u8>::new(Task::QUEUE, ids[0]).read(db).await.unwrap();
    assert_eq!(other_type.result_error.unwrap(), "the result is no u8");
    assert!(value_of::<Task>(db, Uuid::max()).await.unwrap_err().contains("no such job"));
}

#[tokio::test]
async fn a_result_is_read_as_it_was_returned_and_a_bad_one_completes_its_job() {
    let db = Database::new().await;
    for driver in DRIVERS {
        let worker = Running::start(answering(), driver.connect(&db.url).await);
        check_answers(&crate::sqlx::pool(&db.url).await, 1).await;
        worker.stop().await;
    }
    let memory = MemoryBackend::new();
    let _worker = Running::start(answering(), memory.clone());
    check_answers(&memory, 1).await;
}

#[tokio::test]
async fn a_result_is_committed_with_the_transaction_that_completes_its_job() {
    async fn book(Task { n }: Task, State(pool): State<Pool>, context: Context) -> Result<Answer, JobError> {
        let mut client = pool.get().await?;
        let transaction = client.transaction().await?;
        match (context.attempt(), n) {
            (1, _) => {
                context.complete_with(&transaction, &"rolled back").await?;
                return Err(JobError::retryable("no commit"));
            }
            (_, 99) => context.complete(&transaction).await?,
            _ => context.complete_with(&transaction, &answer(n)).await?,
        }
        transaction.commit().await?;
        Ok(Answer::Number(0))
    }
    let db = Database::new().await;
    let _worker = Running::start(Worker::new().state(db.pool.clone()).handle_with_result(book), db.pool.clone());
    check_answers(&db.pool, 2).await;
    let forgetful = enqueue(&db.pool, &Task { n: 99 }).await.unwrap();
    assert!(value_of::<Task>(&db.pool, forgetful).await.unwrap_err().contains("complete_with"));
}

#[tokio::test]
async fn a_result_that_the_database_refuses_completes_its_job() {
    let db = Database::new().await;
    let refuse = "ALTER FUNCTION queen.ack_batch RENAME TO accept;
        CREATE FUNCTION queen.ack_batch(json, text) RETURNS SETOF queen.ack_result LANGUAGE plpgsql AS $$ BEGIN
            IF $1::text LIKE '%sesame%' THEN RAISE program_limit_exceeded; END IF;
            RETURN QUERY SELECT * FROM queen.accept($1, $2);
        END $$";
    db.session.run(refuse).await;
    let ids = enqueue_many(&db.pool, &[Task { n: 0 }, Task { n: 1 }], Options::default()).await.unwrap();
    let _worker = Running::start(answering().lease(HOUR), db.pool.clone());
    assert!(value_of::<Task>(&db.pool, ids[0]).await.unwrap_err().contains("SQLSTATE 54000"));
    assert_eq!(value_of::<Task>(&db.pool, ids[1]).await, Ok(answer(1)));
}

#[tokio::test]
async fn results_and_progress_pass_pgbouncer_and_stay_out_of_the_text_of_statements() {
    let cluster = Cluster::start_with(&[("log_statement", "all"), ("log_parameter_max_length", "0")]);
    let db = Database::on(&cluster).await;
    let (_pgbouncer, url) = crate::pgbouncer::start(&cluster, &db).await;
    for driver in DRIVERS {
        let worker = Worker::new().handle_with_result(async |Task { n }, context: Context| {
            assert!(context.progress("sesame").await?);
            Ok(answer(n))
        });
        let worker = Running::start(worker, driver.connect(&url).await);
        let id = enqueue(&db.pool, &Task { n: 0 }).await.unwrap();
        assert_eq!(value_of::<Task>(&db.pool, id).await, Ok(answer(0)));
        worker.stop().await;
    }
    assert!(cluster.log().contains("set_progress") && !cluster.log().contains("sesame"));
}

async fn check_progress(db: impl Connection + Copy, database: impl Into<queen_jobs::Database>) {
    let worker = Worker::new().handle(async |_: Task, context: Context| {
        assert!(context.progress("x".repeat(65_536)).await.is_err());
        context.progress(10).await?;
        context.progress(json!({"percent": 50})).await?;
        Err(JobError::retry_after(HOUR, "no paper"))
    });
    let _worker = Running::start(worker, database);
    let id = enqueue(db, &Task { n: 0 }).await.unwrap();
    let job = Task::result_of(id);
    wait_for("the failure", async || job.read(db).await.unwrap().error.is_some()).await;
    let failed = job.read(db).await.unwrap();
    assert_eq!((failed.state, failed.progress), (ResultState::Waiting, Some(json!({"percent": 50}))));
    assert!(matches!(job.wait(db, Duration::from_millis(10)).await, Err(Error::WaitTimeout(_))));
    cancel(db, Task::QUEUE, id).await.unwrap();
    let cancelled = job.wait(db, Duration::MAX).await.unwrap().into_value();
    assert!(matches!(cancelled, Err(Error::NoResult { outcome: Some(JobOutcome::Cancelled), .. })));
}

#[tokio::test]
async fn progress_outlasts_a_failure_and_a_wait_ends_at_its_timeout_or_a_cancellation() {
    let (db, memory) = (Database::new().await, MemoryBackend::new());
    check_progress(&db.pool, db.pool.clone()).await;
    check_progress(&memory, memory.clone()).await;
}

#[derive(Serialize, Deserialize)]
struct Report {}

impl Job for Report {
    const NAME: &'static str = "report";
    const QUEUE: &'static str = "reports";
}

impl KeepResult for Report {
    type Output = FlowCounts;
}

async fn check_flows<D>(db: &D)
where
    D: Clone + Send + Sync + Into<queen_jobs::Database> + 'static,
    for<'a> &'a D: Connection,
{
    let outer = open_flow_with(db, &Report {}, FlowOptions::default().run_on_failure()).await.unwrap();
    let in_outer = FlowOptions::default().run_on_failure().name("import").last_job(Options::default().flow(outer));
    let inner = open_flow_with(db, &Report {}, in_outer.clone()).await.unwrap();
    let abandoned = open_flow_with(db, &Report {}, in_outer).await.unwrap();
    cancel(db, Report::QUEUE, abandoned).await.unwrap();
    let member = || Options::default().flow(inner);
    let add = async |options| enqueue_with(db, &Task { n: 1 }, options).await;
    enqueue_many(db, &[Task { n: 0 }, Task { n: 1 }], member().priority(Priority::Low)).await.unwrap();
    assert_eq!(add(member().unique_per_job("a")).await.unwrap(), add(member().unique_per_job("a")).await.unwrap());
    add(member().deadline(SystemTime::now() - HOUR)).await.unwrap();
    add(member().after(HOUR).unique_per_job("b")).await.unwrap();
    let later = add(member().after(HOUR).unique_per_job("b")).await.unwrap();
    assert!(seal_flow(db, inner).await.unwrap() && seal_flow(db, outer).await.unwrap());
    assert!(!seal_flow(db, inner).await.unwrap());
    assert_eq!(Report::result_of(inner).read(db).await.unwrap().state, ResultState::Scheduled);

    let worker = Worker::new()
        .handle(move |Task { n }, context: Context| async move {
            assert_eq!((context.flow_id(), context.flow_counts()), (Some(inner), None));
            if n == 0 { Err(JobError::fatal("it dies")) } else { Ok(()) }
        })
        .handle_with_result(async |_: Report, context: Context| Ok(context.flow_counts().unwrap()));
    let _worker = Running::start(worker, db.clone());
    cancel(db, Task::QUEUE, later).await.unwrap();
    let numbers = |counts: FlowCounts| [counts.total, counts.completed, counts.dead, counts.cancelled, counts.expired];
    assert_eq!(value_of::<Report>(db, outer).await.map(numbers), Ok([2, 1, 0, 1, 0]));
    let state = flow_state(db, inner).await.unwrap().unwrap();
    assert_eq!(
        (state.state, state.parent_id, state.name.as_deref()),
        (FlowStage::Finished, Some(outer), Some("import"))
    );
    assert_eq!(numbers(state.counts), [7, 3, 1, 2, 1], "{:?}", state.counts);
    assert_eq!(value_of::<Report>(db, inner).await, Ok(state.counts));

    assert!(add(member()).await.is_err() && add(member().flow(Uuid::max())).await.is_err());
    assert!(flow_state(db, Uuid::max()).await.unwrap().is_none() && seal_flow(db, Uuid::max()).await.is_err());
    assert!(enqueue_many::<Task>(db, &[], Options::default()).await.unwrap().is_empty());
}

#[tokio::test]
async fn nested_flows_count_their_members_alike_in_a_database_and_in_memory() {
    check_flows(&Database::new().await.pool).await;
    check_flows(&MemoryBackend::new()).await;
}

#[derive(Serialize, Deserialize)]
struct Render {
    bytes: usize,
}

impl Job for Render {
    const NAME: &'static str = "render";
    const QUEUE: &'static str = "pages";
}

impl KeepResult for Render {
    type Output = String;
}

async fn check_stops<D>(db: &D)
where
    D: Clone + Send + Sync + Into<queen_jobs::Database> + 'static,
    for<'a> &'a D: Connection,
{
    let (small, large) = (Render { bytes: 1 }, Render { bytes: 70_000 });
    let open = async || open_flow(db, &small).await.unwrap();
    let (debounced, cancelled) = (open().await, open().await);
    let stopped = open_flow_with(db, &small, FlowOptions::default().stop_on_failure()).await.unwrap();
    let add = async |job: &Render, options| enqueue_with(db, job, options).await.unwrap();
    let later = |key, after| Options::default().unique_per_job(key).after(after);
    let replaced = add(&small, later("a", HOUR).flow(cancelled)).await;
    add(&small, later("a", HOUR)).await;
    cancel(db, Render::QUEUE, replaced).await.unwrap();
    add(&small, later("b", HOUR).flow(debounced)).await;
    add(&large, later("b", Duration::from_millis(10))).await;
    let needed = add(&large, Options::default().flow(stopped)).await;
    for flow in [debounced, cancelled, stopped] {
        seal_flow(db, flow).await.unwrap();
    }

    let worker = Worker::new().handle_with_result(async |Render { bytes }, _: Context| Ok("x".repeat(bytes)));
    let _worker = Running::start(worker, db.clone());
    for (id, outcome) in
        [(debounced, JobOutcome::Completed), (cancelled, JobOutcome::Cancelled), (needed, JobOutcome::Dead)]
    {
        assert_eq!(Render::result_of(id).wait(db, Duration::from_secs(60)).await.unwrap().outcome, Some(outcome));
    }
    wait_for("the count", async || flow_state(db, stopped).await.unwrap().unwrap().counts.dead == 1).await;
    assert_eq!(flow_state(db, stopped).await.unwrap().unwrap().state, FlowStage::Sealed);
}

#[tokio::test]
async fn a_last_job_runs_only_after_success_in_a_database_and_in_memory() {
    check_stops(&Database::new().await.pool).await;
    check_stops(&MemoryBackend::new()).await;
}

#[tokio::test]
async fn options_that_a_last_job_or_many_jobs_cannot_have_are_refused() {
    let (db, none) = (&MemoryBackend::new(), Options::default);
    for options in
        [none().after(HOUR), none().at(SystemTime::now()), none().unique_per_job("a"), none().transaction_id("a")]
    {
        assert!(open_flow_with(db, &Report {}, FlowOptions::default().last_job(options)).await.is_err());
    }
    for options in [none().unique_per_job("a"), none().transaction_id("a")] {
        assert!(enqueue_many(db, &[Report {}], options).await.is_err());
    }
}
