//! Message ids and lease ids.
//!
//! Message ids are UUIDv7 that sort in the order in which the messages are stored:
//!
//! ```text
//! 48 bits  milliseconds since the Unix epoch
//!  4 bits  version, 7
//! 12 bits  microseconds of the millisecond, scaled to 4096 and rounded up (RFC 9562, method 3)
//!  2 bits  variant, 0b10
//! 62 bits  a [`PartitionTag`], then a counter: random for the first id of a run, then counting up
//! ```
//!
//! An id stores the microseconds of a millisecond as a number from 0 to 4095, rounded up. Rounding down when reading
//! gives the exact number of microseconds, because one microsecond is more than one unit.
//!
//! Lease ids are also UUIDv7. The last 62 bits of a lease id contain the key of the consumer group (26 bits) and the
//! key of the partition (36 bits), so that the cursor with this lease can be found without an index. A microsecond has
//! at least four values, of which a lease id takes the one of its [`LeaseKind`].

use crate::types::{GroupNo, Id, LeaseId, MessageId, PartitionId, PartitionNo, Timestamp};
use std::cell::RefCell;
use uuid::{Uuid, Variant};

const COUNTER_BITS: u32 = 62;
const COUNTER_MASK: u128 = (1 << COUNTER_BITS) - 1;
/// Set in every id with a [`PartitionTag`]. The ids of releases up to 0.1.0 have a 0 here.
const TAGGED: u128 = 1 << 61;
/// Set if the tag is a hash, which takes the next 16 bits.
const HASHED: u128 = 1 << 60;
const HASH_SHIFT: u32 = 44;
const MAX_MILLIS: u64 = (1 << 48) - 1;
/// Maximum number of consecutive ids that can be reserved at once.
const MAX_RUN: u64 = 1 << (HASH_SHIFT - 1);

/// What a message id tells about its partition, so that a search by id need not try every partition of the queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartitionTag {
    /// The partition `Default`. Ids of other things than messages have this tag, too.
    Default,
    /// A partition whose name has this hash.
    Hash(u16),
}

impl PartitionTag {
    /// Returns the tag of a message id, or `None` if it has none.
    pub fn of(id: MessageId) -> Option<Self> {
        let id = id.raw();
        (id & TAGGED != 0).then_some(if id & HASHED == 0 {
            Self::Default
        } else {
            Self::Hash((id >> HASH_SHIFT) as u16)
        })
    }

    /// Returns the bits of the tag, and the mask of the counter after them.
    fn layout(self) -> (u128, u128) {
        match self {
            Self::Default => (TAGGED, HASHED - 1),
            Self::Hash(hash) => (TAGGED | HASHED | u128::from(hash) << HASH_SHIFT, (1 << HASH_SHIFT) - 1),
        }
    }
}

/// Creates message ids that strictly increase.
#[derive(Debug, Default)]
pub struct IdGenerator {
    /// The last id that the generator has returned, or 0 if it has returned none.
    last: u128,
}

impl IdGenerator {
    /// Creates a generator that has not returned an id yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reserves `n` consecutive ids, and returns the first one. If `n` is not between 1 and 2^43, uses the nearest of
    /// these limits.
    ///
    /// The ids contain the time `unix_micros`, which must fit into 48 bits of milliseconds. If the clock has not
    /// advanced or was set back since the last call, the new ids have the time of the previous ids and continue their
    /// counter, so that new ids always sort after previous ones. With another tag, they are a microsecond later.
    pub fn reserve_tagged(&mut self, unix_micros: u64, n: u64, tag: PartitionTag) -> MessageId {
        let n = u128::from(n.clamp(1, MAX_RUN));
        let (bits, mask) = tag.layout();
        // A run starts in the lower half of the counter's range, so that it fits.
        let start = bits | random() & mask >> 1;
        let mut first = id_at(unix_micros, start);
        // Compare only the times of the ids, because counters start at random numbers, and so do not show the order of
        // the ids.
        if first | COUNTER_MASK <= self.last | COUNTER_MASK {
            first = self.last.wrapping_add(1);
            if PartitionTag::of(MessageId::new(self.last)) != Some(tag) || n > mask - (self.last & mask) {
                let micros = self::unix_micros(MessageId::new(self.last)).unwrap_or_default();
                first = id_at(micros.saturating_add(1), start);
            }
        }
        self.last = first + (n - 1);
        MessageId::new(first)
    }

    /// Returns an id for something that is not a message.
    pub fn other_id<Of>(&mut self, unix_micros: u64) -> Id<Of> {
        Id::new(self.reserve(unix_micros, 1).raw())
    }

    /// Reserves ids with the tag [`PartitionTag::Default`].
    pub fn reserve(&mut self, unix_micros: u64, n: u64) -> MessageId {
        self.reserve_tagged(unix_micros, n, PartitionTag::Default)
    }
}

/// Returns the id of a message that is scheduled for `unix_micros`. Millions can be scheduled for one instant, so all
/// bits after the millisecond are random, except the tag.
pub fn scheduled(unix_micros: u64, tag: PartitionTag) -> MessageId {
    let (bits, mask) = tag.layout();
    MessageId::new(id_at(unix_micros / 1000 * 1000, bits | random() & mask) | (random() & 0xfff) << 64)
}

/// Returns the message id with this time and counter. The counter must fit into 62 bits.
fn id_at(unix_micros: u64, counter: u128) -> u128 {
    let millis = (unix_micros / 1000).min(MAX_MILLIS);
    let scaled = (unix_micros % 1000 * 4096).div_ceil(1000);
    (u128::from(millis) << 80) | (0x7 << 76) | (u128::from(scaled) << 64) | (0b10 << COUNTER_BITS) | counter
}

/// Number of random bytes that are requested from the operating system at once, so that one system call is enough for
/// many ids.
const RANDOM_BUFFER_BYTES: usize = 256;

struct RandomBuffer {
    bytes: [u8; RANDOM_BUFFER_BYTES],
    /// Number of bytes at the start of the buffer that were not used yet.
    unused: usize,
}

thread_local! {
    static RANDOM: RefCell<RandomBuffer> =
        const { RefCell::new(RandomBuffer { bytes: [0; RANDOM_BUFFER_BYTES], unused: 0 }) };
}

fn random() -> u128 {
    let word = RANDOM.with_borrow_mut(|random| {
        if random.unused == 0 && getrandom::fill(&mut random.bytes).is_ok() {
            random.unused = RANDOM_BUFFER_BYTES;
        }
        let (rest, word) = random.bytes[..random.unused].split_last_chunk()?;
        random.unused = rest.len();
        Some(u64::from_ne_bytes(*word))
    });
    // If the operating system returns no random numbers, let `new_v4` panic, because the same id could otherwise be
    // created twice.
    word.map_or_else(|| Uuid::new_v4().as_u128(), u128::from)
}

const PARTITION_BITS: u32 = 36;
const PARTITION_MASK: u128 = (1 << PARTITION_BITS) - 1;
/// Number of bits that the partition keys of one shard have. The bits above them are the number of the shard.
const SHARD_KEY_BITS: u32 = 28;

/// Returns a random id for the partition with this key.
///
/// The id is a UUIDv4. In a database that has been a shard behind a router, stored ids are UUIDv8 that end with the number of
/// the shard.
pub fn partition_id(partition: PartitionNo) -> PartitionId {
    let id = Uuid::new_v4().as_u128();
    PartitionId::new(match partition.raw() as u128 >> SHARD_KEY_BITS {
        0 => id,
        shard => id & !(0xf << 76 | 0xff) | 0x8 << 76 | shard & 0xff,
    })
}

/// Returns the id of a lease that begins at `unix_micros`. `group` and `partition` are the keys of the cursor with this
/// lease.
///
/// If a key is too large for the id, its highest bits are cut, and [`cursor_of_lease`] returns a wrong key.
pub fn lease_id(unix_micros: u64, group: GroupNo, partition: PartitionNo) -> LeaseId {
    let cursor = (group.raw() as u128) << PARTITION_BITS | partition.raw() as u128 & PARTITION_MASK;
    LeaseId::new(id_at(unix_micros, cursor & COUNTER_MASK))
}

/// The function that has made a lease, which tells how its consumer reports failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseKind {
    /// Any other pop. Its consumer may fail a whole batch because of one message.
    Plain = 0,
    /// `pop_jobs`, whose worker judges each job.
    Jobs = 1,
    /// `pop_events`, whose subscriber splits a failed batch itself.
    Events = 2,
}

impl LeaseKind {
    /// Returns the result of [`lease_id`] as that of a lease of this kind. Its time stays the same.
    pub fn mark(self, lease: LeaseId) -> LeaseId {
        LeaseId::new(lease.raw() + ((self as u128) << 64))
    }

    /// Returns the kind with which a lease id is marked.
    pub fn of(lease: LeaseId) -> Self {
        let scaled = (lease.raw() >> 64) as u64 & 0xfff;
        match scaled - (scaled * 1000 / 4096 * 4096).div_ceil(1000) {
            1 => Self::Jobs,
            2 => Self::Events,
            _ => Self::Plain,
        }
    }
}

/// Returns the keys of the group and the partition that a lease id contains. The result has no meaning if the id is not
/// a lease id.
pub fn cursor_of_lease(lease: LeaseId) -> (GroupNo, PartitionNo) {
    let lease = lease.raw();
    (GroupNo::new(((lease & COUNTER_MASK) >> PARTITION_BITS) as i64), PartitionNo::new((lease & PARTITION_MASK) as i64))
}

/// Returns the time at which an id was created, in microseconds since the Unix epoch. Returns `None` if the id is not a
/// UUIDv7.
///
/// The time is exact for ids from [`IdGenerator`]. For ids from other programs, the error is at most a millisecond.
pub fn unix_micros<Of>(id: Id<Of>) -> Option<u64> {
    let id = id.raw();
    let uuid = Uuid::from_u128(id);
    if uuid.get_version_num() != 7 || uuid.get_variant() != Variant::RFC4122 {
        return None;
    }
    let millis = (id >> 80) as u64;
    let scaled = (id >> 64) as u64 & 0xfff;
    Some(millis * 1000 + scaled * 1000 / 4096)
}

/// Like [`unix_micros`], by PostgreSQL's clock.
pub fn time_of<Of>(id: Id<Of>) -> Option<Timestamp> {
    unix_micros(id).map(|micros| Timestamp::from_unix_micros(micros.cast_signed()))
}

/// Returns the `unix_micros` for the functions that create ids, which cannot have a time before 1970.
pub fn unix_time(time: Timestamp) -> u64 {
    u64::try_from(time.unix_micros()).unwrap_or(0)
}

/// Returns the id as text with 36 bytes: with hyphens and in lower case.
pub fn format<Of>(id: Id<Of>) -> String {
    Uuid::from_u128(id.raw()).hyphenated().to_string()
}

/// Writes the text of an id to a buffer, and returns the text.
pub fn write<Of>(id: Id<Of>, out: &mut [u8; 36]) -> &str {
    Uuid::from_u128(id.raw()).hyphenated().encode_lower(out)
}

/// Parses the text that [`format`] returns. Returns `None` for other texts of a UUID, such as upper case or braces.
pub fn parse_canonical(text: &str) -> Option<MessageId> {
    if text.len() != 36 || text.bytes().any(|b| b.is_ascii_uppercase()) {
        return None;
    }
    // Check the length first, because the parser accepts several forms of a UUID, but only the form with hyphens has 36
    // bytes.
    Uuid::try_parse(text).ok().map(MessageId::from)
}

#[cfg(test)]
mod tests;
