//! Converts between JSON text and the stored form of PostgreSQL's type `jsonb`, several times faster than PostgreSQL.
//!
//! Both directions give PostgreSQL's result byte for byte, or `None` for anything unusual or invalid. The caller then
//! asks PostgreSQL, so errors and edge cases are its own. `pg_upgrade` relies on the stored form, which therefore is the
//! same in all versions. Numbers have the machine's byte order:
//!
//! ```text
//! container  u32 header: the kind, and the number of elements or members
//!            u32 entry for each child: its type, and its length or the offset of its end
//!            the data of the children
//! ```
//!
//! The children of an object are all its keys, sorted by length and then by bytes, followed by their values. The data of
//! a number or container begins with zeros up to a multiple of four bytes. A document that is a scalar is stored as an
//! array with a flag. PostgreSQL describes all this in `utils/jsonb.h`.

mod from_text;
mod numeric;
#[cfg(test)]
mod tests;
mod to_text;

pub use from_text::from_text;
pub use to_text::to_text;

/// Larger input is left to PostgreSQL, which has its own limits of size and memory.
const MAX_BYTES: usize = 1 << 20;
/// Deeper documents are left to PostgreSQL, which knows how much stack is left.
const MAX_DEPTH: usize = 64;

const COUNT_MASK: u32 = 0x0fff_ffff;
const SCALAR: u32 = 0x1000_0000;
const OBJECT: u32 = 0x2000_0000;
const ARRAY: u32 = 0x4000_0000;

const LENGTH_MASK: u32 = 0x0fff_ffff;
const TYPE_MASK: u32 = 0x7000_0000;
/// The entry has the offset of its child's end in place of the length.
const HAS_OFFSET: u32 = 0x8000_0000;
const STRING: u32 = 0;
const NUMBER: u32 = 0x1000_0000;
const FALSE: u32 = 0x2000_0000;
const TRUE: u32 = 0x3000_0000;
const NULL: u32 = 0x4000_0000;
const CONTAINER: u32 = 0x5000_0000;

/// Returns the position of the first quote, backslash or control character in `bytes[..limit]`, or `limit`. Reads eight
/// bytes at a time, so it is faster if `bytes` goes on after the limit.
#[inline]
fn plain_length(bytes: &[u8], limit: usize) -> usize {
    const ONES: u64 = u64::MAX / 255;
    // Sets the high bit of the first byte that is below `n`, and of none before it.
    let below = |word: u64, n: u8| word.wrapping_sub(ONES * u64::from(n)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let (mut at, mut rest) = (0, bytes);
    while at < limit {
        let Some((word, after)) = rest.split_first_chunk() else {
            at += rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count();
            break;
        };
        let word = u64::from_le_bytes(*word);
        let found = below(word, b' ') | equal(word, b'"') | equal(word, b'\\');
        if found != 0 {
            at += found.trailing_zeros() as usize / 8;
            break;
        }
        (at, rest) = (at + 8, after);
    }
    at.min(limit)
}
