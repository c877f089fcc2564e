//! Asks PostgreSQL when a lease expires or a delayed message becomes available, so that long polls can retry then.
//! Long polls are normally woken by commits, but nothing is committed when a lease or a message's delay expires.

use super::Pops;
use super::pop::Target;
use super::wait_queue::WaitQueue;
use crate::database::Statement;
use crate::http::tenant::Tenant;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How often the sidecar asks PostgreSQL whether any long poll could get messages, in case a wake-up was missed.
const ROUND: Duration = Duration::from_secs(1);
/// Delay before asking PostgreSQL when a long poll should retry, so that one query serves many long polls.
const COLLECTING_TIME: Duration = Duration::from_millis(50);
const MAX_QUEUES_PER_CALL: usize = 2000;

const NEXT_DELIVERIES: Statement = "SELECT queen.due_json($1)";

/// Selects the long polls for which the function [`update`] asks PostgreSQL when the next message becomes available.
#[derive(Clone, Copy, PartialEq)]
pub enum Which {
    All,
    /// Selects only the long polls for which the sidecar does not yet know when the next message becomes available.
    Unknown,
}

pub async fn keep_current(pops: Arc<Pops>) {
    let mut next_round = Instant::now();
    loop {
        tokio::select! {
            () = sleep_until(next_round) => {}
            () = pops.found_nothing.notified() => sleep(COLLECTING_TIME).await,
        }
        if Instant::now() < next_round {
            update(&pops, Which::Unknown).await;
        } else {
            next_round = Instant::now() + ROUND;
            update(&pops, Which::All).await;
        }
    }
}

pub async fn update(pops: &Pops, which: Which) {
    let mut by_tenant: HashMap<Tenant, Vec<Arc<WaitQueue>>> = HashMap::new();
    for queue in pops.queues.all() {
        match queue.key.target {
            // Long polls that select queues by the queue option `namespace` or `task` retry every second, because the
            // sidecar does not know which queues match.
            Target::Matching { .. } if which == Which::All => queue.notify(),
            Target::Matching { .. } => {}
            _ if queue.key.group.is_none() => {}
            _ if which == Which::Unknown && queue.signal.borrow().is_next_delivery_known => {}
            _ => by_tenant.entry(queue.key.scope.tenant).or_default().push(queue),
        }
    }
    for (tenant, queues) in by_tenant {
        for queues in queues.chunks(MAX_QUEUES_PER_CALL) {
            // Ignore database errors, because every second the sidecar asks PostgreSQL again for the time at which its
            // long polls can expect messages.
            update_queues(pops, tenant, queues).await;
        }
    }
}

async fn update_queues(pops: &Pops, tenant: Tenant, queues: &[Arc<WaitQueue>]) -> Option<()> {
    let watches = queues.iter().map(|queue| match &queue.key.target {
        Target::Partition { queue: name, partition } => json!([name, queue.key.group, partition]),
        Target::Queue(name) => json!([name, queue.key.group]),
        Target::Matching { .. } => Value::Null,
    });
    let watches = Value::Array(watches.collect()).to_string();
    let milliseconds = pops.database.call(tenant, NEXT_DELIVERIES, &[&watches]).await.ok()?;
    let milliseconds: Vec<Option<u64>> = serde_json::from_str(&milliseconds).ok()?;
    let now = Instant::now();
    for (queue, milliseconds) in queues.iter().zip(milliseconds) {
        queue.set_next_delivery(milliseconds.map(|ms| now + Duration::from_millis(ms)));
    }
    Some(())
}
