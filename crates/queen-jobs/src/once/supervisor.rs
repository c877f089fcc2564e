//! What one worker knows about its attempts under `once`. Handlers find it among the worker's states.

use super::pool::{Pool, PoolFacts};
use super::shortage::Shortage;
use super::watchdog::OpenTransactions;
use crate::common::lock;
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub(crate) struct Supervisor {
    pub transactions: OpenTransactions,
    pub(super) concurrency: usize,
    pub(super) shortage: Mutex<Shortage>,
    /// The pools that its jobs have asked.
    pools: Mutex<Vec<Arc<Pool>>>,
}

impl Supervisor {
    pub fn new(concurrency: usize) -> Arc<Self> {
        Arc::new(Self { concurrency, ..Self::default() })
    }

    pub(super) fn watch(&self, pool: &Arc<Pool>) {
        let mut pools = lock(&self.pools);
        if !pools.iter().any(|known| Arc::ptr_eq(known, pool)) {
            pools.push(pool.clone());
        }
    }

    pub fn pool_facts(&self) -> Vec<PoolFacts> {
        lock(&self.pools).iter().map(|pool| pool.facts()).collect()
    }
}
