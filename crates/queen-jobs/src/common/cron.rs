//! The times and the ids of a schedule's runs, in the library's types.

use jiff::Timestamp;
use queen_cron::Cron;

/// The times of a schedule of the broker in memory.
pub(crate) struct Schedule(Cron);

impl Schedule {
    /// Accepts what `queen.keep_schedule` does.
    pub fn parse(text: &str) -> Result<Self, queen_cron::Error> {
        let cron = Cron::parse(text)?;
        cron.check_is_clear()?;
        cron.next(Timestamp::now().as_second())?;
        Ok(Self(cron))
    }

    pub fn times_after(&self, time: Timestamp) -> impl Iterator<Item = Timestamp> {
        let next = |time: &Timestamp| Timestamp::from_second(self.0.next(time.as_second()).ok()?).ok();
        std::iter::successors(next(&time), next)
    }
}

/// Returns the transaction id that the broker gives to a run.
pub(crate) fn run_id(name: &str, time: Timestamp) -> String {
    queen_cron::run_id(name, time.as_second())
}

/// Returns the time in a result of [`run_id`].
pub(crate) fn time_of_run(transaction_id: &str) -> Option<Timestamp> {
    Timestamp::from_second(queen_cron::parse_run_id(transaction_id)?.1).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_runs_are_those_of_the_vectors() {
        let vectors: Vec<serde_json::Value> =
            serde_json::from_str(include_str!("../../vectors/scheduled_for.json")).unwrap();
        for vector in vectors {
            let time = time_of_run(vector["transaction_id"].as_str().unwrap()).map(|time| time.to_string());
            assert_eq!(time.as_deref(), vector["scheduled_for"].as_str(), "{vector}");
        }
    }
}
