//! Makes the database call of a batch, and answers its requests.

use super::{Kind, Request, WaitingRequest};
use crate::database::lock_waits::{Attempt, LockWaits, LockingCall};
use crate::error::CallError;
use crate::json;
use crate::metrics::Metrics;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Requests for the same partitions, from a batch that PostgreSQL has rolled back.
pub(super) struct Retry<K: Kind> {
    pub conflict_keys: Vec<u64>,
    pub batch: Vec<WaitingRequest<K>>,
    began: Instant,
}

/// Sends requests in one call. Returns them if they must be retried apart.
pub(super) async fn together<K: Kind>(
    lock_waits: Arc<LockWaits>,
    metrics: Arc<Metrics>,
    batch: Vec<WaitingRequest<K>>,
) -> Vec<Retry<K>> {
    let requests: Vec<&Request> = batch.iter().map(|waiting| &waiting.request).collect();
    let Some(first) = requests.first() else { return Vec::new() };
    let json = json::array(requests.iter().map(|request| request.json.as_str()));
    let call = LockingCall { scope: &first.scope, sql: K::STATEMENT, params: &[&json] };
    let began = Instant::now();
    let attempt = if requests.iter().all(|request| request.conflict_keys == first.conflict_keys) {
        lock_waits.try_alone(call).await
    } else {
        lock_waits.try_shared(call).await
    };
    metrics.batch(K::OPERATION, requests.iter().map(|request| request.items).sum(), began.elapsed());
    let parts = match attempt {
        Attempt::Locked => by_partitions(batch, |waiting| &waiting.request.conflict_keys),
        Attempt::Ended(Err(error)) if error.is_refusal() && batch.len() > 1 => {
            batch.into_iter().map(|waiting| vec![waiting]).collect()
        }
        Attempt::Ended(result) => {
            answer(&metrics, batch, result);
            Vec::new()
        }
    };
    parts
        .into_iter()
        .map(|batch| Retry { conflict_keys: batch[0].request.conflict_keys.clone(), batch, began })
        .collect()
}

/// Keeps requests with equal keys together, because each part costs a commit. None overtakes one with which it shares a key.
fn by_partitions<T>(requests: Vec<T>, keys_of: impl Fn(&T) -> &[u64]) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut last_part_with = HashMap::<u64, usize>::new();
    for request in requests {
        let keys = keys_of(&request);
        match keys.iter().filter_map(|key| last_part_with.get(key).copied()).max() {
            Some(last) if keys_of(&parts[last][0]) == keys => parts[last].push(request),
            _ => {
                last_part_with.extend(keys.iter().map(|&key| (key, parts.len())));
                parts.push(vec![request]);
            }
        }
    }
    parts
}

/// Repeats the requests in one call, and one by one if PostgreSQL refuses that.
pub(super) async fn again<K: Kind>(lock_waits: &LockWaits, metrics: &Metrics, Retry { batch, began, .. }: Retry<K>) {
    let Some(scope) = &batch.first().map(|first| first.request.scope.clone()) else { return };
    let retry = |json: String| async move {
        lock_waits.retry(LockingCall { scope, sql: K::STATEMENT, params: &[&json] }, began).await
    };
    let json = json::array(batch.iter().map(|waiting| waiting.request.json.as_str()));
    let result = retry(json).await;
    if batch.len() == 1 || !result.as_ref().is_err_and(CallError::is_refusal) {
        return answer(metrics, batch, result);
    }
    for waiting in batch {
        if !waiting.reply.is_closed() {
            let result = retry(waiting.request.json_array()).await;
            answer(metrics, vec![waiting], result);
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_share_a_retry_unless_one_would_overtake_another() {
        let keys: [&'static [u64]; 8] = [&[1], &[2], &[1], &[1, 2], &[3], &[1, 2], &[1], &[1, 2]];
        let parts = by_partitions((0..keys.len()).collect(), |&request| keys[request]);
        assert_eq!(parts, [vec![0, 2], vec![1], vec![3, 5], vec![4], vec![6], vec![7]]);
    }
}
