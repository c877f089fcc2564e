//! The exact results of acknowledgments in an ordered partition.

use super::duplicates::is_unique_key;
use super::failures::{Ack, Failures, Fate, Status, UNDONE};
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
    /// The earlier failures of the message that the call has failed.
    pub earlier_failures: i64,
    /// The cases of the rule for [`Counting::EachMessage`] that the call has met.
    pub situations: Vec<&'static str>,
}

/// What has a count of failures and of deliveries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Counting {
    WholeBatch,
    EachMessage,
}

pub struct Call<'a> {
    pub place: &'a Place,
    pub acks: &'a [Ack],
    /// Whether the call passes the id of the partition's lease. Otherwise it passes none.
    pub has_lease_id: bool,
    pub is_leased: bool,
    /// The last offset that the call can acknowledge.
    pub last_offset: i64,
    /// Whether the lease has further partitions, and the call fails all their messages.
    pub fails_other_partitions: bool,
    pub counting: Counting,
    pub now: Moment,
}

pub const INVALID_LEASE: &str = "invalid or expired lease";
pub const ERRORS: [&str; 5] = [INVALID_LEASE, "no leased batch", "already committed", "unresolvable", "blocked key"];

fn refused(error: &'static str) -> AckResult {
    AckResult { error: Some(error), ..AckResult::default() }
}

/// Returns the stored messages that the partition's ordered lease has delivered, and that are not settled.
pub fn awaiting_answer(state: &State, place: &Place) -> Vec<i64> {
    let position = state.position(place);
    let mut leased: Vec<i64> = position.leases().filter(|(_, lease)| lease.is_ordered).map(|one| one.0).collect();
    let delivered = leased.split_off(if state.group_at(place).conflates { leased.len().saturating_sub(1) } else { 0 });
    delivered.into_iter().filter(|&offset| offset >= state.partition(place).start).collect()
}

/// Returns whether the call would complete a message behind one of `offsets` that it does not name.
pub fn skips_one_of(offsets: &[i64], state: &State, place: &Place, acks: &[Ack]) -> bool {
    let status_of = |&offset: &i64| {
        let key = &state.partition(place).message(offset).key;
        acks.iter().filter(|ack| ack.key == *key).map(|ack| ack.status).min()
    };
    let before_failure = offsets.iter().map(status_of).take_while(|one| one.is_none_or(|is| is == Status::Completed));
    before_failure.skip_while(Option::is_some).any(|status| status.is_some())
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
            earlier_failures: 0,
            situations: Vec::new(),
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
    let is_ahead = |offset| awaiting_answer(state, call.place).iter().any(|&at| at < offset && Some(at) > completed);
    let options = state.options_at(call.place);

    let counts_each = call.counting == Counting::EachMessage;
    let is_skipped = |offset| conflates && before.last_delivered().is_some_and(|delivered| offset < delivered);
    let begins_anew = counts_each && completed.is_some_and(|offset| !is_skipped(offset));
    let failures = if begins_anew { Failures::default() } else { before.failures.clone() };
    let fails_whole_lease = found().all(|(_, ack)| matches!(ack.status, Status::Failed | Status::Dlq))
        && found().any(|(offset, _)| offset == call.last_offset);
    let narrows = counts_each && !conflates;
    let first = before.leases().map(|(offset, _)| offset).find(|&offset| completed.is_none_or(|done| offset > done));
    let first = first.unwrap_or(i64::MAX);
    // A consumer that fails several messages together has not said which is bad.
    let blames_none = narrows
        && fails_whole_lease
        && options.limit("maxDeliveries") != Some(1)
        && failure.is_some_and(|(offset, ack)| offset == first && ack.status == Status::Failed)
        && (first < call.last_offset || call.fails_other_partitions);
    let relies_on_deliveries =
        options.limit("maxDeliveries").is_some_and(|limit| limit <= 2 || limit <= options.number("retryLimit"));
    // The leased messages from this offset on have not used their delivery.
    let first_spared = |fate: Fate| {
        failure.and_then(|(offset, ack)| match ack.status {
            Status::Release => Some(0),
            _ if fate != Fate::Returns && is_ahead(offset) => (options.limit("maxDeliveries") != Some(1)).then_some(0),
            Status::Retry if counts_each && ack.reason != Some(UNDONE) => Some(0),
            Status::Failed if narrows && fate == Fate::Returns && !relies_on_deliveries => Some(first + 1),
            Status::Failed | Status::Dlq if narrows && !fails_whole_lease => Some(offset + 1),
            _ => None,
        })
    };
    let fates = failure.map_or(vec![Fate::Completed], |(_, ack)| ack.fates(&failures, options, call.now));

    let situations = |fate: Fate| {
        let of_failures = match failure {
            _ if failures.count == before.failures.count || completed == Some(call.last_offset) => None,
            Some((_, ack)) if ack.status == Status::Failed => {
                Some("a call completes a message that has failed, and fails a later one")
            }
            _ => Some("a completion within a batch ends a count of failures"),
        };
        let of_deliveries =
            failure.filter(|_| counts_each).and_then(|(offset, ack)| match (ack.status, first_spared(fate)) {
                _ if fate != Fate::Returns && is_ahead(offset) => Some("a message dies behind unsettled ones"),
                (Status::Retry, None) => Some("a retry is undone"),
                (Status::Retry, _) if conflates => Some("a conflating group retries"),
                (Status::Retry, _) => Some("a retry is free"),
                _ if blames_none && !fates.contains(&Fate::Returns) && first == call.last_offset => {
                    Some("a single message fails with other partitions, and not for good")
                }
                _ if blames_none && !fates.contains(&Fate::Returns) => Some("a whole lease does not fail for good"),
                _ if ack.status == Status::Release || conflates || offset == call.last_offset => None,
                (_, None) => Some("a call fails its whole lease"),
                _ if fails_whole_lease => Some("a whole lease fails, and only its first message pays"),
                _ if fate == Fate::Returns => Some("a failure spares the messages behind it"),
                _ => Some("a final failure spares the messages behind it"),
            });
        of_failures.into_iter().chain(of_deliveries).collect()
    };

    let outcome = |fate: Fate| {
        let mut position = Position { failures: failures.clone(), ..before.clone() };
        if let Some(completed) = completed {
            position.settle_up_to(completed);
            position.failures.pause_end = None;
        }
        let is_finished = completed.is_some() && completed == before.ordered_lease().map(|(last, _)| last);
        let is_finished = is_finished && completed == Some(call.last_offset);
        match failure {
            Some((_, ack)) if fate == Fate::Returns => {
                position.failures.add(ack, options, call.now);
                if narrows && ack.status == Status::Failed {
                    position.failed_upto = position.failed_upto.max(Some(call.last_offset));
                    if call.acks.iter().any(|ack| ack.status == Status::Completed) {
                        position.told_apart = Some(first);
                    }
                }
            }
            Some((offset, _)) if is_ahead(offset) => {
                position.messages.retain(|&earlier, _| earlier < offset);
                position.dead_ahead.insert(offset, None);
                position.failures = Failures::default();
            }
            Some((offset, _)) => {
                position.settle_up_to(offset);
                position.failures = Failures::default();
            }
            None if is_finished => position.failures = Failures::default(),
            None => {}
        }
        if let Some(first) = first_spared(fate) {
            // A conflating group has got only the last message, so the others have no attempt to take back.
            let spared = position.messages.range_mut(first..).map(|(_, one)| one);
            spared.filter(|one| one.lease.is_some() && one.attempts > 0).for_each(|one| one.attempts -= 1);
        }
        if let Some((_, ack)) = failure.filter(|_| position.messages.values().all(|one| one.attempts == 0)) {
            let offset = if conflates { call.last_offset } else { position.next_offset() };
            let is_retried = ack.status == Status::Retry;
            if is_retried || (conflates && ack.status == Status::Release && position.failures.pause_end.is_some()) {
                let progress = position.messages.entry(offset).or_default();
                (progress.is_returned, progress.deferrals) = (true, is_retried.into());
            }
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
            earlier_failures: match failure {
                Some((offset, _)) if narrows && offset > first => {
                    failures.count.min(before.progress(offset).attempts - 1)
                }
                _ => failures.count,
            },
            situations: situations(fate),
        }
    };
    if blames_none { vec![outcome(Fate::Returns)] } else { fates.iter().copied().map(outcome).collect() }
}
