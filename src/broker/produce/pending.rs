//! Keeps a transaction's pushes in memory until it commits. Pushes that are kept in memory until the commit lock no
//! partitions, and write nothing if the transaction rolls back.

use crate::broker::produce::append::{append, forget_first_offsets};
use crate::broker::produce::message::{Push, Pushed, TransactionPhase, UniqueUntil, new_message_ids_in};
use crate::error::Result;
use crate::pg::clock;
use crate::pg::table::Tables;
use crate::pg::transaction::nest_level;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

/// Number of message ids reserved at once for a partition, so that messages stored together get consecutive ids.
const RESERVED_IDS: u64 = 1 << 20;

/// Tenant, queue and partition.
type Destination = (u128, String, String);
/// The next id of a block, and how many are left.
type Ids = (u128, u64);

#[derive(Default)]
struct Pending {
    pushes: Vec<Push<'static>>,
    /// For each savepoint level that has pushes: the level, and the index of its first push in `pushes`.
    levels: Vec<(i32, usize)>,
    /// The message ids that this transaction has reserved for the partition of its last push.
    current: Option<(Destination, Ids)>,
    /// The same for its other partitions.
    reserved: HashMap<Destination, Ids>,
    /// Maps each deduplication key to its push's index among all pushes of this transaction, and to its message id.
    explicit: HashMap<(u128, String, String, String), (usize, u128)>,
    appended: usize,
    /// For each call of [`append_all`] inside a savepoint: a copy of the pushes that were pending before the call. A
    /// rollback to the savepoint removes the messages that [`append_all`] has appended, so they must be kept in memory
    /// to be appended again.
    flushed: Vec<Flushed>,
}

impl Pending {
    /// Pushes in a row mostly go to one partition, and then need neither a key nor a lookup.
    fn ids_for(&mut self, push: &Push<'_>) -> &mut Ids {
        let is_other =
            |(to, _): &mut (Destination, Ids)| to.0 != push.tenant || to.1 != push.queue || to.2 != push.partition;
        if let Some((to, ids)) = self.current.take_if(is_other) {
            self.reserved.insert(to, ids);
        }
        let (_, ids) = self.current.get_or_insert_with(|| {
            let to = (push.tenant, push.queue.to_string(), push.partition.to_string());
            let ids = self.reserved.get(&to).copied().unwrap_or_default();
            (to, ids)
        });
        ids
    }

    fn push(&mut self, push: Push<'static>, level: i32) {
        if self.levels.last().is_none_or(|&(l, _)| l < level) {
            self.levels.push((level, self.pushes.len()));
        }
        self.pushes.push(push);
    }
}

struct Flushed {
    level: i32,
    pushes: Rc<Vec<Push<'static>>>,
    levels: Vec<(i32, usize)>,
    appended: usize,
}

thread_local! {
    static PENDING: RefCell<Pending> = RefCell::default();
}

/// The result of [`add`], with the id of the message.
pub enum Added {
    Queued(u128),
    /// The push is a duplicate of an earlier push in this transaction.
    Duplicate(u128),
}

/// Keeps a push in memory until the transaction commits. `level` is the nesting level of the running transaction or
/// subtransaction.
pub fn add(mut push: Push<'static>, level: i32) -> Added {
    PENDING.with_borrow_mut(|p| {
        let explicit = push
            .transaction_id
            .as_ref()
            .map(|t| (push.tenant, push.queue.to_string(), push.partition.to_string(), t.to_string()));
        if let Some(key) = &explicit
            && let Some(&(_, id)) = p.explicit.get(key)
        {
            return Added::Duplicate(id);
        }
        let (next, left) = p.ids_for(&push);
        if *left == 0 {
            (*next, *left) = (new_message_ids_in(&push.partition, clock::now(), RESERVED_IDS), RESERVED_IDS);
        }
        let id = *next;
        *next += 1;
        *left -= 1;
        push.id = Some(id);
        if let Some(key) = explicit {
            p.explicit.insert(key, (p.appended + p.pushes.len(), id));
        }
        p.push(push, level);
        Added::Queued(id)
    })
}

pub fn is_empty() -> bool {
    PENDING.with_borrow(|p| p.pushes.is_empty())
}

/// Returns whether this transaction has pushed the message, and has not stored it yet.
pub fn contains(tenant: u128, queue: &str, message_id: u128) -> bool {
    let is_it = |push: &Push<'_>| push.id == Some(message_id) && push.tenant == tenant && push.queue == queue;
    PENDING.with_borrow(|p| p.pushes.iter().any(is_it))
}

/// After the release of a savepoint, treats its pushes like those of the enclosing transaction or savepoint.
pub fn keep(level: i32) {
    PENDING.with_borrow_mut(|p| {
        while let Some(&(l, start)) = p.levels.last()
            && l >= level
        {
            p.levels.pop();
            if p.levels.last().is_none_or(|&(below, _)| below < level - 1) {
                p.levels.push((level - 1, start));
                break;
            }
        }
        for flushed in &mut p.flushed {
            flushed.level = flushed.level.min(level - 1);
        }
        // Once the outermost savepoint is released, free the copies of pushes that were kept for a rollback to it.
        p.flushed.retain(|f| f.level > 1);
    });
}

/// After a rollback to the savepoint at the nesting level `level`, discards the pushes that were made since the
/// savepoint.
pub fn discard(level: i32) {
    // Forget where this transaction's messages begin in each partition, because the rollback may have unlocked the
    // partition for other producers. In a queue without a deduplication window, a push after a rollback to a savepoint
    // may not be recognised as a duplicate of a push before the savepoint.
    forget_first_offsets();
    PENDING.with_borrow_mut(|p| {
        // If messages were pushed before the savepoint, but written to their partition after it, the rollback undoes
        // that write, so keep them in memory to write them again.
        if let Some(first) = p.flushed.iter().position(|f| f.level >= level)
            && let Some(before) = p.flushed.drain(first..).next()
        {
            p.pushes = Rc::try_unwrap(before.pushes).unwrap_or_default();
            p.levels = before.levels;
            p.appended = before.appended;
        }
        while let Some(&(l, start)) = p.levels.last()
            && l >= level
        {
            p.levels.pop();
            p.pushes.truncate(start);
        }
        let left = p.appended + p.pushes.len();
        p.explicit.retain(|_, &mut (at, _)| at < left);
    });
}

/// Clears the pending pushes of the transaction when the transaction ends.
pub fn clear() {
    PENDING.with_borrow_mut(|p| {
        if !p.pushes.is_empty() || p.current.is_some() {
            *p = Pending::default();
        }
    });
    forget_first_offsets();
}

/// Appends all pending pushes. Returns the number of messages that this call has written to their partitions. Skips
/// pushes that turn out to be duplicates during the append, and counts them in their queue's statistics.
pub fn append_all(phase: TransactionPhase) -> Result<i64> {
    if is_empty() {
        return Ok(0);
    }
    let level = nest_level();
    let pushes = PENDING.with_borrow_mut(|p| {
        let pushes = Rc::new(std::mem::take(&mut p.pushes));
        let levels = std::mem::take(&mut p.levels);
        if level > 1 {
            p.flushed.push(Flushed { level, pushes: pushes.clone(), levels, appended: p.appended });
        }
        p.appended += pushes.len();
        pushes
    });
    let tables = Tables::default();
    let mut results = append(&tables, &pushes, phase)?;
    let stored = results.iter().filter(|r| !r.duplicate).count() as i64;
    for (push, result) in pushes.iter().zip(&mut results) {
        // After a flush, a consumer may still get the original before the commit, so check such a push again then.
        if result.duplicate && push.unique_until == Some(UniqueUntil::Started) && phase == TransactionPhase::Running {
            PENDING.with_borrow_mut(|p| p.push(push.clone(), level));
            result.duplicate = false;
        }
    }
    count_duplicates(&tables, &pushes, &results)?;
    Ok(stored)
}

/// Counts duplicate pushes in the statistics of their queues. A client is not told about a duplicate that is detected
/// after its push has returned.
pub fn count_duplicates(tables: &Tables, pushes: &[Push<'_>], results: &[Pushed]) -> Result<()> {
    let mut duplicates: HashMap<(u128, &str), i64> = HashMap::new();
    for (push, result) in pushes.iter().zip(results) {
        if result.duplicate {
            *duplicates.entry((push.tenant, &push.queue)).or_default() += 1;
        }
    }
    for ((tenant, queue), n) in &duplicates {
        crate::tables::queue::count_duplicates(tables, *tenant, queue, *n)?;
    }
    Ok(())
}

/// Copies the borrowed strings of a push, so that the push can stay in memory until the commit.
pub fn owned(push: Push<'_>) -> Push<'static> {
    let own = |c: Cow<'_, str>| Cow::Owned(c.into_owned());
    Push {
        tenant: push.tenant,
        queue: own(push.queue),
        partition: own(push.partition),
        payload: own(push.payload),
        transaction_id: push.transaction_id.map(own),
        unique_until: push.unique_until,
        trace_id: push.trace_id,
        headers: push.headers.map(own),
        producer: push.producer.map(own),
        by_broker: push.by_broker,
        interface: push.interface,
        id: push.id,
    }
}
