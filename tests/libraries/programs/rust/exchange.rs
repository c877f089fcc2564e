//! One version of the library leaves jobs, and another one runs them.

use crate::support::{Db, HOUR, Log, Task, task, until};
use queen_jobs::{Context, JobError, Options, Pool, Priority, State, Worker};

async fn handle(job: Task, State(log): State<Log>, State(pool): State<Pool>, context: Context) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    let tx = client.transaction().await?;
    let is_first = context.first_time(&tx).await?;
    tx.commit().await?;
    let tenant = context.headers().get("tenant").map(ToString::to_string).unwrap_or_default();
    log.add(format!(
        "{},{},{is_first},{},{tenant}",
        job.kind,
        context.attempt(),
        context.correlation_id().unwrap_or("")
    ));
    match job.kind.as_str() {
        "dead" if is_first => Err(JobError::fatal("not now")),
        "retried" if is_first => Err(JobError::retry_after(HOUR, "not now")),
        _ => Ok(()),
    }
}

fn worker(db: &Db, log: &Log) -> Worker {
    Worker::new().state(log.clone()).state(db.pool.clone()).handle(handle)
}

async fn enqueue_unique_jobs(db: &Db, text: &str) {
    let customer = Options::default().key("customer");
    db.enqueue("tasks", &format!("unique {text}"), customer.clone().unique_per_job("u")).await;
    db.enqueue("tasks", &format!("replaced {text}"), customer.unique_per_job("s").after(HOUR)).await;
    db.enqueue("tasks", &format!("repeated {text}"), Options::default().transaction_id("t")).await;
}

pub async fn enqueue(db: &Db) {
    let log = Log::default();
    for kind in ["dead", "retried"] {
        db.enqueue("tasks", kind, Options::default()).await;
    }
    let is_ready = async || log.entries().len() == 2 && db.column("SELECT name FROM queen.schedules").await.len() == 1;
    db.run(worker(db, &log).cron("leap day", "0 0 29 2 *", || task("schedule")), Box::pin(until(is_ready))).await;
    db.enqueue("tasks", "plain é😀", Options::default().correlation_id("c").header("tenant", 7)).await;
    db.enqueue("tasks", "urgent", Options::default().priority(Priority::Urgent)).await;
    db.enqueue("tasks", "later", Options::default().after(HOUR)).await;
    enqueue_unique_jobs(db, "first").await;
}

pub async fn work(db: &Db) {
    let log = Log::default();
    enqueue_unique_jobs(db, "second").await;
    let ids = "SELECT message_id FROM queen.timers UNION ALL SELECT message_id FROM queen.messages('tasks')";
    let results = db.column(&format!("SELECT queen.run_now('tasks', message_id) FROM ({ids}) m")).await;
    assert_eq!(results.iter().filter(|result| *result == "due").count(), 3);
    db.column("SELECT queen.dlq_move_v1(id)::text FROM queen.dlq('tasks')").await;
    db.column("SELECT queen.run_schedule('tasks', 'leap day')::text").await;
    db.run_all(worker(db, &log).concurrency(1), "tasks").await;
    assert_eq!(log.entries()[0], "urgent,1,true,,");
    let expected = [
        "dead,1,false,,",
        "later,1,true,,",
        "plain é😀,1,true,c,7",
        "repeated first,1,true,,",
        "replaced second,1,true,,",
        "retried,2,false,,",
        "schedule,1,true,,",
        "unique first,1,true,,",
        "urgent,1,true,,",
    ];
    assert_eq!(log.sorted(), expected);
}
