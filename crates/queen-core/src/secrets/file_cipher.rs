//! Encrypts a temporary file with AES-256-CTR and a random key that stays in memory.

use aes_gcm::aes::Aes256Enc;
use ctr::cipher::{InnerIvInit, KeyInit, StreamCipher, StreamCipherSeek};
use ctr::{Ctr64BE, CtrCore};
use zeroize::Zeroizing;

/// The key of a file that is read at any position, and written only at its end, which may move back.
pub struct FileCipher {
    key: Aes256Enc,
    /// Where each write has begun, and its nonce. Bytes that replace others must not get the same key stream.
    writes: Vec<(u64, u64)>,
}

impl FileCipher {
    /// Returns `None` if the system has no random numbers.
    pub fn random() -> Option<Self> {
        let mut key = Zeroizing::new([0; 32]);
        getrandom::fill(key.as_mut()).ok()?;
        Some(Self { key: Aes256Enc::new((&*key).into()), writes: Vec::new() })
    }

    /// Must be called before new content is encrypted. It replaces all from `position` on.
    pub fn begin_write(&mut self, position: u64) {
        let nonce = self.writes.last().map_or(0, |(_, last)| last + 1);
        self.writes.truncate(self.writes.partition_point(|&(start, _)| start < position));
        self.writes.push((position, nonce));
    }

    /// Encrypts or decrypts the bytes that the file has at this position.
    pub fn apply(&self, position: u64, mut bytes: &mut [u8]) {
        let begun = self.writes.partition_point(|&(start, _)| start < position + bytes.len() as u64);
        for &(start, nonce) in self.writes[..begun].iter().rev() {
            let (earlier, own) = bytes.split_at_mut(start.saturating_sub(position) as usize);
            let iv = (u128::from(nonce) << 64).to_be_bytes();
            let mut stream = Ctr64BE::from_core(CtrCore::inner_iv_init(self.key.clone(), &iv.into()));
            stream.seek(start.max(position));
            stream.apply_keystream(own);
            if earlier.is_empty() {
                return;
            }
            bytes = earlier;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FileCipher;

    #[test]
    fn any_part_is_read_back_and_a_rewritten_one_has_another_key_stream() {
        let (mut cipher, mut file) = (FileCipher::random().expect("a key"), [0; 100]);
        let plain: Vec<u8> = (0..100).collect();
        for start in [0, 70, 37, 37, 61] {
            let before = file;
            cipher.begin_write(start as u64);
            file[start..].copy_from_slice(&plain[start..]);
            cipher.apply(start as u64, &mut file[start..]);
            assert!(file[start..] != before[start..] && file[start..] != plain[start..]);
        }
        for part in [0..100, 5..37, 36..62, 61..99, 40..40] {
            let mut read = file[part.clone()].to_vec();
            cipher.apply(part.start as u64, &mut read);
            assert_eq!(read, plain[part]);
        }
    }
}
