use super::Counting::{PerBatch, PerMessage};
use super::*;
use crate::delivery::ack::Status::{Completed, DeadLetter, Failed, FreeRetry, NonRetryable, Release, Retry};
use crate::delivery::ack::{AckedOffset, Acknowledgment, DeliveryCounts, Lease, Settlement, first_failure, settle};
use crate::types::{LeaseId, Micros, Offset, Timestamp};

const POLICY: FailurePolicy =
    FailurePolicy { retry_limit: 3, dead_letter: true, conflating: false, counting: PerMessage, narrowing: None };
const SHARED: FailurePolicy = FailurePolicy { counting: PerBatch, ..POLICY };
const CONFLATING: FailurePolicy = FailurePolicy { conflating: true, ..POLICY };

/// Has leased the messages 1 to 4.
fn cursor(retries: i32) -> Cursor {
    Cursor {
        committed: Offset::new(0),
        lease: Some(Lease { id: LeaseId::new(7), batch_end: Offset::new(4), expires_at: Timestamp::new(1) }),
        retries,
    }
}

fn acknowledgments(reports: &[(i64, Status)]) -> Vec<Acknowledgment> {
    reports
        .iter()
        .map(|&(offset, status)| Acknowledgment { position: AckedOffset::At(Offset::new(offset)), status })
        .collect()
}

fn report(retries: i32, reports: &[(i64, Status)], policy: FailurePolicy) -> Settlement {
    settle(&cursor(retries), Some(LeaseId::new(7)), Timestamp::new(0), &acknowledgments(reports), &policy)
}

/// Returns the deliveries of the unsettled messages, each of which had two before the call.
fn deliveries(reports: &[(i64, Status)], policy: FailurePolicy) -> Vec<i32> {
    let settlement = report(0, reports, policy);
    let mut counts = DeliveryCounts::of_range(Offset::new(4), 2);
    counts.advance(settlement.cursor.committed);
    settlement.update_counts(&mut counts);
    assert_eq!(counts.attempts(), counts.attempts_of(settlement.cursor.committed + 1));
    (settlement.cursor.committed + 1).through(Offset::new(4)).map(|offset| counts.attempts_of(offset)).collect()
}

#[test]
fn only_queues_that_are_as_in_queen_mq_count_for_each_batch() {
    use Preset::{QueenMq, Recommended};
    assert_eq!(Counting::of(QueenMq, Backoff::None, || QueenMq), PerBatch);
    assert_eq!(Counting::of(Recommended, Backoff::None, || QueenMq), PerMessage);
    assert_eq!(Counting::of(QueenMq, Backoff::Fixed, || QueenMq), PerMessage);
    assert_eq!(Counting::of(QueenMq, Backoff::None, || Recommended), PerMessage);
}

#[test]
fn the_failures_begin_anew_when_the_cursor_advances() {
    let failures = |reports: &[_]| [POLICY, SHARED, CONFLATING].map(|policy| report(2, reports, policy).cursor.retries);
    assert_eq!(failures(&[(1, Completed)]), [0, 2, 2]);
    assert_eq!(failures(&[(1, Completed), (2, Release)]), [0, 2, 2]);
    assert_eq!(failures(&[(1, Completed), (2, Failed)]), [1, 3, 3]);
    assert_eq!(failures(&[(0, Completed), (1, Failed)]), [3, 3, 3]);
    assert_eq!(failures(&[(2, Failed)]), [3, 3, 3]);
}

#[test]
fn a_failure_behind_a_completion_is_judged_as_the_first() {
    let retried = report(3, &[(1, Completed), (2, Failed)], POLICY);
    assert_eq!((retried.dead_letter, retried.failure_counted), (None, true));
    let dead = report(3, &[(1, Completed), (2, DeadLetter)], POLICY);
    assert_eq!((dead.dead_letter, dead.dead_letter_retries), (Some(Offset::new(2)), 0));
}

#[test]
fn the_time_of_the_first_failure_goes_with_its_count() {
    let since = |reports: &[_]| report(1, reports, POLICY).failing_since(Some(Timestamp::new(5)), Timestamp::new(9));
    assert_eq!(since(&[(1, Failed)]), Some(Timestamp::new(5)));
    assert_eq!(since(&[(1, Release)]), Some(Timestamp::new(5)));
    assert_eq!(since(&[(1, Completed), (2, Failed)]), Some(Timestamp::new(9)));
    assert_eq!(since(&[(1, Completed)]), None);
}

#[test]
fn a_failure_costs_the_messages_behind_it_no_delivery() {
    assert_eq!(deliveries(&[(1, Failed)], POLICY), [2, 1, 1, 1]);
    assert_eq!(deliveries(&[(3, Failed)], POLICY), [2, 2, 2, 1]);
    assert_eq!(deliveries(&[(1, Completed), (2, Failed), (3, Release), (4, Release)], POLICY), [2, 1, 1]);
    assert_eq!(deliveries(&[(1, Failed), (2, Completed), (4, Failed)], POLICY), [2, 1, 1, 1]);
    assert_eq!(deliveries(&[(2, DeadLetter)], POLICY), [1, 1]);
    assert_eq!(deliveries(&[(2, NonRetryable)], POLICY), [1, 1]);
    assert_eq!(report(0, &[(3, Completed), (4, Failed)], POLICY).uncounted, None);
    for policy in [SHARED, CONFLATING] {
        assert_eq!(deliveries(&[(1, Failed)], policy), [2; 4]);
    }
}

#[test]
fn a_call_that_fails_its_whole_lease_gives_no_delivery_back() {
    assert_eq!(deliveries(&[1, 2, 3, 4].map(|offset| (offset, Failed)), POLICY), [2; 4]);
    assert_eq!(deliveries(&[1, 2, 3, 4].map(|offset| (offset, DeadLetter)), POLICY), [2; 3]);
}

#[test]
fn a_release_and_a_retry_apply_to_the_whole_lease() {
    for policy in [POLICY, SHARED, CONFLATING] {
        assert_eq!(deliveries(&[(1, Completed), (3, Release)], policy), [1; 3]);
        assert_eq!(deliveries(&[(1, Completed), (3, FreeRetry)], policy), [1; 3]);
        assert_eq!(deliveries(&[(1, Completed), (3, Retry)], policy), [2; 3]);
    }
}

#[test]
fn a_key_gives_up_its_turn_after_a_free_retry() {
    let yields = |status| report(0, &[(1, status)], POLICY).delay(None) == Some(Micros::new(0));
    assert_eq!([FreeRetry, Release, Retry, Failed, Completed].map(yields), [true, false, false, false, false]);
    assert_eq!(report(0, &[(1, FreeRetry)], POLICY).delay(Some(Micros::new(9))), Some(Micros::new(9)));
    assert_eq!(report(0, &[(4, Release)], CONFLATING).delay(None), None);
}

#[test]
fn a_message_that_is_given_back_for_free_leaves_its_offset() {
    let returned = |policy| {
        [FreeRetry, Release, Retry]
            .map(|status| report(0, &[(1, Completed), (3, status)], policy).returned.map(|one| one.offset))
    };
    assert_eq!(returned(POLICY), [Some(Offset::new(2)), None, None]);
    assert_eq!(returned(CONFLATING), [Some(Offset::new(4)), Some(Offset::new(4)), None]);
}

#[test]
fn the_failures_of_a_conflating_group_end_with_their_message() {
    let failures = |reports: &[_], policy| {
        let mut settlement = report(2, reports, policy);
        settlement.end_failures_of(Offset::new(2), &policy);
        settlement.cursor.retries
    };
    assert_eq!(failures(&[(1, Completed)], CONFLATING), 2);
    assert_eq!(failures(&[(2, Completed)], CONFLATING), 0);
    assert_eq!(failures(&[(2, Completed)], FailurePolicy { conflating: true, ..SHARED }), 2);
    assert_eq!(failures(&[(2, Completed), (3, Failed)], POLICY), 1);
}

#[test]
fn a_retry_is_free_unless_it_would_repeat_for_ever() {
    let requests = [(true, None), (false, None), (true, Some("busy")), (true, Some("undone"))];
    let statuses = |counting: Counting, subscribers| {
        requests.map(|(has_delay, reason)| counting.status_of_retry(RetryRequest { has_delay, reason }, subscribers))
    };
    assert_eq!(statuses(PerMessage, Subscribers::None), [FreeRetry, FreeRetry, FreeRetry, Retry]);
    assert_eq!(statuses(PerMessage, Subscribers::Ordered), [FreeRetry, Retry, Retry, Retry]);
    assert_eq!(statuses(PerMessage, Subscribers::Unordered), [FreeRetry, Retry, Retry, Retry]);
    assert_eq!(statuses(PerBatch, Subscribers::Unordered), [Release, Retry, Retry, Retry]);
    assert_eq!(statuses(PerBatch, Subscribers::Ordered), [Retry; 4]);
    assert_eq!(statuses(PerBatch, Subscribers::None), [Retry; 4]);
}

#[test]
fn the_first_failure_is_the_lowest_one_in_the_lease() {
    let acks = acknowledgments(&[(0, Failed), (3, DeadLetter), (1, Completed), (2, Retry), (2, Failed)]);
    assert_eq!(first_failure(&cursor(0), &acks), Some((Offset::new(2), Failed)));
}

#[test]
fn each_status_is_better_than_the_later_ones() {
    let statuses = [Completed, Release, FreeRetry, Retry, Failed, NonRetryable, DeadLetter];
    for (n, status) in statuses.into_iter().enumerate() {
        assert_eq!(statuses.map(|other| status.is_better_than(other)), std::array::from_fn(|other| n < other));
    }
}
