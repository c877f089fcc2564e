//! Selects the events of one lease for a subscriber: passes those of other types, and gathers a batch for one handler.

use super::{Budget, Messages, Range, Reader};
use crate::broker::storage::encryption::Opener;
use crate::broker::storage::segment_cache;
use crate::error::Result;
use queen_core::events::{Route, Subscriber, type_of};
use queen_core::segment::Frame;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// One call passes about so many events at most, so that its statement stays short.
const MAX_PASSED: i64 = 5000;
/// A batch ends when it has met so many partitions that begin with an event of another handler, and two more for each member.
const MAX_MISSES: i64 = 8;

/// What all pops of one call share.
pub struct Interest {
    pub subscriber: Subscriber,
    pub stored_types: BTreeSet<String>,
    pub passed: Cell<i64>,
}

impl Interest {
    /// Returns the type of an event and what becomes of it, given the result of [`Opener::open`].
    pub fn route(&self, frame: &Frame<'_>, payload: &str, is_encrypted: bool) -> (Option<String>, Route) {
        if is_encrypted {
            return (None, Route::Alone);
        }
        let headers = frame.headers.and_then(|raw| str::from_utf8(raw).ok());
        let has_handler = |name: &str| self.subscriber.expects(name, &self.stored_types);
        let name = type_of(payload, headers, &self.subscriber.type_at, has_handler);
        let route = self.subscriber.route(name.as_deref(), &self.stored_types);
        (name, route)
    }
}

/// The events of one lease so far.
pub struct Selection {
    interest: Rc<Interest>,
    opener: Opener,
    /// That of the events that were selected last.
    route: Route,
    members: i64,
    misses: i64,
    /// How many messages the reader loads at once. It grows while they are of use.
    pub(super) stride: i64,
}

pub(super) enum Selected {
    Deliver,
    ReadAgain,
    /// The next event is for another lease.
    NotNow,
}

impl Selection {
    pub fn new(interest: Rc<Interest>) -> Self {
        Self { interest, opener: Opener::new(), route: Route::Alone, members: 0, misses: 0, stride: 1 }
    }

    /// Returns whether the lease has left an event to another one.
    pub fn has_left_some(&self) -> bool {
        self.misses > 0
    }

    fn room(&self) -> i64 {
        (if let Route::Batch { size, .. } = self.route { size.into() } else { 1 }) - self.members
    }

    /// Adds delivered events. Returns whether the lease is complete.
    pub(super) fn add(&mut self, events: i64) -> bool {
        (self.members, self.stride) = (self.members + events, 1);
        self.room() <= 0
    }
}

impl Reader<'_> {
    /// Passes the first events of `found` if they are foreign, or narrows it to those that belong into the lease.
    pub(super) fn select_events(
        &self,
        range: &mut Range<'_>,
        found: &mut Messages,
        budget: &mut Budget,
    ) -> Result<Selected> {
        let Some(selection) = &mut budget.events else { return Ok(Selected::Deliver) };
        let (mut run, mut has_ended) = (None, false);
        // A batch spans the foreign events between its own, unless they would count towards a limit.
        let options = self.consumer.options();
        let may_span = options.rate_limit == 0 && options.concurrency == 0 && options.partition_concurrency == 0;
        for segment in &found.segments {
            segment_cache::each_frame(segment, found.first, found.last, |offset, frame| {
                if !has_ended {
                    let (payload, is_encrypted) = selection.opener.open(frame.payload, frame.encrypted)?;
                    let (_, route) = selection.interest.route(frame, &payload, is_encrypted);
                    if may_span && route == Route::Pass && matches!(run, Some((Route::Batch { .. }, _))) {
                        return Ok(());
                    }
                    has_ended = run.is_some_and(|(earlier, _)| earlier != route);
                    run = if has_ended { run } else { Some((route, offset)) };
                }
                Ok(())
            })?;
        }
        let Some((route, last)) = run else { return Ok(Selected::Deliver) };
        let length = last - found.first + 1;
        let is_repeated = range.counts.attempts_of(found.first) > 0 || range.is_deferred;
        if route == Route::Pass {
            let passed = &selection.interest.passed;
            // Those that a batch has spanned are counted already.
            let is_new = |&offset: &i64| range.counts.attempts_of(offset) == 0 && !range.is_deferred;
            passed.set(passed.get() + (found.first..=last).filter(is_new).count() as i64);
            range.skip_to(last);
            selection.stride = if has_ended { 1 } else { (2 * length).min(64) };
            budget.is_full |= passed.get() >= MAX_PASSED;
            return Ok(if budget.is_full { Selected::NotNow } else { Selected::ReadAgain });
        }
        // The events of a batch that has failed come one by one, so that the failure finds its event.
        let route = if is_repeated { Route::Alone } else { route };
        if selection.members > 0 && route != selection.route {
            selection.misses += 1;
            budget.is_full |= selection.misses >= MAX_MISSES + 2 * selection.members;
            return Ok(Selected::NotNow);
        }
        selection.route = route;
        let room = selection.room().min(budget.messages);
        if !has_ended && found.last - found.first + 1 == selection.stride && selection.stride < room {
            selection.stride = (8 * selection.stride).min(room);
            return Ok(Selected::ReadAgain);
        }
        found.narrow(found.first, last.min(found.first + room - 1));
        Ok(Selected::Deliver)
    }
}
