//! The test of the crate `queuey` for dead letters passes with queen-jobs.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use queen_jobs::testing::Harness;
use queen_jobs::{Context, Job, JobError, State, Worker, enqueue};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const EMAILS: &str = "emails";

#[derive(Serialize, Deserialize)]
struct SendEmail {
    to: String,
    subject: String,
}

impl Job for SendEmail {
    const NAME: &'static str = "send_email";
    const QUEUE: &'static str = EMAILS;

    fn retry() -> queen_jobs::Retry {
        queen_jobs::Retry::exponential(5)
    }
}

#[derive(Clone)]
struct Mailer;

enum MailError {
    Recipient,
    Busy(Duration),
    Other(std::io::Error),
}

impl Mailer {
    fn fake() -> Self {
        Self
    }

    async fn send(&self, to: &str, _subject: &str) -> Result<(), MailError> {
        match to {
            "fatal@example.com" => Err(MailError::Recipient),
            "busy@example.com" => Err(MailError::Busy(Duration::from_secs(30))),
            "down@example.com" => Err(MailError::Other(std::io::Error::other("service is down"))),
            _ => Ok(()),
        }
    }
}

async fn send_email(job: SendEmail, State(mailer): State<Mailer>, context: Context) -> Result<(), JobError> {
    match mailer.send(&job.to, &job.subject).await {
        Ok(()) => Ok(()),
        Err(MailError::Recipient) => Err(JobError::fatal("malformed recipient")),
        Err(MailError::Busy(wait)) if context.deferrals() < 5 => {
            Err(JobError::deferred(wait, "the provider asks to wait"))
        }
        Err(MailError::Busy(_)) => Err(JobError::fatal("the provider never had time")),
        Err(MailError::Other(error)) => Err(error)?,
    }
}

fn email(to: &str) -> SendEmail {
    SendEmail { to: to.into(), subject: "Hi".into() }
}

#[tokio::test(start_paused = true)]
async fn a_recipient_that_cannot_be_read_is_not_tried_again() {
    let h = Harness::start(Worker::new().state(Mailer::fake()).handle(send_email));
    enqueue(&h.backend, &email("fatal@example.com")).await.unwrap();
    // These are the lines of the original test.
    h.wait_for("the dead letter", || !h.backend.dead_letters(EMAILS).is_empty()).await;

    assert_eq!(h.log.attempts_of("fatal@example.com"), vec![1], "a fatal error must not be retried");
    let dead = h.backend.dead_letters(EMAILS);
    assert_eq!(dead.len(), 1);
    assert_eq!(dead[0].0.attempt, 1);
    assert!(dead[0].1.contains("malformed recipient"));
    assert!(h.backend.acked(EMAILS).is_empty());
}

#[tokio::test(start_paused = true)]
async fn pauses_take_no_time_if_the_clock_is_paused() {
    let h = Harness::start(Worker::new().state(Mailer::fake()).handle(send_email));
    for to in ["ada@example.com", "busy@example.com", "down@example.com"] {
        enqueue(&h.backend, &email(to)).await.unwrap();
    }
    h.wait_for("two dead letters", || h.backend.dead_letters(EMAILS).len() == 2).await;
    assert_eq!(h.log.attempts_of("busy@example.com"), [1; 6], "deferrals are no attempts");
    assert_eq!(h.log.attempts_of("down@example.com"), [1, 2, 3, 4, 5]);
    assert_eq!(h.backend.acked(EMAILS).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_can_skip_its_times_while_its_last_run_is_unfinished() {
    #[derive(Serialize, Deserialize)]
    struct Backup;

    impl Job for Backup {
        const NAME: &'static str = "backup";
        const QUEUE: &'static str = "backups";
    }

    let worker = || {
        let slow = async |_: Backup| {
            tokio::time::sleep(Duration::from_secs(150)).await;
            Ok(())
        };
        Worker::new().handle(slow).cron("backup", "* * * * *", || Backup)
    };
    for (worker, runs) in [(worker(), 6), (worker().skip_if_unfinished("backup"), 2)] {
        let harness = Harness::start(worker);
        harness.wait_for("the first run", || !harness.backend.attempts("backups").is_empty()).await;
        tokio::time::sleep(Duration::from_secs(345)).await;
        assert_eq!(harness.backend.attempts("backups").len(), runs);
    }
    let misspelled = worker().skip_if_unfinished("back up").run_until(queen_jobs::MemoryBackend::new(), async {}).await;
    assert!(misspelled.unwrap_err().to_string().contains("`back up`"));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_gets_batches_and_keeps_the_order_of_a_key_after_a_failure() {
    let (sender, calls) = std::sync::mpsc::channel();
    let handler = move |_: Vec<serde_json::Value>, context: queen_jobs::Context| {
        let types: String = context.batch().into_iter().filter_map(|event| event.event_type).collect();
        let fails = types.contains('a') && context.attempt() == 1;
        sender.send(types).unwrap();
        std::future::ready(if fails { Err(JobError::retryable("once")) } else { Ok(()) })
    };
    let h = Harness::start(queen_jobs::Subscriber::new("shop", "g").on_batch(["a", "b", "é"], 2, handler).worker());
    for event in [r#"{"type": "a"}"#, r#"{"type": "other"}"#, r#"{"type": "b"}"#, "{}"] {
        h.backend.publish_raw("shop", event).unwrap();
    }
    let options = queen_jobs::PublishOptions::default().header("Ce-Type", "%C3%A9");
    queen_jobs::publish_with(&h.backend, "shop", &7, options).await.unwrap();
    h.wait_for("the events", || h.backend.acked("shop").len() == 3).await;
    assert_eq!(Vec::from_iter(calls.try_iter()), ["ab", "a", "a", "b", "é"]);
    assert_eq!(h.backend.ignored("shop").len(), 1);
    assert_eq!(h.backend.dead_letters("shop")[0].1, "the event has no type");
}

#[tokio::test(start_paused = true)]
async fn a_paused_night_is_awaited_and_a_short_attempt_after_it_is_seen() {
    let h = Harness::start(Worker::new().handle(async |_: SendEmail| {
        tokio::time::sleep(Duration::from_millis(30)).await;
        Ok(())
    }));
    let later = queen_jobs::Options::default().after(Duration::from_secs(8 * 3600));
    queen_jobs::enqueue_with(&h.backend, &email("ada@example.com"), later).await.unwrap();
    h.wait_for("the start", || h.backend.attempts(EMAILS).len() == 1).await;
    assert!(h.backend.acked(EMAILS).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_wait_without_jobs_ends_within_10_ms_of_its_condition() {
    let h = Harness::start(Worker::new().handle(async |_: SendEmail| Ok(())));
    for seconds in [60, 61, 62] {
        let due = tokio::time::Instant::now() + Duration::from_secs(seconds);
        h.wait_for("the time", || tokio::time::Instant::now() >= due).await;
        assert!(due.elapsed() <= Duration::from_millis(10), "{:?}", due.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_brief_state_within_a_long_attempt_is_seen() {
    static STAGE: std::sync::Mutex<u32> = std::sync::Mutex::new(0);
    let h = Harness::start(Worker::new().handle(async |_: SendEmail| {
        tokio::time::sleep(Duration::from_secs(60)).await;
        for stage in 1..=9 {
            *STAGE.lock().unwrap() = stage;
            tokio::time::sleep(Duration::from_millis(11)).await;
        }
        Ok(())
    }));
    enqueue(&h.backend, &email("ada@example.com")).await.unwrap();
    let seen = std::cell::RefCell::new(std::collections::BTreeSet::new());
    let has_ended = || {
        seen.borrow_mut().insert(*STAGE.lock().unwrap());
        !h.backend.acked(EMAILS).is_empty()
    };
    h.wait_for("the end", has_ended).await;
    assert_eq!(seen.into_inner(), (0..=9).collect());
}

#[tokio::test(start_paused = true)]
async fn a_flow_continues_after_its_member_was_deferred_and_has_failed() {
    #[derive(Serialize, Deserialize)]
    struct Step {
        is_member: bool,
    }
    impl Job for Step {
        const NAME: &'static str = "step";
        const QUEUE: &'static str = "steps";
    }
    let h = Harness::start(Worker::new().handle(async |step: Step, context: Context| {
        match (step.is_member, context.deferrals(), context.attempt()) {
            (true, 0, _) => Err(JobError::deferred(Duration::from_secs(30), "busy")),
            (true, _, 1) => Err(JobError::retryable("no")),
            _ => Ok(()),
        }
    }));
    let flow = queen_jobs::open_flow(&h.backend, &Step { is_member: false }).await.unwrap();
    let options = queen_jobs::Options::default().flow(flow);
    let member = queen_jobs::enqueue_with(&h.backend, &Step { is_member: true }, options).await.unwrap();
    queen_jobs::seal_flow(&h.backend, flow).await.unwrap();
    h.wait_for("the last job", || h.backend.acked("steps").len() == 2).await;
    let runs: Vec<_> = h.backend.attempts("steps").iter().map(|job| (job.job_id, job.attempt)).collect();
    assert_eq!(runs, [(member, 1), (member, 1), (member, 2), (flow, 1)]);
}
