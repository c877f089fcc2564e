//! A typed area of shared memory.
#![allow(unsafe_code)]

use crate::pg::process::database;
use crate::pg::values::datum::Bigint;
use pgrx::pg_sys;
use std::ffi::CStr;
use std::sync::atomic::{AtomicPtr, AtomicUsize, Ordering::Relaxed};

/// Values that all processes share. They begin as `T::default()` after each start or crash of the server. Unless the library
/// is preloaded, there are none.
pub struct Shared<T> {
    name: &'static CStr,
    wanted: fn() -> usize,
    first: AtomicPtr<T>,
    count: AtomicUsize,
}

impl<T: Default + Sync> Shared<T> {
    /// `name` appears in `pg_shmem_allocations`.
    pub const fn new(name: &'static CStr, count: fn() -> usize) -> Self {
        assert!(!std::mem::needs_drop::<T>(), "a shared value cannot own the memory of one process");
        assert!(align_of::<T>() <= pg_sys::PG_CACHE_LINE_SIZE as usize);
        Self { name, wanted: count, first: AtomicPtr::new(std::ptr::dangling_mut()), count: AtomicUsize::new(0) }
    }

    pub fn all(&self) -> &[T] {
        // SAFETY: the slice is empty, or `attach` has filled it before this process began. A backend never unmaps it.
        unsafe { std::slice::from_raw_parts(self.first.load(Relaxed), self.count.load(Relaxed)) }
    }

    pub fn get(&self, index: usize) -> Option<&T> {
        self.all().get(index)
    }

    /// Returns the value for the high bits of a [`hash`]. Other hashes lead there, too.
    pub fn by_hash(&self, hash: u64) -> Option<&T> {
        self.get((((hash >> 32) * self.all().len() as u64) >> 32) as usize)
    }
}

/// Returns a hash of a number and the current database.
pub fn hash(number: impl Bigint) -> u64 {
    (number.to_bigint() as u64 ^ (u64::from(database::current().to_u32()) << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// What the start of the server needs of a [`Shared`].
pub trait Area: Sync {
    fn bytes(&self) -> usize;

    /// # Safety
    /// Only `shmem_startup_hook` may call this, after [`Self::bytes`] have been requested.
    unsafe fn attach(&self);
}

impl<T: Default + Sync> Area for Shared<T> {
    fn bytes(&self) -> usize {
        ((self.wanted)() * size_of::<T>()).next_multiple_of(pg_sys::PG_CACHE_LINE_SIZE as usize)
    }

    unsafe fn attach(&self) {
        let (count, mut is_filled) = ((self.wanted)(), false);
        // SAFETY: the memory has room for `count` values, begins at a cache line, and no other process runs yet.
        unsafe {
            let first = pg_sys::ShmemInitStruct(self.name.as_ptr(), self.bytes(), &mut is_filled).cast::<T>();
            if !is_filled {
                (0..count).for_each(|index| first.add(index).write(T::default()));
            }
            self.first.store(first, Relaxed);
        }
        self.count.store(count, Relaxed);
    }
}
