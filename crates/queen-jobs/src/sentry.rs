//! Reports to Sentry (feature `sentry`). Your program needs version 0.49 of the crate `sentry`.
//!
//! Each attempt runs with a hub of its own, which begins as a copy of the hub with which the worker was started. So the
//! user, tags and breadcrumbs of one job never appear in the events of another.

use crate::backend::settlement::Death;
use crate::context::Context;
use sentry_core::protocol::{Context as EventContext, Event, Exception, Map, TraceContext};
use sentry_core::{Hub, Level, SentryFutureExt};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static REPORTS_DEAD_LETTERS: AtomicBool = AtomicBool::new(false);

/// Sends an event for each job that a worker of this process turns into a dead letter. It has the tags `queen.job` and
/// `queen.queue`, the context `queen` with the job's id and attempt, and no payload.
pub fn report_dead_letters() {
    REPORTS_DEAD_LETTERS.store(true, Relaxed);
}

pub(crate) async fn isolate<F: Future>(worker: &Arc<Hub>, attempt: Pin<&mut F>) -> F::Output {
    match worker.client() {
        Some(_) => {
            let hub = Hub::new_from_top(worker);
            // With one trace id, Sentry would relate the errors of all jobs.
            hub.configure_scope(|scope| scope.set_context("trace", TraceContext::default()));
            attempt.bind_hub(hub).await
        }
        None => attempt.await,
    }
}

pub(crate) fn capture(job: &Context, death: &Death) {
    if !REPORTS_DEAD_LETTERS.load(Relaxed) {
        return;
    }
    let value = Some(death.reason_without_payload().to_owned());
    let details = [("id".into(), job.job_id().to_string().into()), ("attempt".into(), job.attempt().into())];
    sentry_core::capture_event(Event {
        level: Level::Error,
        fingerprint: vec!["{{ default }}".into(), job.job_type().to_owned().into()].into(),
        transaction: Some(job.job_type().to_owned()),
        exception: vec![Exception { ty: death.code.to_owned(), value, ..Exception::default() }].into(),
        tags: Map::from([("queen.job".into(), job.job_type().into()), ("queen.queue".into(), job.queue().into())]),
        contexts: Map::from([("queen".into(), EventContext::Other(details.into()))]),
        extra: death.traceback.iter().map(|text| ("traceback".into(), text.as_str().into())).collect(),
        ..Event::default()
    });
}
