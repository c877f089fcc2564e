//! What becomes of a job that a worker cannot run, although one with other code may.

use crate::types::{Micros, Offset, PartitionNo};

/// The pause if another worker can run the job.
const HAND_OVER_PAUSE: Micros = Micros::from_seconds(1);

/// The longest pause if none can.
const UNKNOWN_JOB_PAUSE: Micros = Micros::from_seconds(10);

/// Returns the pause before the job's next delivery, or `None` if it becomes a dead letter. `wait` is the worker's option.
/// `number` tells the job from its neighbours.
pub fn pause(wait: Micros, refused_for: Micros, has_other_handler: bool, number: i64) -> Option<Micros> {
    if wait != Micros::ZERO && has_other_handler {
        // Jobs that are due together all go to the worker with the most room, again and again. Steps of the golden ratio
        // spread them evenly.
        let earlier_ms = if refused_for < HAND_OVER_PAUSE { 0 } else { number.rem_euclid(377) * 233 % 377 };
        return Some(HAND_OVER_PAUSE - Micros::from_millis(earlier_ms));
    }
    Some((wait - refused_for).min(UNKNOWN_JOB_PAUSE)).filter(|&left| left > Micros::ZERO)
}

/// Returns the `number` of a job for [`pause`].
pub fn number_of(pid: PartitionNo, offset: Offset) -> i64 {
    pid.raw() + offset.raw()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_that_are_refused_again_come_back_one_by_one() {
        let mut pauses: Vec<i64> = (0..40)
            .filter_map(|number| pause(UNKNOWN_JOB_PAUSE, Micros::new(1_000_000), true, number))
            .map(Micros::raw)
            .collect();
        pauses.sort_unstable();
        assert!(pauses.windows(2).all(|two| two[1] - two[0] >= 5000), "{pauses:?}");
        assert!(pauses[0] > 500_000 && pauses[39] <= 1_000_000, "{pauses:?}");
    }
}
