//! Begins a pop: finds its queue and its consumer group, or creates them.

use super::{Priority, Search};
use crate::broker::consume::claim::FoundBy;
use crate::broker::groups::{activity, start, subscribe};
use crate::broker::position::Consumer;
use crate::error::Result;
use crate::pg::process::clock;
use crate::tables::groups::subscription::{self, NewSubscription, QUEUE_MODE, Start, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition;
use queen_core::options::Interface;
use queen_core::types::{GroupNo, TenantId, Timestamp};

impl Search<'_> {
    /// Pops from the partition that the client has named. Creates the group if it does not exist, but does not create
    /// the queue or the partition. Returns no messages while another transaction is creating the group.
    pub fn named(&mut self, tenant: TenantId, queue_name: &str, partition_name: &str) -> Result<()> {
        self.in_partition(tenant, queue_name, partition_name)?;
        if !self.has_group() {
            self.note_missing_group(tenant, queue_name)?;
        }
        Ok(())
    }

    /// If a group that this pop creates skips the stored messages, returns since when the client asks for new ones.
    pub(in crate::broker::consume) fn new_since(&self) -> Option<Timestamp> {
        match self.start.as_ref().map(|wish| wish.start) {
            Ok(Start::New) => Some(clock::now()),
            Ok(Start::NewSince(at)) => Some(at),
            _ => None,
        }
    }

    /// A pop that could not subscribe its group still decides where that starts.
    fn note_missing_group(&self, tenant: TenantId, queue_name: &str) -> Result<()> {
        let has_group = |queue: Queue| {
            subscription::is_being_added(self.tables, queue.qid, self.group)
                || subscription::find(self.tables, queue.qid, self.group).is_some()
        };
        // Without a chosen start, the record makes retention wait for the group.
        let is_unchosen = self.start.as_ref().is_ok_and(|wish| wish.source == start::Source::Setting);
        if let Some(at) = self.new_since().or_else(|| is_unchosen.then(clock::now))
            && !queue::find(self.tables, tenant, queue_name)?.is_some_and(has_group)
        {
            start::note_wait(self.tables, tenant, queue_name, self.group, at);
        }
        Ok(())
    }

    fn in_partition(&mut self, tenant: TenantId, queue_name: &str, partition_name: &str) -> Result<()> {
        let Some(queue) = queue::find(self.tables, tenant, queue_name)? else { return Ok(()) };
        let new = self.new_group(&queue)?;
        let by_name = NewSubscription { registered: new.conflation, ..new };
        let Some(partition) = partition::find(self.tables, queue.qid, partition_name) else {
            if let Some(group) = subscription::find(self.tables, queue.qid, self.group) {
                activity::note_use(self.tables, &queue, group.gid);
                return self.check_conflation(&group);
            }
            // A group that skips older messages would miss the partition's first ones if it were created only then.
            // Retention also waits for it from now on.
            if !new.conflation {
                subscribe::for_pop(self.tables, &queue, self.group, by_name, None);
            }
            return Ok(());
        };
        let Some(group) = subscribe::for_pop(self.tables, &queue, self.group, by_name, Some(&partition)) else {
            return Ok(());
        };
        self.check_conflation(&group)?;
        activity::note_use(self.tables, &queue, group.gid);
        if group.paused {
            return Ok(());
        }
        let consumer = Consumer { tables: self.tables, queue: &queue, partition: &partition, group: &group };
        self.within_limit(&queue, &group, |pop| pop.claim(&consumer, FoundBy::Name).map(|_| ()))
    }

    fn new_group(&self, queue: &Queue) -> Result<NewSubscription> {
        let start = match &self.start {
            // `__QUEUE_MODE__`, the group of consumers that do not name a group, always starts with the oldest message.
            _ if self.group == QUEUE_MODE => Start::All,
            Ok(wish) => wish.in_queue(queue),
            // A group that exists keeps its start.
            Err(_) if subscription::find(self.tables, queue.qid, self.group).is_some() => Start::All,
            Err(invalid) => return Err(invalid.clone()),
        };
        Ok(NewSubscription { registered: true, start, conflation: self.asks_to_conflate() })
    }

    /// Returns the group of a pop that names no partition, or `None` while another transaction is creating it.
    pub(in crate::broker::consume) fn registered(&self, queue: &Queue) -> Result<Option<Subscription>> {
        Ok(subscribe::for_pop(self.tables, queue, self.group, self.new_group(queue)?, None))
    }

    /// Pops from whichever partitions of a queue have messages for the consumer group. Creates the queue and the group
    /// if they do not exist. If another transaction is creating the queue or the group, returns no messages to avoid a
    /// long wait. A transaction that creates a queue or group wakes waiting pops when it commits.
    pub fn any(&mut self, tenant: TenantId, queue_name: &str, interface: Interface) -> Result<()> {
        let queue = match queue::find(self.tables, tenant, queue_name)? {
            Some(queue) => queue,
            None if !queue::try_lock_name(self.tables, tenant, queue_name) => {
                return self.note_missing_group(tenant, queue_name);
            }
            None => {
                self.has_created_queue = true;
                queue::find_or_create(self.tables, tenant, queue_name, interface)?
            }
        };
        self.of_queue(&queue)?;
        self.queue = Some(queue);
        Ok(())
    }

    /// Like [`Self::any`], but finds nothing if the group was dropped, because a new one would lack its options.
    pub fn of_known_group(&mut self, tenant: TenantId, queue_name: &str, gid: GroupNo) -> Result<()> {
        match queue::find(self.tables, tenant, queue_name)?.zip(subscription::by_gid(self.tables, gid)) {
            Some((queue, group)) if group.registered => {
                activity::note_use(self.tables, &queue, gid);
                self.of_group(&queue, &group, Priority::ALL)
            }
            Some((queue, _)) => self.of_queue(&queue),
            None => Ok(()),
        }
    }

    fn of_queue(&mut self, queue: &Queue) -> Result<()> {
        let Some(group) = self.registered(queue)? else { return Ok(()) };
        self.check_conflation(&group)?;
        activity::note_use(self.tables, queue, group.gid);
        self.of_group(queue, &group, Priority::ALL)
    }
}
