//! Sentry's events of one job have nothing of another.

#![cfg(feature = "sentry")]
#![allow(clippy::unwrap_used)]

use queen_jobs::{Job, JobError, MemoryBackend, Worker, enqueue};
use sentry_core::protocol::Event;
use sentry_core::{User, configure_scope};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

#[derive(Serialize, Deserialize)]
struct Bill {
    customer: String,
    card: u64,
}

impl Job for Bill {
    const NAME: &'static str = "bill";
    const QUEUE: &'static str = "bills";
}

async fn bill(job: Bill) -> Result<(), JobError> {
    configure_scope(|scope| {
        scope.set_tag(&job.customer, "yes");
        scope.set_user(Some(User { id: Some(job.customer), ..User::default() }));
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    Err(JobError::retryable("declined"))
}

/// Returns the events of two jobs that fail side by side, and of one that cannot be decoded.
fn events() -> Vec<Event<'static>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    sentry_core::test::with_captured_events(|| {
        configure_scope(|scope| scope.set_tag("region", "eu"));
        runtime.block_on(async {
            let backend = MemoryBackend::new();
            for customer in ["ada", "bob"] {
                enqueue(&backend, &Bill { customer: customer.to_owned(), card: 4111_1111_1111_1111 }).await.unwrap();
            }
            backend.publish_raw("bills", r#"{"job_type": "bill", "payload": {"card": "4111111111111111"}}"#).unwrap();
            Worker::new().handle(bill).until_empty().run_until(backend, std::future::pending::<()>()).await.unwrap();
        });
    })
}

#[test]
fn each_dead_letter_is_one_event_with_only_its_own_scope() {
    assert!(events().is_empty(), "reports are off by default");
    queen_jobs::sentry::report_dead_letters();
    let mut events: Vec<_> = events().iter().map(|event| json!(event)).collect();
    events.sort_by_key(|event| event["user"]["id"].as_str().map(str::to_owned));
    assert_eq!(events.len(), 3);
    assert!(!json!(events).to_string().contains("4111111111111111"));
    assert_eq!(events[0]["exception"]["values"][0]["type"], "decode_error");
    for (event, customer) in events[1..].iter().zip(["ada", "bob"]) {
        assert_eq!(event["user"], json!({"id": customer}));
        assert_eq!(
            event["tags"],
            json!({customer: "yes", "region": "eu", "queen.job": "bill", "queen.queue": "bills"})
        );
        assert_eq!(event["contexts"]["queen"]["attempt"], 13);
    }
    assert_ne!(events[1]["contexts"]["queen"]["id"], events[2]["contexts"]["queen"]["id"]);
}
