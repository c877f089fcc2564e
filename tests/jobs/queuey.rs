//! The published crate `queuey` 1.1, with its own worker and producer, on queen.

use crate::support::{BRIEF_WAIT, Database, wait_for};
use queen_jobs::queuey::QueenBackend;
use queuey::prelude::*;
use std::sync::Mutex;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Queues)]
#[queues(prefix = "app")]
enum AppQueues {
    #[queue(prefetch = 4, retry(max_attempts = 3, backoff = "fixed", delay = "50ms"))]
    Emails,
}

const EMAILS: &str = "app.emails";

#[derive(Debug, Serialize, Deserialize, Job)]
#[job(queue = AppQueues::Emails)]
struct SendEmail {
    to: String,
}

/// Recipient, attempt and deferrals of each run.
type Log = Arc<Mutex<Vec<(String, u32, u32)>>>;

struct Handler(Log);

#[async_trait]
impl JobHandler for Handler {
    type Job = SendEmail;

    async fn handle(&self, job: SendEmail, context: JobContext) -> Result<(), JobError> {
        self.0.lock().unwrap().push((job.to.clone(), context.attempt, context.deferrals));
        match job.to.as_str() {
            "flaky" if context.attempt < 3 => Err(JobError::retryable_msg("flaky")),
            "down" => Err(JobError::retryable_msg("service is down")),
            "fatal" => Err(JobError::fatal_msg("malformed recipient")),
            "busy" if context.deferrals < 2 => Err(JobError::deferred(Duration::from_millis(50))),
            "slow" => {
                tokio::time::sleep(Duration::from_millis(500)).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[tokio::test]
async fn worker_and_producer_of_queuey_run_on_queen() {
    let db = Database::new().await;
    let backend = Arc::new(QueenBackend::new(db.pool.clone()));
    let log = Log::default();
    let worker = Worker::<AppQueues, _>::builder(backend.clone()).handler(Handler(log.clone())).build().await.unwrap();
    let stop = worker.handle();
    let worker = tokio::spawn(worker.run());
    let producer = Producer::<AppQueues, _>::new(backend).await.unwrap();
    for to in ["ada", "flaky", "down", "fatal", "busy"] {
        producer.enqueue(&SendEmail { to: to.into() }).await.unwrap();
    }
    db.session.run(&format!("SELECT queen.push('{EMAILS}', '[1]')")).await;
    let unsettled = format!("SELECT pending + processing FROM queen.queues WHERE queue = '{EMAILS}'");
    wait_for("all jobs", async || log.lock().unwrap().len() >= 11 && db.session.number(&unsettled).await == 0).await;
    // A stopped worker finishes the job that it is running.
    producer.enqueue(&SendEmail { to: "slow".into() }).await.unwrap();
    wait_for("the slow job", async || log.lock().unwrap().len() == 12).await;
    stop.shutdown();
    worker.await.unwrap().unwrap();
    assert_eq!(db.session.number(&unsettled).await, 0);

    let mut runs = log.lock().unwrap().clone();
    runs.sort();
    let run = |to: &str, attempt, deferrals| (to.to_owned(), attempt, deferrals);
    let expected = [
        run("ada", 1, 0),
        run("busy", 1, 0),
        run("busy", 1, 1),
        run("busy", 1, 2),
        run("down", 1, 0),
        run("down", 2, 0),
        run("down", 3, 0),
        run("fatal", 1, 0),
        run("flaky", 1, 0),
        run("flaky", 2, 0),
        run("flaky", 3, 0),
        run("slow", 1, 0),
    ];
    assert_eq!(runs, expected);
    let reasons =
        format!("SELECT string_agg(reason || ' ' || error_code, ', ' ORDER BY reason) FROM queen.dlq('{EMAILS}')");
    let expected = "fatal error: malformed recipient fatal, malformed envelope malformed_envelope, \
                    max attempts (3) exhausted after attempt 3: service is down retries_exhausted";
    assert_eq!(db.session.one(&reasons).await, expected);
}

#[tokio::test]
async fn a_worker_of_queuey_without_queen_admin_keeps_the_order_of_a_partition() {
    let db = Database::new().await;
    for to in ["flaky", "ada"] {
        let job = serde_json::json!({"job_type": SendEmail::NAME, "payload": {"to": to}});
        db.session.run(&format!("SELECT queen.push('{EMAILS}', '{job}', partition => 'ada')")).await;
    }
    let backend = Arc::new(QueenBackend::new(db.consumer_pool().await));
    let log = Log::default();
    let worker = Worker::<AppQueues, _>::builder(backend).handler(Handler(log.clone())).build().await.unwrap();
    let stop = worker.handle();
    let worker = tokio::spawn(worker.run());
    db.session.wait_for(&format!("SELECT pending + processing = 0 FROM queen.queues WHERE queue = '{EMAILS}'")).await;
    stop.shutdown();
    worker.await.unwrap().unwrap();

    let run = |to: &str, attempt| (to.to_owned(), attempt, 0);
    assert_eq!(*log.lock().unwrap(), [run("flaky", 1), run("flaky", 2), run("flaky", 3), run("ada", 1)]);
}

#[tokio::test]
async fn odd_messages_do_not_end_a_consumer_of_queuey() {
    let db = Database::new().await;
    crate::odd_messages::push(&db, EMAILS, SendEmail::NAME, |n| format!(r#"{{"n": {n}, "to": "{n}"}}"#)).await;
    let backend = Arc::new(QueenBackend::new(db.pool.clone()).unknown_jobs_wait(BRIEF_WAIT));
    let log = Log::default();
    let worker = Worker::<AppQueues, _>::builder(backend).handler(Handler(log.clone())).build().await.unwrap();
    let _worker = tokio::spawn(worker.run());
    db.session.wait_for(&format!("SELECT pending + processing = 0 FROM queen.queues WHERE queue = '{EMAILS}'")).await;
    assert_eq!(log.lock().unwrap().len(), 4);
    assert_eq!(db.session.number(&format!("SELECT count(*) FROM queen.dlq('{EMAILS}')")).await, 3);
}

#[tokio::test]
async fn jobs_that_queuey_has_not_started_are_given_back() {
    use queuey::{Backend, QueueSet};
    let db = Database::new().await;
    let backend = Arc::new(QueenBackend::new(db.pool.clone()));
    let producer = Producer::<AppQueues, _>::new(backend.clone()).await.unwrap();
    for to in ["ada", "bob", "eve"] {
        producer.enqueue(&SendEmail { to: to.into() }).await.unwrap();
    }
    let stream = backend.consume(&AppQueues::Emails.config()).await.unwrap();
    let are_leased = |jobs| format!("SELECT processing = {jobs} FROM queen.queues WHERE queue = '{EMAILS}'");
    db.session.wait_for(&are_leased(3)).await;
    drop(stream);
    db.session.wait_for(&are_leased(0)).await;
    let deliveries = format!("SELECT max(delivery_attempt) FROM queen.pop('{EMAILS}', batch => 3)");
    wait_for("the jobs", async || db.session.rows(&deliveries).await[0][0].as_deref() == Some("1")).await;
}

#[tokio::test]
async fn a_worker_of_queuey_lets_jobs_wait_that_it_cannot_run() {
    let db = Database::new().await;
    for (name, enqueued_at_ms) in [("fax", None), (SendEmail::NAME, None), ("too old", Some(0))] {
        let job = serde_json::json!({"job_type": name, "payload": {}, "enqueued_at_ms": enqueued_at_ms});
        db.session.run(&format!("SELECT queen.push('{EMAILS}', '{job}')")).await;
    }
    let backend = Arc::new(QueenBackend::new(db.pool.clone()).unknown_jobs_wait(Duration::from_secs(3600)));
    let worker = Worker::<AppQueues, _>::builder(backend).handler(Handler(Log::default())).build().await.unwrap();
    let stop = worker.handle();
    let worker = tokio::spawn(worker.run());
    let retrying = r#"SELECT json_array_length(queen.list_jobs('{"state": "retrying"}') -> 'jobs') = 3"#;
    db.session.wait_for(retrying).await;
    // The wait begins at the first refusal, however old a job is.
    db.session.run("UPDATE queen.refused_job SET first_at = at - interval '2 hours' WHERE at_offset = 2").await;
    db.session.wait_for(&format!("SELECT count(*) > 0 FROM queen.dlq('{EMAILS}')")).await;
    stop.shutdown();
    worker.await.unwrap().unwrap();
    assert_eq!(db.session.one(&format!("SELECT string_agg(job, ',') FROM queen.dlq('{EMAILS}')")).await, "too old");
}
