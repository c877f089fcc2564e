//! The position of a message in its partition.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::{Add, AddAssign, Sub};

/// The position of a message in its partition. Adding a number of messages gives another offset, and the difference of two
/// offsets is a number of messages.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[repr(transparent)]
pub struct Offset(i64);

impl Offset {
    /// Below all others, as the bound of a range.
    pub const MIN: Self = Self(i64::MIN);
    /// The last offset of a partition that has never had a message.
    pub const BEFORE_FIRST: Self = Self(-1);
    /// The offset of a partition's first message.
    pub const FIRST: Self = Self(0);
    /// Behind all messages.
    pub const MAX: Self = Self(i64::MAX);

    /// Wraps a stored offset, or one that a user has sent.
    #[inline]
    pub const fn new(raw: i64) -> Self {
        Self(raw)
    }

    /// Returns the number that is stored, and that users see.
    #[inline]
    pub const fn raw(self) -> i64 {
        self.0
    }

    /// Returns the offset that follows so many messages.
    #[inline]
    pub const fn after_messages(count: i64) -> Self {
        Self(count)
    }

    /// Returns how many offsets the partition has before this one, also those of deleted messages.
    #[inline]
    pub const fn messages_before(self) -> i64 {
        self.0
    }

    /// Returns the offsets from this one up to and including `last`.
    #[inline]
    pub fn through(self, last: Self) -> impl DoubleEndedIterator<Item = Self> + Clone {
        (self.0..=last.0).map(Self)
    }

    /// Returns this offset and all later ones.
    #[inline]
    pub fn onward(self) -> impl Iterator<Item = Self> + Clone {
        (self.0..).map(Self)
    }

    /// Like `+`, and stops at [`Self::MIN`] and [`Self::MAX`].
    #[inline]
    pub const fn saturating_add(self, messages: i64) -> Self {
        Self(self.0.saturating_add(messages))
    }

    /// Like `-`, and stops at [`Self::MIN`] and [`Self::MAX`].
    #[inline]
    pub const fn saturating_sub(self, messages: i64) -> Self {
        Self(self.0.saturating_sub(messages))
    }

    /// Like `self - earlier`, for offsets that may be [`Self::MIN`] or [`Self::MAX`].
    #[inline]
    pub const fn saturating_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the bytes that queen's own formats store.
    #[inline]
    pub const fn to_le_bytes(self) -> [u8; 8] {
        self.0.to_le_bytes()
    }

    /// Reads a result of [`Self::to_le_bytes`].
    #[inline]
    pub const fn from_le_bytes(bytes: [u8; 8]) -> Self {
        Self(i64::from_le_bytes(bytes))
    }
}

impl Add<i64> for Offset {
    type Output = Self;
    #[inline]
    fn add(self, messages: i64) -> Self {
        Self(self.0 + messages)
    }
}

impl AddAssign<i64> for Offset {
    #[inline]
    fn add_assign(&mut self, messages: i64) {
        self.0 += messages;
    }
}

impl Sub<i64> for Offset {
    type Output = Self;
    #[inline]
    fn sub(self, messages: i64) -> Self {
        Self(self.0 - messages)
    }
}

impl Sub for Offset {
    type Output = i64;
    #[inline]
    fn sub(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
