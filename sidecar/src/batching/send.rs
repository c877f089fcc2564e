//! Makes the database call of a batch, and answers its requests.

use super::{Kind, Request, WaitingRequest};
use crate::database::lock_waits::{Attempt, LockWaits, LockingCall};
use crate::error::CallError;
use crate::json;
use crate::metrics::Metrics;
use std::sync::Arc;
use tokio::time::Instant;

/// A request of a batch that PostgreSQL has rolled back.
pub(super) struct Retry<K: Kind> {
    pub waiting: WaitingRequest<K>,
    began: Instant,
}

/// Sends requests in one call. Returns them if each must be retried alone.
pub(super) async fn together<K: Kind>(
    lock_waits: Arc<LockWaits>,
    metrics: Arc<Metrics>,
    batch: Vec<WaitingRequest<K>>,
) -> Vec<Retry<K>> {
    let requests: Vec<&Request> = batch.iter().map(|waiting| &waiting.request).collect();
    let Some(first) = requests.first() else { return Vec::new() };
    let json = json::array(requests.iter().map(|request| request.json.as_str()));
    let call = LockingCall { tenant: first.tenant, sql: K::STATEMENT, params: &[&json] };
    let began = Instant::now();
    let attempt = if requests.iter().all(|request| request.conflict_keys == first.conflict_keys) {
        lock_waits.try_alone(call).await
    } else {
        lock_waits.try_shared(call).await
    };
    metrics.batch(K::OPERATION, requests.iter().map(|request| request.items).sum(), began.elapsed());
    let result = match attempt {
        Attempt::Ended(result) if batch.len() == 1 || !matches!(result, Err(CallError::Refused { .. })) => result,
        _ => return batch.into_iter().map(|waiting| Retry { waiting, began }).collect(),
    };
    answer(&metrics, batch, result);
    Vec::new()
}

pub(super) async fn alone<K: Kind>(lock_waits: &LockWaits, metrics: &Metrics, Retry { waiting, began }: Retry<K>) {
    let json = waiting.request.json_array();
    let call = LockingCall { tenant: waiting.request.tenant, sql: K::STATEMENT, params: &[&json] };
    let result = lock_waits.retry(call, began).await;
    answer(metrics, vec![waiting], result);
}

fn answer<K: Kind>(metrics: &Metrics, batch: Vec<WaitingRequest<K>>, result: Result<String, CallError>) {
    let requests: Vec<&Request> = batch.iter().map(|waiting| &waiting.request).collect();
    match result.and_then(|result| K::split(&result, &requests).map_err(|_| CallError::Lost)) {
        Ok(answers) => {
            for (waiting, answer) in batch.into_iter().zip(answers) {
                _ = waiting.reply.send(Ok(answer));
            }
        }
        Err(error) => {
            metrics.failed(&error);
            for waiting in batch {
                _ = waiting.reply.send(Err(error.clone()));
            }
        }
    }
}
