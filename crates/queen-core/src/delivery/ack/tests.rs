//! Tests of [`settle`], one for each rule. `counting/tests.rs` has what differs if each message has its own count.

use super::Status::{Completed, DeadLetter, Failed, NonRetryable, Retry};
use super::*;
use crate::types::{LeaseId, Offset, Timestamp};

const NOW: i64 = 1_000;
const LEASE_ID: u128 = 77;
const POLICY: FailurePolicy = FailurePolicy {
    retry_limit: 3,
    dead_letter: true,
    conflating: false,
    counting: Counting::PerBatch,
    narrowing: None,
};
const DROPPING: FailurePolicy = FailurePolicy {
    retry_limit: 3,
    dead_letter: false,
    conflating: false,
    counting: Counting::PerBatch,
    narrowing: None,
};

/// A cursor at offset 0 with an active lease of the messages 1 to 3.
fn leased(retries: i32) -> Cursor {
    let lease = Lease { id: LeaseId::new(LEASE_ID), batch_end: Offset::new(3), expires_at: Timestamp::new(NOW + 1) };
    Cursor { committed: Offset::new(0), lease: Some(lease), retries }
}

/// Does the same as [`leased`], but the lease has expired.
fn expired(retries: i32) -> Cursor {
    let lease = Lease { id: LeaseId::new(LEASE_ID), batch_end: Offset::new(3), expires_at: Timestamp::new(NOW) };
    Cursor { committed: Offset::new(0), lease: Some(lease), retries }
}

/// A cursor at offset 0 without a lease.
fn unleased(retries: i32) -> Cursor {
    Cursor { committed: Offset::new(0), lease: None, retries }
}

fn acknowledgment(offset: Offset, status: Status) -> Acknowledgment {
    Acknowledgment { position: AckedOffset::At(offset), status }
}

fn ack(cursor: &Cursor, lease_id: Option<LeaseId>, items: &[(i64, Status)], policy: FailurePolicy) -> Settlement {
    let items: Vec<_> = items.iter().map(|(offset, status)| acknowledgment(Offset::new(*offset), *status)).collect();
    settle(cursor, lease_id, Timestamp::new(NOW), &items, &policy)
}

fn errors(settled: &Settlement) -> Vec<Option<&'static str>> {
    settled.results.iter().map(|r| r.error).collect()
}

fn all_succeed(settled: &Settlement) -> bool {
    settled.results.iter().all(|r| r.success && r.error.is_none())
}

#[test]
fn unknown_status_words_count_as_failed() {
    for word in [None, Some("completed"), Some("success"), Some("acked"), Some("ok")] {
        assert_eq!(Status::parse_or_failed(word), Completed);
    }
    assert_eq!(Status::parse_or_failed(Some("retry")), Retry);
    assert_eq!(Status::parse_or_failed(Some("dlq")), DeadLetter);
    assert_eq!(Status::parse(Some("failed")), Some(Failed));
    assert_eq!(Status::parse_or_failed(Some("failed")), Failed);
    for (word, status) in [("Completed", Status::Completed), (" OK\n", Status::Completed), ("DLQ", Status::DeadLetter)]
    {
        assert_eq!(Status::parse(Some(word)), Some(status), "{word}");
    }
    for word in ["", "complete", "o k", "nack", "error"] {
        assert_eq!(Status::parse(Some(word)), None, "{word:?}");
        assert_eq!(Status::parse_or_failed(Some(word)), Failed, "{word:?}");
    }
}

#[test]
fn settled_counts_unnamed_messages_before_the_own_one() {
    let settled = |items: &[(i64, Status)]| {
        ack(&leased(0), Some(LeaseId::new(LEASE_ID)), items, POLICY)
            .results
            .iter()
            .map(|r| r.settled)
            .collect::<Vec<_>>()
    };
    assert_eq!(settled(&[(3, Completed)]), [3]);
    assert_eq!(settled(&[(3, Completed), (1, Completed)]), [2, 1]);
    assert_eq!(settled(&[(0, Completed), (2, Completed)]), [0, 2]);
    assert_eq!(settled(&[(1, Completed), (2, Failed), (3, Completed)]), [1, 0, 0]);
    assert_eq!(settled(&[(2, DeadLetter), (3, Completed)]), [2, 0]);
}

#[test]
fn other_lease_ids_are_refused() {
    let items = [(1, Completed), (0, Completed), (2, Failed)];
    for (cursor, id) in [(leased(1), 78), (expired(1), LEASE_ID), (unleased(1), LEASE_ID)] {
        let settled = ack(&cursor, Some(LeaseId::new(id)), &items, POLICY);
        assert_eq!(errors(&settled), [Some(INVALID_LEASE); 3]);
        assert_eq!(settled.cursor, cursor);
        assert!(!settled.cursor_changed && settled.dead_letter.is_none());
        assert!(settled.results.iter().all(|r| !r.success && !r.lease_released && !r.noop));
    }
}

#[test]
fn lease_has_expired_at_its_expiry_time() {
    let mut cursor = leased(0);
    assert!(all_succeed(&ack(&cursor, Some(LeaseId::new(LEASE_ID)), &[(1, Completed)], POLICY)));
    if let Some(lease) = &mut cursor.lease {
        lease.expires_at = Timestamp::new(NOW);
    }
    assert_eq!(errors(&ack(&cursor, Some(LeaseId::new(LEASE_ID)), &[(1, Completed)], POLICY)), [Some(INVALID_LEASE)]);
}

#[test]
fn completing_the_last_message_completes_the_batch_and_ends_the_lease() {
    let settled = ack(&leased(2), Some(LeaseId::new(LEASE_ID)), &[(3, Completed)], POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(3), lease: None, retries: 0 });
    assert!(settled.cursor_changed && settled.results[0].lease_released);
}

#[test]
fn partial_completion_keeps_the_lease_and_its_failures() {
    let settled = ack(&leased(2), Some(LeaseId::new(LEASE_ID)), &[(2, Completed), (1, Completed)], POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(2), ..leased(2) });
    assert!(settled.cursor_changed);
    assert!(settled.results.iter().all(|r| r.success && !r.lease_released));
}

#[test]
fn completing_a_settled_message_is_a_noop() {
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(0, Completed)], POLICY);
    assert!(settled.results[0].success && settled.results[0].noop && !settled.cursor_changed);
    let settled = ack(&unleased(0), None, &[(-1, Completed)], POLICY);
    assert!(settled.results[0].noop);
}

#[test]
fn failure_of_a_settled_message_is_refused() {
    for status in [Failed, Retry, DeadLetter] {
        for (cursor, id) in [(leased(0), Some(LEASE_ID)), (leased(0), None), (unleased(0), None)] {
            let settled = ack(&cursor, id.map(LeaseId::new), &[(0, status)], POLICY);
            assert_eq!(errors(&settled), [Some(ALREADY_COMMITTED)]);
            assert!(!settled.cursor_changed);
        }
    }
}

#[test]
fn unknown_messages_and_those_outside_the_lease_are_unresolvable() {
    let not_found = Acknowledgment { position: AckedOffset::NotFound, status: Completed };
    let settled = settle(
        &leased(0),
        Some(LeaseId::new(LEASE_ID)),
        Timestamp::new(NOW),
        &[not_found, acknowledgment(Offset::new(4), Completed)],
        &POLICY,
    );
    assert_eq!(errors(&settled), [Some(UNRESOLVABLE); 2]);
    assert!(!settled.cursor_changed && !settled.results[0].lease_released);
    let failed = Acknowledgment { position: AckedOffset::NotFound, status: Failed };
    let settled = settle(
        &leased(0),
        Some(LeaseId::new(LEASE_ID)),
        Timestamp::new(NOW),
        &[failed, acknowledgment(Offset::new(1), Completed)],
        &POLICY,
    );
    assert_eq!(errors(&settled), [Some(UNRESOLVABLE), None]);
    assert_eq!(settled.cursor.committed, Offset::new(1));
}

#[test]
fn completions_above_a_failure_have_no_effect() {
    let items = [(1, Failed), (2, Completed), (3, Completed)];
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &items, POLICY);
    assert_eq!(settled.cursor, unleased(1));
    assert!(all_succeed(&settled) && settled.results[0].lease_released);
}

#[test]
fn failure_counts_once_and_keeps_completions_before_it() {
    let items = [(3, Completed), (2, Failed), (1, Completed)];
    let settled = ack(&leased(1), Some(LeaseId::new(LEASE_ID)), &items, POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), lease: None, retries: 2 });
    assert!(settled.results.iter().all(|r| r.lease_released && !r.dlq && !r.dropped));
}

#[test]
fn failure_beyond_the_retry_limit_creates_a_dead_letter() {
    let mut retries = 0;
    for _ in 0..3 {
        let settled = ack(&leased(retries), Some(LeaseId::new(LEASE_ID)), &[(1, Failed)], POLICY);
        assert_eq!((settled.dead_letter, settled.cursor.committed), (None, Offset::FIRST));
        retries = settled.cursor.retries;
    }
    let settled = ack(&leased(retries), Some(LeaseId::new(LEASE_ID)), &[(1, Failed)], POLICY);
    assert_eq!(settled.dead_letter, Some(Offset::new(1)));
    assert_eq!(settled.dead_letter_retries, 3);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), lease: None, retries: 0 });
    assert!(settled.results[0].dlq && !settled.results[0].dropped);
}

#[test]
fn first_failure_is_final_if_the_retry_limit_is_zero() {
    let policy = FailurePolicy { retry_limit: 0, ..POLICY };
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Failed)], policy);
    assert_eq!((settled.dead_letter, settled.dead_letter_retries), (Some(Offset::new(1)), 0));
}

#[test]
fn exhausted_message_is_dropped_if_dead_lettering_is_off() {
    let items = [(1, Completed), (2, Failed), (3, Completed)];
    let settled = ack(&leased(3), Some(LeaseId::new(LEASE_ID)), &items, DROPPING);
    assert_eq!(settled.dead_letter, None);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(2), lease: None, retries: 0 });
    let dropped: Vec<_> = settled.results.iter().map(|r| r.dropped).collect();
    assert_eq!(dropped, [false, true, false]);
    assert!(settled.results.iter().all(|r| r.success && r.lease_released && !r.dlq));
}

#[test]
fn dlq_creates_a_dead_letter_even_if_dead_lettering_is_off() {
    let settled = ack(&leased(1), Some(LeaseId::new(LEASE_ID)), &[(2, DeadLetter)], DROPPING);
    assert_eq!((settled.dead_letter, settled.dead_letter_retries), (Some(Offset::new(2)), 1));
    // Message 1 is not named, so it is completed with message 2.
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(2), lease: None, retries: 0 });
}

#[test]
fn non_retryable_failure_is_final_despite_remaining_retries() {
    let settled =
        ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Completed), (2, NonRetryable), (3, Completed)], POLICY);
    assert_eq!(
        (settled.dead_letter, settled.dead_letter_retries, settled.failure_counted),
        (Some(Offset::new(2)), 0, false)
    );
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(2), lease: None, retries: 0 });
    assert_eq!(settled.results.iter().map(|r| r.dlq).collect::<Vec<_>>(), [false, true, false]);
    // With dead-lettering off, the message is dropped.
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(2, NonRetryable)], DROPPING);
    assert_eq!((settled.dead_letter, settled.results[0].dropped), (None, true));
    // This status has precedence over an ordinary failure of the same message, but not over dlq.
    assert_eq!(
        ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Failed), (1, NonRetryable)], POLICY).dead_letter,
        Some(Offset::new(1))
    );
    assert_eq!(
        ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, NonRetryable), (1, DeadLetter)], DROPPING).dead_letter,
        Some(Offset::new(1))
    );
    // Like any failure, this status needs a lease id.
    assert_eq!(errors(&ack(&leased(0), None, &[(1, NonRetryable)], POLICY)), [Some(INVALID_LEASE)]);
}

#[test]
fn only_failures_within_the_retry_limit_are_counted() {
    for (status, retries, counted) in [(Failed, 0, true), (Failed, 3, false), (Retry, 0, false), (Completed, 2, false)]
    {
        let settled = ack(&leased(retries), Some(LeaseId::new(LEASE_ID)), &[(3, status)], POLICY);
        assert_eq!(settled.failure_counted, counted, "{status:?} {retries}");
    }
}

#[test]
fn retry_counts_no_failure() {
    for retries in 0..10 {
        let settled = ack(&leased(retries), Some(LeaseId::new(LEASE_ID)), &[(1, Completed), (2, Retry)], POLICY);
        assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), lease: None, retries });
        assert!(settled.results[0].lease_released && settled.dead_letter.is_none());
    }
}

#[test]
fn failures_above_the_lowest_one_only_cause_redelivery() {
    let settled = ack(&leased(3), Some(LeaseId::new(LEASE_ID)), &[(3, DeadLetter), (1, Retry), (2, Failed)], POLICY);
    assert_eq!(settled.cursor, unleased(3));
    assert!(all_succeed(&settled) && settled.results.iter().all(|r| !r.dlq));
}

#[test]
fn precedence_for_one_message_is_dlq_failed_retry_completed() {
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Retry), (1, Failed), (1, DeadLetter)], POLICY);
    assert_eq!(settled.dead_letter, Some(Offset::new(1)));
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Retry), (1, Failed)], POLICY);
    assert_eq!(settled.cursor.retries, 1);
    let settled = ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(1, Completed), (1, Retry)], POLICY);
    assert_eq!(settled.cursor, unleased(0));
}

#[test]
fn acknowledgments_of_one_message_have_the_same_result() {
    let items = [(1, Failed), (1, Failed), (1, Completed), (2, Completed)];
    let settled = ack(&leased(3), Some(LeaseId::new(LEASE_ID)), &items, POLICY);
    let dlq: Vec<_> = settled.results.iter().map(|r| r.dlq).collect();
    assert_eq!(dlq, [true, true, true, false]);
}

#[test]
fn completion_without_lease_id_moves_the_cursor_despite_an_active_lease() {
    let settled = ack(&leased(2), None, &[(2, Completed)], POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(2), ..leased(2) });
    assert!(all_succeed(&settled) && !settled.results[0].lease_released);
    let settled = ack(&leased(2), None, &[(4, Completed)], POLICY);
    assert_eq!(errors(&settled), [Some(UNRESOLVABLE)]);
}

#[test]
fn completing_the_last_message_ends_the_lease_with_or_without_its_id() {
    for (cursor, id) in [(leased(2), None), (leased(2), Some(LEASE_ID)), (expired(2), None)] {
        let settled = ack(&cursor, id.map(LeaseId::new), &[(3, Completed)], POLICY);
        assert_eq!(settled.cursor, Cursor { committed: Offset::new(3), lease: None, retries: 0 });
        assert!(settled.results[0].lease_released);
    }
}

#[test]
fn failure_without_lease_id_is_refused_under_an_active_lease() {
    for status in [Failed, Retry, DeadLetter] {
        let items = [(1, Completed), (2, status), (3, Completed)];
        let settled = ack(&leased(3), None, &items, POLICY);
        assert_eq!(errors(&settled), [None, Some(INVALID_LEASE), None]);
        // The cursor moves past message 1, but not past the failure.
        assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), ..leased(3) });
        assert!(!settled.results[0].lease_released && settled.dead_letter.is_none());
    }
}

#[test]
fn failure_without_lease_id_is_refused_after_the_lease_has_expired() {
    for status in [Failed, NonRetryable, Retry, DeadLetter] {
        let settled = ack(&expired(3), None, &[(1, Completed), (2, status), (3, Completed)], POLICY);
        assert_eq!(errors(&settled), [None, Some(NO_LEASED_BATCH), None]);
        assert_eq!((settled.dead_letter, settled.results[0].lease_released), (None, false));
        assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), ..expired(3) });
    }
    let settled = ack(&expired(0), None, &[(1, Completed)], POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(1), ..expired(0) });
}

#[test]
fn completion_without_a_lease_moves_to_any_stored_offset() {
    let settled = ack(&unleased(1), None, &[(500, Completed)], POLICY);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(500), lease: None, retries: 1 });
    assert!(!settled.results[0].lease_released);
}

#[test]
fn failure_without_a_lease_is_refused() {
    let items = [(4, Completed), (5, Failed), (6, Completed)];
    let settled = ack(&unleased(1), None, &items, POLICY);
    assert_eq!(errors(&settled), [None, Some(NO_LEASED_BATCH), None]);
    assert_eq!(settled.cursor, Cursor { committed: Offset::new(4), lease: None, retries: 1 });
}

#[test]
fn empty_list_changes_nothing() {
    assert!(!ack(&leased(1), Some(LeaseId::new(LEASE_ID)), &[], POLICY).cursor_changed);
    let mut empty = leased(1);
    empty.committed = Offset::new(3);
    assert!(!ack(&empty, Some(LeaseId::new(LEASE_ID)), &[], POLICY).cursor_changed);
}

const CONFLATING: FailurePolicy = FailurePolicy { conflating: true, ..POLICY };

fn conflated(settled: &Settlement) -> Vec<Option<i64>> {
    settled.results.iter().map(|r| r.conflated).collect()
}

#[test]
fn conflated_counts_superseded_messages() {
    assert_eq!(conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(3, Completed)], CONFLATING)), [Some(2)]);
    assert_eq!(conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(3, DeadLetter)], CONFLATING)), [Some(2)]);
    assert_eq!(
        conflated(&ack(&leased(3), Some(LeaseId::new(LEASE_ID)), &[(3, Failed)], CONFLATING)),
        [Some(2)],
        "final failure"
    );
    assert_eq!(conflated(&ack(&leased(0), None, &[(3, Completed)], CONFLATING)), [Some(2)]);
    let all = [(1, Completed), (2, Completed), (3, Completed), (0, Completed)];
    assert_eq!(
        conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &all, CONFLATING)),
        [None, None, Some(2), None]
    );
    let partly = Cursor { committed: Offset::new(2), ..leased(0) };
    assert_eq!(
        conflated(&ack(&partly, Some(LeaseId::new(LEASE_ID)), &[(3, Completed)], CONFLATING)),
        [Some(0)],
        "the others were already settled"
    );
}

#[test]
fn conflated_is_none_unless_the_lease_is_settled() {
    for items in [[(3, Failed)], [(3, Retry)], [(2, Completed)], [(2, DeadLetter)]] {
        assert_eq!(conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &items, CONFLATING)), [None], "{items:?}");
    }
    assert_eq!(
        conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(2, Failed), (3, Completed)], CONFLATING)),
        [None, None]
    );
    assert_eq!(conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID + 1)), &[(3, Completed)], CONFLATING)), [None]);
    assert_eq!(conflated(&ack(&unleased(0), None, &[(3, Completed)], CONFLATING)), [None]);
    assert_eq!(
        conflated(&ack(&leased(0), Some(LeaseId::new(LEASE_ID)), &[(3, Completed)], POLICY)),
        [None],
        "not a conflating group"
    );
}
