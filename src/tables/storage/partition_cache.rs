//! Caches queues and partitions by name in each backend.
//!
//! When a transaction configures or drops a queue, PostgreSQL's cache invalidations tell all other backends to clear
//! this cache. Dropping a single partition does not clear the caches of other backends. A caller that cannot lock a
//! cached partition, because it was dropped, must remove the cache entry with [`forget`].

use crate::error::Result;
use crate::pg::rows::invalidation::queue_generation;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition::{self, Partition};
use foldhash::HashMap;
use queen_core::options::Interface;
use queen_core::types::{QueueNo, TenantId};
use std::cell::RefCell;
use std::rc::Rc;

const MAX_PARTITIONS: usize = 20_000;

#[derive(Default)]
struct Cache {
    generation: u64,
    queues: HashMap<(TenantId, String), Rc<Queue>>,
    partitions: HashMap<(QueueNo, String), Rc<Partition>>,
}

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

fn with_current<T>(tables: &Tables, f: impl FnOnce(&mut Cache) -> T) -> T {
    // Open the table `partition` before reading the cache, because locking the table makes PostgreSQL process pending
    // cache invalidations.
    tables.partition();
    let generation = queue_generation();
    CACHE.with_borrow_mut(|cache| {
        if cache.generation != generation || cache.partitions.len() > MAX_PARTITIONS {
            *cache = Cache { generation, ..Cache::default() };
        }
        f(cache)
    })
}

/// Caches a queue or partition, unless the cache was invalidated while the caller was reading it from its table.
fn store_if_current(tables: &Tables, generation: u64, store: impl FnOnce(&mut Cache)) {
    with_current(tables, |cache| {
        if cache.generation == generation {
            store(cache);
        }
    });
}

/// Returns the queue with this name, and creates it if it does not exist.
pub fn queue(tables: &Tables, tenant: TenantId, name: &str, interface: Interface) -> Result<Rc<Queue>> {
    let key = (tenant, name.to_owned());
    if let Some(queue) = with_current(tables, |cache| cache.queues.get(&key).cloned()) {
        return Ok(queue);
    }
    let generation = queue_generation();
    let queue = Rc::new(queue::find_or_create(tables, tenant, name, interface)?);
    store_if_current(tables, generation, |cache| _ = cache.queues.insert(key, queue.clone()));
    Ok(queue)
}

/// Returns the partition with this name, or `None` if it does not exist.
pub fn partition(tables: &Tables, qid: QueueNo, name: &str) -> Option<Rc<Partition>> {
    let key = (qid, name.to_owned());
    if let Some(partition) = with_current(tables, |cache| cache.partitions.get(&key).cloned()) {
        return Some(partition);
    }
    let generation = queue_generation();
    let partition = Rc::new(partition::find(tables, qid, name)?);
    store_if_current(tables, generation, |cache| _ = cache.partitions.insert(key, partition.clone()));
    Some(partition)
}

/// Removes a queue and one of its partitions from the cache, because the queue or the partition was dropped.
pub fn forget(queue: &Queue, partition: &str) {
    CACHE.with_borrow_mut(|cache| {
        cache.queues.remove(&(queue.tenant, queue.name.clone()));
        cache.partitions.remove(&(queue.qid, partition.to_owned()));
    });
}

/// Clears the cache after a rollback, which may have removed a new queue or partition.
pub fn clear() {
    CACHE.take();
}
