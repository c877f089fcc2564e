//! Keeps track of which subscribers of a group live, and which terms each has. [`claims`] ranks their versions.
//!
//! A declaration or a pop has settings, but no name of a worker, so it makes an *anonymous* entry for its application. A
//! report makes a *named* entry.

use super::terms::{Agreement, Terms};
use crate::delivery::behind::SILENCE;
use crate::jobs::claims::{self, Claim};
use crate::options::GroupOptions;
use crate::types::{Micros, Timestamp};
use std::cmp::Reverse;
use std::collections::HashSet;
use std::rc::Rc;

/// A pop renews its entry after this time, which is as often as a worker reports.
pub const POP_RENEWAL: Micros = Micros::from_seconds(10);

/// The claim of a worker, or that of an application to one version.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Empty in an anonymous entry.
    pub worker: String,
    /// The `application_name` of its connections.
    pub application: String,
    /// What it claims.
    pub terms: Rc<Terms>,
    /// Its rank, and its last sign of life.
    pub claim: Claim,
    /// The declaration that it goes back to, if that is known.
    pub start: Option<Start>,
    /// Since when any subscriber of the group has been heard without a silence.
    pub heard_since: Timestamp,
}

/// A call of `queen.declare_events`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Start {
    /// Its time.
    pub at: Timestamp,
    /// The process id of its session.
    pub session: i32,
}

/// A call of `queen.report_worker`.
pub struct Report<'a> {
    /// The name of the worker.
    pub worker: &'a str,
    /// What its settings claim.
    pub terms: Rc<Terms>,
    /// Whether this is its last report.
    pub is_stopped: bool,
}

impl Entry {
    /// An entry replaces the older ones with the same identity.
    pub fn identity(&self) -> (&str, Option<(&str, i64)>) {
        (&self.worker, self.is_anonymous().then_some((&self.application, self.claim.version)))
    }

    fn is_anonymous(&self) -> bool {
        self.worker.is_empty()
    }
}

/// The entries of a group, as one application finds them. The methods `after_…` return the entries to store.
pub struct Roster<'a> {
    entries: Vec<Entry>,
    application: &'a str,
    heard_since: Timestamp,
    now: Timestamp,
}

impl<'a> Roster<'a> {
    /// `stored` may have several entries with one identity, because writers do not wait for each other.
    pub fn new(mut stored: Vec<Entry>, application: &'a str, now: Timestamp) -> Self {
        stored.sort_by_key(|entry| Reverse(entry.claim.seen_at));
        let heard_since = claims::heard_since(stored.first().map(|last| (last.heard_since, last.claim.seen_at)), now);
        let mut known = HashSet::new();
        let entries = stored.iter().filter(|entry| known.insert(entry.identity())).cloned().collect();
        Self { entries, application, heard_since, now }
    }

    /// Returns whether entries that have been silent for [`SILENCE`] may still count, as after an outage.
    pub fn needs_silent_entries(&self) -> bool {
        self.entries.is_empty() || self.heard_since > self.now - SILENCE
    }

    /// Returns whether a subscriber has declared, popped or reported within [`SILENCE`], and has not stopped since.
    pub fn has_running(&self) -> bool {
        self.entries.iter().any(|entry| entry.claim.is_alive(Timestamp::MIN, self.now))
    }

    /// Returns the entry of a worker that has not stopped.
    pub fn of_worker(&self, worker: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.worker == worker && !entry.claim.is_stopped)
    }

    /// Returns the application's anonymous entry for a version.
    pub fn of_version(&self, version: i64) -> Option<&Entry> {
        self.own_anonymous().find(|entry| entry.claim.version == version)
    }

    fn own_anonymous(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| entry.is_anonymous() && entry.application == self.application)
    }

    /// Returns the rank of a version that somebody claims. A silence does not make it the newest, as a start would.
    fn rank_of(&self, version: i64) -> Option<Timestamp> {
        let all = self.entries.iter().map(|entry| entry.claim);
        all.filter(|claim| claim.version == version && !claim.is_stopped).map(|claim| claim.since).max()
    }

    fn starting(&self, terms: Rc<Terms>, start: Option<Start>) -> Entry {
        let all: Vec<Claim> = self.entries.iter().map(|entry| entry.claim).collect();
        let version = terms.version();
        let since = claims::since(version, &all, self.now);
        Entry {
            worker: String::new(),
            application: self.application.to_owned(),
            terms,
            claim: Claim { version, since, seen_at: self.now, is_stopped: false },
            start,
            heard_since: self.heard_since,
        }
    }

    fn continuing(&self, terms: Rc<Terms>, start: Option<Start>) -> Entry {
        let mut entry = self.starting(terms, start);
        entry.claim.since = self.rank_of(entry.claim.version).unwrap_or(entry.claim.since);
        entry
    }

    fn stopped(&self, entry: &Entry) -> Entry {
        let claim = Claim { is_stopped: true, seen_at: self.now, ..entry.claim };
        Entry { claim, heard_since: self.heard_since, ..entry.clone() }
    }

    /// A declaration replaces what its `session` has declared before. That is `None` if a pop sets the group up.
    pub fn after_declaration(&self, terms: Terms, session: Option<i32>) -> Vec<Entry> {
        let own = self.starting(Rc::new(terms), session.map(|session| Start { at: self.now, session }));
        let version = own.claim.version;
        let is_replaced = |entry: &&Entry| {
            let is_of_session = entry.start.is_some_and(|start| Some(start.session) == session);
            is_of_session && entry.claim.version != version && !entry.claim.is_stopped
        };
        self.own_anonymous().filter(is_replaced).map(|entry| self.stopped(entry)).chain([own]).collect()
    }

    /// A pop keeps a version alive, but makes no claim: the entry of an undeclared version only tells a report its terms.
    pub fn after_pop(&self, terms: Terms) -> Entry {
        let version = terms.version();
        let mut own = self.continuing(Rc::new(terms), self.of_version(version).and_then(|entry| entry.start));
        own.claim.is_stopped = self.rank_of(version).is_none();
        own
    }

    /// A report keeps the worker's claim alive, and its last one ends the claims to its version.
    pub fn after_report(&self, report: &Report<'_>) -> Vec<Entry> {
        let start = self.of_version(report.terms.version()).and_then(|entry| entry.start);
        let own = self.continuing(report.terms.clone(), start);
        let own = Entry { worker: report.worker.to_owned(), ..own };
        if !report.is_stopped {
            return vec![own];
        }
        self.of_version(own.claim.version).into_iter().chain([&own]).map(|entry| self.stopped(entry)).collect()
    }

    /// Returns the terms that count for a group with these options. After an outage, a silent worker keeps what the group
    /// has, until it has had the time to report. It brings nothing back, because it may have been dead for long.
    pub fn agreement(&self, group: &GroupOptions) -> Agreement<'_> {
        let counts = |entry: &Entry, holds: fn(&Terms, &GroupOptions) -> bool| {
            entry.claim.is_alive(Timestamp::MIN, self.now)
                || (!entry.is_anonymous()
                    && entry.claim.is_alive(self.heard_since, self.now)
                    && holds(&entry.terms, group))
        };
        let mut living: Vec<&Entry> = self.entries.iter().filter(|entry| counts(entry, Terms::has_limits_in)).collect();
        living.sort_by_key(|entry| Reverse(entry.claim.rank()));
        living.dedup_by_key(|entry| entry.claim.version);
        Agreement {
            newest_first: living.into_iter().map(|entry| &*entry.terms).collect(),
            is_ordered: self.entries.iter().any(|entry| entry.terms.ordered && counts(entry, Terms::has_order_in)),
        }
    }
}
