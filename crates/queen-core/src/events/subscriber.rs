//! What a subscriber says about itself, and what follows from it.

use super::terms::{ALL_TYPES, Agreement, Terms};
use crate::error::{Error, ErrorKind};
use crate::jobs::job_queue::{Answer, Mode, Setup, StartAt};
use crate::names::{MAX_SHOWN_CHARS, check_group, cut};
use crate::options::{GroupOptions, Parallel, QueueOptions};
use serde::Deserialize;
use std::collections::BTreeSet;

const MAX_BATCH: i32 = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Handler {
    types: Vec<String>,
    batch: Option<i32>,
}

/// The argument `settings` of `queen.declare_events`, whose header describes the fields.
#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Subscriber {
    handlers: Vec<Handler>,
    ignore: Vec<String>,
    /// The path to the type in a payload.
    pub type_at: Vec<String>,
    ordered: Option<bool>,
    attempts: Option<i32>,
    rate: Option<(i32, i32)>,
    key_rate: Option<(i32, i32)>,
    key_concurrency: Option<i32>,
    /// `None` keeps the group's value.
    pub block_on_dead_letter: Option<bool>,
    /// The group whose repairs and discards a new group gets.
    pub rebuild_of: Option<String>,
    /// `None` starts like `Oldest`, but nobody has confirmed that.
    pub start: Option<StartAt>,
    /// The libraries send this key, without which the extension 0.9.0 only warns of a gap.
    #[serde(rename = "refuseGap")]
    _refuse_gap: Option<bool>,
}

/// What becomes of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// It is not the group's.
    Pass,
    /// It is delivered with a lease of its own, also if it cannot be read.
    Alone,
    /// It is the group's, but this process has no handler for it.
    OtherProcess,
    /// It shares a lease with other events of its handler.
    Batch {
        /// The handler's position in the settings.
        handler: usize,
        /// The most events of one lease.
        size: i32,
    },
}

impl Subscriber {
    /// Reads and checks a JSON object.
    pub fn parse(json: &str) -> Result<Self, Error> {
        let invalid = |problem: &str| {
            Error::new(ErrorKind::InvalidOption, format!("the subscriber's settings are invalid: {problem}"))
        };
        let settings: Self = serde_json::from_str(json).map_err(|error| invalid(&cut(&error.to_string(), 300)))?;
        settings.problem().map_or(Ok(settings), |problem| Err(invalid(&problem)))
    }

    fn problem(&self) -> Option<String> {
        let mut seen = BTreeSet::new();
        for name in self.types().chain(&self.ignore) {
            let problem = match name.as_str() {
                _ if !seen.insert(name) => "is named twice",
                _ if name.is_empty() || name.contains('\0') => "is empty or has a NUL",
                _ if name != ALL_TYPES && name.contains('*') => "is a pattern, but * can only stand alone",
                _ => continue,
            };
            return Some(format!("the type {:?} {problem}", cut(name, MAX_SHOWN_CHARS)));
        }
        let mut sizes = self.handlers.iter().filter_map(|handler| handler.batch);
        let problems = [
            (
                self.handlers.is_empty() || self.handlers.iter().any(|one| one.types.is_empty()),
                "it needs a handler, and each handler a type",
            ),
            (sizes.any(|size| !(1..=MAX_BATCH).contains(&size)), "a batch has 1 to 10000 events"),
            (self.attempts.is_some_and(|attempts| attempts < 1), "attempts must be at least 1"),
            (
                self.rate.into_iter().chain(self.key_rate).any(|(events, seconds)| events < 0 || seconds < 1),
                "a rate is 0 or more events in 1 or more seconds",
            ),
            (self.key_concurrency.is_some_and(|limit| limit < 1), "the concurrency of a key must be at least 1"),
            (
                self.key_concurrency.is_some() && self.ordered != Some(false),
                "a concurrency for each key needs ordered to be false",
            ),
            (self.rebuild_of.is_some() && !self.is_ordered(), "rebuildOf needs ordered to be true"),
            (self.rebuild_of.is_some() && self.start == Some(StartAt::Now), "with rebuildOf, start cannot be now"),
            (
                self.rebuild_of.as_deref().is_some_and(|name| check_group(name).is_err()),
                "rebuildOf must be the name of a group",
            ),
        ];
        problems.into_iter().find(|(is_there, _)| *is_there).map(|(_, problem)| problem.to_owned())
    }

    /// Returns whether it wants the events of a key one after the other.
    pub fn is_ordered(&self) -> bool {
        self.ordered != Some(false)
    }

    /// Returns the types of its handlers.
    pub fn types(&self) -> impl Iterator<Item = &String> {
        self.handlers.iter().flat_map(|handler| &handler.types)
    }

    /// Returns the most events of one lease.
    pub fn largest_batch(&self) -> i32 {
        self.handlers.iter().filter_map(|handler| handler.batch).max().unwrap_or(1)
    }

    /// Returns what it claims for its group.
    pub fn terms(&self) -> Terms {
        Terms {
            ordered: self.is_ordered(),
            rate: self.rate.unwrap_or((0, 1)),
            key_concurrency: self.key_concurrency,
            key_rate: self.key_rate,
            types: self.types().cloned().collect(),
            ignore: self.ignore.iter().cloned().collect(),
        }
    }

    /// Stops ignoring the types that a newer subscriber has brought back to the group, whose types are `stored`. One
    /// with a handler for all types goes on, because that handler would get what its author has excluded.
    pub fn follow_group(&mut self, is_ignored_by_group: impl Fn(&str) -> bool, stored: &BTreeSet<String>) {
        let is_back =
            |name: &String| !is_ignored_by_group(name) && (stored.contains(name) || stored.contains(ALL_TYPES));
        if !self.takes_all() {
            self.ignore.retain(|name| !is_back(name));
        }
    }

    /// Returns whether a handler takes events without a type.
    pub fn takes_all(&self) -> bool {
        self.handler_of(ALL_TYPES).is_some()
    }

    fn handler_of(&self, name: &str) -> Option<Route> {
        let handler = self.handlers.iter().position(|handler| handler.types.iter().any(|one| one == name))?;
        Some(self.handlers[handler].batch.map_or(Route::Alone, |size| Route::Batch { handler, size }))
    }

    /// Returns whether this subscriber has a handler for exactly this type, or its group, which has the types `stored`, has had one.
    pub fn expects(&self, name: &str, stored: &BTreeSet<String>) -> bool {
        self.handler_of(name).is_some() || (stored.contains(name) && !self.ignore.iter().any(|ignored| ignored == name))
    }

    /// `stored` are the types of the group.
    pub fn route(&self, event_type: Option<&str>, stored: &BTreeSet<String>) -> Route {
        let for_all = || self.handler_of(ALL_TYPES);
        let Some(name) = event_type else { return for_all().unwrap_or(Route::Alone) };
        let is_ignored = |name: &str| self.ignore.iter().any(|ignored| ignored == name);
        if is_ignored(name) {
            return Route::Pass;
        }
        let is_wanted = stored.contains(name) || (stored.contains(ALL_TYPES) && !is_ignored(ALL_TYPES));
        self.handler_of(name).or_else(for_all).unwrap_or(if is_wanted { Route::OtherProcess } else { Route::Pass })
    }

    /// Gives a group that follows the `agreement` the other options that the worker of another group could decide.
    pub fn declare(
        &self,
        group: &mut GroupOptions,
        queue: &QueueOptions,
        setup: &Setup,
        agreement: &Agreement<'_>,
    ) -> Answer {
        group.type_at.clone_from(&self.type_at);
        setup.protect(group, queue, self.attempts.unwrap_or(5));
        if let Some(blocks) = self.block_on_dead_letter {
            group.declare_blocking(blocks);
        }
        let (terms, options) = (self.terms(), group.over(queue));
        let mut notes: Vec<String> = group.overruled().chain(agreement.notes_for(&terms)).collect();
        notes.extend(group.gap_in_blocking(queue).map(str::to_owned));
        // A library keeps its mode for life, so it gets the one that holds when the other versions are gone.
        let is_parallel = if group.is_chosen("parallel") { options.parallel == Parallel::All } else { !terms.ordered };
        if queue.rate_limit > 0 && options.rate_limit == 0 && self.rate.is_none() {
            notes.push(
                "the queue's rateLimit does not apply to a subscriber; give it a rate of its own, or 0".to_owned(),
            );
        }
        Answer { mode: if is_parallel { Mode::Parallel } else { Mode::Ordered }, notes, changes: None }
    }
}
