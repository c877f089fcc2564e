//! Points in time on queen's two clocks. Unix time occurs only inside ids and texts.

use super::{Micros, of};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Add, Sub};

/// A date and time, as PostgreSQL stores a `timestamptz`. Its clock begins at 2000-01-01 00:00 UTC, and can be set forward or back.
pub type Timestamp = Moment<of::WallClock>;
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
    /// The clock's beginning, which is also the default.
    pub const START: Self = Self::new(0);
    /// Never: PostgreSQL's `infinity`.
    pub const MAX: Self = Self::new(i64::MAX);

    /// Wraps the microseconds since the clock's beginning.
    #[inline]
    pub const fn new(raw: i64) -> Self {
        Self(raw, PhantomData)
    }

    /// Returns the microseconds since the clock's beginning.
    #[inline]
    pub const fn raw(self) -> i64 {
        self.0
    }

    /// Returns the time one microsecond later.
    #[inline]
    pub const fn next(self) -> Self {
        Self::new(self.0.saturating_add(1))
    }

    /// Returns the time one microsecond earlier.
    #[inline]
    pub const fn previous(self) -> Self {
        Self::new(self.0.saturating_sub(1))
    }

    /// Like `+`, and stops at [`Self::MIN`] and [`Self::MAX`].
    #[inline]
    pub const fn saturating_add(self, duration: Micros) -> Self {
        Self::new(self.0.saturating_add(duration.raw()))
    }

    /// Like `-`, and stops at [`Self::MIN`] and [`Self::MAX`].
    #[inline]
    pub const fn saturating_sub(self, duration: Micros) -> Self {
        Self::new(self.0.saturating_sub(duration.raw()))
    }

    /// Returns the last multiple of `step` that is not later.
    #[inline]
    pub const fn rounded_down(self, step: Micros) -> Self {
        Self::new(self.0.saturating_sub(self.0.rem_euclid(step.raw())))
    }

    /// Returns how many whole periods have passed since the clock's beginning.
    #[inline]
    pub const fn periods(self, period: Micros) -> i64 {
        self.0.div_euclid(period.raw())
    }

    /// Returns the time between the two, whichever is earlier.
    #[inline]
    pub const fn distance_from(self, other: Self) -> Micros {
        Micros::new(self.0.saturating_sub(other.0).saturating_abs())
    }

    /// Returns bytes to store or to hash.
    #[inline]
    pub const fn to_le_bytes(self) -> [u8; 8] {
        self.0.to_le_bytes()
    }

    /// Like `self - earlier`, for times that may be [`Self::MIN`] or [`Self::MAX`].
    #[inline]
    pub const fn saturating_since(self, earlier: Self) -> Micros {
        Micros::new(self.0.saturating_sub(earlier.0))
    }
}

impl Timestamp {
    /// The microseconds from 1970 to 2000.
    const UNIX_SHIFT: i64 = 946_684_800_000_000;

    /// Converts microseconds since 1970.
    #[inline]
    pub const fn from_unix_micros(micros: i64) -> Self {
        Self::new(micros.saturating_sub(Self::UNIX_SHIFT))
    }

    /// Converts seconds since 1970.
    #[inline]
    pub const fn from_unix_seconds(seconds: i64) -> Self {
        Self::from_unix_micros(seconds.saturating_mul(1_000_000))
    }

    /// Returns the whole seconds since 1970.
    #[inline]
    pub const fn unix_seconds(self) -> i64 {
        self.unix_micros().div_euclid(1_000_000)
    }

    /// Returns the microseconds since 1970.
    #[inline]
    pub const fn unix_micros(self) -> i64 {
        self.0.saturating_add(Self::UNIX_SHIFT)
    }
}

impl<Clock> Add<Micros> for Moment<Clock> {
    type Output = Self;
    #[inline]
    fn add(self, duration: Micros) -> Self {
        Self::new(self.0 + duration.raw())
    }
}

impl<Clock> Sub<Micros> for Moment<Clock> {
    type Output = Self;
    #[inline]
    fn sub(self, duration: Micros) -> Self {
        Self::new(self.0 - duration.raw())
    }
}

impl<Clock> Sub for Moment<Clock> {
    type Output = Micros;
    #[inline]
    fn sub(self, earlier: Self) -> Micros {
        Micros::new(self.0 - earlier.0)
    }
}

impl<Clock> fmt::Debug for Moment<Clock> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
