//! The objects that all HTTP requests share, such as the connection pool.

use crate::auth::Auth;
use crate::batching::{Ack, Batcher, Push};
use crate::config::Config;
use crate::database::Database;
use crate::database::lock_waits::LockWaits;
use crate::live_status::LiveStatus;
use crate::long_poll::Pops;
use crate::maintenance_mode::{MaintenanceMode, PushGrants};
use crate::memory::Budget;
use crate::metrics::Metrics;
use crate::people::Names;
use crate::recent_results::RecentResults;
use crate::samples::Samples;
use std::sync::Arc;
use std::time::Instant;

pub type Shared = Arc<App>;

pub struct App {
    pub config: Config,
    pub database: Database,
    pub pushes: Batcher<Push>,
    pub acks: Batcher<Ack>,
    pub transactions: LockWaits,
    pub pops: Arc<Pops>,
    pub request_memory: Budget,
    pub response_memory: Budget,
    pub auth: Auth,
    pub names: Names,
    pub maintenance_mode: MaintenanceMode,
    pub push_grants: PushGrants,
    pub samples: Samples,
    pub recent_results: RecentResults,
    pub live_status: LiveStatus,
    pub metrics: Arc<Metrics>,
    pub started: Instant,
}

impl App {
    /// Must be called inside a Tokio runtime, because this function starts background tasks.
    pub fn new(config: Config) -> Result<Shared, String> {
        config.check()?;
        let database = Database::new(&config)?;
        let metrics = Arc::new(Metrics::default());
        let connections = usize::from(config.pool_size);
        let (pushes, acks) = (usize::from(config.pushes_in_flight), usize::from(config.acks_in_flight));
        // Pushes and acks each have a limit of concurrent database calls, which they may exceed by up to a quarter of
        // the connection pool's size while their calls take over 250 ms.
        let slow_calls = connections / 4;
        // Leave one database connection for requests other than pushes, acks and pops.
        let pops = connections.saturating_sub(pushes + acks + 1);
        Ok(Arc::new(App {
            pushes: Batcher::new(database.clone(), metrics.clone(), pushes, slow_calls),
            acks: Batcher::new(database.clone(), metrics.clone(), acks, slow_calls),
            transactions: LockWaits::new(database.clone(), slow_calls),
            pops: Pops::new(database.clone(), metrics.clone(), pops),
            request_memory: Budget::new(config.request_budget_bytes),
            response_memory: database.response_memory.clone(),
            auth: Auth::new(&config.auth)?,
            names: Names::default(),
            maintenance_mode: MaintenanceMode::new(&config, database.clone()),
            push_grants: PushGrants::default(),
            samples: Samples::new(database.clone()),
            recent_results: RecentResults::default(),
            live_status: LiveStatus::default(),
            metrics,
            database,
            started: Instant::now(),
            config,
        }))
    }
}
