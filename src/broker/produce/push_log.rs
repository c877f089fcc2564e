//! The pushes of a transaction as a sequence of bytes. Its newest part is in memory, and the rest in a temporary file.
//!
//! A record has a header of fixed size, and then the texts of its push. A position is that of a record's first byte.

use crate::broker::produce::message::{Push, UniqueUntil};
use crate::pg::process::out_of_memory;
use crate::pg::process::temp_file::TempFile;
use crate::settings;
use queen_core::options::Interface;
use queen_core::secrets::file_cipher::FileCipher;
use queen_core::types::{MessageId, TenantId, TraceId};
use std::borrow::Cow;
use std::ops::Range;
use std::rc::Rc;

/// The most that stays in memory, unless `temp_file_limit` is too low. Appending that many small pushes needs several times as much.
pub const MEMORY_BYTES: usize = 4 << 20;
/// The memory that an empty log keeps for the next transaction.
const KEPT_BYTES: usize = 16 << 10;

/// Queue, partition, transaction id, headers, producer and payload.
const TEXTS: usize = 6;
/// Tenant, message id and trace id, then the flags, then the length of each text.
const HEADER_BYTES: usize = 3 * 16 + 1 + TEXTS * 4;
const FLAGS_AT: usize = 3 * 16;
/// The length of a text that is missing.
const MISSING: u32 = u32::MAX;

const HAS_TRACE_ID: u8 = 1;
const BY_BROKER: u8 = 2;
const FROM_HTTP: u8 = 4;
const UNTIL_SETTLED: u8 = 8;
const UNTIL_STARTED: u8 = 16;

#[derive(Default)]
pub struct PushLog {
    /// The bytes from the position `spilled` on. A trigger can push while an append reads them, so they are shared.
    newest: Rc<Vec<u8>>,
    spilled: u64,
    file: Option<TempFile>,
}

impl PushLog {
    /// Returns the position of the next record.
    pub fn end(&self) -> u64 {
        self.spilled + self.newest.len() as u64
    }

    /// Adds a push, which gets the message id `id`. An error leaves the log as it was.
    pub fn add(&mut self, push: &Push<'_>, id: MessageId) {
        let texts = texts_of(push);
        let mut parts: [&[u8]; 1 + TEXTS] = [&[]; _];
        let header = header_of(push, id, &texts);
        parts[0] = &header;
        parts[1..].copy_from_slice(&texts.map(|text| text.unwrap_or_default().as_bytes()));
        self.add_bytes(&parts);
    }

    /// Adds bytes whose meaning only the caller knows.
    #[inline]
    pub fn add_bytes(&mut self, parts: &[&[u8]]) {
        let size: usize = parts.iter().map(|part| part.len()).sum();
        if self.newest.len() + size > MEMORY_BYTES && TempFile::may_have(self.end() + size as u64) {
            self.spill(parts);
            return;
        }
        let newest = Rc::make_mut(&mut self.newest);
        out_of_memory::reserve(|| newest.try_reserve(size));
        parts.iter().for_each(|part| newest.extend_from_slice(part));
    }

    /// Moves the bytes in memory to the file, and writes `more` behind them.
    fn spill(&mut self, more: &[&[u8]]) {
        let parts: Vec<&[u8]> = std::iter::once(&self.newest[..]).chain(more.iter().copied()).collect();
        self.file.get_or_insert_with(create_file).write(self.spilled, &parts);
        self.spilled += parts.iter().map(|part| part.len() as u64).sum::<u64>();
        Rc::make_mut(&mut self.newest).clear();
    }

    /// Removes the records from `position` on. Cannot fail, because it runs during a rollback.
    pub fn truncate(&mut self, position: u64) {
        self.spilled = self.spilled.min(position);
        Rc::make_mut(&mut self.newest).truncate((position - self.spilled) as usize);
    }

    /// Returns the records from `position` on, and where they begin in the result, if they are all in memory.
    pub fn in_memory(&self, position: u64) -> Option<(Rc<Vec<u8>>, usize)> {
        position.checked_sub(self.spilled).map(|at| (self.newest.clone(), at as usize))
    }

    /// Appends the bytes of a range to `into`.
    pub fn read(&mut self, Range { start, end }: Range<u64>, into: &mut Vec<u8>) {
        out_of_memory::reserve(|| into.try_reserve((end - start) as usize));
        if let Some(file) = self.file.as_mut().filter(|_| start < self.spilled) {
            let at = into.len();
            into.resize(at + (end.min(self.spilled) - start) as usize, 0);
            file.read(start, &mut into[at..]);
        }
        let in_memory = |position: u64| position.saturating_sub(self.spilled) as usize;
        into.extend_from_slice(&self.newest[in_memory(start)..in_memory(end)]);
    }

    /// Reads the push at `position` into `buffer`, without headers, producer and payload. Also returns the position of
    /// the next one.
    pub fn outline<'b>(&mut self, position: u64, buffer: &'b mut Vec<u8>) -> (Push<'b>, u64) {
        let texts_at = position + HEADER_BYTES as u64;
        buffer.clear();
        self.read(position..texts_at, buffer);
        let sizes = lengths(buffer).map(|length| length.unwrap_or(0) as u64);
        self.read(texts_at..texts_at + sizes[..3].iter().sum::<u64>(), buffer);
        (decode(buffer, 3).0, texts_at + sizes.iter().sum::<u64>())
    }

    /// Deletes the file. PostgreSQL does that itself after a rollback, but warns of an open one at a commit.
    pub fn close(&mut self) {
        if let Some(file) = self.file.take() {
            file.close();
        }
        self.forget();
    }

    /// Empties the log at the end of a transaction.
    pub fn forget(&mut self) {
        (self.file, self.spilled) = (None, 0);
        match Rc::get_mut(&mut self.newest) {
            Some(newest) if newest.capacity() <= KEPT_BYTES => newest.clear(),
            _ => self.newest = Rc::default(),
        }
    }
}

/// If there are keys, any later push may go to an encrypted queue.
fn create_file() -> TempFile {
    let cipher = || FileCipher::random().unwrap_or_else(|| pgrx::error!("the system has no random numbers for a key"));
    TempFile::create((!settings::key_ring().is_ok_and(|ring| ring.is_empty())).then(cipher))
}

/// Returns the pushes of whole records.
pub fn pushes_in(mut bytes: &[u8]) -> Vec<Push<'_>> {
    let mut pushes = Vec::new();
    while !bytes.is_empty() {
        let (push, rest) = decode(bytes, TEXTS);
        pushes.push(push);
        bytes = rest;
    }
    pushes
}

fn texts_of<'a>(push: &'a Push<'_>) -> [Option<&'a str>; TEXTS] {
    let Push { queue, partition, transaction_id, headers, producer, payload, .. } = push;
    [Some(queue), Some(partition), transaction_id.as_deref(), headers.as_deref(), producer.as_deref(), Some(payload)]
}

fn header_of(push: &Push<'_>, id: MessageId, texts: &[Option<&str>; TEXTS]) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    let ids = [push.tenant.to_le_bytes(), id.to_le_bytes(), push.trace_id.unwrap_or_default().to_le_bytes()];
    for (place, id) in header.as_chunks_mut().0.iter_mut().zip(ids) {
        *place = id;
    }
    let flags = [
        (HAS_TRACE_ID, push.trace_id.is_some()),
        (BY_BROKER, push.by_broker),
        (FROM_HTTP, push.interface == Interface::QueenMq),
        (UNTIL_SETTLED, push.unique_until == Some(UniqueUntil::Settled)),
        (UNTIL_STARTED, push.unique_until == Some(UniqueUntil::Started)),
    ];
    header[FLAGS_AT] = flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum();
    for (place, text) in header[FLAGS_AT + 1..].as_chunks_mut().0.iter_mut().zip(texts) {
        // A value of PostgreSQL has at most 1 GB.
        *place = text.map_or(MISSING, |text| text.len() as u32).to_le_bytes();
    }
    header
}

fn lengths(record: &[u8]) -> [Option<usize>; TEXTS] {
    let (lengths, _) = record[FLAGS_AT + 1..HEADER_BYTES].as_chunks();
    std::array::from_fn(|n| {
        Some(u32::from_le_bytes(lengths[n])).filter(|&length| length != MISSING).map(|n| n as usize)
    })
}

/// Reads the header and the first `count` texts of a record. Also returns the bytes behind them.
fn decode(record: &[u8], count: usize) -> (Push<'_>, &[u8]) {
    let (lengths, mut rest) = (lengths(record), &record[HEADER_BYTES..]);
    let [queue, partition, transaction_id, headers, producer, payload] = std::array::from_fn(|n| {
        let text = rest.split_off(..lengths[n].filter(|_| n < count)?)?;
        let text = std::str::from_utf8(text);
        Some(Cow::Borrowed(text.unwrap_or_else(|_| pgrx::error!("the temporary file with the pushes is damaged"))))
    });
    let id_bytes = |n: usize| record.as_chunks().0[n];
    let has = |flag: u8| record[FLAGS_AT] & flag != 0;
    let push = Push {
        tenant: TenantId::from_le_bytes(id_bytes(0)),
        queue: queue.unwrap_or_default(),
        partition: partition.unwrap_or_default(),
        payload: payload.unwrap_or_default(),
        transaction_id,
        unique_until: (has(UNTIL_SETTLED).then_some(UniqueUntil::Settled))
            .or(has(UNTIL_STARTED).then_some(UniqueUntil::Started)),
        trace_id: has(HAS_TRACE_ID).then(|| TraceId::from_le_bytes(id_bytes(2))),
        headers,
        producer,
        by_broker: has(BY_BROKER),
        interface: if has(FROM_HTTP) { Interface::QueenMq } else { Interface::Sql },
        id: Some(MessageId::from_le_bytes(id_bytes(1))),
    };
    (push, rest)
}
