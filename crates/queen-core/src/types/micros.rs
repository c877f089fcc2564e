//! A duration, as PostgreSQL's clock resolves it.

use serde::{Deserialize, Serialize};
use std::ops::{Add, AddAssign, Div, Mul, Sub};
use std::time::Duration;

/// A duration in microseconds. Unlike [`Duration`], it can be negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[repr(transparent)]
pub struct Micros(i64);

impl Micros {
    /// No time.
    pub const ZERO: Self = Self(0);
    /// Longer than all others.
    pub const MAX: Self = Self(i64::MAX);

    /// Wraps a number of microseconds.
    #[inline]
    pub const fn new(micros: i64) -> Self {
        Self(micros)
    }

    /// Stops at the limits of the type, as the other constructors do.
    #[inline]
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis.saturating_mul(1000))
    }

    /// Converts seconds.
    #[inline]
    pub const fn from_seconds(seconds: i64) -> Self {
        Self(seconds.saturating_mul(1_000_000))
    }

    /// Converts minutes.
    pub const fn from_minutes(minutes: i64) -> Self {
        Self::from_seconds(minutes.saturating_mul(60))
    }

    /// Converts hours.
    pub const fn from_hours(hours: i64) -> Self {
        Self::from_seconds(hours.saturating_mul(3600))
    }

    /// Converts days of 24 hours.
    pub const fn from_days(days: i64) -> Self {
        Self::from_seconds(days.saturating_mul(86_400))
    }

    /// Returns the number of microseconds.
    #[inline]
    pub const fn raw(self) -> i64 {
        self.0
    }

    /// Rounds toward zero.
    #[inline]
    pub const fn whole_millis(self) -> i64 {
        self.0 / 1000
    }

    /// Rounds a positive duration up, so that a sleep does not end too early.
    #[inline]
    pub const fn millis_rounded_up(self) -> i64 {
        self.0.saturating_add(999) / 1000
    }

    /// Rounds toward zero.
    #[inline]
    pub const fn whole_seconds(self) -> i64 {
        self.0 / 1_000_000
    }

    /// Returns the seconds with their fraction.
    #[inline]
    pub const fn seconds(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// Returns zero for a negative duration.
    #[inline]
    pub fn to_duration(self) -> Duration {
        Duration::from_micros(self.0.try_into().unwrap_or(0))
    }

    /// Like `*`, for constants, and for products that may exceed the type.
    #[inline]
    pub const fn times(self, factor: i64) -> Self {
        Self(self.0.saturating_mul(factor))
    }

    /// Like `/`, for constants.
    #[inline]
    pub const fn divided_by(self, divisor: i64) -> Self {
        Self(self.0 / divisor)
    }

    /// Like `+`, for constants, and for sums that may exceed the type.
    #[inline]
    pub const fn saturating_add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    /// Drops the sign.
    #[inline]
    pub const fn abs(self) -> Self {
        Self(self.0.saturating_abs())
    }
}

impl From<Duration> for Micros {
    #[inline]
    fn from(duration: Duration) -> Self {
        Self(duration.as_micros().try_into().unwrap_or(i64::MAX))
    }
}

impl Add for Micros {
    type Output = Self;
    #[inline]
    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl AddAssign for Micros {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.0 += other.0;
    }
}

impl Sub for Micros {
    type Output = Self;
    #[inline]
    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0)
    }
}

impl Mul<i64> for Micros {
    type Output = Self;
    #[inline]
    fn mul(self, factor: i64) -> Self {
        Self(self.0 * factor)
    }
}

impl Div<i64> for Micros {
    type Output = Self;
    #[inline]
    fn div(self, divisor: i64) -> Self {
        self.divided_by(divisor)
    }
}
