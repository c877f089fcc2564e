//! Tests of the rules of replay plans.

use super::*;
use crate::types::{PlanId, TenantId, Timestamp};
use proptest::prelude::*;
use serde_json::json;

const SECOND: i64 = 1_000_000;

fn plan(state: State, size: i32, canary: i32, rate: f64) -> Plan {
    Plan {
        id: PlanId::new(7),
        tenant: TenantId::new(1),
        to_queue: None,
        to_partition: None,
        group_queues: Vec::new(),
        if_overtaken: IfOvertaken::Refuse,
        state,
        planned_by: "ada".to_owned(),
        approved_by: None,
        started_by: None,
        is_repair: false,
        expires_at: Timestamp::new(1_000_000 * SECOND),
        size,
        canary,
        is_widened: canary == 0,
        handled: 0,
        pace: Pace { rate, due_at: Timestamp::new(0), next_at: Timestamp::new(0), recent: Vec::new() },
    }
}

fn valid(size: i32) -> Contents {
    Contents { size, max_size: size, has_same_digest: true, needs_approval: false }
}

/// Takes a step of a plan whose stored contents are valid.
fn take(plan: &mut Plan, step: Step, actor: &str, now: Timestamp) -> Result<(), Error> {
    let size = plan.size;
    plan.apply(step, actor, now, || valid(size))
}

fn running(size: i32, canary: i32, rate: f64) -> Plan {
    let mut plan = plan(State::Planned, size, canary, rate);
    take(&mut plan, Step::Run, "ada", Timestamp::new(0)).unwrap();
    plan
}

const STEPS: [Step; 7] = [Step::Approve, Step::Run, Step::Pause, Step::Resume, Step::Widen, Step::Cancel, Step::Repair];

#[test]
fn each_state_allows_only_its_steps() {
    use State::{Approved, CanaryDone, Cancelled, Done, Expired, Paused, Planned, Running};
    for (state, allowed) in [
        (
            Planned,
            vec![(Step::Approve, Approved), (Step::Run, Running), (Step::Cancel, Cancelled), (Step::Repair, Done)],
        ),
        (Approved, vec![(Step::Run, Running), (Step::Cancel, Cancelled), (Step::Repair, Done)]),
        (Running, vec![(Step::Pause, Paused), (Step::Cancel, Cancelled)]),
        (Paused, vec![(Step::Resume, Running), (Step::Cancel, Cancelled)]),
        (CanaryDone, vec![(Step::Widen, Running), (Step::Cancel, Cancelled)]),
        (Done, vec![]),
        (Cancelled, vec![]),
        (Expired, vec![]),
    ] {
        assert_eq!(state.has_ended(), allowed.is_empty(), "{state:?}");
        for step in STEPS {
            let mut plan = plan(state, 3, 1, 10.0);
            let refusal = if state == Expired { ErrorKind::PlanExpired } else { ErrorKind::PlanState };
            let expected = allowed.iter().find(|(s, _)| *s == step).map(|(_, next)| *next).ok_or(refusal);
            let result = take(&mut plan, step, "bob", Timestamp::new(0)).map(|()| plan.state).map_err(|e| e.kind);
            assert_eq!(result, expected, "{step:?} of a plan that is {state:?}");
        }
    }
    assert_eq!(CanaryDone.to_string(), "canary_done");
}

#[test]
fn late_plans_can_only_be_paused_and_cancelled() {
    for state in [State::Planned, State::Approved, State::Running, State::Paused, State::CanaryDone, State::Done] {
        for step in STEPS {
            let mut late = plan(state, 3, 1, 10.0);
            late.expires_at = Timestamp::new(SECOND);
            let is_allowed = take(&mut late.clone(), step, "bob", Timestamp::new(SECOND - 1)).is_ok();
            let is_allowed_late = take(&mut late, step, "bob", Timestamp::new(SECOND)).is_ok();
            assert_eq!(is_allowed_late, is_allowed && !step.needs_valid_plan(), "{step:?} of a plan that is {state:?}");
        }
    }
}

#[test]
fn only_another_person_can_approve_a_plan() {
    let mut plan = plan(State::Planned, 3, 1, 10.0);
    assert_eq!(take(&mut plan, Step::Approve, " ADA", Timestamp::new(0)).unwrap_err().kind, ErrorKind::OwnPlan);
    assert_eq!(take(&mut plan, Step::Approve, "bob", Timestamp::new(0)), Ok(()));
}

#[test]
fn repair_plans_cannot_be_run() {
    let mut plan = plan(State::Approved, 1, 0, 10.0);
    plan.is_repair = true;
    assert_eq!(take(&mut plan, Step::Run, "bob", Timestamp::new(0)).unwrap_err().kind, ErrorKind::PlanState);
    assert_eq!(take(&mut plan, Step::Repair, "bob", Timestamp::new(0)), Ok(()));
}

#[test]
fn changed_and_unapproved_plans_are_refused() {
    let refusal = |step, contents| {
        plan(State::Planned, 3, 1, 10.0).apply(step, "bob", Timestamp::new(0), || contents).err().map(|e| e.kind)
    };
    for step in [Step::Approve, Step::Run] {
        assert_eq!(refusal(step, Contents { max_size: 2, ..valid(3) }), Some(ErrorKind::PlanTooLarge));
        assert_eq!(refusal(step, Contents { has_same_digest: false, ..valid(3) }), Some(ErrorKind::PlanAltered));
        assert_eq!(refusal(step, valid(2)), Some(ErrorKind::PlanAltered));
    }
    assert_eq!(refusal(Step::Cancel, valid(2)), None);
    assert_eq!(refusal(Step::Approve, Contents { needs_approval: true, ..valid(3) }), None);
    assert_eq!(refusal(Step::Run, Contents { needs_approval: true, ..valid(3) }), Some(ErrorKind::ApprovalRequired));
    let mut approved = Plan { approved_by: Some("bob".to_owned()), ..plan(State::Approved, 3, 1, 10.0) };
    assert_eq!(
        approved.apply(Step::Run, "ada", Timestamp::new(0), || Contents { needs_approval: true, ..valid(3) }),
        Ok(())
    );
}

#[test]
fn a_plan_widens_by_itself_once_its_canary_is_processed() {
    let mut plan = plan(State::CanaryDone, 9, 3, 10.0);
    let clean = json!({"settled": 2, "gone": 1, "failed": 0, "refused": 0, "remaining": 0, "failedAgain": 0, "stillPending": 0});
    for outcome in UNCLEAN_OUTCOMES {
        let mut canary = clean.clone();
        canary[outcome] = 1.into();
        plan.check_canary(&canary, Timestamp::new(0));
        assert_eq!((plan.state, plan.pace.next_at), (State::CanaryDone, Timestamp::new(SECOND)), "{outcome}");
    }
    plan.check_canary(&clean, Timestamp::new(SECOND));
    assert_eq!((plan.state, plan.is_widened), (State::Running, true));
}

#[test]
fn an_empty_plan_ends_with_its_first_batch() {
    let mut plan = running(0, 0, 10.0);
    assert_eq!(plan.batch_size(Timestamp::new(0)), 0);
    plan.finish_batch(0, Timestamp::new(0), Timestamp::new(0));
    assert_eq!(plan.state, State::Done);
}

#[test]
fn only_errors_that_pass_by_themselves_are_temporary() {
    assert!(["40P01", "53100", "55P03", "57014", "58030"].into_iter().all(is_temporary));
    assert!(!["QN009", "22023", "XX000", "42501", ""].into_iter().any(is_temporary));
}

/// A batch: when it started, and its number of messages.
type Batch = (i64, i32);

/// Runs a plan. Each batch starts late and takes some time, both in microseconds.
fn run(rate: f64, timing: &[(i64, i64)]) -> Vec<Batch> {
    let mut plan = running(i32::MAX, 0, rate);
    let mut now = 0;
    let mut batches = Vec::new();
    for (delay, duration) in timing {
        assert!(plan.pace.next_at == Timestamp::new(0) || plan.batch_size(plan.pace.next_at.previous()) == 0);
        assert!(plan.batch_size(plan.pace.next_at) >= 1, "{plan:?}");
        now = plan.pace.next_at.raw().max(now) + delay;
        let size = plan.batch_size(Timestamp::new(now));
        batches.push((now, size));
        plan.finish_batch(size, Timestamp::new(now), Timestamp::new(now + duration));
        now += duration;
    }
    batches
}

fn messages(batches: &[Batch]) -> f64 {
    batches.iter().map(|(_, size)| f64::from(*size)).sum()
}

proptest! {
    #[test]
    fn the_rate_is_exceeded_by_a_tenth_at_most(
        rate in prop_oneof![0.01f64..10.0, (10i32..2000).prop_map(f64::from)], timing in prop::collection::vec((0i64..3 * SECOND, 0i64..SECOND / 5), 300),
        busy in 1i64..100,
    ) {
        // Most batches start almost in time.
        let timing: Vec<_> = timing.iter().enumerate()
            .map(|(i, &(delay, duration))| if i % 50 == 0 { (delay, duration) } else { (delay / busy / 100, duration / busy) })
            .collect();
        let batches = run(rate, &timing);
        // In every second, or in the time of 10 messages if that is longer.
        let seconds = (10.0 / rate).max(1.0);
        for (i, (start, _)) in batches.iter().enumerate() {
            let within = batches[i..].iter().take_while(|(at, _)| ((at - start) as f64) < seconds * 1e6 - 1.0).count();
            let replayed = messages(&batches[i..i + within]);
            prop_assert!(replayed <= rate * seconds * 1.1 + 1e-6, "{replayed} in {seconds} s");
        }
    }

    #[test]
    fn the_rate_is_kept_when_batches_are_a_little_late(
        rate in 0.01f64..2000.0, timing in prop::collection::vec((0i64..SECOND / 25, 0i64..SECOND / 25), 300),
    ) {
        let batches = run(rate, &timing);
        let elapsed = batches[299].0 as f64 / SECOND as f64;
        let replayed = messages(&batches);
        // The first message is due at the start. Rounding each batch's time to microseconds can add another one.
        prop_assert!(replayed <= rate * elapsed + 2.0, "{replayed} in {elapsed} s");
        // The limit for each second is a whole number of messages. Plans below 30 messages per second can become 5 %
        // slower by that. Faster plans catch up, except on the delay of their last batches.
        let expected = if rate < 30.0 { rate * elapsed * 0.95 - 2.0 } else { rate * (elapsed - 0.1) };
        prop_assert!(replayed >= expected, "{replayed} in {elapsed} s");
    }

    #[test]
    fn a_plan_catches_up_on_ten_seconds_at_most(rate in 1.0f64..1000.0, delay in 0i64..10_000 * SECOND) {
        let mut plan = running(i32::MAX, 0, rate);
        plan.finish_batch(plan.batch_size(Timestamp::new(delay)), Timestamp::new(delay), Timestamp::new(delay));
        prop_assert!(delay - plan.pace.due_at.raw() <= 10 * SECOND);
    }

    #[test]
    fn a_plan_is_not_faster_if_it_is_paused(rate in 0.01f64..1000.0, pauses in prop::collection::vec(0i64..SECOND, 100)) {
        let mut plan = running(i32::MAX, 0, rate);
        let mut now = 0;
        for pause in pauses {
            plan.finish_batch(plan.batch_size(Timestamp::new(now)), Timestamp::new(now), Timestamp::new(now));
            take(&mut plan, Step::Pause, "ada", Timestamp::new(now)).unwrap();
            now += pause;
            take(&mut plan, Step::Resume, "ada", Timestamp::new(now)).unwrap();
        }
        prop_assert!(f64::from(plan.handled) <= rate * now as f64 / SECOND as f64 + 1.0);
    }

    #[test]
    fn a_plan_stops_after_its_canary_and_ends_after_its_last_dead_letter(size in 1i32..500, canary in 0i32..500) {
        let canary = canary.min(size);
        let mut plan = running(size, canary, 100.0);
        let mut stops = Vec::new();
        while plan.state != State::Done {
            let now = plan.pace.next_at;
            plan.finish_batch(plan.batch_size(now), now, now);
            if plan.state == State::CanaryDone {
                stops.push(plan.handled);
                take(&mut plan, Step::Widen, "ada", now).unwrap();
            }
        }
        prop_assert_eq!(plan.handled, size);
        prop_assert_eq!(stops, if canary == 0 || canary == size { vec![] } else { vec![canary] });
    }
}
