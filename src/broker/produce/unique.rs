//! Implements the push option `unique_until`, which drops duplicates until the original is delivered or, alternatively,
//! until all groups are done with it.

use crate::broker::inspect::find_message::{self, Found};
use crate::broker::position::parallel::taker_of;
use crate::broker::position::progress::{Readers, State};
use crate::broker::produce::message::{TransactionPhase, UniqueUntil};
use crate::error::Result;
use crate::pg::table::Tables;
use crate::tables::partition::Partition;
use crate::tables::queue::Queue;
use crate::tables::{subscription, transaction_id};
use queen_core::segment::transaction_hash;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// The duplicate check runs without the partition's lock, so its result may be outdated when the pushing
    /// transaction commits.
    Push,
    /// The duplicate check runs under the partition's lock, just before the pushed message is stored.
    Append(TransactionPhase),
}

/// Returns the stored message, if any, that makes a new push with the same deduplication key a duplicate.
pub fn original(
    tables: &Tables,
    queue: &Queue,
    partition: &Partition,
    wanted: &str,
    until: UniqueUntil,
    caller: Caller,
) -> Result<Option<Found>> {
    let found = find_message::find(tables, partition.pid, wanted)?;
    if found.is_empty() {
        return Ok(None);
    }
    let groups = subscription::of_queue(tables, queue.qid);
    let readers = Readers::of(tables, queue, partition, &groups);
    for message in found {
        let offset = message.offset;
        let states = || readers.all.iter().map(|reader| (reader, reader.state_of(offset)));
        if readers.is_certain && states().all(|(_, state)| matches!(state, State::Settled)) {
            // Lookups would get slow if producers reuse a key often.
            if caller != Caller::Push {
                transaction_id::delete(tables, partition.pid, transaction_hash(wanted), offset);
            }
            continue;
        }
        let waits = || {
            states().all(|(reader, state)| match state {
                State::Unsettled(delivery) if delivery.attempts > 0 => false,
                State::Settled => false,
                _ => taker_of(reader, offset).is_none(),
            })
        };
        // The consumer of the original must see what this transaction has written. So a push is dropped only if nobody
        // can pop the original until the commit. Earlier checks are repeated then.
        let is_duplicate = match caller {
            _ if until == UniqueUntil::Settled => true,
            Caller::Push | Caller::Append(TransactionPhase::Running) => waits(),
            Caller::Append(TransactionPhase::Preparing) => false,
            Caller::Append(TransactionPhase::Committing) => {
                waits() && readers.all.iter().all(|reader| reader.hold_back(offset)) && waits()
            }
        };
        if is_duplicate {
            return Ok(Some(message));
        }
    }
    Ok(None)
}
