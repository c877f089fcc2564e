//! Chooses the events of one lease, which is one call of a handler.

use super::Route;

/// The most events that are read at once in a run of ignored ones.
const MAX_IGNORED_WINDOW: usize = 64;
/// A window that a batch has used up grows by this factor.
const WINDOW_GROWTH: usize = 8;

/// An event, and what becomes of it.
#[derive(PartialEq, Debug)]
pub struct Routed<E> {
    /// The route of its type. An event of a handler for batches keeps it, even if it comes in a list of one.
    pub route: Route,
    /// Whatever the caller needs to deliver it.
    pub event: E,
}

/// What has happened to an event in its group so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Past {
    /// No delivery has gone wrong.
    Clean {
        /// Only events with the same count share a batch, so that one that is deferred for long holds up no newer ones.
        deferrals: i32,
    },
    /// It has failed, its batch has, or its lease has expired. It comes alone, so that the next failure finds its event.
    Failed,
}

impl Past {
    /// That of an event that was never delivered.
    pub const NEW: Self = Self::Clean { deferrals: 0 };
}

/// The events that a lease has so far.
#[derive(Clone, Copy, Default)]
pub struct OpenLease {
    kind: Option<(Route, Past)>,
    events: usize,
}

impl OpenLease {
    /// Adds so many events, which begin with one of this route and past.
    pub fn add(&mut self, route: Route, past: Past, events: usize) {
        self.kind = Some((route, past));
        self.events += events;
    }

    /// Returns the number of its events.
    pub fn events(&self) -> usize {
        self.events
    }

    /// Returns whether no event can join.
    pub fn is_full(&self) -> bool {
        self.kind.is_some_and(|(route, past)| self.room_for(route, past) == 0)
    }

    fn room_for(&self, route: Route, past: Past) -> usize {
        match (route, past) {
            _ if self.kind.is_some_and(|kind| kind != (route, past)) => 0,
            (Route::Batch { size, .. }, Past::Clean { .. }) => (size as usize).saturating_sub(self.events),
            _ => usize::from(self.events == 0),
        }
    }
}

/// Describes the next events of a partition, which the caller has read.
#[derive(Clone, Copy)]
pub struct Window {
    /// How many it has asked for. If it has got fewer, no more can be read now.
    pub size: usize,
    /// That of the first event. No later one has a worse past.
    pub past: Past,
    /// How many events the group's limits allow. At least 1.
    pub allowed: usize,
    /// Whether a batch may cover ignored events between its own. They would count towards a limit.
    pub may_span_ignored: bool,
}

/// What becomes of the first events of a [`Window`].
#[derive(PartialEq, Debug)]
pub enum Choice<E> {
    /// They join the lease. Ignored ones stand only between others.
    Take(Vec<Routed<E>>),
    /// They are completed without a handler.
    Ignore {
        /// How many.
        events: usize,
        /// How many to read next.
        next_window: usize,
    },
    /// The batch may have more: choose again, from a window of this size.
    Widen(usize),
    /// The first event does not fit this lease.
    OtherLease,
    /// The first event is for another process of the group.
    OtherProcess,
}

/// Chooses from the events of a window. Routing an event may mean decrypting it, so this draws no more than it needs.
pub fn choose<E, Error>(
    lease: &OpenLease,
    window: Window,
    mut events: impl Iterator<Item = Result<Routed<E>, Error>>,
) -> Result<Choice<E>, Error> {
    let Some(first) = events.next().transpose()? else { return Ok(Choice::Take(Vec::new())) };
    let route = first.route;
    let room = match route {
        Route::Pass => return ignore_run(events),
        Route::OtherProcess => return Ok(Choice::OtherProcess),
        Route::Alone | Route::Batch { .. } => lease.room_for(route, window.past).min(window.allowed),
    };
    if room == 0 {
        return Ok(Choice::OtherLease);
    }
    let mut taken = vec![first];
    for next in events.take(room - 1) {
        let next = next?;
        let fits = next.route == route || (next.route == Route::Pass && window.may_span_ignored);
        if !fits {
            break;
        }
        taken.push(next);
    }
    if taken.len() == window.size && window.size < room {
        return Ok(Choice::Widen(room.min(WINDOW_GROWTH * window.size)));
    }
    while taken.pop_if(|last| last.route == Route::Pass).is_some() {}
    Ok(Choice::Take(taken))
}

/// `following` are the events behind an ignored one.
fn ignore_run<E, Error>(following: impl Iterator<Item = Result<Routed<E>, Error>>) -> Result<Choice<E>, Error> {
    let mut events = 1;
    for next in following {
        if next?.route != Route::Pass {
            return Ok(Choice::Ignore { events, next_window: 1 });
        }
        events += 1;
    }
    Ok(Choice::Ignore { events, next_window: MAX_IGNORED_WINDOW.min(2 * events) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: Route = Route::Batch { handler: 0, size: 5 };
    const WINDOW: Window = Window { size: 20, past: Past::NEW, allowed: 100, may_span_ignored: true };

    /// `b` is for a batch, `s` single, `x` ignored, `o` for another process, and `!` must not be drawn.
    fn routed(letter: char) -> Result<Routed<char>, ()> {
        let route = match letter {
            'b' => BATCH,
            's' => Route::Alone,
            'x' => Route::Pass,
            'o' => Route::OtherProcess,
            _ => return Err(()),
        };
        Ok(Routed { route, event: letter })
    }

    fn choice(lease: &OpenLease, window: Window, letters: &str) -> Choice<char> {
        choose(lease, window, letters.chars().map(routed)).unwrap()
    }

    fn take(letters: &str) -> Choice<char> {
        Choice::Take(letters.chars().flat_map(routed).collect())
    }

    #[test]
    fn the_first_event_decides_and_no_needless_one_is_drawn() {
        for (window, letters, expected) in [
            (WINDOW, "s!", take("s")),
            (WINDOW, "bbbbb!", take("bbbbb")),
            (WINDOW, "bxbxs!", take("bxb")),
            (WINDOW, "bo!", take("b")),
            (WINDOW, "o!", Choice::OtherProcess),
            (WINDOW, "xxb!", Choice::Ignore { events: 2, next_window: 1 }),
            (WINDOW, "xxx", Choice::Ignore { events: 3, next_window: 6 }),
            (Window { size: 1, ..WINDOW }, "b", Choice::Widen(5)),
            (Window { size: 2, allowed: 2, ..WINDOW }, "bb", take("bb")),
            (Window { may_span_ignored: false, ..WINDOW }, "bx!", take("b")),
            (Window { past: Past::Failed, ..WINDOW }, "b!", take("b")),
            (Window { past: Past::Clean { deferrals: 3 }, ..WINDOW }, "bbb", take("bbb")),
        ] {
            assert_eq!(choice(&OpenLease::default(), window, letters), expected, "{letters}");
        }
    }

    #[test]
    fn a_batch_goes_on_only_with_events_of_its_handler_and_its_past() {
        let mut lease = OpenLease::default();
        lease.add(BATCH, Past::NEW, 3);
        assert_eq!(choice(&lease, WINDOW, "bb!"), take("bb"));
        assert_eq!(choice(&lease, WINDOW, "s!"), Choice::OtherLease);
        for past in [Past::Failed, Past::Clean { deferrals: 1 }] {
            assert_eq!(choice(&lease, Window { past, ..WINDOW }, "b!"), Choice::OtherLease);
        }
        assert!(!lease.is_full());
        lease.add(BATCH, Past::NEW, 2);
        assert!(lease.is_full());
    }
}
