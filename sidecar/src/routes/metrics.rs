//! `GET /metrics` and `/metrics/prometheus`

use super::context::ok;
use super::system::buffer_status;
use crate::http::tenant::Tenant;
use crate::json::rows;
use crate::metrics::exposition::{CONTENT_TYPE, Exposition};
use crate::metrics::minutes::this_minute;
use crate::metrics::tally::Tally;
use crate::metrics::{Counts, process};
use crate::samples::{COUNTS, DLQ_METRICS};
use crate::state::{App, Shared};
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum time that a request for metrics waits for the health check, and for the counts unless it has more time.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(2);
/// The header in which Prometheus says how long it waits for the response.
const SCRAPE_TIMEOUT: &str = "x-prometheus-scrape-timeout-seconds";
/// Maximum time for the counts, whatever that header says.
const MAX_COUNT_WAIT: Duration = Duration::from_secs(20);

/// Returns how long a scrape can wait for counts that are not cached: most of its own timeout, if it names one.
fn count_wait(headers: &HeaderMap) -> Option<Duration> {
    let seconds: f64 = headers.get(SCRAPE_TIMEOUT)?.to_str().ok()?.parse().ok()?;
    Some(Duration::try_from_secs_f64(seconds * 0.8).ok()?.min(MAX_COUNT_WAIT))
}

/// Responds in the format of Prometheus if the header `Accept` asks for it, and otherwise with a small JSON object.
pub async fn summary(State(app): State<Shared>, headers: HeaderMap) -> Response {
    let accepts = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if accepts.contains("openmetrics") || accepts.contains("text/plain") {
        return prometheus(State(app), headers).await;
    }
    let operations = &app.metrics.operations;
    let sum = |of: fn(&Counts) -> &AtomicU64| operations.iter().map(|counts| of(counts).load(Relaxed)).sum::<u64>();
    let (size, idle, waiting) = app.database.pool_status();
    let (user, system) = process::cpu_micros();
    ok(&json!({
        "uptime": app.started.elapsed().as_secs(),
        "connections": app.metrics.connections.load(Relaxed),
        "waitingPops": app.pops.queues.waiting().iter().map(|(_, _, pops)| pops).sum::<usize>(),
        "requests": { "total": sum(|counts| &counts.requests), "rate": 0 },
        "messages": { "total": sum(|counts| &counts.messages), "rate": 0 },
        "database": { "poolSize": size, "idleConnections": idle, "waitingRequests": waiting },
        "memory": {
            "rss": process::resident_bytes(), "heapTotal": 0, "heapUsed": 0, "external": 0, "arrayBuffers": 0,
        },
        "cpu": { "user": user, "system": system },
    }))
}

pub async fn prometheus(State(app): State<Shared>, headers: HeaderMap) -> Response {
    let deadline = count_wait(&headers).map(|wait| Instant::now() + wait);
    let mut text = Exposition::default();
    write_values(&app, &mut text).await;
    let is_up = timeout(DATABASE_TIMEOUT, app.database.health()).await.is_ok_and(|database| database.is_healthy());
    write_calls(&app, &mut text);
    write_own_queues(&app, &mut text);
    // Count stored messages only if the database is writable, because a standby's data could be outdated.
    text.value("queen_database_up", "1 if the database answers and can store messages.", u8::from(is_up));
    if is_up {
        let deadline = deadline.unwrap_or_else(|| Instant::now() + DATABASE_TIMEOUT);
        let (queues, letters, key_problem) = tokio::join!(
            timeout_at(deadline, app.samples.get(Tenant::default(), COUNTS, &[])),
            timeout_at(deadline, app.samples.get(Tenant::default(), DLQ_METRICS, &[])),
            super::health::key_problem(&app),
        );
        text.value("queen_keys_invalid", "1 if the encryption keys cannot be used.", u8::from(key_problem.is_some()));
        let samples = [&queues, &letters].into_iter().flatten().flatten();
        if let Some(age) = samples.map(|sample| sample.age_seconds()).max() {
            text.value(
                "queen_metrics_age_seconds",
                "Seconds since the oldest metrics from the database were read.",
                age,
            );
        }
        if let Ok(Ok(sample)) = queues {
            text.query_result(rows(&sample.result, "metrics"));
        }
        if let Ok(Ok(sample)) = letters {
            text.query_result(sample.result.as_array().map_or(&[], Vec::as_slice));
        }
    }
    ([(header::CONTENT_TYPE, CONTENT_TYPE), (header::CACHE_CONTROL, "no-cache")], text.finish()).into_response()
}

async fn write_values(app: &Shared, text: &mut Exposition) {
    let (size, idle, _) = app.database.pool_status();
    let buffer = buffer_status(app).await;
    let App { metrics, maintenance_mode, response_memory: responses, request_memory: requests, .. } = &**app;
    let [push, pop, ack] = &metrics.operations;
    let count = |counter: &AtomicU64| counter.load(Relaxed) as f64;
    let flag = |is_on: bool| f64::from(u8::from(is_on));
    let lag_ms = metrics.load.recent_lag_ms();
    let values = [
        ("queen_uptime_seconds", "Time since the start.", app.started.elapsed().as_secs() as f64),
        ("queen_process_resident_memory_bytes", "Memory of the sidecar.", process::resident_bytes() as f64),
        ("queen_event_loop_lag_avg_milliseconds", "Average delay of timers over ten seconds.", lag_ms),
        ("queen_answer_budget_bytes", "Limit of the memory for responses.", responses.total() as f64),
        ("queen_answer_bytes_in_flight", "Memory of unfinished responses.", responses.used() as f64),
        ("queen_answers_refused_total", "Responses without memory in time.", responses.refused() as f64),
        ("queen_request_budget_bytes", "Limit of the memory for request bodies.", requests.total() as f64),
        ("queen_request_bytes_in_flight", "Memory of bodies in progress.", requests.used() as f64),
        ("queen_requests_refused_total", "Requests refused for lack of memory.", requests.refused() as f64),
        ("queen_db_pool_size", "Connections to the database.", size as f64),
        ("queen_db_pool_idle", "Unused connections to the database.", idle as f64),
        ("queen_db_pool_active", "Connections in use.", size.saturating_sub(idle) as f64),
        ("queen_process_push_requests_total", "Push requests.", count(&push.requests)),
        ("queen_process_push_messages_total", "Messages in push requests.", count(&push.messages)),
        ("queen_process_pop_requests_total", "Pop requests.", count(&pop.requests)),
        ("queen_process_pop_messages_total", "Delivered messages.", count(&pop.messages)),
        ("queen_process_ack_requests_total", "Ack requests.", count(&ack.requests)),
        ("queen_process_ack_messages_total", "Acknowledgements in ack requests.", count(&ack.messages)),
        ("queen_process_forbidden_total", "Requests refused with 403.", count(&metrics.forbidden.total)),
        ("queen_pop_targeted_total", "Database calls for pops with a partition.", count(&metrics.targeted)),
        ("queen_pop_wildcard_total", "Database calls for pops without a partition.", count(&metrics.wildcard)),
        ("queen_pop_fill_wait_total", "Pops that waited for a batch to fill.", count(&metrics.fill_waits)),
        ("queen_pop_fill_wait_microseconds_total", "Total time of these waits.", count(&metrics.fill_wait_micros)),
        ("queen_maintenance_mode_enabled", "1 during push maintenance.", flag(maintenance_mode.pushes_paused())),
        ("queen_pop_maintenance_mode_enabled", "1 during pop maintenance.", flag(maintenance_mode.pops_paused())),
        ("queen_file_buffer_pending", "Messages in the push buffer.", buffer.pending as f64),
        ("queen_file_buffer_failed", "Files with refused pushes.", buffer.failed_files as f64),
        ("queen_file_buffer_healthy", "1 if the push buffer can be used.", flag(buffer.healthy)),
        ("queen_process_db_errors_total", "Failed database calls for valid requests.", count(&metrics.database_errors)),
    ];
    for (name, help, value) in values {
        text.value(name, help, value);
    }
}

type Metric<Source, Number> = (&'static str, &'static str, fn(&Source) -> Number);

/// Writes the number, size and duration of database calls, separately for pushes, pops and acks.
fn write_calls(app: &App, text: &mut Exposition) {
    let [push, pop, ack] = &app.metrics.operations;
    let operations = [(("op", "push"), push), (("op", "pop"), pop), (("op", "ack"), ack)];
    let metrics: [Metric<Counts, f64>; 3] = [
        ("queen_batches_fired_total", "Calls to the database.", |counts| counts.batches.load(Relaxed) as f64),
        ("queen_batch_items_fired_total", "Messages in these calls.", |counts| counts.batch_items.load(Relaxed) as f64),
        ("queen_fusion_items_per_batch", "Average number of messages in a database call.", Counts::items_per_batch),
    ];
    for (name, help, value) in metrics {
        let mut metric = text.metric(name, help);
        operations.iter().for_each(|(label, counts)| metric.value(&[*label], value(counts)));
    }
    let mut durations = text.histograms("queen_batch_rtt_milliseconds", "Duration of these calls.");
    operations.iter().for_each(|(label, counts)| durations.histogram(*label, &counts.durations));
}

/// Writes the metrics that this sidecar counts for each queue: waiting pops, and requests in the last full minute.
fn write_own_queues(app: &App, text: &mut Exposition) {
    let mut waiting = BTreeMap::<String, usize>::new();
    for (_, queue, pops) in app.pops.queues.waiting() {
        *waiting.entry(queue).or_default() += pops;
    }
    let help = "Waiting pops. The label queue is empty for pops that select queues by the options namespace and task.";
    let mut metric = text.metric("queen_parked_long_polls", help);
    waiting.iter().for_each(|(queue, pops)| metric.value(&[("queue", queue)], pops));
    let last = this_minute() - 1;
    let minutes = app.metrics.minutes.get(None, last..=last);
    let queues = || minutes.iter().flat_map(|minute| &minute.queues).filter(|(queue, _)| !queue.is_empty());
    let metrics: [Metric<Tally, u64>; 4] = [
        ("queen_queue_push_requests_per_minute", "Push requests in the last whole minute.", |t| t.push_requests),
        ("queen_queue_push_messages_per_minute", "Pushed messages in the last whole minute.", |t| t.push_messages),
        ("queen_queue_pop_messages_per_minute", "Delivered messages in the last whole minute.", |t| t.pop_messages),
        ("queen_queue_pop_empty_per_minute", "Pops without messages in the last whole minute.", |t| t.pop_empty),
    ];
    for (name, help, count) in metrics {
        let mut metric = text.metric(name, help);
        queues().for_each(|(queue, tally)| metric.value(&[("queue", queue)], count(tally)));
    }
    let help = "Age of the messages that were delivered in the last whole minute.";
    let mut metric = text.metric("queen_queue_pop_lag_milliseconds", help);
    for (queue, tally) in queues().filter(|(_, tally)| tally.lag.count > 0) {
        metric.value(&[("queue", queue), ("stat", "avg")], tally.lag.avg_ms());
        metric.value(&[("queue", queue), ("stat", "max")], tally.lag.max_ms);
    }
}
