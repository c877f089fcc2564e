//! Records which messages a group has received from a parallel partition, so that pops do not have to wait for each
//! other.
//!
//! Each pop writes a new row with the next number, even if the pop that wrote the previous row has not committed yet.
//! If a pop is rolled back, its messages must be delivered again. So each row also lists the messages that pops in open
//! transactions have received, with the number of the row that each of these pops has written. If a later pop finds
//! that no row with a listed number exists, the pop that wrote this row was rolled back, and its messages can be
//! delivered again.

use crate::types::Offset;

/// Size of a [`Taken`] in the database, in bytes.
const TAKEN_BYTES: usize = 24;

/// A range of offsets whose messages one pop has received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Taken {
    /// Number of the row that the pop has written to record these messages.
    pub row: i64,
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range.
    pub last: Offset,
}

/// The state of the transaction that has written a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writer {
    /// The transaction has committed.
    Committed,
    /// The transaction is still running, so it may commit or roll back.
    Running,
    /// The current subtransaction has written the row.
    Current,
    /// The transaction was rolled back, so the row does not exist.
    RolledBack,
}

/// The messages that a group has received from a parallel partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Received {
    /// Number of the row that stores this value.
    pub row: i64,
    /// The last offset that the group has received, or -1 if it has received no message.
    pub upto: Offset,
    /// Ranges of messages that pops in open transactions have received, and that become available again after a
    /// rollback.
    pub taken: Vec<Taken>,
}

impl Received {
    /// Creates the state of a group that has received all messages up to the offset `upto`.
    pub fn starting_after(upto: Offset) -> Self {
        Self { row: 0, upto, taken: Vec::new() }
    }

    /// Returns the state that the next pop stores, and the ranges whose pop was rolled back. These stay listed under
    /// their missing row, and so stay available to all pops, until one of them calls [`Self::take_back`].
    ///
    /// `writer` returns the state of the transaction that has written the row with a given number, and is called once
    /// for each row.
    pub fn next(&self, mut writer: impl FnMut(i64) -> Writer) -> (Self, Vec<(Offset, Offset)>) {
        let mut next = Self { row: self.row + 1, upto: self.upto, taken: Vec::with_capacity(self.taken.len() + 1) };
        let mut free = Vec::new();
        let mut writers: Vec<(i64, Writer)> = Vec::new();
        for taken in self.taken.iter().filter(|taken| taken.first <= taken.last) {
            let known = writers.iter().find(|(row, _)| *row == taken.row);
            let of_row = known.map_or_else(|| writer(taken.row), |(_, writer)| *writer);
            if known.is_none() {
                writers.push((taken.row, of_row));
            }
            match of_row {
                Writer::Committed => {}
                Writer::Running => next.taken.push(*taken),
                Writer::Current => next.add(taken.first, taken.last),
                Writer::RolledBack => {
                    next.taken.push(*taken);
                    free.push((taken.first, taken.last));
                }
            }
        }
        (next, free)
    }

    /// Gives up the rolled-back offsets after `tail`, the partition's last message. A transaction that has received its
    /// own messages takes them along in its rollback, and the next push uses their offsets again.
    ///
    /// `free` comes from [`Self::next`]. While an open transaction has such offsets too, they only leave `free`.
    pub fn give_up_after(&mut self, tail: Offset, free: &mut Vec<(Offset, Offset)>) {
        let mut beyond = self.taken.iter().filter(|taken| taken.last > tail).peekable();
        if beyond.peek().is_some() && beyond.all(|taken| free.contains(&(taken.first, taken.last))) {
            self.upto = tail;
            self.taken.retain_mut(|taken| {
                taken.last = tail.min(taken.last);
                taken.first <= taken.last
            });
            // An empty range makes this pop store the new state.
            self.add(tail + 1, tail);
        }
        free.retain_mut(|(first, last)| {
            *last = tail.min(*last);
            first <= last
        });
    }

    /// Records that this pop receives all messages after `upto`, up to and including the offset `last`.
    pub fn take_upto(&mut self, last: Offset) {
        if last > self.upto {
            self.add(self.upto + 1, last);
            self.upto = last;
        }
    }

    /// Records that this pop receives the offsets `first` to `last`, which lie in one range whose pop was rolled back.
    pub fn take_back(&mut self, first: Offset, last: Offset) {
        let Some(at) = self.taken.iter().position(|taken| taken.first <= first && last <= taken.last) else { return };
        let range = self.taken[at];
        let rest = [Taken { last: first - 1, ..range }, Taken { first: last + 1, ..range }];
        self.taken.splice(at..=at, rest.into_iter().filter(|rest| rest.first <= rest.last));
        self.add(first, last);
    }

    /// Returns whether this pop, or an earlier one of its transaction, has received messages.
    pub fn has_taken(&self) -> bool {
        self.taken.iter().any(|taken| taken.row == self.row)
    }

    /// Returns whether there are messages whose pop was rolled back, or still may be.
    pub fn may_get_back(&self) -> bool {
        self.taken.iter().any(|taken| taken.row != self.row)
    }

    fn add(&mut self, first: Offset, last: Offset) {
        match self.taken.last_mut() {
            Some(before) if before.row == self.row && before.last + 1 == first => before.last = last,
            _ => self.taken.push(Taken { row: self.row, first, last }),
        }
    }

    /// Returns `taken` as bytes for the database: three i64 for each range, little-endian.
    pub fn taken_to_bytes(&self) -> Vec<u8> {
        self.taken.iter().flat_map(|t| [t.row, t.first.raw(), t.last.raw()]).flat_map(i64::to_le_bytes).collect()
    }

    /// Reads the ranges that [`Self::taken_to_bytes`] has written. Ignores an incomplete range at the end.
    pub fn taken_from_bytes(bytes: &[u8]) -> Vec<Taken> {
        let number = |part: &[u8]| part.try_into().map_or(0, i64::from_le_bytes);
        let (ranges, _) = bytes.as_chunks::<TAKEN_BYTES>();
        ranges
            .iter()
            .map(|range| Taken {
                row: number(&range[..8]),
                first: Offset::new(number(&range[8..16])),
                last: Offset::new(number(&range[16..])),
            })
            .collect()
    }
}
