//! The numbers by which queen's tables refer to each other. Functions and routes use names and UUIDs instead.

use super::of;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::marker::PhantomData;
use std::num::ParseIntError;
use std::str::FromStr;

/// The primary key of a queue: the column `qid`.
pub type QueueNo = Number<of::Queue>;
/// The primary key of a consumer group in one queue: the column `gid`.
pub type GroupNo = Number<of::Group>;
/// The primary key of a partition: the column `pid`. Users know its [`PartitionId`](super::PartitionId) instead.
pub type PartitionNo = Number<of::Partition>;

/// A number from the sequence of one table. It starts at 1, and a later row has a higher one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[repr(transparent)]
pub struct Number<Of>(i64, #[serde(skip)] PhantomData<Of>);

impl<Of> Number<Of> {
    /// The lowest `bigint`, as the bound of a range.
    pub const MIN: Self = Self::new(i64::MIN);
    /// Comes right before the first row.
    pub const NONE: Self = Self::new(0);
    /// Comes after all rows.
    pub const MAX: Self = Self::new(i64::MAX);

    /// Wraps a stored number.
    #[inline]
    pub const fn new(raw: i64) -> Self {
        Self(raw, PhantomData)
    }

    /// Returns the stored number.
    #[inline]
    pub const fn raw(self) -> i64 {
        self.0
    }

    /// Adds one. There need not be a row with the result.
    #[inline]
    pub const fn next(self) -> Self {
        Self::new(self.0.saturating_add(1))
    }

    /// Subtracts one. There need not be a row with the result.
    #[inline]
    pub const fn previous(self) -> Self {
        Self::new(self.0.saturating_sub(1))
    }

    /// Returns how many numbers lie behind `earlier`, up to this one.
    #[inline]
    pub const fn distance_from(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the number with the other sign, under which a table can keep a second kind of rows for the same owner.
    #[inline]
    pub const fn negated(self) -> Self {
        Self::new(self.0.saturating_neg())
    }
}

impl<Of> FromStr for Number<Of> {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self::new)
    }
}

impl<Of> fmt::Debug for Number<Of> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<Of> fmt::Display for Number<Of> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
