//! Measures how busy this process is, and keeps the figures of each minute of the last hour.

use super::minutes::{MAX_MINUTES, this_minute};
use super::{Metrics, process};
use crate::database::Database;
use derive_more::AddAssign;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{AddAssign, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Time between two measurements of the event loop's lag.
const BEAT: Duration = Duration::from_millis(250);
/// Number of beats in ten seconds: the span of the recent lag, and the time between two readings of the other figures.
const BEATS_PER_READING: usize = 40;

/// Summarises measurements. All figures are 0 without a measurement.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub struct Spread {
    count: u32,
    sum: f64,
    pub min: f64,
    pub max: f64,
}

impl Spread {
    fn of(value: f64) -> Spread {
        Spread { count: 1, sum: value, min: value, max: value }
    }

    pub fn avg(&self) -> f64 {
        self.sum / f64::from(self.count.max(1))
    }
}

impl AddAssign for Spread {
    fn add_assign(&mut self, other: Spread) {
        if other.count > 0 {
            let min = if self.count == 0 { other.min } else { self.min.min(other.min) };
            *self = Spread {
                count: self.count + other.count,
                sum: self.sum + other.sum,
                min,
                max: self.max.max(other.max),
            };
        }
    }
}

#[derive(AddAssign, Clone, Copy, PartialEq, Default, Debug)]
pub struct Load {
    /// How late timers fire, which grows when the processors are busy.
    pub loop_lag_ms: Spread,
    pub cpu_user_percent: Spread,
    pub cpu_system_percent: Spread,
    pub resident_bytes: Spread,
    pub pool_size: Spread,
    pub pool_idle: Spread,
    pub pool_waiting: Spread,
}

#[derive(Default, Debug)]
pub struct LoadHistory {
    minutes: Mutex<BTreeMap<u64, Load>>,
    recent_lags_ms: Mutex<VecDeque<f64>>,
}

impl LoadHistory {
    /// Returns the load in a range of minutes since 1970.
    pub fn during(&self, minutes: RangeInclusive<u64>) -> Load {
        let mut sum = Load::default();
        self.minutes.lock().iter().filter(|(minute, _)| minutes.contains(minute)).for_each(|(_, load)| sum += *load);
        sum
    }

    /// Returns the event loop's average lag in the last ten seconds.
    pub fn recent_lag_ms(&self) -> f64 {
        let lags = self.recent_lags_ms.lock();
        lags.iter().fold(0.0, |sum, lag| sum + lag) / lags.len().max(1) as f64
    }

    fn add_lag(&self, minute: u64, lag_ms: f64) {
        self.add(minute, Load { loop_lag_ms: Spread::of(lag_ms), ..Load::default() });
        let mut lags = self.recent_lags_ms.lock();
        lags.push_front(lag_ms);
        lags.truncate(BEATS_PER_READING);
    }

    fn add(&self, minute: u64, load: Load) {
        let mut minutes = self.minutes.lock();
        minutes.retain(|kept, _| kept + MAX_MINUTES > minute);
        *minutes.entry(minute).or_default() += load;
    }
}

/// Measures the load until the sidecar stops.
pub async fn measure(metrics: Arc<Metrics>, database: Database) {
    loop {
        let (began, before) = (Instant::now(), process::cpu_micros());
        for _ in 0..BEATS_PER_READING {
            let due = Instant::now() + BEAT;
            sleep_until(due).await;
            metrics.load.add_lag(this_minute(), due.elapsed().as_secs_f64() * 1000.0);
        }
        let (user, system) = process::cpu_micros();
        let percent = |micros: u64| Spread::of(micros as f64 / began.elapsed().as_micros() as f64 * 100.0);
        let (size, idle, waiting) = database.pool_status();
        let load = Load {
            loop_lag_ms: Spread::default(),
            cpu_user_percent: percent(user.saturating_sub(before.0)),
            cpu_system_percent: percent(system.saturating_sub(before.1)),
            resident_bytes: Spread::of(process::resident_bytes() as f64),
            pool_size: Spread::of(size as f64),
            pool_idle: Spread::of(idle as f64),
            pool_waiting: Spread::of(waiting as f64),
        };
        metrics.load.add(this_minute(), load);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_kept_for_each_minute_of_an_hour_and_for_the_last_ten_seconds() {
        let history = LoadHistory::default();
        for (minute, lag) in [(1000, 2.0), (1000, 4.0), (1001, 9.0)] {
            history.add_lag(minute, lag);
        }
        let lag = |minutes| {
            let lag = history.during(minutes).loop_lag_ms;
            (lag.min, lag.avg(), lag.max)
        };
        assert_eq!((lag(1000..=1000), lag(999..=1002)), ((2.0, 3.0, 4.0), (2.0, 5.0, 9.0)));
        assert_eq!(history.recent_lag_ms(), 5.0);
        (0..BEATS_PER_READING).for_each(|_| history.add_lag(1000 + MAX_MINUTES, 1.0));
        assert_eq!((lag(1000..=1000), history.recent_lag_ms()), ((0.0, 0.0, 0.0), 1.0));
    }
}
