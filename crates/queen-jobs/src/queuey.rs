//! Runs the workers and producers of the crate `queuey` 1.x on PostgreSQL instead of RabbitMQ.
//!
//! Only the backend changes:
//!
//! ```no_run
//! use queen_jobs::queuey::QueenBackend;
//! use queuey::{Producer, Queues};
//! use std::sync::Arc;
//!
//! #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Queues)]
//! enum AppQueues {
//!     Emails,
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let database = queen_jobs::connect("postgres://localhost/shop").await?;
//! let backend = Arc::new(QueenBackend::new(database));
//! let producer = Producer::<AppQueues, _>::new(backend).await?;
//! # Ok(()) }
//! ```
//!
//! Priorities have no effect. `Worker` and `Producer` of `queuey` and of this crate can share queues.

use crate::backend::{Database, Delivered, MessageKey, QueueSetup, Settling, Take};
use crate::enqueue::Statement;
use crate::envelope::{Envelope as Parsed, Origin};
use crate::policy::{Death, Outcome, Settlement, settle};
use crate::worker::warn_of_unchecked_queues;
use async_trait::async_trait;
use futures_util::stream;
use queuey::{Backend, Delivery, DeliveryStream, Envelope, Error, QueueConfig, Result};
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::sleep;
use tracing::warn;
use uuid::Uuid;

/// The consumer group of all workers.
const GROUP: &str = "__QUEUE_MODE__";
/// How long a job of a killed process waits before another one gets it.
const LEASE: Duration = Duration::from_secs(60);
/// The pause after a failed statement.
const DATABASE_RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A backend of `queuey` that stores jobs in PostgreSQL.
pub struct QueenBackend {
    /// Returns a database with connections of its own.
    connect: Box<dyn Fn() -> Database + Send + Sync>,
    /// Stores jobs. Uses the connections of the pool.
    producer: Database,
    /// The queues that `declare` has found to be parallel.
    parallel_queues: Mutex<HashSet<String>>,
    is_closed: watch::Sender<bool>,
}

/// The leases of jobs that are not settled, by message id.
type Leases = Arc<Mutex<HashMap<Uuid, Uuid>>>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl QueenBackend {
    /// Returns a backend on a connection pool or on a [`MemoryBackend`](crate::MemoryBackend).
    pub fn new(pool: impl Clone + Into<Database> + Send + Sync + 'static) -> Self {
        let producer = pool.clone().into();
        Self {
            connect: Box::new(move || pool.clone().into()),
            producer,
            parallel_queues: Mutex::default(),
            is_closed: watch::channel(false).0,
        }
    }
}

#[async_trait]
impl Backend for QueenBackend {
    async fn declare(&self, queues: &[QueueConfig]) -> Result<()> {
        let database = (self.connect)();
        for queue in queues {
            let max_deliveries = queue.retry.max_attempts.max(5).saturating_mul(3);
            let setup = QueueSetup { queue: queue.name.clone(), max_deliveries, dead_letter_to: None };
            match database.0.declare(&setup).await {
                Ok(()) => drop(lock(&self.parallel_queues).insert(setup.queue)),
                Err(error) if error.is_permission_denied() => {}
                Err(error) => return Err(Error::backend(error)),
            }
        }
        Ok(())
    }

    async fn publish(&self, envelope: &Envelope, delay: Option<Duration>) -> Result<()> {
        let push = Statement::Push {
            queue: envelope.queue.clone(),
            partition: None,
            body: serde_json::value::to_raw_value(envelope)?,
            headers: None,
            delay: delay.map(|delay| delay.as_secs_f64()),
            deliver_at: None,
            timer_key: None,
            transaction_id: None,
            unique_until: None,
        };
        self.producer.0.push(push).await.map(drop).map_err(Error::backend)
    }

    async fn defer(&self, envelope: &Envelope, delay: Duration) -> Result<()> {
        self.publish(envelope, Some(delay)).await
    }

    async fn consume(&self, queue: &QueueConfig) -> Result<DeliveryStream> {
        let prefetch = usize::from(queue.prefetch.max(1));
        // The channel holds at most one job, so that few jobs are lost for the duration of a lease if the stream is
        // dropped.
        let (sender, receiver) = mpsc::channel(1);
        let leases = Leases::default();
        let database = (self.connect)();
        let may_be_ordered = !lock(&self.parallel_queues).contains(&queue.name);
        if may_be_ordered {
            warn_of_unchecked_queues(std::slice::from_ref(&queue.name));
        }
        let consumer = Consumer {
            database: database.share(),
            leases: leases.clone(),
            queue: queue.name.clone(),
            has_own_leases: may_be_ordered,
            places: Arc::new(Semaphore::new(prefetch)),
        };
        let mut is_closed = self.is_closed.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                _ = is_closed.wait_for(|closed| *closed) => {}
                () = sender.closed() => {}
                () = consumer.deliver(&sender) => {}
            }
        });
        tokio::spawn(renew_leases(database, leases));
        Ok(Box::pin(stream::unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver)))))
    }

    async fn close(&self) -> Result<()> {
        self.is_closed.send_replace(true);
        Ok(())
    }
}

/// Takes jobs from one queue.
struct Consumer {
    database: Database,
    leases: Leases,
    queue: String,
    has_own_leases: bool,
    /// A permit for each job that may be taken and not settled.
    places: Arc<Semaphore>,
}

type Sender = mpsc::Sender<Result<Box<dyn Delivery>>>;

impl Consumer {
    async fn deliver(&self, sender: &Sender) {
        loop {
            // Wait for one place, and use all that are free.
            let Ok(first) = self.places.clone().acquire_owned().await else { return };
            let mut permits = vec![first];
            while let Ok(permit) = self.places.clone().try_acquire_owned() {
                permits.push(permit);
            }
            let request = Take {
                queue: &self.queue,
                group: GROUP,
                places: permits.len(),
                lease: LEASE,
                has_own_leases: self.has_own_leases,
            };
            let messages = match self.database.0.take(&request).await {
                Ok(messages) => messages,
                Err(error) => {
                    warn!("cannot read the queue `{}`: {error}", self.queue);
                    sleep(DATABASE_RETRY_PAUSE).await;
                    continue;
                }
            };
            let is_empty = messages.is_empty();
            lock(&self.leases).extend(messages.iter().map(|one| (one.key.message_id, one.key.lease)));
            for message in messages {
                let Some(delivery) = self.delivery(message, permits.pop()).await else { continue };
                if sender.send(Ok(Box::new(delivery))).await.is_err() {
                    return;
                }
            }
            drop(permits);
            if is_empty && self.database.0.wait(std::slice::from_ref(&self.queue), GROUP).await.is_err() {
                sleep(DATABASE_RETRY_PAUSE).await;
            }
        }
    }

    /// Returns `None` if the message is not a job. It is then a dead letter.
    async fn delivery(&self, message: Delivered, permit: Option<OwnedSemaphorePermit>) -> Option<QueenDelivery> {
        let origin = Origin {
            message_id: message.key.message_id,
            queue: &self.queue,
            stored_at_ms: message.stored_at_ms,
            failures: message.failures,
            deferrals: message.deferrals,
        };
        let envelope = Parsed::parse(message.body.get(), &origin).and_then(|job| {
            let envelope = json!({
                "job_id": job.job_id, "job_type": job.job_type, "queue": job.queue, "attempt": job.attempt,
                "enqueued_at_ms": job.enqueued_at_ms, "deferrals": job.deferrals, "correlation_id": job.correlation_id,
                "payload": job.payload,
            });
            serde_json::from_value(envelope).ok()
        });
        let Some(envelope) = envelope else {
            let settlement = settle(Outcome::MalformedEnvelope, 1, &crate::Retry::never(), 0.0);
            lock(&self.leases).remove(&message.key.message_id);
            if let Err(error) = settle_one(&self.database, message.key, settlement).await {
                warn!("cannot file a message that is not a job: {error}");
            }
            return None;
        };
        let (database, leases) = (self.database.share(), self.leases.clone());
        Some(QueenDelivery { database, leases, key: message.key, envelope, _permit: permit })
    }
}

async fn settle_one(
    database: &Database,
    key: MessageKey,
    settlement: Settlement,
) -> std::result::Result<(), crate::Error> {
    let settlements = [(key, settlement)];
    let settling = Settling { group: GROUP, settlements: &settlements, completed_leases: &[] };
    match database.0.settle(&settling).await?.is_empty() {
        true => Ok(()),
        false => Err(crate::Error::LeaseLost),
    }
}

/// Renews the leases of all jobs that are not settled, until the consumer and its jobs have ended.
async fn renew_leases(database: Database, leases: Leases) {
    while Arc::strong_count(&leases) > 1 {
        sleep(LEASE / 3).await;
        let held: Vec<Uuid> = lock(&leases).values().copied().collect();
        if !held.is_empty()
            && let Err(error) = database.0.renew(&held, LEASE).await
        {
            warn!("cannot renew leases: {error}");
        }
    }
}

/// A job that `queuey` has taken.
struct QueenDelivery {
    database: Database,
    leases: Leases,
    key: MessageKey,
    envelope: Envelope,
    /// Dropping it lets the consumer take another job.
    _permit: Option<OwnedSemaphorePermit>,
}

impl QueenDelivery {
    async fn settle(self: Box<Self>, settlement: Settlement) -> Result<()> {
        let result = settle_one(&self.database, self.key.clone(), settlement).await;
        lock(&self.leases).remove(&self.key.message_id);
        result.map_err(Error::backend)
    }
}

#[async_trait]
impl Delivery for QueenDelivery {
    fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    async fn ack(self: Box<Self>) -> Result<()> {
        self.settle(Settlement::Completed).await
    }

    async fn dead_letter(self: Box<Self>, reason: &str) -> Result<()> {
        self.settle(Settlement::Dead(Death::of_reason(reason))).await
    }

    // The broker counts failures and deferrals, so the next delivery has the counts of `_next`.
    async fn retry(self: Box<Self>, _next: Envelope, delay: Duration) -> Result<()> {
        self.settle(Settlement::Retried { after: delay, error: "retried".to_owned() }).await
    }

    async fn defer(self: Box<Self>, _next: Envelope, delay: Duration) -> Result<()> {
        self.settle(Settlement::Deferred { after: delay, reason: "deferred".to_owned() }).await
    }
}
