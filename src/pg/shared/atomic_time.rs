//! A point in time that processes share.

use queen_core::types::{Moment, of};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicI64, Ordering};

pub type AtomicTimestamp = AtomicMoment<of::WallClock>;
pub type AtomicSteady = AtomicMoment<of::SteadyClock>;

/// Begins as the clock's first moment.
#[derive(Default)]
#[repr(transparent)]
pub struct AtomicMoment<Clock>(AtomicI64, PhantomData<Clock>);

impl<Clock> AtomicMoment<Clock> {
    #[inline]
    pub const fn new(time: Moment<Clock>) -> Self {
        Self(AtomicI64::new(time.raw()), PhantomData)
    }

    #[inline]
    pub fn fetch_min(&self, time: Moment<Clock>, order: Ordering) -> Moment<Clock> {
        Moment::new(self.0.fetch_min(time.raw(), order))
    }

    #[inline]
    pub fn load(&self, order: Ordering) -> Moment<Clock> {
        Moment::new(self.0.load(order))
    }

    #[inline]
    pub fn store(&self, time: Moment<Clock>, order: Ordering) {
        self.0.store(time.raw(), order);
    }

    #[inline]
    pub fn swap(&self, time: Moment<Clock>, order: Ordering) -> Moment<Clock> {
        Moment::new(self.0.swap(time.raw(), order))
    }
}
