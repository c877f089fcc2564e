//! Implements the queue option `minPopWaitTime`, which lets a long poll wait briefly for a full batch of messages.

use super::Pops;
use super::pop::{PopRequest, Target};
use crate::database::{Call, CallKind, Param, Statement};
use serde::Deserialize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

const CACHE_TIME: Duration = Duration::from_secs(5);
const MAX_CACHED_QUEUES: usize = 10_000;
/// Shortest and longest pause between two checks of the number of messages in the queue.
const CHECK_PAUSE: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(50)];

const QUERY: Statement = "SELECT json_build_object('minWait', (q.options ->> 'minPopWaitTime')::int, 'pending', CASE WHEN \
          (q.options ->> 'minPopWaitTime')::int > 0 THEN (SELECT g.pending FROM queen.consumer_groups g \
          WHERE g.queue = q.queue AND g.consumer_group = $2) END)::text FROM queen.queues q WHERE q.queue = $1";
const MAY_CONSUME: Statement = "SELECT queen.has_privilege('consume', $1, $2, $3)::text";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QueueState {
    /// How long a long poll may wait for a full batch (the queue option `minPopWaitTime`), in milliseconds.
    min_wait: u64,
    /// Number of messages in the queue that the consumer group has not consumed, or `None` if the group has not popped
    /// yet.
    pending: Option<i64>,
}

impl Pops {
    /// Waits until the queue has as many messages as the pop asks for, but no longer than the queue's `minPopWaitTime`.
    /// Returns at once if the queue has no messages.
    pub(super) async fn wait_for_full_batch(&self, request: &PopRequest) {
        let Target::Queue(queue) = &request.target else { return };
        let last_check = || self.without_min_wait.lock().get(&(request.scope.tenant, queue.clone())).copied();
        if request.batch <= 1 || last_check().is_some_and(|time| time.elapsed() < CACHE_TIME) {
            return;
        }
        let (began, metrics) = (Instant::now(), &self.metrics);
        let mut is_first = true;
        while let Some(pause) = self.pause_for_more(request, queue, began).await {
            // The time until a refusal must not tell how full another service's queue is.
            if is_first && !self.may_consume(request, queue).await {
                return;
            }
            metrics.fill_waits.fetch_add(u64::from(is_first), Relaxed);
            is_first = false;
            tokio::time::sleep(pause).await;
            metrics.fill_wait_micros.fetch_add(pause.as_micros() as u64, Relaxed);
        }
    }

    async fn may_consume(&self, PopRequest { scope, group, .. }: &PopRequest, queue: &String) -> bool {
        let Some(service) = scope.service.as_deref() else { return true };
        self.database.call(scope.tenant, MAY_CONSUME, &[queue, &service, group]).await.is_ok_and(|may| may == "true")
    }

    /// Returns how long to sleep before counting the queue's messages again, or `None` if the pop should run now.
    async fn pause_for_more(&self, request: &PopRequest, queue: &String, began: Instant) -> Option<Duration> {
        let params: [Param<'_>; 2] = [queue, &request.group];
        let call = Call::new(CallKind::Ordinary, request.scope.tenant, QUERY, &params);
        let state = self.database.call_with(call).await.ok()?;
        let QueueState { min_wait, pending } = serde_json::from_str(&state).ok()?;
        if min_wait == 0 {
            let mut queues = self.without_min_wait.lock();
            if queues.len() >= MAX_CACHED_QUEUES {
                queues.clear();
            }
            queues.insert((request.scope.tenant, queue.clone()), Instant::now());
            return None;
        }
        let min_wait = Duration::from_millis(min_wait);
        let remaining = min_wait.checked_sub(began.elapsed()).filter(|remaining| !remaining.is_zero())?;
        let is_filling = (1..i64::from(request.batch)).contains(&pending?);
        is_filling.then(|| remaining.min((min_wait / 10).clamp(CHECK_PAUSE[0], CHECK_PAUSE[1])))
    }
}
