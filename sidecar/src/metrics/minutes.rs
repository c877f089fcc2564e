//! Keeps per-minute request and message counts for each queue, for the last hour.
//!
//! The statistics cover only this sidecar since its start, and not other sidecars or SQL clients. If more than
//! [`MAX_QUEUES`] queues are active in a minute, the extra queues are counted together under an empty name.

use super::tally::Tally;
use crate::http::tenant::Tenant;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

pub const MAX_MINUTES: u64 = 60;
const MAX_QUEUES: usize = 1000;

#[derive(Default, Debug)]
pub struct Minutes(Mutex<BTreeMap<u64, QueueTallies>>);

type QueueTallies = HashMap<(Tenant, String), Tally>;

/// One minute's request and message counts, for one tenant or for all.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct Minute {
    /// The start of this minute, in minutes since 1970.
    pub number: u64,
    /// Request and message counts by queue name. Requests that name no queue are counted under the empty string.
    pub queues: BTreeMap<String, Tally>,
    pub total: Tally,
}

impl Minute {
    /// Returns the counters of a queue or, if `queue` is `None`, of all queues.
    pub fn tally(&self, queue: Option<&str>) -> Tally {
        queue.map_or(self.total, |queue| self.queues.get(queue).copied().unwrap_or_default())
    }
}

pub fn this_minute() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() / 60)
}

impl Minutes {
    /// Adds `counts` to a queue's statistics for the current minute. `queue` is empty for requests that name no queue.
    pub fn count(&self, tenant: Tenant, queue: &str, counts: Tally) {
        self.change(this_minute(), |minute| {
            let mut key = (tenant, queue.to_owned());
            if minute.len() >= MAX_QUEUES && !minute.contains_key(&key) {
                key.1.clear();
            }
            *minute.entry(key).or_default() += counts;
        });
    }

    /// Updates the statistics of the given minute or, if the system clock was set back, of the latest recorded minute.
    fn change(&self, number: u64, change: impl FnOnce(&mut QueueTallies)) {
        let mut minutes = self.0.lock();
        let number = minutes.last_key_value().map_or(number, |(last, _)| number.max(*last));
        if !minutes.contains_key(&number) {
            minutes.retain(|minute, _| minute + MAX_MINUTES > number);
        }
        change(minutes.entry(number).or_default());
    }

    /// Returns the statistics of each minute in a range, including idle minutes. If `tenant` is `None`, adds up the
    /// activity of all tenants.
    pub fn get(&self, tenant: Option<Tenant>, numbers: RangeInclusive<u64>) -> Vec<Minute> {
        let stored = self.0.lock();
        let minute = |number: u64| {
            let mut minute = Minute { number, ..Minute::default() };
            for ((owner, queue), tally) in stored.get(&number).into_iter().flatten() {
                if tenant.is_none_or(|tenant| tenant == *owner) {
                    minute.total += *tally;
                    *minute.queues.entry(queue.clone()).or_default() += *tally;
                }
            }
            minute
        };
        numbers.map(minute).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: Tenant = Tenant(uuid::Uuid::from_u128(1));

    fn push(minutes: &Minutes, number: u64, tenant: Tenant, queue: &str) {
        minutes.change(number, |minute| {
            minute.entry((tenant, queue.to_owned())).or_default().push_messages += 1;
        });
    }

    fn counts(minutes: &[Minute]) -> Vec<(u64, u64)> {
        minutes.iter().map(|minute| (minute.number, minute.total.push_messages)).collect()
    }

    #[test]
    fn minutes_are_kept_for_an_hour() {
        let minutes = Minutes::default();
        for number in [1000, 1002, 1002, 1000 + MAX_MINUTES - 1] {
            push(&minutes, number, T, "q");
        }
        assert_eq!(counts(&minutes.get(Some(T), 1000..=1002)), [(1000, 1), (1001, 0), (1002, 2)]);
        push(&minutes, 1000 + MAX_MINUTES, T, "q");
        assert_eq!(counts(&minutes.get(Some(T), 1000..=1002)), [(1000, 0), (1001, 0), (1002, 2)]);
        assert_eq!(minutes.0.lock().len(), 3);
    }

    #[test]
    fn queues_beyond_the_limit_are_counted_together() {
        let minutes = Minutes::default();
        for n in 0..MAX_QUEUES + 10 {
            minutes.count(T, &format!("q{n}"), Tally { push_messages: 1, ..Tally::default() });
        }
        let sum = |count: fn(&Minute) -> u64| {
            minutes.get(Some(T), this_minute() - 1..=this_minute()).iter().map(count).sum::<u64>() as usize
        };
        assert_eq!(sum(|minute| minute.total.push_messages), MAX_QUEUES + 10);
        assert!(sum(|minute| minute.queues.len() as u64) <= 2 * MAX_QUEUES);
    }

    #[test]
    fn a_tenant_sees_only_its_own_queues() {
        let minutes = Minutes::default();
        push(&minutes, 1000, T, "q");
        push(&minutes, 1000, Tenant(uuid::Uuid::from_u128(2)), "secret");
        assert_eq!(minutes.get(Some(T), 1000..=1000)[0].queues.len(), 1);
        assert_eq!(minutes.get(None, 1000..=1000)[0].queues.len(), 2);
    }
}
