//! A temporary file of the transaction. It obeys `temp_tablespaces` and `temp_file_limit`, and survives savepoints.
#![allow(unsafe_code)]

use pgrx::pg_sys;

const SEEK_SET: i32 = 0;

/// A rollback deletes the file, and the value must not be used after that. Before a commit, call [`TempFile::close`].
pub struct TempFile(*mut pg_sys::BufFile);

impl TempFile {
    /// Returns whether a file of this size leaves half of `temp_file_limit` to the session's other files.
    pub fn may_have(bytes: u64) -> bool {
        // SAFETY: `temp_file_limit` is a global variable of this process, which has only one thread.
        u64::try_from(unsafe { pg_sys::temp_file_limit }).ok().is_none_or(|kilobytes| bytes <= kilobytes * 512)
    }

    pub fn create() -> Self {
        // SAFETY: a transaction is running. After an error, PostgreSQL resets both variables itself.
        unsafe {
            let before = (pg_sys::CurrentMemoryContext, pg_sys::CurrentResourceOwner);
            pg_sys::CurrentMemoryContext = pg_sys::TopTransactionContext;
            pg_sys::CurrentResourceOwner = pg_sys::TopTransactionResourceOwner;
            let file = pg_sys::BufFileCreateTemp(false);
            (pg_sys::CurrentMemoryContext, pg_sys::CurrentResourceOwner) = before;
            Self(file)
        }
    }

    /// Writes `parts` one behind the other. `position` must not lie beyond the end of the file.
    pub fn write(&mut self, position: u64, parts: &[&[u8]]) {
        self.seek(position);
        for part in parts {
            // SAFETY: the file is open, and PostgreSQL only reads the bytes.
            unsafe { pg_sys::BufFileWrite(self.0, part.as_ptr().cast_mut().cast(), part.len()) };
        }
        // Empty the buffer, so that a full disk fails this call and not a later one.
        self.seek(0);
    }

    pub fn read(&mut self, position: u64, into: &mut [u8]) {
        self.seek(position);
        // SAFETY: the file is open, and `into` has room for the bytes.
        if unsafe { pg_sys::BufFileRead(self.0, into.as_mut_ptr().cast(), into.len()) } != into.len() {
            pgrx::error!("the temporary file with the transaction's pushes is too short");
        }
    }

    fn seek(&mut self, position: u64) {
        // SAFETY: the file is open. PostgreSQL finds the part of the file that has the position.
        if unsafe { pg_sys::BufFileSeek(self.0, 0, position as _, SEEK_SET) } != 0 {
            pgrx::error!("cannot seek in the temporary file with the transaction's pushes");
        }
    }

    pub fn close(self) {
        // SAFETY: the file is open, and this takes the only pointer to it.
        unsafe { pg_sys::BufFileClose(self.0) }
    }
}
