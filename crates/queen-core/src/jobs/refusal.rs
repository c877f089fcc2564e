//! What becomes of a job that a worker cannot run, although one with other code may. Times are microseconds.

/// The pause if another worker can run the job.
const HAND_OVER_PAUSE: i64 = 1_000_000;

/// The longest pause if none can.
const UNKNOWN_JOB_PAUSE: i64 = 10_000_000;

/// Returns the pause before the job's next delivery, or `None` if it becomes a dead letter. `wait` is the worker's option.
pub fn pause(wait: Option<i64>, refused_for: i64, has_other_handler: bool) -> Option<i64> {
    if wait != Some(0) && has_other_handler {
        return Some(HAND_OVER_PAUSE);
    }
    Some((wait? - refused_for).min(UNKNOWN_JOB_PAUSE)).filter(|&left| left > 0)
}
