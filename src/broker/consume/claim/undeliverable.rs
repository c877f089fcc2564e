//! Makes a pop turn **undeliverable** messages into dead letters: those past their deadline (if the queue option
//! `deadlines` is on), and those delivered too often without an acknowledgment (if `maxDeliveries` is set).

use crate::broker::consume::claim::{Claiming, Messages};
use crate::broker::consume::segment_cache;
use crate::broker::dead_letters::file::{self, Failure};
use crate::error::Result;
use crate::pg::timestamp::iso;
use crate::pg::{clock, transaction};
use crate::tables::compatible_release;
use crate::tables::cursor::Cursor;
use queen_core::classify::Class;
use queen_core::deadline;
use queen_core::options::QueueOptions;

/// Maximum number of undeliverable messages that one pop turns into dead letters, because the client waits until all
/// these dead letters are written.
const MAX_UNDELIVERABLE_PER_POP: usize = 100;

/// Number of undeliverable messages that a pop has turned into dead letters.
#[derive(Default)]
pub(super) struct FiledCount(usize);

impl FiledCount {
    pub fn any(&self) -> bool {
        self.0 > 0
    }
}

pub(super) enum Next {
    /// Deliver the batch without its undeliverable messages.
    Deliver,
    /// All messages that were read are undeliverable, so read the next messages.
    ReadOn,
    /// The pop has created the maximum number of dead letters, so it leaves the remaining messages to the next pop.
    Stop,
}

#[derive(Clone, Copy)]
enum Cause {
    /// The message's deadline, given in microseconds since 2000-01-01 UTC, has passed.
    Expired(i64),
    Deliveries(i32),
}

/// Returns whether a batch may contain messages that have expired or were delivered too often. Compares only the
/// batch's first message with the limit `maxDeliveries`, because no later message has been delivered more often.
pub(super) fn is_possible(options: &QueueOptions, cursor: &Cursor, found: &Messages) -> bool {
    options.deadlines
        || (options.max_deliveries > 0 && cursor.deliveries.attempts_of(found.first) >= options.max_deliveries)
}

impl Claiming<'_> {
    /// Removes the undeliverable messages from the start of the batch, turns them into dead letters, and moves the
    /// in-memory copy of the group's cursor past them. If an undeliverable message follows a deliverable one, ends the
    /// batch there and leaves the rest to the next pop.
    ///
    /// A group that gets only the newest message (conflation) skips the older ones even if the newest is undeliverable.
    pub(super) fn file_undeliverable(
        &self,
        cursor: &mut Cursor,
        found: &mut Messages,
        filed: &mut FiledCount,
        now: i64,
    ) -> Result<Next> {
        let (mut front, mut deliver) = (Vec::new(), None);
        for segment in &found.segments {
            segment_cache::each_frame(self.partition.pid, segment, found.first, found.last, |offset, frame| {
                match (self.cause(cursor, offset, frame.headers, now), deliver) {
                    (Some(cause), None) => front.push((offset, cause)),
                    (Some(_), Some((first, last))) if last == i64::MAX => deliver = Some((first, offset - 1)),
                    (None, None) => deliver = Some((offset, i64::MAX)),
                    _ => {}
                }
                Ok(())
            })?;
        }
        let allowed = MAX_UNDELIVERABLE_PER_POP - filed.0;
        let too_many = front.len() > allowed;
        front.truncate(allowed);
        for (offset, cause) in front {
            self.file(cursor, offset, cause, now)?;
            filed.0 += 1;
        }
        match deliver {
            _ if too_many => Ok(Next::Stop),
            None if filed.0 >= MAX_UNDELIVERABLE_PER_POP => Ok(Next::Stop),
            None => Ok(Next::ReadOn),
            Some((first, last)) => {
                if first > found.first {
                    found.first = first;
                    found.leased_after = first - 1;
                }
                found.last = found.last.min(last);
                let (first, last) = (found.first, found.last);
                found.segments.retain(|segment| segment.end >= first && segment.base <= last);
                Ok(Next::Deliver)
            }
        }
    }

    fn cause(&self, cursor: &Cursor, offset: i64, headers: Option<&[u8]>, now: i64) -> Option<Cause> {
        let options = &self.queue.options;
        if options.deadlines
            // Ignore an invalid deadline, which can exist if the message was pushed while the queue's option
            // `deadlines` was off.
            && let Some(deadline) = headers.and_then(|h| deadline::from_headers(h).ok().flatten())
        {
            let deadline = deadline.saturating_sub(clock::EPOCH_SHIFT);
            if deadline <= now {
                return Some(Cause::Expired(deadline));
            }
        }
        let deliveries = cursor.deliveries.attempts_of(offset);
        (options.max_deliveries > 0 && deliveries >= options.max_deliveries).then_some(Cause::Deliveries(deliveries))
    }

    fn file(&self, cursor: &mut Cursor, offset: i64, cause: Cause, now: i64) -> Result<()> {
        if self.queue.options.dead_letter_enabled() {
            let (text, reason, class) = match cause {
                Cause::Expired(deadline) => {
                    (format!("not delivered: the deadline {} has passed", iso(deadline)), "expired", Class::Expired)
                }
                Cause::Deliveries(n) => {
                    (compatible_release::read().max_deliveries_error(n), "max_deliveries", Class::Poison)
                }
            };
            let failure = Failure {
                offset,
                text: text.into(),
                reason: reason.into(),
                class: Some(class),
                code: None,
                attempts: cursor.deliveries.attempts_of(offset),
                retries: cursor.retries,
                first_failed_at: cursor.failing_since.unwrap_or(now),
                now,
            };
            file::file(self.tables, self.queue, self.partition, self.group, &failure, None)?;
        }
        cursor.skip_to(offset);
        transaction::require_durable();
        Ok(())
    }
}
