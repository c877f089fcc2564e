//! Limits the memory used by request bodies and by responses, so that many stalled clients cannot exhaust it. Request
//! bodies have one memory budget, and responses have another.
//!
//! - Request bodies and responses up to [`SMALL`] bytes do not count towards the memory limits.
//! - Bodies above [`MEDIUM`] bytes may together use three quarters of a memory budget, leaving room for smaller ones.
//! - An HTTP body that alone exceeds the memory budget for all requests, or for all responses, is accepted if no other
//!   body above [`MEDIUM`] bytes is using that budget, so that even the smallest budget admits the largest request.
//! - A request never waits for memory while it has reserved some, so requests cannot deadlock.

use crate::error::CallError;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

pub const SMALL: usize = 64 << 10;
pub const MEDIUM: usize = 4 << 20;
/// Maximum time that a request waits for memory.
pub const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Unit in which memory is reserved, in bytes. One semaphore permit per byte would overflow the `u32` that
/// `acquire_many_owned` takes.
const PAGE: usize = 4 << 10;

#[derive(Clone, Debug)]
pub struct Budget {
    pages: usize,
    free: Arc<Semaphore>,
    free_for_large: Arc<Semaphore>,
    refused: Arc<AtomicU64>,
}

/// Reserved memory, which is free again when this value is dropped.
#[derive(Debug)]
pub struct MemoryPermit {
    bytes: usize,
    pages: OwnedSemaphorePermit,
    large: Option<OwnedSemaphorePermit>,
}

impl Budget {
    pub fn new(bytes: u64) -> Budget {
        let pages = usize::try_from(bytes).unwrap_or(usize::MAX) / PAGE;
        Budget {
            pages,
            free: Arc::new(Semaphore::new(pages)),
            free_for_large: Arc::new(Semaphore::new(pages / 4 * 3)),
            refused: Arc::default(),
        }
    }

    pub fn total(&self) -> usize {
        self.pages * PAGE
    }

    pub fn used(&self) -> usize {
        (self.pages - self.free.available_permits()) * PAGE
    }

    /// Returns how many requests were refused because there was not enough memory.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Reserves memory without waiting. Returns `None` if not enough memory is free, or if another request is already
    /// waiting for memory.
    pub fn try_reserve(&self, bytes: usize) -> Option<MemoryPermit> {
        let take = |semaphore: &Arc<Semaphore>| semaphore.clone().try_acquire_many_owned(self.pages_of(bytes)).ok();
        let large = if bytes > MEDIUM { Some(take(&self.free_for_large)?) } else { None };
        Some(MemoryPermit { bytes, pages: take(&self.free)?, large })
    }

    /// Waits until enough memory is free, and reserves it. Returns [`CallError::NoMemory`] if not enough memory is free
    /// by the deadline.
    pub async fn reserve(&self, bytes: usize, deadline: Instant) -> Result<MemoryPermit, CallError> {
        let take = async |semaphore: &Arc<Semaphore>| {
            let pages = semaphore.clone().acquire_many_owned(self.pages_of(bytes));
            tokio::time::timeout_at(deadline, pages).await.ok().and_then(Result::ok).ok_or_else(|| self.count_refusal())
        };
        let large = if bytes > MEDIUM { Some(take(&self.free_for_large).await?) } else { None };
        Ok(MemoryPermit { bytes, pages: take(&self.free).await?, large })
    }

    /// Returns how much memory all HTTP bodies larger than [`MEDIUM`] bytes may use together.
    pub fn large_share(&self) -> usize {
        self.pages / 4 * 3 * PAGE
    }

    fn pages_of(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.large_share()).div_ceil(PAGE)).unwrap_or(u32::MAX)
    }

    /// Counts a request refused for lack of memory, and returns [`CallError::NoMemory`].
    pub fn count_refusal(&self) -> CallError {
        self.refused.fetch_add(1, Relaxed);
        CallError::NoMemory
    }
}

impl MemoryPermit {
    /// Returns the size of the memory reservation, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Shrinks the memory reservation to `bytes`. If the new size `bytes` is too small to count ([`SMALL`] or less),
    /// releases the whole reservation and returns `None`.
    pub fn shrink_to(mut self, bytes: usize) -> Option<MemoryPermit> {
        let pages = bytes.div_ceil(PAGE);
        let free_rest = |permit: &mut OwnedSemaphorePermit| {
            drop(permit.split(permit.num_permits().saturating_sub(pages)));
        };
        free_rest(&mut self.pages);
        self.large.as_mut().map(free_rest);
        self.large = self.large.filter(|_| bytes > MEDIUM);
        self.bytes = bytes;
        (bytes > SMALL).then_some(self)
    }

    /// Wraps the buffer `item` in a `Bytes`, and keeps the memory reserved until that `Bytes` is dropped.
    pub fn hold(self: Arc<Self>, item: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        struct Held<T>(T, #[allow(dead_code)] Arc<MemoryPermit>);
        impl<T: AsRef<[u8]>> AsRef<[u8]> for Held<T> {
            fn as_ref(&self) -> &[u8] {
                self.0.as_ref()
            }
        }
        Bytes::from_owner(Held(item, self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn reserve_all(budget: &Budget, bytes: usize) -> Vec<MemoryPermit> {
        std::iter::from_fn(|| budget.try_reserve(bytes)).collect()
    }

    #[test]
    fn large_items_leave_a_quarter_to_medium_ones() {
        let budget = Budget::new(64 << 20);
        let large = reserve_all(&budget, 8 * MIB);
        let medium = reserve_all(&budget, 4 * MIB);
        assert_eq!((large.len(), medium.len(), budget.used()), (6, 4, 64 * MIB));
        drop((large, medium));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn an_item_larger_than_the_budget_is_admitted_alone() {
        let budget = Budget::new(16 << 20);
        let giant = budget.try_reserve(100 * MIB).expect("free memory");
        assert!(budget.try_reserve(5 * MIB).is_none() && budget.try_reserve(4 * MIB).is_some());
        drop(giant);
        assert!(budget.try_reserve(100 * MIB).is_some());
    }

    #[test]
    fn a_finished_item_keeps_its_size_until_its_bytes_are_dropped() {
        let budget = Budget::new(64 << 20);
        let permit = budget.try_reserve(24 * MIB).and_then(|permit| permit.shrink_to(MIB)).unwrap();
        assert_eq!((budget.used(), reserve_all(&budget, 8 * MIB).len()), (MIB, 6));
        let bytes = Arc::new(permit).hold(vec![0; MIB]);
        let rest = bytes.slice(5..);
        drop(bytes);
        assert_eq!(budget.used(), MIB);
        drop(rest);
        assert_eq!(budget.used(), 0);
        assert!(budget.try_reserve(MIB).and_then(|permit| permit.shrink_to(SMALL)).is_none());
        assert_eq!(budget.used(), 0);
    }

    #[tokio::test]
    async fn a_waiting_request_comes_before_later_ones() {
        let budget = Budget::new(64 << 20);
        let taken = reserve_all(&budget, 8 * MIB);
        let waiting = tokio::spawn({
            let budget = budget.clone();
            async move { budget.reserve(48 * MIB, Instant::now() + Duration::from_secs(20)).await.is_ok() }
        });
        tokio::time::sleep(Duration::from_millis(50)).await;
        let mut taken = taken.into_iter();
        drop(taken.next());
        assert!(budget.try_reserve(8 * MIB).is_none(), "the free memory is for the waiting request");
        drop(taken);
        assert!(waiting.await.unwrap());
    }

    #[tokio::test]
    async fn a_request_waits_for_memory_until_its_deadline() {
        let budget = Budget::new(16 << 20);
        let _giant = budget.try_reserve(100 * MIB);
        let refused = budget.reserve(20 * MIB, Instant::now() + Duration::from_millis(20)).await;
        assert!(matches!(refused, Err(CallError::NoMemory)) && budget.refused() == 1);
    }
}
