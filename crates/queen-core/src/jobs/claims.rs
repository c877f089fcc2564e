//! Decides whose declaration of a schedule, a rate limit or a subscriber's terms holds, while workers with different code
//! run side by side.
//!
//! Each worker has a claim, with the version of what it declares. The newest version that has a living worker holds. So
//! an old worker takes nothing back during a deployment, and gets it back when the deployment is undone.

use crate::delivery::behind::SILENCE;
use crate::types::{Micros, Timestamp};

/// A worker looks again after this time. One that does not report itself stays alive that way.
const LOOK_INTERVAL: Micros = Micros::from_seconds(20);
/// A worker renews its claim after this time, and its reports keep the claim alive for only twice as long. Otherwise a
/// later process with the same name would.
pub const RENEWAL: Micros = Micros::from_minutes(2);
/// A worker looks again after this time while a newer version holds.
pub const OUTRANKED_LOOK_INTERVAL: Micros = Micros::from_seconds(5);
/// How long before a run a worker looks, in case a program that knows no claims has changed the schedule.
const BEFORE_RUN: Micros = Micros::from_seconds(3);
/// The time that the database gets to store a run.
const AFTER_RUN: Micros = Micros::from_seconds(1);

/// What a worker has declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Equal for equal declarations.
    pub version: i64,
    /// Since when this version has had living workers. It ranks the versions.
    pub since: Timestamp,
    /// The worker's last sign of life.
    pub seen_at: Timestamp,
    /// Whether the worker has said that it has stopped.
    pub is_stopped: bool,
}

impl Claim {
    /// Silence counts only from `heard_since` on, because after an outage all workers seem silent.
    pub(crate) fn is_alive(&self, heard_since: Timestamp, now: Timestamp) -> bool {
        !self.is_stopped && now - self.seen_at.max(heard_since) < SILENCE
    }

    /// A newer version has a higher rank.
    pub(crate) fn rank(&self) -> (Timestamp, i64) {
        (self.since, self.version)
    }

    /// Returns whether this is another version, and a newer one.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        self.version != other.version && self.rank() > other.rank()
    }

    /// Returns whether a newer version has a living worker. This claim's worker has reached the database without a
    /// pause since `heard_since`.
    pub fn is_outranked(&self, all: &[Self], heard_since: Timestamp, now: Timestamp) -> bool {
        all.iter().any(|other| other.is_newer_than(self) && other.is_alive(heard_since, now))
    }
}

/// Returns since when a worker has reached the database without a pause, given its first and its last report.
pub fn heard_since(reports: Option<(Timestamp, Timestamp)>, now: Timestamp) -> Timestamp {
    match reports {
        Some((first, last)) if now - last < SILENCE => first.min(now),
        Some(_) => now,
        None => Timestamp::MIN,
    }
}

/// Returns [`Claim::since`] for a worker that starts. One that joins or replaces workers of its version is as old as they are.
pub fn since(version: i64, all: &[Claim], now: Timestamp) -> Timestamp {
    let equals = all.iter().filter(|other| other.version == version && other.is_alive(Timestamp::MIN, now));
    // The clock may be coarse, or may have been set back.
    let newest = || all.iter().map(|other| other.since.next()).fold(now, Timestamp::max);
    equals.map(|other| other.since).max().unwrap_or_else(newest)
}

/// Returns the time until a worker whose version holds must look again. `next_run` is that of its schedule.
pub fn next_look(next_run: Option<Timestamp>, now: Timestamp) -> Micros {
    match next_run.map(|time| time - now) {
        Some(left) if left > BEFORE_RUN + AFTER_RUN => (left - BEFORE_RUN).min(LOOK_INTERVAL),
        Some(left) if left >= Micros::ZERO => left + AFTER_RUN,
        // The run is overdue.
        Some(_) => OUTRANKED_LOOK_INTERVAL,
        None => LOOK_INTERVAL,
    }
}

/// Returns whether a worker that gets its schedule back must make up for `missed`, its first time after the last run.
/// It need not if the other version ran less than half an interval before, and `following` has not passed too.
pub fn must_catch_up(
    missed: Timestamp,
    following: Timestamp,
    run_of_other_version: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    let is_covered = run_of_other_version.is_some_and(|run| missed - run < (following - missed) / 2);
    missed <= now && (following <= now || !is_covered)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::START.saturating_add(SILENCE.times(100));

    fn claim(version: i64, since: i64, silent_for: Micros) -> Claim {
        Claim { version, since: Timestamp::new(since), seen_at: NOW - silent_for, is_stopped: false }
    }

    #[test]
    fn the_newest_version_holds_while_one_of_its_workers_lives() {
        let (old, new) = (claim(1, 10, Micros::ZERO), claim(2, 20, Micros::ZERO));
        let (silent, stopped) = (claim(2, 20, SILENCE), Claim { is_stopped: true, ..new });
        assert!(old.is_outranked(&[old, silent, stopped, new], Timestamp::START, NOW));
        assert!(!new.is_outranked(&[old, new], Timestamp::START, NOW));
        assert!(!old.is_outranked(&[old, silent, stopped], Timestamp::START, NOW));
        assert!(!old.is_outranked(&[claim(1, 30, Micros::ZERO)], Timestamp::START, NOW));
    }

    #[test]
    fn an_outage_makes_no_worker_silent() {
        let (old, silent) = (claim(1, 10, Micros::ZERO), claim(2, 20, SILENCE * 10));
        assert!(old.is_outranked(&[silent], (NOW - SILENCE).next(), NOW));
        assert!(!old.is_outranked(&[silent], NOW - SILENCE, NOW));
    }

    #[test]
    fn a_starting_worker_is_the_newest_unless_its_version_is_alive() {
        assert_eq!(since(1, &[claim(1, 10, Micros::ZERO), claim(2, 20, Micros::ZERO)], NOW), Timestamp::new(10));
        assert_eq!(since(1, &[claim(1, 10, SILENCE), claim(2, 20, Micros::ZERO)], NOW), NOW);
    }

    #[test]
    fn a_worker_looks_shortly_before_and_after_a_run() {
        let looks =
            [3600, 10, 3, -1].map(|seconds| next_look(Some(NOW + Micros::from_seconds(seconds)), NOW).whole_seconds());
        assert_eq!(looks, [20, 7, 4, 5]);
    }

    #[test]
    fn a_missed_time_is_made_up_for_unless_a_run_was_near() {
        assert!(!must_catch_up(Timestamp::new(100), Timestamp::new(200), None, Timestamp::new(99)));
        assert!(must_catch_up(Timestamp::new(100), Timestamp::new(200), None, Timestamp::new(100)));
        assert!(must_catch_up(Timestamp::new(100), Timestamp::new(200), Some(Timestamp::new(1)), Timestamp::new(110)));
        assert!(!must_catch_up(
            Timestamp::new(100),
            Timestamp::new(200),
            Some(Timestamp::new(99)),
            Timestamp::new(110)
        ));
        assert!(must_catch_up(Timestamp::new(100), Timestamp::new(200), Some(Timestamp::new(99)), Timestamp::new(200)));
    }
}
