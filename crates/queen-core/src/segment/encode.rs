//! Encodes messages as a segment.

use super::{
    CHECKSUM_AT, CODEC_STORED, CODEC_ZSTD, FLAG_CONSECUTIVE, FLAG_HASHES, HEADER_LEN, MAGIC, MAX_RAW_BYTES,
    SegmentError, TARGET_BLOCK_BYTES, VERSION, checksum, frame, transaction_hash,
};
use crate::id;
use crate::segment::compression;
use crate::types::{MessageId, TraceId};

/// A message that will be stored in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NewFrame<'a> {
    /// Id of the message.
    pub id: MessageId,
    /// Transaction id of the message, or `None` if the message id is the transaction id.
    pub transaction_id: Option<&'a str>,
    /// Payload of the message, at least one byte.
    pub payload: &'a [u8],
    /// Headers of the message.
    pub headers: Option<&'a [u8]>,
    /// Trace id of the message.
    pub trace_id: Option<TraceId>,
    /// Name of the producer.
    pub producer: Option<&'a str>,
    /// Whether the broker has encrypted the payload.
    pub encrypted: bool,
    /// Whether the broker itself pushes the message (see [`super::Frame::by_broker`]).
    pub by_broker: bool,
}

/// Settings for the compression of segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EncodeOptions {
    /// Compression level of zstd. For small JSON messages, level 1 compresses as well as level 3 and needs a quarter
    /// less time. Large messages may benefit from a higher level.
    pub level: i32,
    /// Minimum size of a segment that is compressed, in bytes, because compressing small segments saves little.
    pub min_compressed_bytes: usize,
}

impl Default for EncodeOptions {
    fn default() -> Self {
        Self { level: 1, min_compressed_bytes: 512 }
    }
}

/// Encodes messages in the given order as one segment. The segment is compressed if that saves at least a tenth.
/// Returns [`SegmentError`] if there are no messages, if a message has an empty payload, if all messages together
/// exceed [`MAX_RAW_BYTES`], or if zstd fails.
pub fn encode(frames: &[NewFrame<'_>], options: &EncodeOptions) -> Result<Vec<u8>, SegmentError> {
    let first = frames.first().ok_or(SegmentError::NoFrames)?;
    let max_length = frames.iter().fold(0usize, |n, f| n.saturating_add(frame::max_encoded_length(f)));
    let too_large = |raw| SegmentError::TooLarge { frames: frames.len(), raw };
    // Check the total size, so that the length of each message and their sum fit into a u32.
    if max_length > MAX_RAW_BYTES + frames.len().saturating_mul(64) {
        return Err(too_large(max_length));
    }

    let mut raw = Vec::with_capacity(max_length);
    let mut ends = Vec::with_capacity(frames.len());
    let mut hashes = Vec::with_capacity(frames.len());
    let mut blocks = Blocks::default();
    let mut consecutive = true;
    let mut expected_id = Some(first.id);
    for (i, input) in frames.iter().enumerate() {
        if input.payload.is_empty() {
            return Err(SegmentError::EmptyPayload { frame: i });
        }
        consecutive &= expected_id == Some(input.id);
        expected_id = input.id.plus(1);
        let transaction_id = input.transaction_id.filter(|text| !is_text_of_id(text, input.id));
        hashes.push(transaction_id.map_or(0, transaction_hash));
        let start = raw.len();
        frame::write(input, transaction_id, &mut raw);
        if raw.len() > MAX_RAW_BYTES {
            return Err(too_large(raw.len()));
        }
        blocks.add_frame(start, raw.len());
        ends.push(raw.len() as u32);
    }
    let block_ends = blocks.finish(raw.len());

    let has_hashes = hashes.iter().any(|hash| *hash != 0);
    let flags = if consecutive { FLAG_CONSECUTIVE } else { 0 } | if has_hashes { FLAG_HASHES } else { 0 };
    let count = u32::try_from(frames.len()).map_err(|_| too_large(raw.len()))?;

    let (codec, stored_ends, body) = compress(&raw, &block_ends, options)?;
    let body = body.as_deref().unwrap_or(&raw);

    let mut tail = Vec::with_capacity(frames.len() * 28 + block_ends.len() * 8 + body.len());
    tail.extend(ends.iter().flat_map(|end| end.to_le_bytes()));
    for (raw_end, stored_end) in block_ends.iter().zip(&stored_ends) {
        tail.extend_from_slice(&raw_end.to_le_bytes());
        tail.extend_from_slice(&stored_end.to_le_bytes());
    }
    if has_hashes {
        tail.extend(hashes.iter().flat_map(|hash| hash.to_le_bytes()));
    }
    if !consecutive {
        tail.extend(frames.iter().flat_map(|f| f.id.to_le_bytes()));
    }
    tail.extend_from_slice(body);

    let mut out = Vec::with_capacity(HEADER_LEN + tail.len());
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.push(codec);
    out.push(flags);
    out.extend_from_slice(&count.to_le_bytes());
    out.extend_from_slice(&(block_ends.len() as u32).to_le_bytes());
    out.extend_from_slice(&(raw.len() as u32).to_le_bytes());
    out.extend_from_slice(&first.id.to_le_bytes());
    debug_assert_eq!(out.len(), CHECKSUM_AT);
    let sum = checksum(&out, &tail);
    out.extend_from_slice(&sum.to_le_bytes());
    out.extend_from_slice(&tail);
    Ok(out)
}

fn is_text_of_id(text: &str, id: MessageId) -> bool {
    // Compare the length first, because most chosen transaction ids do not have the length of a UUID.
    text.len() == 36 && id::parse_canonical(text) == Some(id)
}

/// Divides the messages of a segment into blocks, which are compressed separately.
#[derive(Default)]
struct Blocks {
    ends: Vec<u32>,
    /// Position at which the current block starts in the uncompressed messages.
    start: usize,
}

impl Blocks {
    /// Adds a frame to the current block. If this would make the block longer than [`TARGET_BLOCK_BYTES`], starts a new
    /// block with the frame.
    fn add_frame(&mut self, start: usize, end: usize) {
        if start > self.start && end - self.start > TARGET_BLOCK_BYTES {
            self.ends.push(start as u32);
            self.start = start;
        }
    }

    fn finish(mut self, end: usize) -> Vec<u32> {
        self.ends.push(end as u32);
        self.ends
    }
}

/// The codec, the end of each compressed block in the body, and the body. The body is `None` if the messages are stored
/// without compression.
type Compressed = (u8, Vec<u32>, Option<Vec<u8>>);

fn compress(raw: &[u8], block_ends: &[u32], options: &EncodeOptions) -> Result<Compressed, SegmentError> {
    if raw.len() >= options.min_compressed_bytes {
        let mut body = Vec::with_capacity(raw.len() / 2);
        let mut stored_ends = Vec::with_capacity(block_ends.len());
        let mut start = 0;
        for (n, end) in block_ends.iter().enumerate() {
            let chunk = raw.get(start..*end as usize).unwrap_or_default();
            start = *end as usize;
            compression::compress(chunk, options.level, &mut body)
                .map_err(|problem| SegmentError::Compress { block: n, problem })?;
            // Store the segment without compression if compression makes a block so long that its end does not fit into
            // a u32.
            stored_ends.push(u32::try_from(body.len()).unwrap_or(u32::MAX));
        }
        if body.len() <= raw.len() - raw.len() / 10 {
            return Ok((CODEC_ZSTD, stored_ends, Some(body)));
        }
    }
    Ok((CODEC_STORED, block_ends.to_vec(), None))
}
