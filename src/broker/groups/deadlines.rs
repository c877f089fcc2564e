//! Decides whether a message is past its deadline, for pops and for the warnings of replays alike.

use queen_core::types::Timestamp;

use queen_core::deadline;
use queen_core::options::QueueOptions;

/// Returns the deadline in these headers. Ignores an invalid one, which can exist if
/// the message was pushed while the queue's option `deadlines` was off.
pub fn deadline_of(headers: Option<&[u8]>) -> Option<Timestamp> {
    deadline::from_headers(headers?).ok()?.map(Timestamp::from_unix_micros)
}

/// Returns the deadline if it keeps the message from a group with these options.
pub fn missed_deadline(options: &QueueOptions, headers: Option<&[u8]>, now: Timestamp) -> Option<Timestamp> {
    deadline_of(headers.filter(|_| options.deadlines)).filter(|&deadline| deadline <= now)
}
