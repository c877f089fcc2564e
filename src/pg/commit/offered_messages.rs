//! The messages of a push, in a form that fits into shared memory.

use queen_core::segment::NewFrame;
use queen_core::types::{MessageId, TraceId};

pub const MAX_MESSAGES: usize = 16;
/// The limit for payloads, headers, keys and producers together.
pub const MAX_BYTES: usize = 4048;

#[derive(Clone, Copy, Default)]
struct Head {
    id: MessageId,
    trace_id: Option<TraceId>,
    /// The lengths of payload, headers, key and producer.
    lengths: [Option<u16>; 4],
}

#[derive(Clone, Copy)]
pub struct Messages {
    pub are_encrypted: bool,
    /// Whether a key can make one of them a duplicate, even in a queue without a deduplication window.
    pub has_unique: bool,
    count: usize,
    used_bytes: usize,
    heads: [Head; MAX_MESSAGES],
    bytes: [u8; MAX_BYTES],
}

impl Default for Messages {
    fn default() -> Self {
        Self {
            are_encrypted: false,
            has_unique: false,
            count: 0,
            used_bytes: 0,
            heads: Default::default(),
            bytes: [0; _],
        }
    }
}

impl Messages {
    /// Adds a client's message, or returns `None` if there is no room.
    pub fn add(&mut self, frame: &NewFrame<'_>) -> Option<()> {
        let texts = [
            Some(frame.payload),
            frame.headers,
            frame.transaction_id.map(str::as_bytes),
            frame.producer.map(str::as_bytes),
        ];
        let mut end = self.used_bytes;
        for text in texts.into_iter().flatten() {
            self.bytes.get_mut(end..end + text.len())?.copy_from_slice(text);
            end += text.len();
        }
        let lengths = texts.map(|text| Some(text?.len() as u16));
        *self.heads.get_mut(self.count)? = Head { id: frame.id, trace_id: frame.trace_id, lengths };
        (self.count, self.used_bytes, self.are_encrypted) = (self.count + 1, end, frame.encrypted);
        Some(())
    }

    pub fn frames(&self) -> impl Iterator<Item = NewFrame<'_>> {
        let mut rest = &self.bytes[..];
        self.heads[..self.count].iter().map(move |&Head { id, trace_id, lengths }| {
            let [payload, headers, key, producer] = lengths.map(|length| rest.split_off(..usize::from(length?)));
            let [transaction_id, producer] = [key, producer].map(|text| str::from_utf8(text?).ok());
            let (payload, encrypted) = (payload.unwrap_or_default(), self.are_encrypted);
            NewFrame { id, transaction_id, payload, headers, trace_id, producer, encrypted, by_broker: false }
        })
    }
}
