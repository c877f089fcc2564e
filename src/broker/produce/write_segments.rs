//! Writes pushes to a partition that the transaction holds, without their duplicates. A segment is one row that contains
//! consecutive messages of a partition.

use crate::broker::produce::kept_duplicates::{self, Original};
use crate::broker::produce::message::{Push, Pushed, TransactionPhase, UniqueUntil, new_message_ids_in};
use crate::broker::produce::shared_append;
use crate::broker::produce::unique;
use crate::broker::storage::delivery_hints::Appended;
use crate::broker::storage::find_message::{self, FoundMessage};
use crate::broker::storage::late_ids;
use crate::error::Result;
use crate::pg::commit::append_offers::{self, MAX_PREDECESSORS, Taken};
use crate::pg::commit::{transaction, turn};
use crate::pg::process::clock;
use crate::pg::rows::index_scan::InProgress;
use crate::pg::rows::table::Tables;
use crate::settings;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::overlap::{self, End};
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::segment::{self, NewSegment};
use crate::tables::storage::{stored_time, transaction_id};
use foldhash::{HashMap, HashSet};
use queen_core::id::{self, PartitionTag};
use queen_core::segment::{NewFrame, encode, transaction_hash};
use queen_core::types::{MessageId, Micros, Offset, PartitionNo, Timestamp};
use std::cell::RefCell;
use std::collections::hash_map::Entry;

thread_local! {
    /// The first offset that this transaction has appended to each partition, for queues without a deduplication
    /// window.
    static FIRST_OFFSETS: RefCell<HashMap<PartitionNo, Offset>> = RefCell::default();
}

/// Returns the offset of the first message that this transaction has appended to the partition. On the transaction's
/// first append to a partition, records `offset` as its first offset there, and returns `None`.
fn first_offset(pid: PartitionNo, offset: Offset) -> Option<Offset> {
    FIRST_OFFSETS.with_borrow_mut(|first| match first.entry(pid) {
        Entry::Occupied(first) => Some(*first.get()),
        Entry::Vacant(none) => {
            none.insert(offset);
            None
        }
    })
}

/// Forgets which offsets this transaction has appended, when it ends or rolls back to a savepoint.
pub fn forget_first_offsets() {
    FIRST_OFFSETS.with_borrow_mut(|first| {
        if !first.is_empty() {
            *first = HashMap::default();
        }
    });
}

/// Maximum uncompressed size of a segment with several messages, because each consumer reads all of it for one message.
/// Blocks of this size are compressed separately anyway.
const SEGMENT_BYTES: usize = queen_core::segment::TARGET_BLOCK_BYTES;
/// What a message adds to a segment besides its texts, at most.
const MESSAGE_BYTES: usize = 64;

/// The indexes of the pushes to store, and the duplicates within the same batch of pushes. Each duplicate is a pair of
/// indexes: the repeated push and the original push.
type Deduplicated = (Vec<usize>, Vec<(usize, usize)>);

pub(super) struct Writer<'a> {
    pub tables: &'a Tables,
    pub pushes: &'a [Push<'a>],
    pub queue: &'a Queue,
    pub partition: &'a Partition,
    pub sealer: Option<&'a queen_core::secrets::envelope::KeyRing>,
    pub phase: TransactionPhase,
    /// Whether it may also store the messages of sessions that wait for the partition (see [`append_offers`]).
    pub may_share: bool,
}

impl Writer<'_> {
    /// Appends the messages of `pushes` whose indexes are in `of_partition`, except duplicates. Returns `None` if all
    /// messages are duplicates.
    pub fn append(&self, of_partition: &[usize], results: &mut [Option<Pushed>]) -> Result<Option<Appended>> {
        let (tables, pid) = (self.tables, self.partition.pid);
        let mut before = overlap::end(tables, pid);
        if before.open_from.is_some_and(|from| self.wait_for_originals(of_partition, from)) {
            before = overlap::end(tables, pid);
        }
        let now = clock::now();
        let created_at = now.max(before.tail.written_at.map_or(Timestamp::MIN, |at| at.next()));
        let stored_at = if stored_time::is_ahead(created_at, now) { now } else { created_at };
        let (fresh, repetitions) = self.deduplicate(of_partition, before.tail, stored_at, results)?;
        let end = (!fresh.is_empty()).then(|| self.write(&fresh, before, created_at, results)).transpose()?;
        for (repetition, original) in repetitions {
            results[repetition] = results[original].map(|r| Pushed { duplicate: true, ..r });
        }
        if let Some(end) = end.filter(|_| stored_at < created_at) {
            stored_time::insert(tables, pid, end, stored_at);
        }
        Ok(end.map(|end| Appended {
            before: before.settled,
            end,
            messages: end - before.tail.offset,
            created_at,
            stored_at,
        }))
    }

    /// Waits for the open appends that have a key of these pushes, because they may still fail. Returns whether there
    /// was one.
    fn wait_for_originals(&self, of_partition: &[usize], open_from: Offset) -> bool {
        let has_window = self.queue.options.dedup_window_seconds > 0;
        let checked =
            of_partition.iter().map(|&i| &self.pushes[i]).filter(|push| has_window || push.unique_until.is_some());
        let mut has_waited = false;
        for key in checked.filter_map(|push| push.transaction_id.as_deref()) {
            while let Some(other) = self.open_original(key, open_from) {
                other.wait();
                has_waited = true;
            }
        }
        has_waited
    }

    fn open_original(&self, key: &str, open_from: Offset) -> Option<InProgress> {
        let Writer { tables, partition, .. } = *self;
        // A message without a key has its id as key.
        let id = id::parse_canonical(key).filter(|&id| {
            id::unix_micros(id).is_some() && PartitionTag::of(id) == Some(partition::tag(&partition.name))
        });
        overlap::open_with_key(tables, partition.pid, transaction_hash(key))
            .or_else(|| overlap::open_with_id(tables, partition.pid, open_from, id?))
    }

    /// Takes the offers that are stored behind `own`. One that may have a duplicate goes back to its session, because the
    /// decision about it can need locks.
    fn take_offers(&self, own: &[NewFrame<'_>], before: End) -> Vec<Taken> {
        let Writer { tables, queue, partition, sealer, .. } = *self;
        let predecessors = turn::predecessors();
        shared_append::note_concurrent_pushes(predecessors.len());
        // A taken offer cannot be cancelled, so lock the tables first.
        if !(self.may_share
            && append_offers::any()
            && predecessors.len() <= MAX_PREDECESSORS
            && tables.lock_for_append())
        {
            return Vec::new();
        }
        // A transaction id that is no UUID is represented by its hash.
        let key_of = |frame: &NewFrame<'_>| {
            frame.transaction_id.map_or(frame.id, |key| {
                id::parse_canonical(key).unwrap_or_else(|| MessageId::new(transaction_hash(key).into()))
            })
        };
        let is_unused = |key: &str| {
            before.open_from.is_none_or(|from| self.open_original(key, from).is_none())
                && find_message::find(tables, partition.pid, key).is_ok_and(|found| found.is_empty())
        };
        let mut keys: HashSet<MessageId> = own.iter().map(key_of).collect();
        let taken = append_offers::take(partition.pid, |messages| {
            let allows_repeats = queue.options.dedup_window_seconds == 0 && !messages.has_unique;
            messages.are_encrypted == sealer.is_some()
                && messages.frames().all(|frame| {
                    let is_first = keys.insert(key_of(&frame));
                    allows_repeats || (is_first && frame.transaction_id.is_none_or(is_unused))
                })
        });
        append_offers::place(&taken, before.tail.offset + 1 + own.len() as i64, &predecessors);
        shared_append::note_concurrent_pushes(taken.len());
        taken
    }

    /// Finds the pushes that duplicate a stored message, marks them in `results`, and returns the other pushes.
    /// A [kept duplicate](kept_duplicates) yields to a later push with its key, whose caller may have been told `queued`.
    fn deduplicate(
        &self,
        of_partition: &[usize],
        before: segment::Tail,
        stored_at: Timestamp,
        results: &mut [Option<Pushed>],
    ) -> Result<Deduplicated> {
        let Writer { tables, pushes, queue, partition, phase, .. } = *self;
        let window = Micros::from_seconds(queue.options.dedup_window_seconds.into());

        let own = if window > Micros::ZERO { None } else { first_offset(partition.pid, before.offset + 1) };
        let mut fresh: Vec<usize> = Vec::with_capacity(of_partition.len());
        let mut holder_of: HashMap<&str, usize> = HashMap::default();
        let is_kept = |i: usize| kept_duplicates::original_of_push(&pushes[i]).is_some();
        let mut repetitions: Vec<(usize, usize)> = Vec::new();
        for &i in of_partition {
            if let Some(wanted) = pushes[i].transaction_id.as_deref() {
                let is_due = pushes[i].unique_until == Some(UniqueUntil::Due);
                let holder = holder_of.get(wanted).copied();
                if let Some(original) = holder.filter(|&holder| !is_due && !is_kept(holder)) {
                    repetitions.push((i, original));
                    continue;
                }
                let is_first = holder.is_none();
                let is_until_started = pushes[i].unique_until == Some(UniqueUntil::Started);
                // If the queue has no deduplication window, search for duplicates only among the messages that this
                // transaction has stored.
                let as_original = |found: Option<FoundMessage>| found.map(Original::from);
                let original = match own {
                    _ if is_due && is_first => {
                        as_original(unique::waiting_twin(tables, queue, partition, wanted, &pushes[i])?)
                    }
                    _ if is_due => None,
                    _ if let Some(until) = pushes[i].unique_until => {
                        unique::original_at_append(tables, queue, partition, &pushes[i], until, phase)?
                    }
                    _ if window > Micros::ZERO => {
                        as_original(find_message::duplicate(tables, partition.pid, wanted, stored_at - window)?)
                    }
                    Some(first) => as_original(
                        find_message::find(tables, partition.pid, wanted)?.into_iter().find(|f| f.offset >= first),
                    ),
                    None => None,
                };
                // An earlier part of a large append may have stored a kept duplicate.
                let yields = |found: &Original| {
                    kept_duplicates::original_of(found.message_id).is_some() && pushes[i].id.is_some() && !is_kept(i)
                };
                if let Some(Original { message_id, offset }) = original.filter(|found| !yields(found)) {
                    transaction::note_confirmation();
                    results[i] = Some(Pushed { message_id, partition_id: partition.id, offset, duplicate: true });
                    // The transaction may have ended the original, and then used the key again.
                    if is_first && !is_until_started {
                        holder_of.insert(wanted, i);
                    }
                    continue;
                }
                holder_of.insert(wanted, i);
            }
            fresh.push(i);
        }
        fresh.retain(|&i| {
            let holder = pushes[i].transaction_id.as_deref().filter(|_| is_kept(i)).map(|key| holder_of[key]);
            let successor = holder.filter(|&holder| holder != i);
            repetitions.extend(successor.map(|successor| (i, successor)));
            successor.is_none()
        });
        Ok((fresh, repetitions))
    }

    /// Writes the messages to the table `segment`. Returns the offset of the last written message.
    fn write(
        &self,
        fresh: &[usize],
        end @ End { tail: before, open_from, .. }: End,
        created_at: Timestamp,
        results: &mut [Option<Pushed>],
    ) -> Result<Offset> {
        let Writer { tables, pushes, partition, sealer, .. } = *self;
        let without_id = fresh.iter().filter(|&&i| pushes[i].id.is_none()).count();
        let mut next_id = if without_id > 0 {
            new_message_ids_in(&partition.name, created_at, without_id as u64)
        } else {
            MessageId::NIL
        };
        let mut sealed = Vec::new();
        if let Some(ring) = sealer {
            for &i in fresh {
                sealed.push(ring.encrypt(pushes[i].payload.as_bytes())?);
            }
        }
        let mut frames: Vec<NewFrame<'_>> = Vec::with_capacity(fresh.len());
        for (n, &i) in fresh.iter().enumerate() {
            let push = &pushes[i];
            let message_id = push.id.unwrap_or_else(|| {
                let id = next_id;
                next_id = id.next();
                id
            });
            frames.push(push.frame(message_id, sealed.get(n).map(String::as_str)));
        }
        if open_from.is_some() {
            turn::note_predecessors(partition.pid);
        }
        let offered = self.take_offers(&frames, end);
        frames.extend(offered.iter().flat_map(|taken| taken.messages.frames()));
        let mut offset = before.offset + 1;
        for (part, written_at) in
            split(&frames).into_iter().zip(std::iter::successors(Some(created_at), |time| Some(time.next())))
        {
            let data = encode(part, &settings::encode_options())?;
            let new = NewSegment { base: offset, frames: part.len(), created_at: written_at, data: &data, open_from };
            segment::insert(tables, partition.pid, &new);
            late_ids::insert(tables, partition.pid, offset, part.iter().map(|frame| frame.id), written_at);
            for frame in part {
                if let Some(explicit) = frame.transaction_id {
                    transaction_id::insert(tables, partition.pid, transaction_hash(explicit), offset);
                }
                if let Some(&at) = fresh.get((offset - before.offset - 1) as usize) {
                    results[at] =
                        Some(Pushed { message_id: frame.id, partition_id: partition.id, offset, duplicate: false });
                }
                offset += 1;
            }
        }
        Ok(offset - 1)
    }
}

/// Divides the messages among table rows of at most [`SEGMENT_BYTES`] each.
fn split<'f, 'a>(frames: &'f [NewFrame<'a>]) -> Vec<&'f [NewFrame<'a>]> {
    let mut parts = Vec::new();
    let (mut start, mut bytes) = (0, 0);
    for (i, frame) in frames.iter().enumerate() {
        let texts = frame.transaction_id.map_or(0, str::len) + frame.producer.map_or(0, str::len);
        let size = frame.payload.len() + frame.headers.map_or(0, <[u8]>::len) + texts + MESSAGE_BYTES;
        if i > start && bytes + size > SEGMENT_BYTES {
            parts.push(&frames[start..i]);
            (start, bytes) = (i, 0);
        }
        bytes += size;
    }
    parts.push(&frames[start..]);
    parts
}
