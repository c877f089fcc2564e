//! Pops from all queues whose options `namespace` and `task` match the client's request.
//!
//! Each backend caches the matching queues, so that a pop does not have to read all queues of the tenant.

use crate::broker::consume::choose_partitions::{Priority, Search, passed_over};
use crate::broker::groups::{activity, start};
use crate::broker::rights;
use crate::error::Result;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::invalidation::list_generation;
use crate::pg::rows::table::Tables;
use crate::tables::consume::reserved_partitions;
use crate::tables::groups::first_poll::QueueFilter;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::delivery_hint;
use queen_core::types::{QueueNo, TenantId};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of queues to which one pop subscribes a new group, because each subscription takes two locks, and
/// PostgreSQL's lock table is small.
const MAX_FIRST_CONTACTS: usize = 500;
/// Maximum number of pairs of a queue and a group that a backend caches, unless one pop matches more queues.
const MAX_CACHED: usize = 20_000;

/// The queues whose options `namespace` and `task` match a pop's filter, each with the pop's consumer group, sorted by
/// `gid`.
struct Members {
    all: Vec<(Queue, Subscription)>,
    /// Those that have a partition for urgent or low messages.
    with_priorities: Vec<(Queue, Subscription)>,
}

/// Key of a cached list of queues: the tenant, the filter, the group's name, and whether it starts with new messages.
type Key = (TenantId, QueueFilter, String, bool);

#[derive(Default)]
struct Cache {
    /// The value of the change counter [`list_generation`] just before the cached queues were read. If
    /// [`list_generation`] has changed, the cached queues are outdated.
    generation: u64,
    /// The id of the queue that was the newest in the database when this cache was filled.
    newest_qid: QueueNo,
    entries: HashMap<Key, Rc<Members>>,
}

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
    /// Rotates the queue that a pop tries first. It starts at a hash of the time, so that sessions begin with different ones.
    static TURN: Cell<usize> = Cell::new(xxh3_64(&clock::now().to_le_bytes()) as usize);
}

fn cached(tables: &Tables, key: &Key) -> Option<Rc<Members>> {
    let generation = list_generation();
    // The cached list of queues is outdated as soon as any session creates a queue. Query the table of queues for new
    // ones, because a commit can wake this pop before the commit's cache invalidation arrives.
    let newest_qid = queue::newest(tables);
    CACHE.with_borrow(|cache| {
        let current = cache.generation == generation && cache.newest_qid == newest_qid;
        cache.entries.get(key).filter(|_| current).cloned()
    })
}

/// Stores a cache entry, unless the cache was invalidated while the entry's queues were being read.
fn store(generation: u64, newest_qid: QueueNo, key: Key, members: &Rc<Members>) {
    if list_generation() != generation {
        return;
    }
    CACHE.with_borrow_mut(|cache| {
        let size: usize = cache.entries.values().map(|members| members.all.len() + 1).sum();
        if cache.generation != generation || cache.newest_qid != newest_qid || size + members.all.len() > MAX_CACHED {
            *cache = Cache { generation, newest_qid, entries: HashMap::new() };
        }
        cache.entries.insert(key, members.clone());
    });
}

impl Search<'_> {
    /// Pops from the queues whose options `namespace` and `task` have the given values. If the argument `namespace` or
    /// `task` is `None`, queues are not filtered by that option.
    ///
    /// A consumer group's first pop subscribes it to all queues whose options `namespace` and `task` have the requested
    /// values. Each pop begins with a different queue, so that a busy queue does not delay the messages of other
    /// queues.
    pub fn matching(&mut self, tenant: TenantId, namespace: Option<&str>, task: Option<&str>) -> Result<()> {
        let filter = QueueFilter {
            namespace: namespace.map(str::to_owned),
            task: task.map(str::to_owned),
            names: rights::require_group(self.group)?.map(|patterns| patterns.join("\n")),
        };
        let key = (tenant, filter, self.group.to_owned(), self.new_since().is_some());
        let members = match cached(self.tables, &key) {
            Some(members) => members,
            None => self.members(key)?,
        };
        for (_, group) in &members.all {
            self.check_conflation(group)?;
        }
        activity::note_all(self.tables, &members.all);
        for gid in passed_over::groups() {
            if let Ok(n) = members.all.binary_search_by_key(&gid, |(_, group)| group.gid) {
                self.first_with_hints(&members.all[n..=n], &[])?;
            }
        }
        let turn = TURN.get();
        TURN.set(turn.wrapping_add(1));
        for &priority in Priority::ALL {
            let members = if priority == Priority::Normal { &members.all } else { &members.with_priorities };
            let first = turn.checked_rem(members.len()).unwrap_or_default();
            for part in [&members[first..], &members[..first]] {
                self.first_with_hints(part, &[priority])?;
            }
        }
        Ok(())
    }

    /// Claims messages from the queues in `members` in order, until the pop has enough messages. Skips queues in which
    /// the consumer group is known to have nothing to read.
    fn first_with_hints(&mut self, mut members: &[(Queue, Subscription)], priorities: &[Priority]) -> Result<()> {
        while let Some((_, next)) = members.first()
            && !self.is_complete()
        {
            let hinted = delivery_hint::next_group(self.tables, next.gid, members.len());
            members = &members[members.partition_point(|(_, group)| group.gid < hinted)..];
            if let Some(((queue, group), rest)) = members.split_first()
                && group.gid == hinted
            {
                members = rest;
                // Read the consumer group's row again, because the group may have been paused since the row was cached.
                if let Some(group) = subscription::by_gid(self.tables, group.gid) {
                    let batches = self.found.len();
                    self.of_group(queue, &group, priorities)?;
                    if self.found.len() > batches {
                        activity::note_use(self.tables, queue, group.gid);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the queues whose options `namespace` and `task` match `key`, each with the subscription of the pop's
    /// consumer group. Subscribes the group where necessary, but to at most [`MAX_FIRST_CONTACTS`] queues in one call.
    fn members(&self, key: Key) -> Result<Rc<Members>> {
        let (tenant, filter, ..) = &key;
        let generation = list_generation();
        let asked_at = self.new_since().unwrap_or_else(clock::now);
        let first_poll = start::begin_poll(self.tables, *tenant, self.group, filter, asked_at);
        let newest_qid = queue::newest(self.tables);
        let mut queues = queue::of_tenant(self.tables, *tenant)?;
        queues.retain(|queue| filter.matches(queue));
        let all = queues.len();
        let mut members = Vec::with_capacity(all);
        let mut contacts = 0;
        for queue in queues {
            let known = subscription::find(self.tables, queue.qid, self.group).filter(|group| group.registered);
            contacts += usize::from(known.is_none());
            let group =
                if known.is_none() && contacts <= MAX_FIRST_CONTACTS { self.registered(&queue)? } else { known };
            if contacts > MAX_FIRST_CONTACTS && group.is_none() && first_poll.is_some() {
                start::note_wait(self.tables, *tenant, &queue.name, self.group, asked_at);
            }
            members.extend(group.map(|group| (queue, group)));
        }
        if let Some(poll) = first_poll {
            start::note_poll(self.tables, *tenant, self.group, &poll);
        }
        members.sort_unstable_by_key(|(_, group)| group.gid);
        let has_priorities = |(queue, _): &&(Queue, _)| reserved_partitions::of_queue(self.tables, queue.qid).is_some();
        let with_priorities = members.iter().filter(has_priorities).cloned().collect();
        let members = Rc::new(Members { all: members, with_priorities });
        // Do not cache queues or subscriptions that this transaction has created, because the transaction may still
        // roll back.
        if members.all.len() == all && transaction::nothing_written() {
            store(generation, newest_qid, key, &members);
        }
        Ok(members)
    }
}
