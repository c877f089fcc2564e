//! Compares [`settle`] with a second, simpler implementation on random sequences of pops and acknowledgments.

use super::Status::{Completed, DeadLetter, Failed, NonRetryable, Release, Retry};
use super::*;
use crate::types::{LeaseId, Micros, Offset, Timestamp};
use proptest::prelude::*;

const NOW: Timestamp = Timestamp::new(1_000);
const LEASE_ID: LeaseId = LeaseId::new(77);

/// Applies the rules of [`settle`] message by message, which is simple but slow. The last result is the number of
/// earlier failures of the message that has failed.
fn reference(
    cursor: &Cursor,
    lease_id: Option<LeaseId>,
    acks: &[Acknowledgment],
    policy: &FailurePolicy,
) -> (Cursor, Option<Offset>, Vec<AckResult>, i32) {
    let lease = cursor.lease.clone();
    let is_active = lease.as_ref().is_some_and(|l| l.expires_at > NOW);
    let mut results = vec![AckResult::default(); acks.len()];
    if lease_id.is_some() && !(is_active && lease.as_ref().map(|l| l.id) == lease_id) {
        results.iter_mut().for_each(|result| result.error = Some(INVALID_LEASE));
        return (cursor.clone(), None, results, cursor.retries);
    }
    let may_report_failures = lease_id.is_some();
    // Without a lease, any offset can be acknowledged. The test uses offsets up to 100 above the cursor.
    let end = lease.as_ref().map_or(cursor.committed + 100, |l| l.batch_end);
    for (ack, result) in acks.iter().zip(&mut results) {
        let is_completed = ack.status == Completed;
        let error = match ack.position {
            AckedOffset::At(at) if at <= cursor.committed && is_completed => {
                result.noop = true;
                None
            }
            AckedOffset::At(at) if at <= cursor.committed => Some(ALREADY_COMMITTED),
            AckedOffset::At(at) if at > end => Some(UNRESOLVABLE),
            AckedOffset::NotFound => Some(UNRESOLVABLE),
            AckedOffset::At(_) if is_completed || may_report_failures => None,
            AckedOffset::At(_) if is_active => Some(INVALID_LEASE),
            AckedOffset::At(_) => Some(NO_LEASED_BATCH),
        };
        result.error = error;
        result.success = error.is_none();
    }
    // Settle the messages in order of offsets, until the first failure.
    let mut next = cursor.clone();
    let mut final_failure = None;
    let mut dead_letter = None;
    let mut earlier_failures = cursor.retries;
    for at in (cursor.committed + 1).through(end) {
        let reports = |status| acks.contains(&Acknowledgment { position: AckedOffset::At(at), status });
        if reports(DeadLetter) || reports(NonRetryable) || reports(Failed) || reports(Retry) || reports(Release) {
            if may_report_failures {
                next.lease = None;
                earlier_failures = next.retries;
                let exhausted = reports(Failed) && next.retries >= policy.retry_limit;
                if reports(DeadLetter) || reports(NonRetryable) || exhausted {
                    next = Cursor { committed: at, lease: None, retries: 0 };
                    final_failure = Some(at);
                    dead_letter = (reports(DeadLetter) || policy.dead_letter).then_some(at);
                } else if reports(Failed) {
                    next.retries += 1;
                }
            }
            break;
        }
        if reports(Completed) {
            next.committed = at;
            if policy.counting == Counting::PerMessage {
                next.retries = 0;
            }
            if lease.is_some() && at == end {
                next = Cursor { committed: at, lease: None, retries: 0 };
            }
        }
    }
    let is_named = |offset| acks.iter().any(|ack| ack.position == AckedOffset::At(offset));
    for (ack, result) in acks.iter().zip(&mut results) {
        if let AckedOffset::At(at) = ack.position
            && result.success
            && (cursor.committed + 1..=next.committed).contains(&at)
        {
            result.settled =
                1 + (cursor.committed + 1).through(at - 1).rev().take_while(|&below| !is_named(below)).count() as i64;
        }
        result.lease_released = result.success && lease.is_some() && next.lease.is_none();
        if final_failure.is_some_and(|at| ack.position == AckedOffset::At(at)) {
            result.dlq = dead_letter.is_some();
            result.dropped = dead_letter.is_none();
        }
    }
    (next, dead_letter, results, earlier_failures)
}

fn any_status() -> impl Strategy<Value = Status> {
    prop_oneof![4 => Just(Completed), 1 => Just(Failed), 1 => Just(NonRetryable), 1 => Just(Retry), 1 => Just(Release), 1 => Just(DeadLetter)]
}

fn any_counting() -> impl Strategy<Value = Counting> {
    prop_oneof![Just(Counting::PerBatch), Just(Counting::PerMessage)]
}

fn any_acknowledgment() -> impl Strategy<Value = Acknowledgment> {
    let position = prop_oneof![12 => (-1i64..12).prop_map(|at| AckedOffset::At(Offset::new(at))), 1 => Just(AckedOffset::NotFound)];
    (position, any_status()).prop_map(|(position, status)| Acknowledgment { position, status })
}

/// One step of a random sequence: a pop, whose lease is active or has already expired, or a call of [`settle`].
#[derive(Clone, Debug)]
enum Step {
    Pop { size: i64, lease_expired: bool },
    Ack { lease_id: Option<LeaseId>, acks: Vec<Acknowledgment> },
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (1i64..6, prop::bool::weighted(0.2)).prop_map(|(size, lease_expired)| Step::Pop { size, lease_expired }),
        (
            prop_oneof![2 => Just(Some(LEASE_ID)), 1 => Just(None), 1 => Just(Some(LeaseId::new(78)))],
            proptest::collection::vec(any_acknowledgment(), 0..6)
        )
            .prop_map(|(lease_id, acks)| Step::Ack { lease_id, acks }),
    ]
}

proptest! {
    #[test]
    fn settle_agrees_with_the_simple_implementation(
        steps in proptest::collection::vec(any_step(), 1..30),
        retry_limit in 0i32..4,
        dead_letter in any::<bool>(),
        counting in any_counting(),
    ) {
        let policy = FailurePolicy { retry_limit, dead_letter, conflating: false, counting, narrowing: None };
        let mut cursor = Cursor { committed: Offset::new(-1), lease: None, retries: 0 };
        for step in steps {
            match step {
                Step::Pop { size, lease_expired } => {
                    cursor.lease = Some(Lease {
                        id: LEASE_ID,
                        batch_end: cursor.committed + size,
                        expires_at: if lease_expired { NOW } else { NOW + Micros::new(1) },
                    });
                }
                Step::Ack { lease_id, mut acks } => {
                    // Convert the random offsets, which are relative to the cursor.
                    for ack in &mut acks {
                        if let AckedOffset::At(at) = &mut ack.position {
                            *at += cursor.committed.raw() - 2;
                        }
                    }
                    let settled = settle(&cursor, lease_id, NOW, &acks, &policy);
                    let (expected, dead_letter, results, earlier_failures) = reference(&cursor, lease_id, &acks, &policy);
                    prop_assert_eq!(&settled.cursor, &expected);
                    prop_assert_eq!(settled.dead_letter, dead_letter);
                    prop_assert_eq!(&settled.results, &results);
                    prop_assert_eq!(settled.cursor_changed, settled.cursor != cursor);
                    prop_assert_eq!(settled.failure_counted, expected.retries > earlier_failures);
                    prop_assert!(settled.cursor.committed >= cursor.committed);
                    prop_assert_eq!(settled.dead_letter_retries, if dead_letter.is_some() { earlier_failures } else { 0 });
                    cursor = settled.cursor;
                }
            }
        }
    }

    #[test]
    fn extreme_numbers_never_overflow(
        committed in any::<i64>(), end in any::<i64>(), at in any::<i64>(), now in any::<i64>(),
        retries in any::<i32>(), retry_limit in any::<i32>(), status in any_status(), counting in any_counting(),
    ) {
        let lease = Some(Lease { id: LEASE_ID, batch_end: Offset::new(end), expires_at: Timestamp::MAX });
        let narrowing = Narrowing::of(&crate::options::QueueOptions::default(), counting, false);
        let policy = FailurePolicy { retry_limit, dead_letter: true, conflating: false, counting, narrowing };
        let cursor = Cursor { committed: Offset::new(committed), lease, retries };
        let ack = Acknowledgment { position: AckedOffset::At(Offset::new(at)), status };
        let settled = settle(&cursor, Some(LEASE_ID), Timestamp::new(now), &[ack], &policy);
        prop_assert!(settled.cursor.committed >= Offset::new(committed));
    }
}
