//! When work counts as stalled: it is open and due, and nothing ends. Times are microseconds.

/// For so long, nothing must have ended or reported progress.
pub const STALL_TIME: i64 = 1_800_000_000;

/// A job that rests for longer than this is a job for later.
const SOON: i64 = STALL_TIME / 3;

/// A job that has deferred itself so often does not just wait for its time.
const MANY_DEFERRALS: i32 = 3;

/// Why a job does not end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// It runs.
    Running,
    /// Its workers keep putting it off.
    Deferred,
    /// The group for which it waits does not read it.
    Unread,
    /// An open dead letter blocks its key.
    Blocked,
}

impl Cause {
    /// Returns the word that is shown.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Deferred => "deferred",
            Self::Unread => "unread",
            Self::Blocked => "blocked",
        }
    }
}

/// A job that a group has received, and not settled.
#[derive(Clone, Copy, Default)]
pub struct OpenJob {
    /// When it was stored.
    pub stored_at: i64,
    /// `None` between two attempts.
    pub running_since: Option<i64>,
    /// When the next attempt may begin.
    pub due_at: i64,
    /// An ordered partition does not count them, and no partition counts a release.
    pub deferrals: i32,
    /// Retries after failures end by themselves.
    pub failures: i32,
}

impl OpenJob {
    /// Returns why the job may be stalled, and since when, as far as the job tells.
    pub fn sign(self, now: i64) -> Option<(Cause, i64)> {
        let is_deferred_often =
            self.deferrals >= MANY_DEFERRALS && (now - self.stored_at) / i64::from(self.deferrals) < STALL_TIME;
        match self.running_since {
            None if self.due_at > now + SOON => None,
            _ if is_deferred_often => Some((Cause::Deferred, self.stored_at)),
            Some(since) => Some((Cause::Running, since)),
            None => (self.failures == 0 && self.due_at > now).then_some((Cause::Deferred, now)),
        }
    }
}

/// What housekeeping has seen of a group while it had such jobs.
#[derive(Clone, Copy)]
pub struct Pace {
    /// The number of messages that it had settled.
    pub settled: i64,
    /// When it first had that number.
    pub first_seen_at: i64,
    /// When it last had another.
    pub ended_after: Option<i64>,
}

impl Pace {
    /// Corrects the time of a [sign](OpenJob::sign). Returns `None` if a message has just ended.
    pub fn quiet_since(self, sign_since: i64, settled: i64) -> Option<i64> {
        (settled == self.settled).then(|| sign_since.min(self.first_seen_at).max(self.ended_after.unwrap_or(i64::MIN)))
    }
}
