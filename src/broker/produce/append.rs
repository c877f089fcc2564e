//! Appends pushed messages to partitions. A segment is one row that contains consecutive messages of a partition. To
//! avoid deadlocks, partitions are locked in order of tenant, queue name and partition name.

use crate::broker::consume::delivery_hints::{self, Appended};
use crate::broker::inspect::{find_message, late_ids};
use crate::broker::position::Consumer;
use crate::broker::produce::encryption;
use crate::broker::produce::message::{Push, Pushed, TransactionPhase, UniqueUntil, new_message_ids_in};
use crate::broker::produce::unique::{self, Caller};
use crate::error::{ErrorKind, Result, error};
use crate::pg::append_offers::{self, Offer};
use crate::pg::index_scan::Visibility;
use crate::pg::invalidation::queue_generation;
use crate::pg::row::Lock;
use crate::pg::table::Tables;
use crate::pg::{clock, transaction};
use crate::settings;
use crate::tables::partition::{self, Partition};
use crate::tables::queue::{self, Queue};
use crate::tables::subscription;
use crate::tables::{partition_cache, segment, transaction_id};
use foldhash::HashMap;
use queen_core::id;
use queen_core::segment::{NewFrame, encode, transaction_hash};
use std::cell::{Cell, RefCell};
use std::collections::hash_map::Entry;
use std::rc::Rc;

thread_local! {
    /// The first offset that this transaction has appended to each partition, for queues without a deduplication
    /// window.
    static FIRST_OFFSETS: RefCell<HashMap<i64, i64>> = RefCell::default();
}

/// Returns the offset of the first message that this transaction has appended to the partition. On the transaction's
/// first append to a partition, records `offset` as its first offset there, and returns `None`.
fn first_offset(pid: i64, offset: i64) -> Option<i64> {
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

/// Maximum uncompressed size in bytes of a segment with several messages. A larger one would not fit into the segment
/// cache, so each small pop would decompress it again.
const SEGMENT_BYTES: usize = 448 << 10;
/// What a message adds to a segment besides its texts, at most.
const MESSAGE_BYTES: usize = 64;

/// Maximum number of attempts to append to a queue that other transactions keep dropping.
const ATTEMPTS: usize = 5;

/// Appends the messages of `pushes`, and returns a result for each message, in order. Locks the partitions of the
/// messages, and keeps these locks until the transaction ends. Returns `EncryptionUnavailable` if a queue is encrypted
/// and no encryption key is configured, and `CorruptSegment` if the search for a duplicate finds a damaged segment.
pub fn append(tables: &Tables, pushes: &[Push<'_>], phase: TransactionPhase) -> Result<Vec<Pushed>> {
    let mut order: Vec<usize> = (0..pushes.len()).collect();
    order.sort_by(|&a, &b| pushes[a].destination().cmp(&pushes[b].destination()));
    let mut results = vec![None; pushes.len()];
    let mut work = Vec::new();
    // Create all queues and partitions before locking the first partition, because all transactions must take locks in
    // the same order.
    for of_queue in
        order.chunk_by(|&a, &b| (pushes[a].tenant, &pushes[a].queue) == (pushes[b].tenant, &pushes[b].queue))
    {
        let others = if of_queue.len() < order.len() { OtherQueues::Some } else { OtherQueues::None };
        work.push((of_queue, Target::find(tables, pushes, of_queue, others)?));
    }
    // The check for such a push holds up pops until the commit, so nothing may wait for a partition after it.
    if pushes.len() > 1 && pushes.iter().any(|push| push.unique_until == Some(UniqueUntil::Started)) {
        for (_, partition) in work.iter().flat_map(|(_, target)| &target.partitions) {
            if partition::try_lock_for_append(tables, partition) == Lock::Busy {
                wait_for_partition(tables, partition);
            }
        }
    }
    for (of_queue, mut target) in work {
        let mut attempts = 0;
        while !append_to_queue(tables, pushes, &target, phase, &mut results)? {
            attempts += 1;
            if attempts == ATTEMPTS {
                return Err(error(
                    ErrorKind::Internal,
                    "the queue was dropped several times during the push; try again",
                ));
            }
            target = Target::find(tables, pushes, of_queue, OtherQueues::None)?;
        }
    }
    Ok(results.into_iter().flatten().collect())
}

/// A queue to which a call of [`append`] adds messages.
struct Target<'o> {
    queue: Rc<Queue>,
    /// The value of [`queue_generation`], which counts changes to queues, just before this queue's options were read.
    /// If [`queue_generation`] now returns a different value, the options in the field `queue` may be outdated.
    generation: u64,
    /// The target partitions, sorted by name, each with the indexes of its messages in `pushes`.
    partitions: Vec<(&'o [usize], Rc<Partition>)>,
}

/// Whether [`append`] writes to more than one queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OtherQueues {
    None,
    Some,
}

impl<'o> Target<'o> {
    /// Finds or creates the queue and the partitions to which messages are pushed. The argument `order` lists this
    /// queue's messages, as indexes in `pushes`. If the pushed messages go to several queues, protects this queue from
    /// being dropped. Recreating a dropped queue could deadlock once [`append`] has locked partitions of other queues.
    fn find(tables: &Tables, pushes: &[Push<'_>], order: &'o [usize], others: OtherQueues) -> Result<Target<'o>> {
        for _ in 0..ATTEMPTS {
            let first = &pushes[order[0]];
            let generation = queue_generation();
            let queue = partition_cache::queue(tables, first.tenant, &first.queue, first.interface)?;
            let by_partition: Vec<&[usize]> =
                order.chunk_by(|&a, &b| pushes[a].partition == pushes[b].partition).collect();
            let mut found: Vec<Option<Rc<Partition>>> = by_partition
                .iter()
                .map(|of_partition| partition_cache::partition(tables, queue.qid, &pushes[of_partition[0]].partition))
                .collect();
            if others == OtherQueues::Some || found.iter().any(Option::is_none) {
                partition::prevent_drop(tables, queue.qid);
                if queue::by_qid(tables, queue.qid)?.is_none() {
                    partition_cache::forget(&queue, "");
                    continue;
                }
                for (of_partition, slot) in by_partition.iter().zip(&mut found) {
                    if slot.is_none() {
                        let name = &pushes[of_partition[0]].partition;
                        *slot = Some(Rc::new(partition::find_or_create(tables, queue.qid, name)));
                    }
                }
            }
            let partitions = by_partition.into_iter().zip(found.into_iter().flatten()).collect();
            return Ok(Target { queue, generation, partitions });
        }
        Err(error(ErrorKind::Internal, "the queue was dropped several times during the push; try again"))
    }
}

/// Appends messages to the partitions of one queue. Appends nothing and returns `false` if the queue, or the first
/// partition to write to, was dropped after [`Target::find`] looked it up.
fn append_to_queue(
    tables: &Tables,
    pushes: &[Push<'_>],
    target: &Target<'_>,
    phase: TransactionPhase,
    results: &mut [Option<Pushed>],
) -> Result<bool> {
    let mut generation = target.generation;
    let mut queue = target.queue.clone();
    let mut sealer = encryption::sealer(&queue.name, &queue.options)?;
    let mut appended = Vec::with_capacity(target.partitions.len());
    for (n, (of_partition, partition)) in target.partitions.iter().enumerate() {
        let mut partition = partition.clone();
        let mut held = partition::try_lock_for_append(tables, &partition);
        let is_only_partition = of_partition.len() == pushes.len();
        if expects_others(partition.pid, held) {
            transaction::note_contention();
        }
        if held == Lock::Busy {
            // Another session has locked this partition. If this transaction is committing and pushes to only one
            // partition, ask the next holder of the partition's lock to store this transaction's messages, too.
            held = if is_only_partition && phase == TransactionPhase::Committing && sealer.is_none() {
                match share_append(tables, &partition, pushes, results) {
                    SharedAppend::Stored => return Ok(true),
                    SharedAppend::NotStored(held) => held,
                }
            } else {
                wait_for_partition(tables, &partition)
            };
        }
        while held != Lock::Held {
            partition_cache::forget(&queue, &partition.name);
            if n == 0 {
                return Ok(false);
            }
            // Automatic maintenance has dropped this partition, because the partition was empty. The queue itself
            // cannot have been dropped, because this transaction has locked another partition of the queue. Recreating
            // the partition can deadlock (SQLSTATE 40P01) with another transaction that also recreates it and then
            // waits for one of this transaction's locks.
            partition = Rc::new(partition::find_or_create(tables, queue.qid, &partition.name));
            held = partition::try_lock_for_append(tables, &partition);
            if held == Lock::Busy {
                held = wait_for_partition(tables, &partition);
            }
        }
        // The queue's options may have changed while this transaction waited for the partition's lock, so read them
        // again.
        if queue_generation() != generation {
            generation = queue_generation();
            match queue::by_qid(tables, queue.qid)? {
                Some(now) => queue = Rc::new(now),
                None => return Ok(false),
            }
            sealer = encryption::sealer(&queue.name, &queue.options)?;
        }
        transaction::note_append(partition.pid);
        let sealer = sealer.as_ref();
        let writer = Writer { tables, pushes, queue: &queue, partition: &partition, sealer, phase, is_only_partition };
        if let Some(written) = writer.append(of_partition, results)? {
            transaction::wake_some_consumers(queue.qid, (written.end - written.before.offset) as usize);
            appended.push((partition, written));
        }
    }
    // Write delivery hints, which tell each consumer group which partitions have new messages. List the consumer groups
    // only after writing all messages, so that a group created meanwhile is either listed or finds the messages itself.
    if !appended.is_empty() {
        for group in subscription::for_hints(tables, queue.qid).iter().filter(|g| g.registered) {
            for (partition, written) in &appended {
                delivery_hints::add_for_append(&Consumer { tables, queue: &queue, partition, group }, written);
            }
        }
    }
    Ok(true)
}

/// Time for which a backend expects other pushes after it has found a partition locked, in microseconds.
const CONTENDED_FOR: i64 = 100_000;

/// Returns whether this backend has lately found another partition locked. Pushes then meet too rarely in each partition
/// to share appends, and had better not wait for each other's flushes.
fn expects_others(pid: i64, lock: Lock) -> bool {
    thread_local! {
        static LAST_MEETING: Cell<Option<(i64, i64)>> = const { Cell::new(None) };
    }
    let last = if lock == Lock::Busy { LAST_MEETING.replace(Some((pid, clock::now()))) } else { LAST_MEETING.get() };
    last.is_some_and(|(other, at)| other != pid && (0..CONTENDED_FOR).contains(&(clock::now() - at)))
}

fn wait_for_partition(tables: &Tables, partition: &Partition) -> Lock {
    transaction::note_contention();
    if partition::lock_for_append(tables, partition) { Lock::Held } else { Lock::Gone }
}

enum SharedAppend {
    /// The session that held the partition's lock has stored this session's messages with its own, and committed.
    Stored,
    /// No concurrent push has stored this session's messages along with its own, so this session must store them. The
    /// [`Lock`] says whether this session has locked the partition.
    NotStored(Lock),
}

/// Asks the session that locks the partition next to store this session's messages, too (see [`append_offers`]). If a
/// concurrent push stores this session's messages along with its own, writes their offsets to `results`; otherwise
/// locks the partition.
fn share_append(
    tables: &Tables,
    partition: &Partition,
    pushes: &[Push<'_>],
    results: &mut [Option<Pushed>],
) -> SharedAppend {
    let mut messages = append_offers::Messages::EMPTY;
    let all_fit = pushes.iter().all(|push| {
        let is_plain = push.transaction_id.is_none()
            && push.trace_id.is_none()
            && push.headers.is_none()
            && push.producer.is_none();
        is_plain && push.id.is_some_and(|id| messages.add(id, push.payload.as_bytes()))
    });
    if !all_fit || !transaction::nothing_written() || transaction::may_still_fail() {
        return SharedAppend::NotStored(wait_for_partition(tables, partition));
    }
    let try_lock = || partition::try_lock_for_append(tables, partition);
    match append_offers::offer(partition.pid, &messages, try_lock) {
        Offer::Stored { offset, lsn } => {
            append_offers::wait_durable(lsn);
            for ((result, (message_id, _)), offset) in results.iter_mut().zip(messages.iter()).zip(offset..) {
                *result = Some(Pushed { message_id, partition_id: partition.id, offset, duplicate: false });
            }
            SharedAppend::Stored
        }
        Offer::Locked => SharedAppend::NotStored(Lock::Held),
        Offer::Gone => SharedAppend::NotStored(Lock::Gone),
        Offer::Wait => SharedAppend::NotStored(wait_for_partition(tables, partition)),
    }
}

/// The indexes of the pushes to store, and the duplicates within the same batch of pushes. Each duplicate is a pair of
/// indexes: the repeated push and the original push.
type Deduplicated = (Vec<usize>, Vec<(usize, usize)>);

/// Appends messages to one partition that this transaction has locked.
struct Writer<'a> {
    tables: &'a Tables,
    pushes: &'a [Push<'a>],
    queue: &'a Queue,
    partition: &'a Partition,
    sealer: Option<&'a queen_core::envelope::KeyRing>,
    phase: TransactionPhase,
    /// Whether all pushes of this transaction go to this partition.
    is_only_partition: bool,
}

impl Writer<'_> {
    /// Appends the messages of `pushes` whose indexes are in `of_partition`, except duplicates. May also append
    /// messages for sessions that wait for the same partition (see [`append_offers`]). Returns `None` if all messages
    /// are duplicates.
    fn append(&self, of_partition: &[usize], results: &mut [Option<Pushed>]) -> Result<Option<Appended>> {
        let before = segment::tail(self.tables, self.partition.pid, Visibility::CommittedNow);
        let created_at = clock::now().max(before.written_at.map_or(i64::MIN, |at| at + 1));
        let (fresh, repetitions) = self.deduplicate(of_partition, before, created_at, results)?;
        let end = if fresh.is_empty() { before.offset } else { self.write(&fresh, before, created_at, results)? };
        for (repetition, original) in repetitions {
            results[repetition] = results[original].map(|r| Pushed { duplicate: true, ..r });
        }
        Ok((end > before.offset).then_some(Appended { before, end, created_at }))
    }

    /// Finds the pushes that duplicate a stored message, marks them in `results`, and returns the other pushes.
    fn deduplicate(
        &self,
        of_partition: &[usize],
        before: segment::Tail,
        created_at: i64,
        results: &mut [Option<Pushed>],
    ) -> Result<Deduplicated> {
        let Writer { tables, pushes, queue, partition, phase, .. } = *self;
        let window = i64::from(queue.options.dedup_window_seconds) * 1_000_000;

        let own = if window > 0 { None } else { first_offset(partition.pid, before.offset + 1) };
        let mut fresh: Vec<usize> = Vec::with_capacity(of_partition.len());
        let mut first_with: HashMap<&str, usize> = HashMap::default();
        let mut repetitions: Vec<(usize, usize)> = Vec::new();
        for &i in of_partition {
            if let Some(wanted) = pushes[i].transaction_id.as_deref() {
                if let Some(&original) = first_with.get(wanted) {
                    repetitions.push((i, original));
                    continue;
                }
                first_with.insert(wanted, i);
                // If the queue has no deduplication window, search for duplicates only among the messages that this
                // transaction has stored.
                let original = match own {
                    _ if let Some(until) = pushes[i].unique_until => {
                        unique::original(tables, queue, partition, wanted, until, Caller::Append(phase))?
                    }
                    _ if window > 0 => find_message::duplicate(tables, partition.pid, wanted, created_at - window)?,
                    Some(first) => {
                        find_message::find(tables, partition.pid, wanted)?.into_iter().find(|f| f.offset >= first)
                    }
                    None => None,
                };
                if let Some(original) = original {
                    results[i] = Some(Pushed {
                        message_id: original.message_id,
                        partition_id: partition.id,
                        offset: original.offset,
                        duplicate: true,
                    });
                    continue;
                }
            }
            fresh.push(i);
        }

        Ok((fresh, repetitions))
    }

    /// Writes the messages to the table `segment`. Returns the offset of the last written message.
    fn write(
        &self,
        fresh: &[usize],
        before: segment::Tail,
        created_at: i64,
        results: &mut [Option<Pushed>],
    ) -> Result<i64> {
        let Writer { tables, pushes, partition, sealer, phase, is_only_partition, .. } = *self;
        let without_id = fresh.iter().filter(|&&i| pushes[i].id.is_none()).count();
        let mut next_id =
            if without_id > 0 { new_message_ids_in(&partition.name, created_at, without_id as u64) } else { 0 };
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
                next_id += 1;
                next_id - 1
            });
            let explicit = push.transaction_id.as_deref().filter(|t| id::parse_canonical(t) != Some(message_id));
            frames.push(NewFrame {
                id: message_id,
                transaction_id: explicit,
                payload: sealed.get(n).map_or(push.payload.as_bytes(), |s| s.as_bytes()),
                headers: push.headers.as_deref().map(str::as_bytes),
                trace_id: push.trace_id,
                producer: push.producer.as_deref(),
                encrypted: sealer.is_some(),
                by_broker: push.by_broker,
            });
        }
        // Also store the messages of sessions that wait for this partition's lock, but only if this transaction needs
        // no other partition, because those sessions cannot cancel a push once they have handed it over.
        let may_take = is_only_partition && phase == TransactionPhase::Committing && sealer.is_none();
        let offered = if may_take && append_offers::any() {
            // Lock the tables before collecting the messages of waiting pushes, because a push cannot be cancelled once
            // this session has collected its messages.
            tables.lock_for_append();
            append_offers::take(partition.pid)
        } else {
            Vec::new()
        };
        for taken in &offered {
            transaction::note_append_for(taken.written(before.offset + 1 + frames.len() as i64));
            frames.extend(taken.messages.iter().map(|(id, payload)| NewFrame {
                id,
                transaction_id: None,
                payload,
                headers: None,
                trace_id: None,
                producer: None,
                encrypted: false,
                by_broker: false,
            }));
        }
        let mut offset = before.offset + 1;
        for (part, written_at) in split(&frames).into_iter().zip(created_at..) {
            let data = encode(part, &settings::encode_options())?;
            segment::insert(tables, partition.pid, offset, part.len(), written_at, &data);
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
