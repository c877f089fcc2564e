//! Tests of the timing of retries.

use super::*;
use crate::types::Timestamp;
use proptest::prelude::*;

const fn ms(millis: i64) -> Micros {
    Micros::from_millis(millis)
}

const EXPONENTIAL: RetryTiming =
    RetryTiming { backoff: Backoff::Exponential, base: ms(100), cap: ms(1000), jitter: 0.0, max_elapsed: Micros::ZERO };

#[test]
fn exponential_pauses_double_up_to_the_cap() {
    let delays: Vec<Micros> = (1..=6).map(|n| EXPONENTIAL.delay(n, 0.5)).collect();
    assert_eq!(delays, [100, 200, 400, 800, 1000, 1000].map(ms));
    assert_eq!(RetryTiming { cap: ms(0), ..EXPONENTIAL }.delay(8, 0.5), ms(12_800));
}

#[test]
fn fixed_pauses_are_equal_and_without_backoff_there_is_none() {
    let fixed = RetryTiming { backoff: Backoff::Fixed, ..EXPONENTIAL };
    assert_eq!([fixed.delay(1, 0.0), fixed.delay(50, 0.9)], [100, 100].map(ms));
    assert_eq!(RetryTiming { base: ms(5000), ..fixed }.delay(1, 0.5), ms(1000));
    assert_eq!(RetryTiming { backoff: Backoff::None, jitter: 1.0, ..EXPONENTIAL }.delay(3, 0.7), Micros::ZERO);
}

#[test]
fn jitter_varies_the_pause_in_both_directions() {
    let jittered = RetryTiming { jitter: 0.5, ..EXPONENTIAL };
    assert_eq!([jittered.delay(2, 0.0), jittered.delay(2, 0.5), jittered.delay(2, 0.75)], [100, 200, 250].map(ms));
    let whole = RetryTiming { jitter: 1.0, ..EXPONENTIAL };
    assert_eq!(whole.delay(1, 0.0), Micros::ZERO);
}

#[test]
fn pause_never_overflows() {
    let long = RetryTiming { base: ms(i32::MAX.into()), cap: ms(0), jitter: 1.0, ..EXPONENTIAL };
    for failures in [60, 64, 65, i32::MAX] {
        assert!(long.delay(failures, 0.999) >= ms(i64::MAX / 4));
        assert_eq!(long.delay(failures, 0.0), Micros::ZERO);
    }
    assert_eq!(EXPONENTIAL.delay(0, 0.5), ms(100));
    assert_eq!(EXPONENTIAL.delay(i32::MIN, 0.5), ms(100));
}

#[test]
fn failures_are_out_of_time_after_max_elapsed_seconds() {
    let bounded = RetryTiming { max_elapsed: Micros::from_seconds(2), ..EXPONENTIAL };
    assert!(!bounded.is_out_of_time(None, Timestamp::new(i64::MAX)));
    assert!(!bounded.is_out_of_time(Some(Timestamp::new(1_000_000)), Timestamp::new(2_999_999)));
    assert!(bounded.is_out_of_time(Some(Timestamp::new(1_000_000)), Timestamp::new(3_000_000)));
    assert!(!EXPONENTIAL.is_out_of_time(Some(Timestamp::new(0)), Timestamp::new(i64::MAX)));
    assert!(!bounded.is_out_of_time(Some(Timestamp::new(i64::MAX)), Timestamp::new(i64::MIN)));
}

#[test]
fn reason_and_class_decide_whether_a_failure_is_retryable() {
    for reason in NON_RETRYABLE_REASONS {
        assert!(Class::ALL.into_iter().all(|class| !is_retryable(reason, class, None)), "{reason}");
    }
    let retryable: Vec<Class> = Class::ALL.into_iter().filter(|&class| is_retryable("", class, None)).collect();
    assert_eq!(retryable, [Class::Transient, Class::Unknown]);
    for reason in ["retries_exhausted", "Fatal", "", "timeout"] {
        assert!(is_retryable(reason, Class::Unknown, Some("timeout")), "{reason}");
    }
    assert!(!is_retryable("", Class::Transient, Some(EXHAUSTED)));
}

proptest! {
    #[test]
    fn pause_is_within_its_jitter_and_never_above_the_cap(
        base in 0i64..=i64::from(i32::MAX), cap in 0i64..=i64::from(i32::MAX), jitter in 0.0f64..=1.0,
        failures in any::<i32>(), random in 0.0f64..1.0, exponential in any::<bool>(),
    ) {
        let backoff = if exponential { Backoff::Exponential } else { Backoff::Fixed };
        let policy = RetryTiming { backoff, base: ms(base), cap: ms(cap), jitter, max_elapsed: Micros::ZERO };
        let delay = policy.delay(failures, random).whole_millis();
        let plain = RetryTiming { jitter: 0.0, ..policy }.delay(failures, random).whole_millis();
        prop_assert!(delay >= 0);
        prop_assert!(cap == 0 || delay <= cap);
        let (low, high) = (plain as f64 * (1.0 - jitter), plain as f64 * (1.0 + jitter));
        // Allow for rounding errors of floating-point numbers, and for rounding to milliseconds.
        let slack = 2.0 + plain as f64 * 1e-9;
        prop_assert!(delay as f64 >= low - slack && delay as f64 <= high + slack, "{delay} not in {low}..{high}");
    }

    #[test]
    fn pauses_never_shrink_with_more_failures(base in 0i64..100_000, cap in 0i64..10_000_000, random in 0.0f64..1.0, jitter in 0.0f64..=1.0) {
        let policy = RetryTiming { backoff: Backoff::Exponential, base: ms(base), cap: ms(cap), jitter, max_elapsed: Micros::ZERO };
        let delays: Vec<Micros> = (1..80).map(|n| policy.delay(n, random)).collect();
        prop_assert!(delays.is_sorted());
    }
}

#[test]
fn retries_last_as_long_as_their_pauses_and_limits_allow() {
    assert_eq!([3, 20].map(|retries| EXPONENTIAL.longest_duration(retries)), [700, 20_000].map(ms));
    assert_eq!(RetryTiming { max_elapsed: Micros::from_seconds(5), ..EXPONENTIAL }.longest_duration(20), ms(5000));
    assert_eq!(RetryTiming { backoff: Backoff::Fixed, ..EXPONENTIAL }.longest_duration(3), ms(300));
    assert_eq!(RetryTiming { backoff: Backoff::None, ..EXPONENTIAL }.longest_duration(3), Micros::ZERO);
}
