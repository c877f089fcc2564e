//! What becomes of a job that a worker cannot run, although one with other code may. Times are microseconds.

use crate::types::PartitionNo;

/// The pause if another worker can run the job.
const HAND_OVER_PAUSE: i64 = 1_000_000;

/// The longest pause if none can.
const UNKNOWN_JOB_PAUSE: i64 = 10_000_000;

/// Returns the pause before the job's next delivery, or `None` if it becomes a dead letter. `wait` is the worker's option.
/// `number` tells the job from its neighbours.
pub fn pause(wait: Option<i64>, refused_for: i64, has_other_handler: bool, number: i64) -> Option<i64> {
    if wait != Some(0) && has_other_handler {
        // Jobs that are due together all go to the worker with the most room, again and again. Steps of the golden ratio
        // spread them evenly.
        let earlier_ms = if refused_for < HAND_OVER_PAUSE { 0 } else { number.rem_euclid(377) * 233 % 377 };
        return Some(HAND_OVER_PAUSE - earlier_ms * 1000);
    }
    Some((wait? - refused_for).min(UNKNOWN_JOB_PAUSE)).filter(|&left| left > 0)
}

/// Returns the `number` of a job for [`pause`].
pub fn number_of(pid: PartitionNo, offset: i64) -> i64 {
    pid.raw() + offset
}

#[cfg(test)]
mod tests {
    use super::pause;

    #[test]
    fn jobs_that_are_refused_again_come_back_one_by_one() {
        let mut pauses: Vec<i64> = (0..40).filter_map(|number| pause(None, 1_000_000, true, number)).collect();
        pauses.sort_unstable();
        assert!(pauses.windows(2).all(|two| two[1] - two[0] >= 5000), "{pauses:?}");
        assert!(pauses[0] > 500_000 && pauses[39] <= 1_000_000, "{pauses:?}");
    }
}
