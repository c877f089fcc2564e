//! What groups repeat or lack when dead letters are replayed, repaired, discarded or deleted.

use super::expiries::Expiries;
use super::{marks, the_group_if_known};
use crate::broker::position::blocked;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state::{self, Address, Source};
use crate::tables::dead_letters::substitute::Substitutes;
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::{partition, segment};
use queen_core::options::ReplayTo;
use queen_core::types::{DeadLetterId, Offset, QueueNo, Timestamp};
use std::cell::LazyCell;
use std::collections::BTreeMap;

/// What a group has in the place of its dead message after a decision.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InPlace {
    /// That message, or its effect.
    Original,
    /// A repair, or nothing.
    Other,
}

/// Where a replay goes, and for whom.
#[derive(Clone, Copy)]
pub struct Replay<'a> {
    pub queue: &'a str,
    pub partition: &'a str,
    pub audience: ReplayTo,
    pub is_repair: bool,
}

/// Adds up the decisions of one call, so that each group gets one warning of each kind.
#[derive(Default)]
pub struct Decisions {
    /// By id. `None` if the queue is gone or damaged.
    queues: BTreeMap<QueueNo, Option<(Queue, Vec<Tally>)>>,
    expiries: Expiries,
}

struct Tally {
    group: Subscription,
    marks_since: Option<Timestamp>,
    deleted_followers: i64,
    keys_with_gap: i64,
    /// The decisions for its source that a rebuild does not follow.
    unfollowed: i64,
    /// The replays of other groups that are older than its marks.
    forgotten: i64,
}

impl Tally {
    fn new(group: Subscription) -> Self {
        Tally { group, marks_since: None, deleted_followers: 0, keys_with_gap: 0, unfollowed: 0, forgotten: 0 }
    }

    fn warnings(&self, queue: &Queue) -> [Option<String>; 3] {
        let Tally { deleted_followers, keys_with_gap, unfollowed, forgotten, .. } = *self;
        let subject = the_group_if_known(&queue.name, &self.group.name);
        [
            (keys_with_gap > 0).then(|| {
                format!(
                    "{subject} goes on without {deleted_followers} message(s) that retention has deleted while they waited \
                     in {keys_with_gap} blocked key(s)"
                )
            }),
            (unfollowed > 0).then(|| {
                format!(
                    "{subject} is a rebuild that has begun already, so it gets the originals of these {unfollowed} dead \
                     letter(s); decide the same there if they fail, or else rebuild again under a new name"
                )
            }),
            (forgotten > 0).then(|| marks::warning(&subject, forgotten)),
        ]
    }
}

impl Decisions {
    fn of_queue(&mut self, tables: &Tables, qid: QueueNo) -> Option<&mut (Queue, Vec<Tally>)> {
        let read = || {
            let queue = queue::by_qid(tables, qid).ok()??;
            Some((queue, subscription::one_per_name(tables, qid).into_iter().map(Tally::new).collect()))
        };
        self.queues.entry(qid).or_insert_with(read).as_mut()
    }

    /// Counts any decision. Ask before it commits, because a pop then frees the key.
    pub fn add_closing(&mut self, tables: &Tables, letter: &Address, in_place: InPlace) {
        interrupts::check();
        let Some((_, tallies)) = self.of_queue(tables, letter.qid) else { return };
        for tally in tallies {
            tally.unfollowed += i64::from(in_place == InPlace::Other && tally.group.is_rebuild_of(&letter.group));
            if tally.group.name == letter.group
                && let Some(deleted @ 1..) = deleted_followers(tables, &tally.group, letter)
            {
                tally.deleted_followers += deleted;
                tally.keys_with_gap += 1;
            }
        }
    }

    /// Counts a replay or a repair, with its closing.
    pub fn add_replay(&mut self, tables: &Tables, letter: &Source, replay: Replay<'_>) {
        let stays = replay.queue == letter.queue;
        let is_same = stays && replay.partition == letter.partition && !replay.is_repair;
        self.add_closing(tables, &letter.address, if is_same { InPlace::Original } else { InPlace::Other });
        if stays && replay.audience == ReplayTo::All {
            self.add_replay_to_all(tables, &letter.address, letter.enqueued_at);
        }
        self.expiries.add(tables, letter, replay.queue, replay.audience);
    }

    /// Counts a replay that also reaches the other groups of its queue, which have had the original since `stored_at`.
    fn add_replay_to_all(&mut self, tables: &Tables, letter: &Address, stored_at: Timestamp) {
        let Some((queue, tallies)) = self.of_queue(tables, letter.qid) else { return };
        let forgotten = LazyCell::new(|| marks::Forgotten::of(tables, queue.tenant));
        for tally in tallies.iter_mut().filter(|one| one.group.name != letter.group && one.group.start_at <= stored_at)
        {
            let since = *tally.marks_since.get_or_insert_with(|| forgotten.kept_since(tables, &tally.group.name));
            tally.forgotten += i64::from(stored_at < since);
        }
    }

    pub fn warnings(&self) -> Vec<String> {
        let queues = self.queues.values().flatten();
        let of_groups = queues.flat_map(|(queue, tallies)| tallies.iter().flat_map(|tally| tally.warnings(queue)));
        of_groups.flatten().chain(self.expiries.warnings()).collect()
    }
}

/// Returns the warnings for a discard of these dead letters.
pub fn of_discard(ids: &[DeadLetterId], cause: &str) -> Vec<String> {
    let tables = Tables::default();
    let in_place = if cause == "satisfied" { InPlace::Original } else { InPlace::Other };
    let mut decisions = Decisions::default();
    for letter in ids.iter().filter_map(|&id| dead_letter_state::find(&tables, id)) {
        decisions.add_closing(&tables, &letter.address, in_place);
    }
    decisions.warnings()
}

/// Returns `None` unless the dead letter blocks its key. Retention leaves such a cursor at the dead message.
fn deleted_followers(tables: &Tables, group: &Subscription, letter: &Address) -> Option<i64> {
    let pid = group.may_have_blocked_keys().then(|| partition::by_id(tables, letter.partition_id))??.pid;
    let trimmed = Some(segment::trimmed(tables, pid)).filter(|&offset| offset > Offset::FIRST)?;
    let key = Substitutes { tables, group, pid };
    let place = blocked::place_blocked_by(key, letter.id)?;
    // If a replay has failed, it lies among the followers.
    let own = (place + 1..=trimmed).contains(&letter.offset);
    // A dead letter keeps its message. A replay that has come from another key is an ordinary follower.
    let mut kept = key.of_places(place + 1..=trimmed);
    kept.retain(|one| one.replay_at.is_none_or(|offset| !one.is_taken && offset != one.place));
    kept.dedup_by_key(|one| one.place);
    Some(trimmed - place - i64::from(own) - kept.len() as i64)
}
