//! Tells a blocked key that its dead letter is closed. The caller holds the dead letter's lock, which comes after that of the
//! cursor. So this only writes a substitute and a delivery hint, and the next pop changes the cursor.

use crate::broker::position::{Consumer, blocked};
use crate::broker::storage::delivery_hints;
use crate::pg::commit::transaction;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dead_letter_state::Address;
use crate::tables::dead_letters::substitute::{Substitute, Substitutes};
use crate::tables::groups::subscription::{self, Subscription};
use crate::tables::queues::queue;
use crate::tables::storage::partition;
use queen_core::types::{Offset, PartitionId};

#[derive(Clone, Copy)]
pub enum Closing {
    /// Its replay has this offset in the same partition.
    Replayed(Offset),
    /// Its replay is in another partition of the queue, and only for this group. A rebuild gets it there.
    Moved { partition_id: PartitionId, offset: Offset },
    /// The key does without the message, and so does a rebuild.
    Skipped,
    /// The message has had its effect, which a rebuild must repeat.
    Satisfied,
}

/// Returns whether a key has waited for the dead letter, or has its message ahead.
pub fn after_closing(tables: &Tables, letter: &Address, closing: Closing) -> bool {
    let group = subscription::find(tables, letter.qid, &letter.group);
    let Some(group) = &group.filter(Subscription::may_have_blocked_keys) else { return false };
    let Some(partition) = partition::by_id(tables, letter.partition_id) else { return false };
    let key = Substitutes { tables, group, pid: partition.pid };
    let ahead = || {
        let queue = queue::by_qid(tables, letter.qid).ok()??;
        Consumer { tables, queue: &queue, partition: &partition, group }.place_ahead(letter.offset)
    };
    let Some(place) = blocked::place_awaiting(key, letter.id, letter.offset).or_else(ahead) else { return false };
    match closing {
        Closing::Replayed(offset) => key.insert(Substitute::replay(place, letter.id, offset)),
        Closing::Moved { partition_id, offset } => {
            key.insert(Substitute::empty(place, Some(letter.id)));
            if let Some(other) = partition::by_id(tables, partition_id) {
                Substitutes { pid: other.pid, ..key }.insert(Substitute::arrival(letter.id, offset));
            }
        }
        Closing::Skipped => key.insert(Substitute::empty(place, Some(letter.id))),
        Closing::Satisfied => {}
    }
    delivery_hints::add(tables, group, partition.pid, clock::now());
    transaction::require_durable();
    transaction::wake_some_consumers(letter.qid, 1);
    true
}
