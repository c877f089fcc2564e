//! The hooks of a process. They stay, so one test has them all.

#![allow(clippy::unwrap_used)]

use queen_jobs::{
    Context, Error, Job, JobError, MemoryBackend, Options, PushStatement, Retry, Worker, enqueue, enqueue_with, hooks,
};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Act(String);

impl Job for Act {
    const NAME: &'static str = "act";
    const QUEUE: &'static str = "acts";

    fn retry() -> Retry {
        Retry::never()
    }
}

static CALLS: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn record(call: impl Into<String>) {
    CALLS.lock().unwrap().push(call.into());
}

fn act(Act(action): Act) -> impl Future<Output = Result<(), JobError>> {
    record("handler");
    async move {
        match action.as_str() {
            "panic" => panic!("no"),
            "hang" => pending().await,
            _ => Ok(()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_see_each_enqueue_and_each_attempt() {
    hooks::before_enqueue(|job| {
        job.headers.insert("from".into(), format!("{} {}", job.job_type, job.queue).into());
        if job.queue == "closed" { Err("closed".into()) } else { Ok(()) }
    });
    let statement = PushStatement::job(&Act(String::new()), Options::default()).unwrap();
    assert!(statement.parameter.contains(r#""from":"act acts""#), "{statement:?}");
    assert!(matches!(PushStatement::event("closed", &1, Default::default()), Err(Error::Hook(_))));
    hooks::around_attempt(|context: Context, next| async move {
        record(format!("outer {}", context.headers()["from"]));
        let result = next.await;
        if let Err(JobError::Retryable(error)) = &result {
            record(error.to_string());
        }
        result
    });
    hooks::around_attempt(|_, next| {
        record("inner");
        next
    });
    hooks::after_attempt(|_, _| panic!("this changes nothing"));
    hooks::after_attempt(|context, attempt| {
        record(format!(
            "{}/{} {:?} {}",
            context.queue(),
            context.job_type(),
            attempt.result,
            attempt.duration.as_secs()
        ));
    });

    let backend = MemoryBackend::new();
    let refused = enqueue_with(&backend, &Act(String::new()), Options::default().queue("closed")).await;
    assert!(matches!(refused, Err(Error::Hook(_))) && backend.pending("closed") == 0);
    let run = async || {
        let worker = Worker::new().handle(act).timeout(Duration::from_secs(7)).unknown_jobs_wait(Duration::ZERO);
        worker.until_empty().run_until(backend.clone(), pending::<()>()).await.unwrap();
        std::mem::take(&mut *CALLS.lock().unwrap()).join(", ")
    };
    for (action, end) in [
        ("done", "acts/act Done 0"),
        ("panic", "panic: no, acts/act Dead 0"),
        ("hang", "the attempt took longer than 7s, acts/act Dead 7"),
    ] {
        enqueue(&backend, &Act(action.to_owned())).await.unwrap();
        assert_eq!(run().await, format!("outer \"act acts\", inner, handler, {end}"));
    }
    backend.publish_raw("acts", r#"{"job_type": "fax", "payload": {}}"#).unwrap();
    assert_eq!(run().await, "acts/fax Dead 0");

    // Hooks that excuse the failures of a shutdown must not take a timeout or a panic for one.
    hooks::around_attempt(|context: Context, next| async move {
        let with_cleanup = async {
            let result = next.await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            result
        };
        tokio::select! {
            result = with_cleanup => result,
            () = context.cancelled() => Err(JobError::retryable("excused")),
        }
    });
    hooks::after_attempt(|context, _| record(format!("cancelled: {}", context.is_cancelled())));
    for action in ["hang", "panic"] {
        enqueue(&backend, &Act(action.to_owned())).await.unwrap();
        let calls = run().await;
        assert!(!calls.contains("excused") && calls.ends_with("cancelled: false"), "{calls}");
    }
    enqueue(&backend, &Act("hang".to_owned())).await.unwrap();
    Worker::new().handle(act).run_until(backend.clone(), tokio::time::sleep(Duration::from_secs(1))).await.unwrap();
    let calls = CALLS.lock().unwrap().join(", ");
    assert!(calls.contains("excused") && calls.ends_with("cancelled: true"), "{calls}");

    // No retry would finish the spawned work of a job that a hook has completed.
    hooks::around_attempt(|context: Context, next| async move {
        match tokio::time::timeout(Duration::from_secs(1), next).await {
            Err(_) if context.queue() == "detached" => Ok(()),
            result => result?,
        }
    });
    for (queue, is_cancelled) in [("detached", false), ("acts", true)] {
        let (sender, contexts) = std::sync::mpsc::channel();
        let hang = move |_: Act, context: Context| {
            sender.send(context).unwrap();
            pending::<Result<(), JobError>>()
        };
        enqueue_with(&backend, &Act(String::new()), Options::default().queue(queue)).await.unwrap();
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let check = async {
            tokio::time::sleep(Duration::from_secs(60)).await;
            assert_eq!(contexts.try_recv().unwrap().is_cancelled(), is_cancelled, "{queue}");
            stop.send(()).unwrap();
        };
        let worker = Worker::new().queue(queue).handle(hang);
        tokio::join!(worker.run_until(backend.clone(), async { stopped.await.unwrap() }), check).0.unwrap();
    }
}
