//! A temporary file of the transaction. It obeys `temp_tablespaces` and `temp_file_limit`, and survives savepoints.
#![allow(unsafe_code)]

use pgrx::pg_sys;
use queen_core::secrets::file_cipher::FileCipher;

const SEEK_SET: i32 = 0;
/// How much is encrypted at once.
const CHUNK_BYTES: usize = 64 << 10;

/// A rollback deletes the file, and the value must not be used after that. Before a commit, call [`TempFile::close`].
pub struct TempFile {
    file: *mut pg_sys::BufFile,
    cipher: Option<Box<FileCipher>>,
}

impl TempFile {
    /// Returns whether a file of this size leaves half of `temp_file_limit` to the session's other files.
    pub fn may_have(bytes: u64) -> bool {
        // SAFETY: `temp_file_limit` is a global variable of this process, which has only one thread.
        u64::try_from(unsafe { pg_sys::temp_file_limit }).ok().is_none_or(|kilobytes| bytes <= kilobytes * 512)
    }

    pub fn create(cipher: Option<FileCipher>) -> Self {
        // SAFETY: a transaction is running. After an error, PostgreSQL resets both variables itself.
        unsafe {
            // This can scan a catalog, and a rollback to a savepoint releases only what the savepoint's owner has.
            pg_sys::PrepareTempTablespaces();
            let before = (pg_sys::CurrentMemoryContext, pg_sys::CurrentResourceOwner);
            pg_sys::CurrentMemoryContext = pg_sys::TopTransactionContext;
            pg_sys::CurrentResourceOwner = pg_sys::TopTransactionResourceOwner;
            let file = pg_sys::BufFileCreateTemp(false);
            (pg_sys::CurrentMemoryContext, pg_sys::CurrentResourceOwner) = before;
            Self { file, cipher: cipher.map(Box::new) }
        }
    }

    /// Writes `parts` one behind the other. `position` must not lie beyond the end of the file.
    pub fn write(&mut self, mut position: u64, parts: &[&[u8]]) {
        self.seek(position);
        self.cipher.iter_mut().for_each(|cipher| cipher.begin_write(position));
        let mut encrypted = Vec::new();
        for mut part in parts.iter().flat_map(|part| part.chunks(CHUNK_BYTES)) {
            if let Some(cipher) = &self.cipher {
                part.clone_into(&mut encrypted);
                cipher.apply(position, &mut encrypted);
                part = &encrypted;
            }
            position += part.len() as u64;
            // SAFETY: the file is open, and PostgreSQL only reads the bytes.
            unsafe { pg_sys::BufFileWrite(self.file, part.as_ptr().cast_mut().cast(), part.len()) };
        }
        // Empty the buffer, so that a full disk fails this call and not a later one.
        self.seek(0);
    }

    pub fn read(&mut self, position: u64, into: &mut [u8]) {
        self.seek(position);
        // SAFETY: the file is open, and `into` has room for the bytes.
        if unsafe { pg_sys::BufFileRead(self.file, into.as_mut_ptr().cast(), into.len()) } != into.len() {
            pgrx::error!("the temporary file with the transaction's pushes is too short");
        }
        self.cipher.iter().for_each(|cipher| cipher.apply(position, into));
    }

    fn seek(&mut self, position: u64) {
        // SAFETY: the file is open. PostgreSQL finds the part of the file that has the position.
        if unsafe { pg_sys::BufFileSeek(self.file, 0, position as _, SEEK_SET) } != 0 {
            pgrx::error!("cannot seek in the temporary file with the transaction's pushes");
        }
    }

    pub fn close(self) {
        // SAFETY: the file is open, and this takes the only pointer to it.
        unsafe { pg_sys::BufFileClose(self.file) }
    }
}
