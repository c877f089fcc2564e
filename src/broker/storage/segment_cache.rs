//! Caches segments (table rows of consecutive messages) that a pop has delivered only in part, so that this backend's
//! next pop does not read and decompress them again. After a rollback, [`clear`] must empty the cache. A stale cache
//! could deliver rolled-back messages, because a new segment can have the same cache key as a rolled-back one.

use crate::error::Result;
use crate::tables::storage::segment::{Head, Stored};
use queen_core::delivery::lease_keys::{Key, LeaseKeys};
use queen_core::segment::{DecompressedSegment, Frame, OwnedFrame, transaction_hash};
use queen_core::types::{Offset, PartitionNo, Timestamp};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// Maximum number of payload bytes in the cache of a backend.
pub const MAX_BYTES: usize = 4 << 20;
/// The cache is searched in order.
const MAX_SEGMENTS: usize = 256;

pub type Frames = Rc<Vec<OwnedFrame>>;

struct CachedSegment {
    pid: PartitionNo,
    base: Offset,
    created_at: Timestamp,
    bytes: usize,
    frames: Frames,
}

thread_local! {
    static CACHE: RefCell<VecDeque<CachedSegment>> = const { RefCell::new(VecDeque::new()) };
}

pub enum Content {
    Stored(Stored),
    Decoded(Frames),
}

pub struct ClaimedSegment {
    pub base: Offset,
    pub end: Offset,
    pub created_at: Timestamp,
    pub content: Content,
}

impl ClaimedSegment {
    /// Returns the uncompressed size of the segment in bytes, or an error if the segment is damaged.
    pub fn check(&self) -> Result<usize> {
        match &self.content {
            Content::Stored(stored) => Ok(stored.parse()?.raw_len()),
            Content::Decoded(frames) => Ok(frames.iter().map(|f| f.payload.len()).sum()),
        }
    }

    /// Returns what this segment counts towards a pop's limit of bytes. `raw` is the result of [`Self::check`]. For an
    /// exact limit, the result is an upper bound for the total [`size`] of the messages.
    pub fn counted_bytes(&self, raw: usize, is_exact: bool) -> usize {
        match &self.content {
            _ if !is_exact => raw,
            Content::Stored(stored) => raw + stored.frames as usize * ID_BYTES,
            Content::Decoded(frames) => frames.iter().map(|frame| size(&frame.as_frame())).sum(),
        }
    }

    /// Returns whether the producer has chosen the transaction id of a message at the offsets `first..=last`.
    pub fn has_keys(&self, first: Offset, last: Offset) -> bool {
        let mut places = self.base.max(first).through(self.end.min(last)).map(|offset| (offset - self.base) as usize);
        match &self.content {
            Content::Stored(stored) => {
                stored.parse().is_ok_and(|parsed| places.any(|i| parsed.hash(i).is_some_and(|hash| hash != 0)))
            }
            Content::Decoded(frames) => {
                places.any(|i| frames.get(i).is_some_and(|frame| frame.transaction_id.is_some()))
            }
        }
    }

    /// Returns the offsets `first..=last` that the segment has, each with its transaction id. Decompresses nothing.
    pub fn keys(&self, first: Offset, last: Offset) -> Result<impl Iterator<Item = (Offset, Key)>> {
        let (parsed, frames) = match &self.content {
            Content::Stored(stored) => (Some(stored.parse()?), &[][..]),
            Content::Decoded(frames) => (None, &frames[..]),
        };
        Ok(self.base.max(first).through(self.end.min(last)).filter_map(move |offset| {
            let i = (offset - self.base) as usize;
            let (id, hash) = match &parsed {
                Some(parsed) => (parsed.id(i)?, parsed.hash(i).filter(|&hash| hash != 0)),
                None => (frames.get(i)?.id, frames[i].transaction_id.as_deref().map(transaction_hash)),
            };
            Some((offset, hash.map_or(Key::MessageId(id), Key::Chosen)))
        }))
    }

    /// Adds the transaction ids at the offsets `first..=last` to `keys`, and stops at the first offset that repeats one.
    pub fn first_repeat(
        &self,
        pid: PartitionNo,
        first: Offset,
        last: Offset,
        keys: &mut LeaseKeys,
    ) -> Result<Option<Offset>> {
        Ok(self.keys(first, last)?.find(|&(_, key)| !keys.add(pid, key)).map(|(offset, _)| offset))
    }

    /// Returns all messages, and caches them if there are several.
    pub fn decode(&self) -> Result<Frames> {
        match &self.content {
            Content::Decoded(frames) => Ok(frames.clone()),
            Content::Stored(stored) => frames_of(stored, &stored.open()?).inspect(|frames| keep(stored, frames)),
        }
    }

    /// Spares a pop that calls [`each_frame`] several times, up to the offset `last`, from decompressing each time.
    /// Does nothing unless the messages fit into `free_bytes`, which it lowers.
    pub fn unpack(&mut self, last: Offset, free_bytes: &mut usize) -> Result<()> {
        let Content::Stored(stored) = &self.content else { return Ok(()) };
        let (raw_bytes, has_rest) = (stored.parse()?.raw_len(), last < self.end);
        let needed_bytes = raw_bytes + stored.frames as usize * size_of::<OwnedFrame>();
        if needed_bytes <= *free_bytes && (has_rest || raw_bytes > stored.data.len()) {
            *free_bytes -= needed_bytes;
            let frames = frames_of(stored, &stored.open()?)?;
            if has_rest {
                keep(stored, &frames);
            }
            self.content = Content::Decoded(frames);
        }
        Ok(())
    }

    /// Finds how many messages at the offsets `from..=upto` fit into `limit` bytes. Returns the offset of the last
    /// message within the byte limit, and the total size of the messages that fit. If `first_always_fits` is true, the
    /// first message is included even if it exceeds the byte limit.
    pub fn fitting(
        &self,
        from: Offset,
        upto: Offset,
        limit: usize,
        first_always_fits: bool,
    ) -> Result<(Offset, usize)> {
        let first = self.base.max(from);
        let walk = |size_of: &dyn Fn(usize) -> Result<usize>| {
            let mut bytes = 0;
            for offset in first.through(upto) {
                let more = size_of((offset - self.base) as usize)?;
                if bytes + more > limit && !(first_always_fits && offset == first) {
                    return Ok((offset - 1, bytes));
                }
                bytes += more;
            }
            Ok((upto, bytes))
        };
        match &self.content {
            Content::Stored(stored) => {
                let opened = stored.open()?;
                walk(&|i| Ok(size(&stored.frame_of(&opened, i)?)))
            }
            Content::Decoded(frames) => walk(&|i| Ok(frames.get(i).map_or(0, |frame| size(&frame.as_frame())))),
        }
    }
}

/// Fixed number of bytes added to each message's size to account for its ids, when a pop limits the bytes it returns.
const ID_BYTES: usize = 64;

/// Returns a message's size as counted for a pop's byte limit: payload, headers, transaction id, producer and ids.
pub fn size(frame: &Frame<'_>) -> usize {
    let texts = frame.transaction_id.map_or(0, str::len) + frame.producer.map_or(0, str::len);
    frame.payload.len() + frame.headers.map_or(0, <[u8]>::len) + texts + ID_BYTES
}

/// Returns a segment from the cache. If the segment is not cached, calls `load` to read it.
pub fn load(pid: PartitionNo, head: Head, load: impl FnOnce() -> Stored) -> ClaimedSegment {
    let known = CACHE.with_borrow(|kept| {
        kept.iter()
            .rfind(|k| k.pid == pid && k.base == head.base && k.created_at == head.created_at)
            .map(|k| k.frames.clone())
    });
    let content = known.map_or_else(|| Content::Stored(load()), Content::Decoded);
    ClaimedSegment { base: head.base, end: head.end, created_at: head.created_at, content }
}

/// Returns the message at `offset`, or `None` if its segment is not in the cache.
pub fn cached_message(pid: PartitionNo, base: Offset, created_at: Timestamp, offset: Offset) -> Option<OwnedFrame> {
    CACHE.with_borrow(|kept| {
        let known = kept.iter().find(|k| k.pid == pid && k.base == base && k.created_at == created_at)?;
        known.frames.get(usize::try_from(offset - base).ok()?).cloned()
    })
}

/// Returns the first offset of the cached segment that contains `offset`. The segment may not exist any more, because
/// retention may have deleted it since it was cached.
pub fn base_of(pid: PartitionNo, offset: Offset) -> Option<Offset> {
    CACHE.with_borrow(|kept| {
        kept.iter()
            .rfind(|k| k.pid == pid && (k.base..k.base + k.frames.len() as i64).contains(&offset))
            .map(|k| k.base)
    })
}

/// Decodes one message of a segment without decoding the others.
pub fn single(stored: &Stored, offset: Offset) -> Result<ClaimedSegment> {
    let frames = Rc::new(vec![stored.frame(offset)?]);
    Ok(ClaimedSegment { base: offset, end: offset, created_at: stored.created_at, content: Content::Decoded(frames) })
}

/// Calls `visit` with the segment's messages at the offsets `first..=last`. Caches a segment that extends beyond the
/// offset `last`, because the next pop needs its remaining messages.
pub fn each_frame(
    segment: &ClaimedSegment,
    first: Offset,
    last: Offset,
    mut visit: impl FnMut(Offset, &Frame<'_>) -> Result<()>,
) -> Result<()> {
    let offsets = segment.base.max(first).through(segment.end.min(last));
    match &segment.content {
        Content::Decoded(frames) => {
            for offset in offsets {
                if let Some(frame) = frames.get((offset - segment.base) as usize) {
                    visit(offset, &frame.as_frame())?;
                }
            }
        }
        Content::Stored(stored) => {
            let opened = stored.open()?;
            let frame = |i: usize| stored.frame_of(&opened, i);
            for offset in offsets {
                visit(offset, &frame((offset - segment.base) as usize)?)?;
            }
            if last < segment.end && stored.data.len() * 8 < MAX_BYTES {
                keep(stored, &frames_of(stored, &opened)?);
            }
        }
    }
    Ok(())
}

/// Clears the cache after a rollback, because the rollback may have removed cached segments from the database.
pub fn clear() {
    CACHE.with_borrow_mut(VecDeque::clear);
}

fn frames_of(stored: &Stored, opened: &DecompressedSegment<'_>) -> Result<Frames> {
    let mut frames = Vec::with_capacity(opened.len());
    for i in 0..opened.len() {
        frames.push(stored.frame_of(opened, i)?.to_owned_frame());
    }
    Ok(Rc::new(frames))
}

fn keep(stored: &Stored, frames: &Frames) {
    let bytes = frames.iter().map(|f| size(&f.as_frame()) + size_of::<OwnedFrame>()).sum();
    if bytes > MAX_BYTES || frames.len() == 1 {
        return;
    }
    CACHE.with_borrow_mut(|kept| {
        let mut total: usize = kept.iter().map(|k| k.bytes).sum::<usize>() + bytes;
        while total > MAX_BYTES || kept.len() >= MAX_SEGMENTS {
            match kept.pop_front() {
                Some(old) => total -= old.bytes,
                None => break,
            }
        }
        let Stored { pid, base, created_at, .. } = *stored;
        kept.push_back(CachedSegment { pid, base, created_at, bytes, frames: frames.clone() });
    });
}
