//! Points in time on queen's two clocks. Unix time occurs only inside ids and texts.

use super::of;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Add, Sub};

/// A time of the clock that is never set, for timeouts and for measuring. All processes of a machine share that clock, but
/// it begins anew with the machine, so no table stores its times.
pub type Steady = Moment<of::SteadyClock>;

/// A point in time on one clock, to the microsecond.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[repr(transparent)]
pub struct Moment<Clock>(i64, #[serde(skip)] PhantomData<Clock>);

impl<Clock> Moment<Clock> {
    /// Before all others: PostgreSQL's `-infinity`.
    pub const MIN: Self = Self::new(i64::MIN);
    /// Never: PostgreSQL's `infinity`.
    pub const MAX: Self = Self::new(i64::MAX);

    /// Wraps the microseconds since the clock's beginning.
    pub const fn new(raw: i64) -> Self {
        Self(raw, PhantomData)
    }

    /// Returns the microseconds since the clock's beginning.
    pub const fn raw(self) -> i64 {
        self.0
    }

    /// Returns the time one microsecond later.
    pub const fn next(self) -> Self {
        Self::new(self.0.saturating_add(1))
    }

    /// Returns the time one microsecond earlier.
    pub const fn previous(self) -> Self {
        Self::new(self.0.saturating_sub(1))
    }

    /// Like `+`, and stops at [`Self::MIN`] and [`Self::MAX`].
    pub const fn saturating_add(self, duration: i64) -> Self {
        Self::new(self.0.saturating_add(duration))
    }

    /// Like `-`, and stops at [`Self::MIN`] and [`Self::MAX`].
    pub const fn saturating_sub(self, duration: i64) -> Self {
        Self::new(self.0.saturating_sub(duration))
    }

    /// Like `self - earlier`, for times that may be [`Self::MIN`] or [`Self::MAX`].
    pub const fn saturating_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl<Clock> Add<i64> for Moment<Clock> {
    type Output = Self;
    fn add(self, duration: i64) -> Self {
        Self::new(self.0 + duration)
    }
}

impl<Clock> Sub<i64> for Moment<Clock> {
    type Output = Self;
    fn sub(self, duration: i64) -> Self {
        Self::new(self.0 - duration)
    }
}

impl<Clock> Sub for Moment<Clock> {
    type Output = i64;
    fn sub(self, earlier: Self) -> i64 {
        self.0 - earlier.0
    }
}

impl<Clock> fmt::Debug for Moment<Clock> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
