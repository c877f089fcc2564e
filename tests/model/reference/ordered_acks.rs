//! The exact results of acknowledgments in an ordered partition.

use super::duplicates::is_unique_key;
use super::failures::{Ack, Failures, Fate, Status};
use super::position::Position;
use super::{Place, State};
use crate::time::Moment;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AckResult {
    /// The beginning of the error text.
    pub error: Option<&'static str>,
    pub lease_released: bool,
    pub dlq: bool,
    pub dropped: bool,
    pub noop: bool,
}

pub struct Outcome {
    pub results: Vec<AckResult>,
    pub position: Position,
    pub dead_letter: Option<i64>,
    pub dropped: Option<i64>,
}

pub struct Call<'a> {
    pub place: &'a Place,
    pub acks: &'a [Ack],
    /// Whether the call passes the id of the partition's lease. Otherwise it passes none.
    pub has_lease_id: bool,
    pub is_leased: bool,
    /// The last offset that the call can acknowledge.
    pub last_offset: i64,
    pub now: Moment,
}

pub const INVALID_LEASE: &str = "invalid or expired lease";
pub const ERRORS: [&str; 5] = [INVALID_LEASE, "no leased batch", "already committed", "unresolvable", "blocked key"];

fn refused(error: &'static str) -> AckResult {
    AckResult { error: Some(error), ..AckResult::default() }
}

/// Returns each outcome that the call may have.
pub fn outcomes(state: &State, call: &Call<'_>) -> Vec<Outcome> {
    let before = state.position(call.place);
    if call.has_lease_id && !call.is_leased {
        return vec![Outcome {
            results: vec![refused(INVALID_LEASE); call.acks.len()],
            position: before,
            dead_letter: None,
            dropped: None,
        }];
    }
    let stored = state.partition(call.place).stored();
    let offsets = |ack: &Ack| stored.iter().filter(|m| m.key == ack.key).map(|m| m.offset).collect::<Vec<_>>();
    let conflates = state.group_at(call.place).conflates;
    let was_settled = |ack: &Ack| {
        let remembered = if is_unique_key(&ack.key) { &state.partition(call.place).messages[..] } else { stored };
        remembered.iter().any(|m| m.key == ack.key && m.offset <= before.floor)
    };
    let offset_of = |ack: &Ack| {
        let mut open = offsets(ack);
        open.retain(|&offset| offset > before.floor && offset <= call.last_offset);
        open.retain(|&offset| match before.is_held_up() {
            true => before.progress(offset).lease.is_some(),
            false => before.place_of_replay(offset).is_none(),
        });
        // A conflating consumer has got only the last message of its lease.
        let delivered = open.last().filter(|&&last| conflates && last == call.last_offset);
        // The ack of a settled key may be a repeat, so it reaches none of the skipped messages.
        let may_be_repeat = conflates && call.last_offset != i64::MAX && was_settled(ack);
        delivered.or(open.first().filter(|_| !may_be_repeat)).copied()
    };
    let found = || call.acks.iter().filter_map(|ack| Some((offset_of(ack)?, ack)));
    // The first failure decides about the messages after it.
    let failure = found().filter(|(_, ack)| ack.status != Status::Completed).min_by_key(|(at, ack)| (*at, ack.status));
    let completed = found().map(|(at, _)| at).filter(|&at| failure.is_none_or(|(failed, _)| at < failed)).max();
    let failure = failure.filter(|_| call.has_lease_id);
    let options = state.options_at(call.place);

    let outcome = |fate: Fate| {
        let mut position = before.clone();
        if let Some(completed) = completed {
            position.settle_up_to(completed);
            position.failures.pause_end = None;
        }
        let is_finished = completed.is_some() && completed == before.ordered_lease().map(|(last, _)| last);
        let is_finished = is_finished && completed == Some(call.last_offset);
        match failure {
            Some((_, ack)) if fate == Fate::Returns => position.failures.add(ack, options, call.now),
            Some((offset, _)) => {
                position.settle_up_to(offset);
                position.failures = Failures::default();
            }
            None if is_finished => position.failures = Failures::default(),
            None => {}
        }
        if failure.is_some_and(|(_, ack)| ack.status == Status::Release) {
            // A conflating group has got only the last message, so the others have no attempt to take back.
            let leased = position.messages.values_mut().filter(|one| one.lease.is_some() && one.attempts > 0);
            leased.for_each(|one| one.attempts -= 1);
        }
        let lease_released = is_finished || failure.is_some();
        if lease_released {
            position.end_ordered_lease();
        }
        let offset_with = |wanted: Fate| failure.map(|(offset, _)| offset).filter(|_| fate == wanted);
        let result = |ack: &Ack| {
            let is_settled = offsets(ack).iter().any(|&offset| before.is_settled(offset));
            match offset_of(ack) {
                Some(offset) if ack.status == Status::Completed || call.has_lease_id => AckResult {
                    lease_released,
                    dlq: offset_with(Fate::DeadLetter) == Some(offset),
                    dropped: offset_with(Fate::Dropped) == Some(offset),
                    ..AckResult::default()
                },
                Some(_) if call.is_leased => refused(INVALID_LEASE),
                Some(_) => refused("no leased batch"),
                None if is_settled && ack.status == Status::Completed => {
                    AckResult { noop: true, ..AckResult::default() }
                }
                None if is_settled => refused("already committed"),
                None if before.is_held_up() && !call.has_lease_id => refused("blocked key"),
                None => refused("unresolvable"),
            }
        };
        Outcome {
            results: call.acks.iter().map(result).collect(),
            position,
            dead_letter: offset_with(Fate::DeadLetter),
            dropped: offset_with(Fate::Dropped),
        }
    };
    let fates = failure.map_or(vec![Fate::Completed], |(_, ack)| ack.fates(&before.failures, options, call.now));
    fates.into_iter().map(outcome).collect()
}
