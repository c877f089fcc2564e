//! Counts how often each unsettled message has been delivered to a consumer group.
//!
//! Every delivery starts at the first unsettled message, so no message was delivered more often than an earlier one. So
//! all counts can be stored as a few ranges of offsets with equal counts.

/// Maximum number of stored ranges. If a consumer takes smaller and smaller batches without settling any message, there
/// are too few ranges, and the counts of the last messages are too low, but the count of the first message is exact.
pub const MAX_RANGES: usize = 16;

const RANGE_BYTES: usize = 12;
const SUSPECTS_BYTES: usize = 16;

/// Delivery counts of one consumer group in one partition.
///
/// Invariant: each range has a higher end and a lower count than the previous range, and no count is 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeliveryCounts {
    ranges: Vec<Range>,
    suspects: Option<Suspects>,
}

/// Messages of which one may crash its consumer, so that they come one at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Suspects {
    /// Those before this offset have come alone.
    untried: i64,
    last: i64,
}

/// A range of offsets with the same delivery count. The range begins after the previous one, and includes the offset
/// `end`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Range {
    end: i64,
    count: i32,
}

impl DeliveryCounts {
    /// Creates delivery counts in which all messages up to and including `end` were delivered `count` times.
    pub fn of_range(end: i64, count: i32) -> Self {
        Self { ranges: if count > 0 { vec![Range { end, count }] } else { Vec::new() }, suspects: None }
    }

    /// Lets the unsettled messages up to `last` come one at a time. Those from `untried` on were last delivered with others.
    pub fn suspect(&mut self, untried: i64, last: i64) {
        let last = self.suspects.map_or(last, |known| known.last.max(last));
        self.suspects = Some(Suspects { untried, last });
    }

    /// Returns whether the message must come alone.
    pub fn is_suspect(&self, offset: i64) -> bool {
        self.suspects.is_some_and(|suspects| offset <= suspects.last)
    }

    /// Returns whether the message must come alone once, before it may be called poison.
    pub fn is_untried(&self, offset: i64) -> bool {
        self.suspects.is_some_and(|Suspects { untried, last }| (untried..=last).contains(&offset))
    }

    /// Counts a delivery of the offsets `first` to `end`. Returns how often `first` has been delivered, including this
    /// delivery. `first` must be the first unsettled offset. Removes the counts of offsets before `first`.
    pub fn record(&mut self, first: i64, end: i64) -> i32 {
        self.advance(first.saturating_sub(1));
        let end = end.max(first);
        let inside = self.ranges.partition_point(|range| range.end <= end);
        let (delivered, rest) = self.ranges.split_at(inside);
        let ends_with_range = delivered.last().is_some_and(|range| range.end == end);
        // If `end` is inside of a range, make a new range of its first part. Offsets after the last range have the
        // count 0.
        let split = if ends_with_range { None } else { Some(rest.first().map_or(0, |range| range.count)) };
        let mut ranges: Vec<Range> = delivered.to_vec();
        ranges.extend(split.map(|count| Range { end, count }));
        for range in &mut ranges {
            range.count = range.count.saturating_add(1);
        }
        ranges.extend_from_slice(rest);
        while ranges.len() > MAX_RANGES {
            // If there are too many ranges, merge the last two, with the lower of their counts, so that no count is too
            // high.
            ranges.remove(ranges.len() - 2);
        }
        self.ranges = ranges;
        if let Some(suspects) = &mut self.suspects {
            suspects.untried = suspects.untried.max(end.saturating_add(1));
        }
        self.ranges.first().map_or(1, |range| range.count)
    }

    /// Takes back the last delivery, which has ended at the offset `end`.
    pub fn take_back(&mut self, end: i64) {
        for range in self.ranges.iter_mut().filter(|range| range.end <= end) {
            range.count -= 1;
        }
        self.ranges.retain(|range| range.count > 0);
        let has_counts = !self.ranges.is_empty();
        self.suspects =
            self.suspects.filter(|_| has_counts).map(|all| Suspects { untried: all.untried.min(end), ..all });
        self.ranges.dedup_by(|later, earlier| {
            let is_same = later.count == earlier.count;
            if is_same {
                earlier.end = later.end;
            }
            is_same
        });
    }

    /// Returns how often the first unsettled message has been delivered.
    pub fn attempts(&self) -> i32 {
        self.ranges.first().map_or(0, |range| range.count)
    }

    /// Returns how often the message at `offset` has been delivered. `offset` must not be settled yet.
    pub fn attempts_of(&self, offset: i64) -> i32 {
        self.ranges.iter().find(|range| range.end >= offset).map_or(0, |range| range.count)
    }

    /// Returns the last offset of each range of messages with the same count, in ascending order.
    pub fn ends(&self) -> impl Iterator<Item = i64> {
        self.ranges.iter().map(|range| range.end)
    }

    /// Removes the counts of all offsets up to and including `committed`.
    pub fn advance(&mut self, committed: i64) {
        self.ranges.retain(|range| range.end > committed);
        self.suspects.take_if(|suspects| suspects.last <= committed || self.ranges.is_empty());
    }

    /// Removes all counts, because the lease was completed, or the cursor was set to another offset.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the counts as bytes for the database: for each range, the end as i64 and the count as i32,
    /// little-endian. Then the two offsets of the suspects, if there are any.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.ranges.len() * RANGE_BYTES);
        for range in &self.ranges {
            bytes.extend_from_slice(&range.end.to_le_bytes());
            bytes.extend_from_slice(&range.count.to_le_bytes());
        }
        if let Some(Suspects { untried, last }) = self.suspects.filter(|_| !bytes.is_empty()) {
            bytes.extend([untried, last].map(i64::to_le_bytes).as_flattened());
        }
        bytes
    }

    /// Reads the counts that [`Self::to_bytes`] has written. If the bytes are invalid, returns empty counts, because
    /// damaged counts must not prevent deliveries.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let (bytes, suspects) = match bytes.split_last_chunk::<SUSPECTS_BYTES>() {
            Some((ranges, offsets)) if !ranges.is_empty() && ranges.len().is_multiple_of(RANGE_BYTES) => {
                let [untried, last] = [0, 1].map(|n| i64::from_le_bytes(offsets.as_chunks().0[n]));
                (ranges, Some(Suspects { untried, last }))
            }
            _ => (bytes, None),
        };
        let (ranges, rest) = bytes.as_chunks::<RANGE_BYTES>();
        let ranges: Vec<Range> = ranges
            .iter()
            .map(|[a, b, c, d, e, f, g, h, i, j, k, l]| Range {
                end: i64::from_le_bytes([*a, *b, *c, *d, *e, *f, *g, *h]),
                count: i32::from_le_bytes([*i, *j, *k, *l]),
            })
            .collect();
        let is_valid = rest.is_empty()
            && ranges.len() <= MAX_RANGES
            && ranges.is_sorted_by(|a, b| a.end < b.end && a.count > b.count)
            && ranges.last().is_none_or(|range| range.count >= 1);
        if is_valid { Self { ranges, suspects } } else { Self::default() }
    }
}

#[cfg(test)]
mod tests;
