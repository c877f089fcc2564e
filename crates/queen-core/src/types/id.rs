//! The UUIDs that users see. [`crate::id`] creates them, and converts them to text.

use super::of;
use std::fmt;
use std::marker::PhantomData;

/// The id of a tenant, which is the value of the setting `queen.tenant`.
pub type TenantId = Id<of::Tenant>;
/// The id by which users name a partition: the column `partition_id`.
pub type PartitionId = Id<of::Partition>;
/// The id of a lease. It contains the time of its pop, and the numbers of its group and of its first partition.
pub type LeaseId = Id<of::Lease>;
/// The id of a plan for replays.
pub type PlanId = Id<of::Plan>;
/// The id of a dead letter, which differs from that of its message.
pub type DeadLetterId = Id<of::DeadLetter>;
/// The id of a trace, or of one of its events.
pub type TraceId = Id<of::Trace>;

/// A UUID, sorted as PostgreSQL sorts it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(transparent)]
pub struct Id<Of>(u128, PhantomData<Of>);

impl<Of> Id<Of> {
    /// The lowest UUID.
    pub const NIL: Self = Self::new(0);
    /// The highest UUID.
    pub const MAX: Self = Self::new(u128::MAX);

    /// Wraps the bits of a UUID.
    pub const fn new(raw: u128) -> Self {
        Self(raw, PhantomData)
    }

    /// Returns the bits of the UUID.
    pub const fn raw(self) -> u128 {
        self.0
    }

    /// Returns the lowest UUID above this one.
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self::new)
    }

    /// Returns bytes that sort like the id.
    pub const fn to_be_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Returns the bytes that queen's own formats store.
    pub const fn to_le_bytes(self) -> [u8; 16] {
        self.0.to_le_bytes()
    }

    /// Reads a result of [`Self::to_le_bytes`].
    pub const fn from_le_bytes(bytes: [u8; 16]) -> Self {
        Self::new(u128::from_le_bytes(bytes))
    }
}

/// Lets a function take an id of any kind, or the bits of a UUID whose kind does not matter to it.
pub trait UuidBits: Copy {
    /// Wraps the bits.
    fn from_bits(bits: u128) -> Self;
    /// Returns the bits.
    fn bits(self) -> u128;
}

impl UuidBits for u128 {
    #[inline]
    fn from_bits(bits: u128) -> Self {
        bits
    }
    #[inline]
    fn bits(self) -> u128 {
        self
    }
}

impl<Of: Copy> UuidBits for Id<Of> {
    fn from_bits(bits: u128) -> Self {
        Self::new(bits)
    }
    fn bits(self) -> u128 {
        self.0
    }
}

impl<Of> From<uuid::Uuid> for Id<Of> {
    fn from(id: uuid::Uuid) -> Self {
        Self::new(id.as_u128())
    }
}

impl<Of> fmt::Debug for Id<Of> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        uuid::Uuid::from_u128(self.0).fmt(f)
    }
}
