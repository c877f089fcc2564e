//! Reads and validates a segment.

use super::{
    CHECKSUM_AT, CODEC_STORED, CODEC_ZSTD, DecompressedSegment, FLAG_CONSECUTIVE, FLAG_HASHES, HEADER_LEN, MAGIC,
    MAX_RAW_BYTES, MIN_FRAME_BYTES, OwnedFrame, SegmentError, VERSION, checksum, frame, transaction_hash,
};
use crate::id;
use crate::segment::compression;
use crate::types::MessageId;
use std::borrow::Cow;

/// A segment whose header, tables and checksum are valid.
///
/// Invariants: no frame and no block is empty. Every block ends where a frame ends, and the last block ends where the
/// last frame ends.
#[derive(Clone, Copy, Debug)]
pub struct Segment<'a> {
    pub(super) compressed: bool,
    pub(super) raw_len: usize,
    first_id: MessageId,
    ends: &'a [[u8; 4]],
    blocks: &'a [[u8; 8]],
    hashes: Option<&'a [[u8; 8]]>,
    ids: Option<&'a [[u8; 16]]>,
    pub(super) body: &'a [u8],
}

/// The position of a block: `raw` is its range in the uncompressed frames, and `stored` its range in the segment's
/// body.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    pub index: usize,
    pub raw_start: usize,
    pub raw_end: usize,
    pub stored_start: usize,
    pub stored_end: usize,
}

impl<'a> Segment<'a> {
    /// Validates header, checksum and tables of a segment. Does not decompress the messages. Returns [`SegmentError`]
    /// if the bytes do not have the format of a segment.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, SegmentError> {
        let short = |needed| SegmentError::Length { length: bytes.len(), needed };
        let mut rest = bytes;
        let magic: [u8; 8] = take(&mut rest).ok_or(short(HEADER_LEN))?;
        if magic != MAGIC {
            return Err(SegmentError::Magic);
        }
        let version = u16::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?);
        // Check the version first, because another version may define all other fields differently.
        if version != VERSION {
            return Err(SegmentError::Version(version));
        }
        let [codec, flags] = take(&mut rest).ok_or(short(HEADER_LEN))?;
        let count = u32::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?) as usize;
        let block_count = u32::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?) as usize;
        let raw_len = u32::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?) as usize;
        let first_id = u128::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?);
        let sum = u128::from_le_bytes(take(&mut rest).ok_or(short(HEADER_LEN))?);
        let before = bytes.get(..CHECKSUM_AT).ok_or(short(HEADER_LEN))?;
        if checksum(before, rest) != sum {
            return Err(SegmentError::Checksum);
        }
        // Check the other fields even if the checksum is correct, because the program that has written the segment may
        // have been defective or malicious.
        if codec != CODEC_STORED && codec != CODEC_ZSTD {
            return Err(SegmentError::Codec(codec));
        }
        if flags & !(FLAG_CONSECUTIVE | FLAG_HASHES) != 0 {
            return Err(SegmentError::Flags(flags));
        }
        let header = |problem| SegmentError::Table { table: "header", entry: 0, problem };
        if count == 0 || block_count == 0 || block_count > count {
            return Err(header("impossible frame and block counts"));
        }
        if raw_len > MAX_RAW_BYTES || count > raw_len / MIN_FRAME_BYTES {
            return Err(header("impossible raw length"));
        }
        let consecutive = flags & FLAG_CONSECUTIVE != 0;
        let has_hashes = flags & FLAG_HASHES != 0;
        let per_frame = 4 + if has_hashes { 8 } else { 0 } + if consecutive { 0 } else { 16 };
        // The sum cannot overflow, because `count` and `block_count` are at most 2^29.
        let tables = HEADER_LEN as u64 + count as u64 * per_frame + block_count as u64 * 8;
        let needed = usize::try_from(tables).map_err(|_| header("impossible table lengths"))?;
        let ends = table::<4>(&mut rest, count).ok_or(short(needed))?;
        let blocks = table::<8>(&mut rest, block_count).ok_or(short(needed))?;
        let hashes = match has_hashes {
            true => Some(table::<8>(&mut rest, count).ok_or(short(needed))?),
            false => None,
        };
        let ids = match consecutive {
            true => None,
            false => Some(table::<16>(&mut rest, count).ok_or(short(needed))?),
        };
        let segment = Self {
            compressed: codec == CODEC_ZSTD,
            raw_len,
            first_id: MessageId::new(first_id),
            ends,
            blocks,
            hashes,
            ids,
            body: rest,
        };
        segment.check_ids()?;
        segment.check_ends()?;
        segment.check_blocks(needed)?;
        Ok(segment)
    }

    fn check_ids(&self) -> Result<(), SegmentError> {
        let wrong = |problem| SegmentError::Table { table: "id table", entry: 0, problem };
        match self.ids {
            Some(_) if self.id(0) != Some(self.first_id) => Err(wrong("it does not start with the first id")),
            None if self.first_id.plus(self.len() - 1).is_none() => Err(wrong("the ids overflow")),
            _ => Ok(()),
        }
    }

    fn check_ends(&self) -> Result<(), SegmentError> {
        let wrong = |entry, problem| SegmentError::Table { table: "frame table", entry, problem };
        let mut start = 0;
        for (i, end) in self.ends.iter().enumerate() {
            let end = u32::from_le_bytes(*end) as usize;
            if end < start + MIN_FRAME_BYTES {
                return Err(wrong(i, "a frame is too short"));
            }
            start = end;
        }
        if start != self.raw_len {
            return Err(wrong(self.len() - 1, "it does not end at the raw length"));
        }
        Ok(())
    }

    fn check_blocks(&self, tables: usize) -> Result<(), SegmentError> {
        let wrong = |entry, problem| SegmentError::Table { table: "block table", entry, problem };
        let mut ends = self.ends.iter().map(|end| u32::from_le_bytes(*end) as usize);
        let (mut raw_start, mut stored_start) = (0, 0);
        for (i, entry) in self.blocks.iter().enumerate() {
            let (raw_end, stored_end) = block_ends(entry);
            if raw_end <= raw_start || stored_end <= stored_start {
                return Err(wrong(i, "a block is empty or ends before it starts"));
            }
            if !ends.by_ref().take_while(|end| *end <= raw_end).any(|end| end == raw_end) {
                return Err(wrong(i, "it does not end where a frame ends"));
            }
            let (raw, stored) = (raw_end - raw_start, stored_end - stored_start);
            if !self.compressed && raw != stored {
                return Err(wrong(i, "raw and stored length differ without compression"));
            }
            if raw as u64 > (stored as u64).saturating_mul(compression::MAX_COMPRESSION_RATIO) {
                return Err(wrong(i, "the raw length cannot come from so few bytes"));
            }
            (raw_start, stored_start) = (raw_end, stored_end);
        }
        if raw_start != self.raw_len {
            return Err(wrong(self.blocks.len() - 1, "it does not end at the raw length"));
        }
        if stored_start != self.body.len() {
            return Err(SegmentError::Length {
                length: tables.saturating_add(self.body.len()),
                needed: tables.saturating_add(stored_start),
            });
        }
        Ok(())
    }

    /// Returns the number of messages in the segment, at least 1.
    #[expect(clippy::len_without_is_empty, reason = "a segment has at least one frame")]
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the length of all messages before compression, in bytes.
    pub fn raw_len(&self) -> usize {
        self.raw_len
    }

    /// Returns the id of the first message in the segment.
    pub fn first_id(&self) -> MessageId {
        self.first_id
    }

    /// Returns the id of the message with the index `i`.
    pub fn id(&self, i: usize) -> Option<MessageId> {
        match self.ids {
            Some(ids) => ids.get(i).map(|id| MessageId::from_le_bytes(*id)),
            None if i < self.len() => self.first_id.plus(i),
            None => None,
        }
    }

    /// Returns the hash of the transaction id of the message with the index `i`, or 0 if the transaction id is the same
    /// as the message id.
    pub fn hash(&self, i: usize) -> Option<u64> {
        match self.hashes {
            Some(hashes) => hashes.get(i).map(|hash| u64::from_le_bytes(*hash)),
            None => (i < self.len()).then_some(0),
        }
    }

    /// Returns the indexes of messages that may have this transaction id, in ascending order. The caller must compare
    /// the transaction ids themselves, because different ids can have the same hash.
    pub fn find_candidates(&self, transaction_id: &str) -> impl Iterator<Item = usize> + use<'a> {
        let segment = *self;
        let hash = transaction_hash(transaction_id);
        let id = id::parse_canonical(transaction_id);
        // If the segment has neither a hash table nor an id table, its message ids are consecutive, so compute the
        // index from the message id.
        let direct = match (self.hashes, self.ids, id) {
            (None, None, Some(id)) => id.steps_from(self.first_id),
            _ => None,
        };
        let direct = direct.filter(|i| *i < self.len());
        let scan = match (self.hashes, self.ids, id) {
            (None, None, _) | (None, Some(_), None) => 0..0,
            _ => 0..self.len(),
        };
        direct.into_iter().chain(scan.filter(move |i| match segment.hash(*i) {
            Some(0) => id.is_some() && segment.id(*i) == id,
            other => other == Some(hash),
        }))
    }

    /// Decompresses all blocks of the segment. Returns [`SegmentError::Block`] if a block is damaged.
    pub fn decompress(&self) -> Result<DecompressedSegment<'a>, SegmentError> {
        if !self.compressed {
            return Ok(DecompressedSegment::new(*self, Cow::Borrowed(self.body)));
        }
        let mut raw = vec![0; self.raw_len];
        for block in self.blocks() {
            let out = raw.get_mut(block.raw_start..block.raw_end).unwrap_or_default();
            self.decompress_block(block, out)?;
        }
        Ok(DecompressedSegment::new(*self, Cow::Owned(raw)))
    }

    /// Reads the message with the index `i`. Decompresses only the block that contains the message. Returns
    /// [`SegmentError`] if the message does not exist, or if its block or frame is damaged.
    pub fn read_frame(&self, i: usize) -> Result<OwnedFrame, SegmentError> {
        let (start, end) = self.range(i)?;
        let id = self.id(i).unwrap_or_default();
        let damaged = |problem| SegmentError::Frame { frame: i, problem };
        let read = |raw| frame::read(id, raw).map(|f| f.to_owned_frame()).map_err(damaged);
        if !self.compressed {
            return read(self.body.get(start..end).unwrap_or_default());
        }
        // There is always a block that contains this frame, because the blocks cover all frames without gaps.
        let n = self.blocks.partition_point(|entry| block_ends(entry).0 < end);
        let block = self.block(n).ok_or(damaged("it is in no block"))?;
        let mut raw = vec![0; block.raw_end - block.raw_start];
        self.decompress_block(block, &mut raw)?;
        read(raw.get(start - block.raw_start..end - block.raw_start).unwrap_or_default())
    }

    /// Checks what [`Segment::parse`] does not check: that all blocks decompress, that all frames are valid, and that
    /// the hash table matches the transaction ids. Returns the first problem that was found.
    pub fn verify(&self) -> Result<(), SegmentError> {
        let decompressed = self.decompress()?;
        for i in 0..self.len() {
            let hash = decompressed.frame(i)?.transaction_id.map_or(0, transaction_hash);
            if self.hash(i) != Some(hash) {
                let problem = "it differs from the transaction id";
                return Err(SegmentError::Table { table: "hash table", entry: i, problem });
            }
        }
        Ok(())
    }

    /// Returns the start and the end of the frame with the index `i` in the uncompressed frames.
    pub(super) fn range(&self, i: usize) -> Result<(usize, usize), SegmentError> {
        let missing = SegmentError::NoSuchFrame { frame: i, frames: self.len() };
        let end = u32::from_le_bytes(*self.ends.get(i).ok_or(missing)?) as usize;
        let start = match i.checked_sub(1).and_then(|before| self.ends.get(before)) {
            Some(start) => u32::from_le_bytes(*start) as usize,
            None => 0,
        };
        Ok((start, end))
    }

    fn blocks(&self) -> impl Iterator<Item = Block> {
        (0..self.blocks.len()).filter_map(|n| self.block(n))
    }

    fn block(&self, index: usize) -> Option<Block> {
        let (raw_end, stored_end) = block_ends(self.blocks.get(index)?);
        let before = index.checked_sub(1).and_then(|n| self.blocks.get(n));
        let (raw_start, stored_start) = before.map_or((0, 0), block_ends);
        Some(Block { index, raw_start, raw_end, stored_start, stored_end })
    }

    fn decompress_block(&self, block: Block, out: &mut [u8]) -> Result<(), SegmentError> {
        let stored = self.body.get(block.stored_start..block.stored_end).unwrap_or_default();
        compression::decompress(stored, out).map_err(|problem| SegmentError::Block { block: block.index, problem })
    }
}

/// Reads an entry of the block table, and returns where the block ends: in the uncompressed messages, and in the body
/// of the segment.
fn block_ends(entry: &[u8; 8]) -> (usize, usize) {
    let [a, b, c, d, e, f, g, h] = *entry;
    let raw_end = u32::from_le_bytes([a, b, c, d]);
    (raw_end as usize, u32::from_le_bytes([e, f, g, h]) as usize)
}

/// Returns the next `N` bytes of `rest`, and removes them from `rest`.
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk::<N>()?;
    *rest = tail;
    Some(*head)
}

/// Returns the next `count` entries of `rest` with `N` bytes each, and removes them from `rest`.
fn table<'a, const N: usize>(rest: &mut &'a [u8], count: usize) -> Option<&'a [[u8; N]]> {
    let (head, tail) = rest.split_at_checked(count.checked_mul(N)?)?;
    *rest = tail;
    Some(head.as_chunks::<N>().0)
}
