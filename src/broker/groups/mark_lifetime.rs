//! Answers how long the marks of `process_once` and `once` last.
//!
//! A mark names its group, but no queue. So it follows the longest retention among the tenant's queues that have a group of
//! this name. If none has, as between a drop and a rebuild, it may belong to any queue.

use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::groups::subscription;
use crate::tables::queues::queue::{self, Queue};
use queen_core::types::{Micros, QueueNo, TenantId, Timestamp};
use std::collections::{BTreeSet, HashMap};

const SECONDS_PER_DAY: u32 = 86_400;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lifetime {
    Days(u32),
    Unlimited,
}

impl Lifetime {
    /// What `queen.processed_message_days` gives every mark.
    pub fn shortest() -> Self {
        Self::Days(settings::processed_message_days().unsigned_abs())
    }

    /// How long a queue keeps a message that all groups have settled, rounded up.
    pub fn of_messages(queue: &Queue) -> Self {
        let options = &queue.options;
        let retention = [options.retention_seconds, options.completed_retention_seconds];
        let limits = retention.into_iter().filter(|_| options.retention_enabled).chain([options.max_wait_time_seconds]);
        let first = limits.filter(|&seconds| seconds > 0).min();
        first.map_or(Self::Unlimited, |seconds| Self::Days(seconds.unsigned_abs().div_ceil(SECONDS_PER_DAY)))
    }

    pub fn days(self) -> Option<u32> {
        match self {
            Self::Days(days) => Some(days),
            Self::Unlimited => None,
        }
    }

    /// Returns the time before which marks have expired at the time `now`.
    pub fn limit_at(self, now: Timestamp) -> Timestamp {
        self.days().map_or(Timestamp::MIN, |days| now - Micros::from_days(days.into()))
    }
}

pub fn follows_retention() -> bool {
    !settings::is_processed_message_days_chosen()
}

/// The lifetimes of marks, by tenant.
#[derive(Default)]
pub struct Lifetimes(HashMap<TenantId, OfTenant>);

struct OfTenant {
    longest: Lifetime,
    groups: HashMap<String, Lifetime>,
}

impl Lifetimes {
    pub fn of_database(tables: &Tables) -> Self {
        let mut lifetimes = Self::default();
        let follows = follows_retention();
        for qid in queue::all_qids(tables) {
            let (tenant, retention) = match queue::by_qid(tables, qid) {
                Ok(Some(queue)) => (Some(queue.tenant), Lifetime::of_messages(&queue)),
                // Retention deletes nothing of a queue whose options it cannot read.
                _ => (queue::name_of(tables, qid).map(|(tenant, _)| tenant), Lifetime::Unlimited),
            };
            if let Some(tenant) = tenant {
                lifetimes.add(tables, tenant, qid, if follows { retention } else { Lifetime::shortest() });
            }
        }
        lifetimes
    }

    /// Returns the lifetimes that the messages of these queues need, whatever the setting says.
    pub fn of_queues(tables: &Tables, queues: &[Queue]) -> Self {
        let mut lifetimes = Self::default();
        queues.iter().for_each(|queue| lifetimes.add(tables, queue.tenant, queue.qid, Lifetime::of_messages(queue)));
        lifetimes
    }

    fn add(&mut self, tables: &Tables, tenant: TenantId, qid: QueueNo, retention: Lifetime) {
        interrupts::check();
        let lifetime = retention.max(Lifetime::shortest());
        let known = self.0.entry(tenant).or_insert_with(|| OfTenant { longest: lifetime, groups: HashMap::new() });
        known.longest = known.longest.max(lifetime);
        for group in subscription::of_queue(tables, qid) {
            let longest = known.groups.entry(group.name).or_insert(lifetime);
            *longest = lifetime.max(*longest);
        }
    }

    pub fn has_group(&self, tenant: TenantId, group: &str) -> bool {
        self.0.get(&tenant).is_some_and(|known| known.groups.contains_key(group))
    }

    pub fn of_group(&self, tenant: TenantId, group: &str) -> Lifetime {
        self.0.get(&tenant).map_or_else(Lifetime::shortest, |known| *known.groups.get(group).unwrap_or(&known.longest))
    }

    /// Returns each lifetime that a mark can have.
    pub fn distinct(&self) -> BTreeSet<Lifetime> {
        let known = self.0.values().flat_map(|known| known.groups.values().copied().chain([known.longest]));
        known.chain([Lifetime::shortest()]).collect()
    }
}
