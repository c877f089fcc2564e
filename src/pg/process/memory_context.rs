//! A PostgreSQL memory context for temporary values, which is freed when its Rust value is dropped.
#![allow(unsafe_code)]

use pgrx::pg_sys;

/// A temporary memory context, whose parent is the memory context that was current when this value was created.
pub struct TemporaryContext(pg_sys::MemoryContext);

impl TemporaryContext {
    #[inline(never)]
    pub fn new() -> TemporaryContext {
        // SAFETY: `drop` deletes the new memory context. If an error prevents the call of `drop`, PostgreSQL deletes
        // the new memory context together with its parent.
        TemporaryContext(unsafe {
            pg_sys::AllocSetContextCreateInternal(
                pg_sys::CurrentMemoryContext,
                c"queen temporary".as_ptr(),
                pg_sys::ALLOCSET_DEFAULT_MINSIZE as usize,
                pg_sys::ALLOCSET_DEFAULT_INITSIZE as usize,
                pg_sys::ALLOCSET_DEFAULT_MAXSIZE as usize,
            )
        })
    }

    /// Runs a closure in this memory context, and then resets the context, so the closure's result must not point into
    /// the context.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        // SAFETY: the memory context exists until this value is dropped. After an error, PostgreSQL's error handling
        // sets `CurrentMemoryContext`, so this code does not have to restore it.
        unsafe {
            let caller = pg_sys::CurrentMemoryContext;
            pg_sys::CurrentMemoryContext = self.0;
            let result = work();
            pg_sys::CurrentMemoryContext = caller;
            self.reset();
            result
        }
    }

    #[inline(never)]
    fn reset(&self) {
        // SAFETY: the memory context exists until this value is dropped.
        unsafe { pg_sys::MemoryContextReset(self.0) };
    }
}

impl Drop for TemporaryContext {
    #[inline(never)]
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // SAFETY: `TemporaryContext::new` has created the memory context, and only `drop()` deletes it.
            unsafe { pg_sys::MemoryContextDelete(self.0) };
        }
    }
}
