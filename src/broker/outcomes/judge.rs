//! Tells how far a group is with a stored message. A completion leaves no row, so it is what remains when nothing else applies.

use crate::broker::position::progress::State;
use crate::broker::position::{Consumer, Position};
use crate::error::Result;
use crate::pg::process::clock;
use crate::tables::message_fate::{self, Event};
use crate::tables::{job_value, outcome, segment};
use queen_core::jobs::lifecycle::{Ending, Stage};
use queen_core::jobs::outcome::Outcome;
use std::collections::HashMap;

/// A stored message of a partition.
#[derive(Clone, Copy)]
pub struct Place {
    pub offset: i64,
    pub stored_at: i64,
}

/// From when on a group's messages are completed unless the table `outcome` says otherwise.
#[derive(Clone, Copy)]
struct Certainty {
    /// The group may have begun behind messages that were stored earlier.
    start: i64,
    /// An older release may have settled messages that were stored earlier.
    recorded_since: i64,
}

/// Remembers what all messages of a group share.
#[derive(Default)]
pub struct Judge(HashMap<i64, Certainty>);

impl Judge {
    pub fn stage(&mut self, consumer: &Consumer<'_>, place: Place) -> Result<Stage> {
        self.stage_in(&consumer.delivery_state_of(place.offset), consumer, place)
    }

    /// Like [`Self::stage`], for a caller that has read the state.
    pub fn stage_in(&mut self, state: &State, consumer: &Consumer<'_>, place: Place) -> Result<Stage> {
        Ok(match state {
            State::Settled => Stage::Ended(self.ending(consumer, place)?),
            State::Unsettled(delivery) if delivery.is_leased(clock::now()) => Stage::Running,
            State::Unsettled(_) | State::Unreceived => Stage::Waiting,
        })
    }

    /// The caller has seen that the message is settled. If retention deletes it meanwhile, the answer may be wrong, so
    /// the caller must notice that afterwards.
    pub fn ending(&mut self, consumer: &Consumer<'_>, Place { offset, stored_at }: Place) -> Result<Ending> {
        let (tables, (gid, pid)) = (consumer.tables, consumer.ids());
        if consumer.foreign_replays().contains(offset) {
            return Ok(Outcome::Skipped.into());
        }
        if let Some(ending) = outcome::find(tables, gid, pid, offset) {
            return Ok(ending);
        }
        if let at @ Some(_) = job_value::completed_at(tables, (gid, pid), offset) {
            return Ok(Ending { at, ..Outcome::Completed.into() });
        }
        let certainty = *self.0.entry(gid).or_insert_with(|| Certainty {
            start: consumer.group.start_at.max(outcome::former_start(tables, gid).unwrap_or(i64::MIN)),
            recorded_since: outcome::recorded_since(gid).unwrap_or(i64::MIN),
        });
        let is_before_start =
            stored_at < certainty.start && consumer.start_offset().is_none_or(|start| offset <= start);
        let outcome = if is_before_start && matches!(consumer.position(), Position::Unread) {
            Outcome::Skipped
        } else if stored_at < certainty.recorded_since {
            return under_older_release(consumer, offset);
        } else if is_before_start || consumer.group.conflation {
            Outcome::Settled
        } else {
            Outcome::Completed
        };
        Ok(outcome.into())
    }
}

/// Up to 0.2.0, only dead letters and the audit log tell.
fn under_older_release(consumer: &Consumer<'_>, offset: i64) -> Result<Ending> {
    let Consumer { tables, queue, partition, group } = *consumer;
    let Some(stored) = segment::holding(tables, partition.pid, offset) else { return Ok(Outcome::Settled.into()) };
    let frame = stored.frame(offset)?;
    let frame = frame.as_frame();
    if message_fate::is_dead_letter(tables, partition.id, &frame.transaction_id_text(), Some(offset), &group.name) {
        return Ok(Outcome::Dead.into());
    }
    Ok(match message_fate::last_event(queue.tenant, &queue.name, Some(&group.name), frame.id) {
        Some(Event::Cancelled(ending)) => ending,
        Some(Event::Replayed { .. }) => Outcome::Dead.into(),
        None => Outcome::Settled.into(),
    })
}
