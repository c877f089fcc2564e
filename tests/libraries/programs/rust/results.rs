use crate::support::Db;
use queen_jobs::{
    Context, Error, FlowOptions, FlowStage, Job, JobError, JobOutcome, JobResult, KeepResult, Options, Pool, ResultOf,
    ResultState, State, Worker, enqueue_many, enqueue_with, flow_state, open_flow, open_flow_with, seal_flow,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Double(u64);

impl Job for Double {
    const NAME: &'static str = "double";
    const QUEUE: &'static str = "doubles";
}

impl KeepResult for Double {
    type Output = u64;
}

/// As a last job, it returns the number of completed members.
async fn double(Double(n): Double, State(pool): State<Pool>, context: Context) -> Result<u64, JobError> {
    context.progress(n).await?;
    if n == 0 {
        let mut client = pool.get().await?;
        let transaction = client.transaction().await?;
        enqueue_with(&transaction, &Double(1), Options::default().flow(context.flow_id())).await?;
        context.complete_with(&transaction, &99).await?;
        transaction.commit().await?;
    }
    Ok(context.flow_counts().map_or(2 * n, |counts| counts.completed))
}

pub async fn check(db: &Db) -> Result<(), Error> {
    let pool = &db.pool;
    let outer = open_flow(pool, &Double(1)).await?;
    let options = FlowOptions::default().name("inner").group("g").last_job(Options::default().flow(outer));
    let flow = open_flow_with(pool, &Double(1), options).await?;
    let ids = enqueue_many(pool, &[Double(0), Double(4)], Options::default().flow(flow)).await?;
    assert!(seal_flow(pool, flow).await? && seal_flow(pool, outer).await?);
    let last = Double::result_of(outer);
    assert!(matches!(last.wait(pool, Duration::ZERO).await, Err(Error::WaitTimeout(_))));
    assert!(matches!(last.read(pool).await?.into_value(), Err(Error::NoResult { outcome: None, .. })));
    let worker = Worker::new().group("g").state(pool.clone()).handle_with_result(double);
    let worker = worker.cron("leap day", "0 0 29 2 *", || Double(1)).skip_if_unfinished("leap day");
    db.run(worker, Box::pin(async { drop(last.wait(pool, Duration::from_secs(120)).await.unwrap()) })).await;

    let four: JobResult<u64> = ResultOf::new("doubles", ids[1]).group("g").read(pool).await?;
    assert_eq!((four.state, four.outcome), (ResultState::Ended, Some(JobOutcome::Completed)));
    assert_eq!((four.value, four.progress, four.attempts), (Some(8), Some(4.into()), Some(1)));
    assert!(four.enqueued_at.is_some() && four.enqueued_at <= four.ended_at);
    for (id, value) in [(ids[0], 99), (flow, 3), (outer, 1)] {
        assert_eq!(Double::result_of(id).read(pool).await?.into_value()?, value);
    }
    let inner = flow_state(pool, flow).await?.unwrap();
    assert_eq!((inner.state, inner.parent_id, inner.counts.total), (FlowStage::Finished, Some(outer), 3));
    assert_eq!(db.column("SELECT name FROM queen.schedules WHERE skips_if_unfinished").await, ["leap day"]);
    cancel_whole(pool).await?;
    cancel_whole(&queen_jobs::MemoryBackend::new()).await
}

async fn cancel_whole(database: impl queen_jobs::Connection + Copy) -> Result<(), Error> {
    let flow = open_flow_with(database, &Double(1), FlowOptions::default().keep_members()).await?;
    let id = enqueue_with(database, &Double(1), Options::default().flow(flow).after(Duration::from_secs(3600))).await?;
    assert_eq!(queen_jobs::cancel_flow(database, flow).await?.cancelled, 2);
    let members = queen_jobs::flow_members::<u64>(database, flow).await?;
    assert_eq!((members.len(), members[0].0, members[0].1.outcome), (1, id, Some(JobOutcome::Cancelled)));
    Ok(())
}
