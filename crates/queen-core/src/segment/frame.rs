//! Reads and writes frames. A frame is one message inside a segment.
//!
//! ```text
//! u8      flags: bit 0 transaction id, 1 trace id, 2 producer, 3 retired, 4 headers,
//!         5 payload is encrypted, 6 pushed by the broker; bit 7 is 0
//! [varint length + bytes  transaction id, UTF-8]     if it is missing, it is the text of the message id
//! [16     trace id]
//! [varint length + bytes  producer, UTF-8]
//! [8      retired, skipped by readers]
//! [varint length + bytes  headers]
//! rest    payload, at least one byte
//! ```
//!
//! A field in brackets is present only if its flag is set. A varint is a u32 in LEB128: seven bits per byte, low bits
//! first. A frame does not contain the message id, which is in the header or in the id table of the segment.

use super::NewFrame;
use crate::id;
use crate::types::{MessageId, TraceId};
use std::borrow::Cow;

const TRANSACTION_ID: u8 = 1;
const TRACE_ID: u8 = 1 << 1;
const PRODUCER: u8 = 1 << 2;
/// Never written. Format version 1 defines it, so it must not get a new meaning.
const RETIRED: u8 = 1 << 3;
const HEADERS: u8 = 1 << 4;
const ENCRYPTED: u8 = 1 << 5;
const BY_BROKER: u8 = 1 << 6;
const KNOWN_FLAGS: u8 = (1 << 7) - 1;

/// A stored message, which borrows from its segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame<'a> {
    /// Id of the message.
    pub id: MessageId,
    /// Transaction id of the message, or `None` if the transaction id is the text of the message id.
    pub transaction_id: Option<&'a str>,
    /// Payload of the message, byte for byte as pushed, or the JSON object with the encrypted payload.
    pub payload: &'a [u8],
    /// Headers of the message, byte for byte as pushed.
    pub headers: Option<&'a [u8]>,
    /// Trace id of the message.
    pub trace_id: Option<TraceId>,
    /// Name of the producer.
    pub producer: Option<&'a str>,
    /// Whether the broker has encrypted the payload.
    pub encrypted: bool,
    /// Whether the broker has pushed the message itself, as a replay or a copy of a dead letter. If a producer has
    /// pushed the message, it may have chosen any transaction id, and headers that name an original message.
    pub by_broker: bool,
}

impl<'a> Frame<'a> {
    /// Returns the transaction id as text, even if it is the same as the message id.
    pub fn transaction_id_text(&self) -> Cow<'a, str> {
        match self.transaction_id {
            Some(text) => Cow::Borrowed(text),
            None => Cow::Owned(id::format(self.id)),
        }
    }

    /// Returns a copy of the message that does not borrow from the segment.
    pub fn to_owned_frame(&self) -> OwnedFrame {
        OwnedFrame {
            id: self.id,
            transaction_id: self.transaction_id.map(str::to_owned),
            payload: self.payload.to_vec(),
            headers: self.headers.map(<[u8]>::to_vec),
            trace_id: self.trace_id,
            producer: self.producer.map(str::to_owned),
            encrypted: self.encrypted,
            by_broker: self.by_broker,
        }
    }
}

/// A copy of a [`Frame`] that does not borrow from a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnedFrame {
    /// Id of the message.
    pub id: MessageId,
    /// Transaction id of the message; see [`Frame::transaction_id`].
    pub transaction_id: Option<String>,
    /// Payload of the message; see [`Frame::payload`].
    pub payload: Vec<u8>,
    /// Headers of the message, byte for byte as pushed.
    pub headers: Option<Vec<u8>>,
    /// Trace id of the message.
    pub trace_id: Option<TraceId>,
    /// Name of the producer.
    pub producer: Option<String>,
    /// Whether the broker has encrypted the payload.
    pub encrypted: bool,
    /// Whether the broker itself has pushed the message; see [`Frame::by_broker`].
    pub by_broker: bool,
}

impl OwnedFrame {
    /// Returns the message as a [`Frame`] that borrows from this copy.
    pub fn as_frame(&self) -> Frame<'_> {
        Frame {
            id: self.id,
            transaction_id: self.transaction_id.as_deref(),
            payload: &self.payload,
            headers: self.headers.as_deref(),
            trace_id: self.trace_id,
            producer: self.producer.as_deref(),
            encrypted: self.encrypted,
            by_broker: self.by_broker,
        }
    }
}

/// Returns an upper limit for the encoded length of a message in bytes.
pub(super) fn max_encoded_length(frame: &NewFrame<'_>) -> usize {
    // Maximum length of the fields other than texts: the flags, three varints and the trace id.
    const FIXED_FIELDS: usize = 1 + 3 * 5 + 16;
    FIXED_FIELDS
        .saturating_add(frame.payload.len())
        .saturating_add(frame.transaction_id.map_or(0, str::len))
        .saturating_add(frame.producer.map_or(0, str::len))
        .saturating_add(frame.headers.map_or(0, <[u8]>::len))
}

/// Appends the encoded message to `out`. `transaction_id` is `None` if it is the same as the message id. The caller has
/// checked that all lengths fit into a u32.
pub(super) fn write(frame: &NewFrame<'_>, transaction_id: Option<&str>, out: &mut Vec<u8>) {
    let bit = |present: bool, flag: u8| if present { flag } else { 0 };
    out.push(
        bit(transaction_id.is_some(), TRANSACTION_ID)
            | bit(frame.trace_id.is_some(), TRACE_ID)
            | bit(frame.producer.is_some(), PRODUCER)
            | bit(frame.headers.is_some(), HEADERS)
            | bit(frame.encrypted, ENCRYPTED)
            | bit(frame.by_broker, BY_BROKER),
    );
    if let Some(text) = transaction_id {
        write_bytes(text.as_bytes(), out);
    }
    if let Some(trace_id) = frame.trace_id {
        out.extend_from_slice(&trace_id.to_le_bytes());
    }
    if let Some(text) = frame.producer {
        write_bytes(text.as_bytes(), out);
    }
    if let Some(headers) = frame.headers {
        write_bytes(headers, out);
    }
    out.extend_from_slice(frame.payload);
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    let mut rest = bytes.len();
    while rest >= 0x80 {
        out.push((rest as u8 & 0x7f) | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
    out.extend_from_slice(bytes);
}

/// Decodes a message from the bytes of its frame. Returns a description of the damage, for
/// [`super::SegmentError::Frame`].
pub fn read(id: MessageId, raw: &[u8]) -> Result<Frame<'_>, &'static str> {
    let mut rest = Rest(raw);
    let [flags] = rest.array::<1>()?;
    if flags & !KNOWN_FLAGS != 0 {
        return Err("unknown flags");
    }
    let has = |flag: u8| flags & flag != 0;
    let transaction_id = has(TRANSACTION_ID).then(|| rest.text()).transpose()?;
    let trace_id = has(TRACE_ID).then(|| rest.array()).transpose()?;
    let producer = has(PRODUCER).then(|| rest.text()).transpose()?;
    has(RETIRED).then(|| rest.array::<8>()).transpose()?;
    let headers = has(HEADERS).then(|| rest.bytes()).transpose()?;
    if rest.0.is_empty() {
        return Err("no payload");
    }
    Ok(Frame {
        id,
        transaction_id,
        payload: rest.0,
        headers,
        trace_id: trace_id.map(TraceId::from_le_bytes),
        producer,
        encrypted: has(ENCRYPTED),
        by_broker: has(BY_BROKER),
    })
}

/// The bytes of a frame that have not been decoded yet.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (head, tail) = self.0.split_first_chunk::<N>().ok_or("it ends too early")?;
        self.0 = tail;
        Ok(*head)
    }

    fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        let mut length = 0u64;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array::<1>()?;
            length |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                let length = usize::try_from(length).map_err(|_| "a length is too large")?;
                let (head, tail) = self.0.split_at_checked(length).ok_or("a field is longer than the frame")?;
                self.0 = tail;
                return Ok(head);
            }
        }
        Err("a length is too large")
    }

    fn text(&mut self) -> Result<&'a str, &'static str> {
        std::str::from_utf8(self.bytes()?).map_err(|_| "a text is not UTF-8")
    }
}
