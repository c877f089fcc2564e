//! Computes the status of stored messages, such as `pending`, from the progress of all consumer groups.

use crate::broker::position::Consumer;
use crate::broker::position::progress::State;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter;
use crate::tables::groups::subscription::{QUEUE_MODE, Subscription};
use crate::tables::position::delivery::{self, Delivery};
use crate::tables::queues::queue::Queue;
use crate::tables::storage::partition::Partition;
use queen_core::types::{GroupNo, Offset, PartitionId, PartitionNo};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MessageStatus {
    Pending,
    Processing,
    /// All consumer groups have processed the message. The default group `__QUEUE_MODE__` is ignored if the queue also
    /// has named groups.
    Completed,
    DeadLetter,
}

impl MessageStatus {
    pub const ALL: [MessageStatus; 4] = [Self::Pending, Self::Processing, Self::Completed, Self::DeadLetter];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Processing => "processing",
            Self::Completed => "completed",
            Self::DeadLetter => "dead_letter",
        }
    }
}

/// Returns a test for the groups that must settle a message before it is [`MessageStatus::Completed`].
pub fn decides_status(groups: &[Subscription]) -> impl Fn(&Subscription) -> bool {
    let has_named_groups = groups.iter().any(|group| group.name != QUEUE_MODE);
    move |group| !has_named_groups || group.name != QUEUE_MODE
}

/// The progress of all consumer groups in one partition, which determines the status of each message.
pub struct PartitionProgress<'t> {
    tables: &'t Tables,
    partition_id: PartitionId,
    pub has_dead_letters: bool,
    /// The offset up to which messages are [`MessageStatus::Completed`] or dead letters, apart from the ranges in the
    /// field `unsettled`, or -1 if there is no such offset.
    completed: Offset,
    /// For each lease: the offset before its first message, and the offset of its last message.
    leased: Vec<(Offset, Offset)>,
    /// The inclusive offset ranges of messages that are still unprocessed, although later ones may be done.
    unsettled: Vec<(Offset, Offset)>,
    /// The offsets behind `completed` or within `unsettled` that are done, because a blocked key has settled them out of turn.
    settled_ahead: BTreeSet<Offset>,
}

impl<'t> PartitionProgress<'t> {
    /// Reads the progress of all groups of the queue in one partition.
    pub fn read(tables: &'t Tables, queue: &Queue, groups: &[Subscription], partition: &Partition) -> Self {
        Self::read_with(tables, queue, groups, partition, |(gid, pid)| delivery::of_partition(tables, gid, pid))
    }

    /// Like [`Self::read`], but valid only for the messages whose deliveries `stored` finds for a group and a partition.
    pub fn read_with(
        tables: &'t Tables,
        queue: &Queue,
        groups: &[Subscription],
        partition: &Partition,
        stored: impl Fn((GroupNo, PartitionNo)) -> Vec<Delivery>,
    ) -> Self {
        let now = clock::now();
        let mut leased = Vec::new();
        let mut unsettled = Vec::new();
        let mut completed: Option<Offset> = None;
        let decides = decides_status(groups);
        for group in groups {
            let consumer = Consumer { tables, queue, partition, group };
            let progress = consumer.progress_with(now, || stored(consumer.ids()));
            leased.extend(
                progress.unsettled.iter().filter(|one| one.is_leased(now)).map(|one| (one.first - 1, one.last)),
            );
            if decides(group) {
                unsettled.extend(progress.unsettled.iter().map(|one| (one.first, one.last)));
                let upto = consumer.foreign_replays().pass(progress.upto, Offset::MAX);
                completed = Some(completed.map_or(upto, |least| least.min(upto)));
            }
        }
        let completed = completed.unwrap_or(Offset::BEFORE_FIRST);
        let deciding =
            || groups.iter().filter(|group| decides(group)).map(|group| Consumer { tables, queue, partition, group });
        let all_settled_upto = unsettled.iter().map(|&(first, _)| first - 1).fold(completed, Offset::min);
        let mut settled_ahead: BTreeSet<Offset> =
            deciding().flat_map(|one| one.out_of_turn(all_settled_upto)).collect();
        settled_ahead.retain(|&offset| deciding().all(|one| matches!(one.state_of(offset), State::Settled)));
        PartitionProgress {
            tables,
            partition_id: partition.id,
            has_dead_letters: dead_letter::any_of_partition(tables, partition.id),
            completed,
            settled_ahead,
            leased,
            unsettled,
        }
    }

    pub fn status(&self, offset: Offset, transaction_id: &str) -> MessageStatus {
        let is_dead_letter = self.has_dead_letters
            && dead_letter::is_filed_by_any(self.tables, self.partition_id, transaction_id, offset);
        if is_dead_letter { MessageStatus::DeadLetter } else { self.status_by_offset(offset) }
    }

    /// Returns the status of the message at `offset`. The caller has checked that the message is not a dead letter.
    pub fn status_by_offset(&self, offset: Offset) -> MessageStatus {
        let is_unsettled = || self.unsettled.iter().any(|&(first, last)| (first..=last).contains(&offset));
        if self.settled_ahead.contains(&offset) || (offset <= self.completed && !is_unsettled()) {
            MessageStatus::Completed
        } else if self.leased.iter().any(|&(before, last)| offset > before && offset <= last) {
            MessageStatus::Processing
        } else {
            MessageStatus::Pending
        }
    }
}
