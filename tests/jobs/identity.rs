//! When two jobs count as the same one: for `first_time`, and for `unique_per_job`.

use crate::support::{Database, Running, Task, wait_for};
use queen_jobs::{Context, JobError, Options, Pool, StartAt, State, Worker, enqueue, enqueue_with};
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Answers = Arc<Mutex<Vec<bool>>>;

/// Commits its call of `first_time`. Job 0 then becomes a dead letter.
async fn ask(job: Task, State(pool): State<Pool>, State(to): State<Answers>, context: Context) -> Result<(), JobError> {
    let mut client = pool.get().await?;
    let transaction = client.transaction().await?;
    let is_first = context.first_time(&transaction).await?;
    transaction.commit().await?;
    to.lock().unwrap().push(is_first);
    if job.n == 0 && is_first { Err(JobError::fatal("afterwards")) } else { Ok(()) }
}

/// Runs a worker until it has run this many jobs, and returns the results of `first_time`.
async fn answers(db: &Database, worker: Worker, jobs: usize) -> Vec<bool> {
    let answers = Answers::default();
    let worker = Running::start(worker.state(db.pool.clone()).state(answers.clone()).handle(ask), db.pool.clone());
    wait_for("the jobs", async || answers.lock().unwrap().len() >= jobs).await;
    worker.stop().await;
    answers.lock().unwrap().clone()
}

#[tokio::test]
async fn a_users_causation_header_does_not_make_a_job_a_replay() {
    let db = Database::new().await;
    let options = || Options::default().header("x-causation-id", "0198c5a0-0000-7000-8000-000000000001");
    for options in [options(), options(), options().transaction_id("dlq")] {
        enqueue_with(&db.pool, &Task { n: 1 }, options).await.unwrap();
    }
    assert_eq!(answers(&db, Worker::new(), 3).await, [true; 3]);
}

#[tokio::test]
async fn first_time_is_true_once_in_each_group() {
    let db = Database::new().await;
    db.session.run(r#"SELECT queen.configure('tasks', '{"replayTo": "all"}')"#).await;
    enqueue(&db.pool, &Task { n: 0 }).await.unwrap();
    let groups = ["__QUEUE_MODE__", "crm", "mail"];
    for group in groups {
        assert_eq!(answers(&db, Worker::new().group(group).start(StartAt::Oldest), 1).await, [true], "{group}");
    }
    db.session.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq('tasks') WHERE consumer_group = 'mail'").await;
    for group in groups {
        assert_eq!(answers(&db, Worker::new().group(group), 1).await, [false], "the replay in {group}");
    }
}

#[tokio::test]
async fn scheduled_unique_jobs_replace_each_other_only_in_their_partition() {
    let db = Database::new().await;
    let later = || Options::default().after(Duration::from_secs(3600)).unique_per_job("sync");
    for options in [later(), later().key("Default"), later().key("ada")] {
        enqueue_with(&db.pool, &Task { n: 1 }, options).await.unwrap();
    }
    let keys = "SELECT string_agg(timer_key, ' ' ORDER BY length(timer_key)) FROM queen.timers";
    assert_eq!(db.session.one(keys).await, r#"job:["task","sync"] ["ada","job:[\"task\",\"sync\"]"]"#);
}

#[tokio::test]
async fn jobs_that_are_unique_by_type_have_the_keys_of_the_vectors() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Named<const N: usize> {}
    impl<const N: usize> queen_jobs::Job for Named<N> {
        const NAME: &'static str = ["welcome", "shop.tasks.größe"][N];
        const QUEUE: &'static str = "tasks";
    }
    let db = Database::new().await;
    let vectors = include_str!("../../crates/queen-jobs/vectors/unique_keys.json");
    for vector in serde_json::from_str::<Vec<serde_json::Value>>(vectors).unwrap() {
        let options = Options::default().unique_per_job(vector["text"].as_str().unwrap());
        let id = match vector["job"] == "welcome" {
            true => enqueue_with(&db.pool, &Named::<0> {}, options).await.unwrap(),
            false => enqueue_with(&db.pool, &Named::<1> {}, options).await.unwrap(),
        };
        let key = format!("SELECT transaction_id FROM queen.messages('tasks') WHERE message_id = '{id}'");
        assert_eq!(db.session.one(&key).await, vector["key"]);
    }
}

#[tokio::test]
async fn a_scheduled_unique_job_holds_its_key_when_it_is_due() {
    let (db, soon) = (Database::new().await, Duration::from_millis(1));
    let id = enqueue_with(&db.pool, &Task { n: 1 }, Options::default().unique_per_job("7").after(soon)).await.unwrap();
    db.session.wait_for("SELECT deliver_at < now() FROM queen.timers").await;
    db.session.run("CALL queen.run_timers(60000)").await;
    assert_eq!(db.session.number("SELECT count(*) FROM queen.timers").await, 0);
    assert_eq!(enqueue_with(&db.pool, &Task { n: 2 }, Options::default().unique_per_job("7")).await.unwrap(), id);
    // This key can be part of a timer's key, but no transaction id.
    enqueue_with(
        &db.pool,
        &Task { n: 3 },
        Options::default().key("ada").unique_per_job("a".repeat(70_000)).after(soon),
    )
    .await
    .unwrap();
}
