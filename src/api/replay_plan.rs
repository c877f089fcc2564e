//! SQL functions that approve, run and change replay plans: lists of dead letters to push again at a limited rate.

use crate::api::arguments;
use crate::broker::dead_letters::plan::{run_due_plan, take_step};
use crate::error::Result;
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::calls::procedure;
use crate::pg::process::clock;
use crate::pg::shared::waiters::Waiter;
use crate::pg::values::datum::Value;
use pgrx::pg_sys::Datum;
use queen_core::replay::replay_plan::Step;
use queen_core::types::{Micros, PlanId};

arguments! {
    pub struct PlanArguments {
        plan_id: PlanId,
    }
}

arguments! {
    pub struct NoteArguments<'a> {
        note: Option<&'a str>,
    }
}

fn step(call: &Call, plan: PlanArguments, step: Step, note: Option<&str>) -> Result<Datum> {
    Ok(call.value(Value::Jsonb(&take_step(plan.plan_id, step, note)?.to_string())))
}

pub fn dlq_approve(call: &Call, (plan, args): (PlanArguments, NoteArguments<'_>)) -> Result<Datum> {
    step(call, plan, Step::Approve, args.note)
}

pub fn dlq_run(call: &Call, plan: PlanArguments) -> Result<Datum> {
    step(call, plan, Step::Run, None)
}

pub fn dlq_pause_plan(call: &Call, plan: PlanArguments) -> Result<Datum> {
    step(call, plan, Step::Pause, None)
}

pub fn dlq_resume_plan(call: &Call, plan: PlanArguments) -> Result<Datum> {
    step(call, plan, Step::Resume, None)
}

pub fn dlq_widen(call: &Call, plan: PlanArguments) -> Result<Datum> {
    step(call, plan, Step::Widen, None)
}

pub fn dlq_cancel_plan(call: &Call, (plan, args): (PlanArguments, NoteArguments<'_>)) -> Result<Datum> {
    step(call, plan, Step::Cancel, args.note)
}

arguments! {
    pub struct RunReplaysArguments<'a> {
        max_ms: Option<i32>,
        all_tenants: Option<bool>,
        _result: Option<Jsonb<'a>>,
    }
}

pub fn run_replays(call: &Call, args: RunReplaysArguments<'_>) -> Result<Datum> {
    call.require_commits(
        "queen.run_replays",
        "Call queen.run_replays as a statement of its own, because it commits after each batch.",
    )?;
    let max_ms = arguments::not_negative(args.max_ms, "max_ms", 1000)?;
    let tenant = arguments::tenant_unless_all(args.all_tenants)?;
    let end = clock::steady() + Micros::from_millis(i64::from(max_ms));
    let (mut handled, mut running) = (0_i64, true);
    procedure::with_commits(|commits| {
        loop {
            let batch = commits.background_work(|| run_due_plan(tenant));
            handled += i64::from(batch.handled);
            running = batch.wait.is_some();
            let left_ms = clock::millis_until(end);
            match batch.wait {
                Some(wait) if left_ms > 0 => {
                    Waiter::new(&[], "").sleep(wait.millis_rounded_up().min(left_ms));
                }
                _ => break,
            }
        }
    });
    let result = serde_json::json!({"handled": handled, "running": running});
    Ok(call.row(&[Value::Jsonb(&result.to_string())]))
}
