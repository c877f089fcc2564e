//! Judges `rateLimit`. A pop counts surely while it is open or committed, and may still count after a rollback.

use super::History;
use super::work::Hold;
use crate::reference::{Name, State};
use crate::time::Moment;
use std::collections::HashMap;

/// A pop of a group with a rate limit.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CountedPop {
    group_id: i64,
    at: Moment,
    /// The period at the time of the pop. A longer one need not bring it back.
    period: i64,
    limit: i64,
    messages: i64,
}

#[derive(Default)]
pub struct Rates {
    /// Committed or not.
    pops: Vec<CountedPop>,
    /// The time up to which a change of the options or a restore may have emptied a queue's windows.
    forgotten_upto: HashMap<Name, i64>,
}

/// Returns the limit and its period.
fn rate(state: &State, queue: Name, group: Name) -> Option<(i64, i64)> {
    state.queues.get(queue)?;
    let options = state.options_of(queue, group);
    options.limit("rateLimit").zip(options.duration("ratePeriodSeconds"))
}

impl History {
    /// Checks and records a pop that has delivered `messages` of this queue.
    pub(super) fn count_deliveries(&mut self, state: &State, queue: Name, group: Name, messages: i64) {
        let Some((limit, period)) = rate(state, queue, group).filter(|_| messages > 0) else { return };
        let pop = CountedPop { group_id: state.queues[queue].groups[group].id, at: self.now, period, limit, messages };
        let forgotten_upto = self.rates.forgotten_upto.get(queue).copied().unwrap_or(i64::MIN);
        let open =
            self.held_by_others().filter_map(|hold| if let Hold::Counted(pop) = hold { Some(pop) } else { None });
        let sure: Vec<&CountedPop> = state.counted_pops.iter().chain(open).collect();
        // A rolled-back pop leaves its numbers free, and a lower limit looks at fewer of the numbers before them.
        let misses_earlier =
            self.rates.pops.iter().any(|old| old.group_id == pop.group_id && old.limit > limit && !sure.contains(&old));
        let counts = |old: &&CountedPop| {
            old.group_id == pop.group_id
                && old.at.earliest > forgotten_upto
                && !(misses_earlier && old.limit > limit)
                && self.now.is_before(old.at.plus(period.min(old.period))).is_sure()
        };
        let used: i64 = sure.into_iter().filter(counts).map(|old| old.messages).sum();
        ensure!(
            used + messages <= limit,
            "limit: rateLimit is {limit}, but {group} of {queue} gets {messages} after {used}"
        );
        if rate(&self.committed, queue, group).map(|(_, period)| period) != Some(period) {
            self.forget_deliveries(queue);
        }
        self.rates.pops.push(pop);
        self.hold(Hold::Counted(pop));
        self.change(move |state| state.counted_pops.push(pop));
    }

    pub(super) fn forget_deliveries(&mut self, queue: Name) {
        self.rates.forgotten_upto.insert(queue, self.now.latest);
    }

    pub(super) fn may_be_at_rate_limit(&self, state: &State, queue: Name, group: Name, now: Moment) -> bool {
        let (Some((limit, period)), Some(group)) = (rate(state, queue, group), state.group(queue, group)) else {
            return false;
        };
        let may_count =
            |pop: &&CountedPop| pop.group_id == group.id && now.is_before(pop.at.plus(period)).is_possible();
        self.rates.pops.iter().filter(may_count).map(|pop| pop.messages).sum::<i64>() >= limit
    }
}
