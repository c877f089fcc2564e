//! The work that is due at a time: flows are counted, and timers fire.

use crate::broker::clock_steps;
use crate::broker::flows::counting;
use crate::broker::produce::timer;
use crate::broker::rights::caller;
use crate::pg::process::clock;
use crate::settings;
use queen_core::types::TenantId;
use std::time::Duration;

/// Does a short part of it in the caller's transaction, for one tenant or all. Returns the time until the next call.
pub fn run(tenant: Option<TenantId>) -> Duration {
    let _caller = caller::enter_as_queen();
    if let step @ Some(_) = clock::step_since_last_call() {
        clock_steps::notice(step);
        // That has locked cursors, which must not wait for the partitions of timers.
        return Duration::ZERO;
    }
    // Flows come first, because their last jobs become timers, and because timers lock partitions until the commit.
    let flows = settings::fire_timers().then(|| counting::take_turn(tenant)).flatten();
    timer::fire(tenant).min(flows.unwrap_or(Duration::MAX))
}
