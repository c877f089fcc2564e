//! Keeps many flows that wait from delaying the others. A flow that cannot end yet is **parked**: it is looked at rarely, and woken
//! when its first member can go on. So a wake-up that is lost only costs time.

use super::members::Verdict;
use crate::broker::outcomes::lookout::{Lookout, Lookouts, rest_of_pause};
use crate::broker::position::Consumer;
use crate::broker::position::progress::State;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::Tid;
use crate::tables::flows::flow_turn::{self, Counting};
use crate::tables::flows::flow_wait::{self, Line};
use crate::tables::flows::watched_job;
use crate::tables::queues::queue;
use crate::tables::storage::{partition, segment};
use queen_core::jobs::flow::{FEW_FLOWS, MANY_FLOWS, WakeUps, pause_between_rounds, pause_while_parked};
use queen_core::types::{FlowId, MessageId, Micros, Offset, PartitionNo, Steady};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// Time between two looks at the positions of groups.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Length of such a look. The next one goes on with the other partitions.
const LOOK_TIME: Micros = Micros::from_millis(10);

/// Number of flows that a look wakes for one line.
const MAX_WOKEN: usize = 100;

/// How long the number of open flows holds.
const COUNT_INTERVAL: Micros = Micros::from_seconds(1);

/// Long pauses end at a multiple of this, because scattered checks would keep a background worker running.
const SHARED_CHECK: Micros = Micros::from_minutes(1);

thread_local! {
    /// The time of the next look, and the last line that was visited.
    static NEXT_LOOK: RefCell<(Steady, Line)> = RefCell::default();
    static COUNTED: Cell<Option<(Steady, Parking)>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
pub struct Parking {
    open_flows: i64,
}

impl Parking {
    pub fn now() -> Self {
        let known =
            COUNTED.get().filter(|(at, last)| last.open_flows > FEW_FLOWS && clock::steady() - *at < COUNT_INTERVAL);
        let counted =
            known.unwrap_or_else(|| (clock::steady(), Parking { open_flows: flow_turn::count_open(MANY_FLOWS) }));
        COUNTED.set(Some(counted));
        counted.1
    }

    /// Returns the pause of a flow whose members were all looked at.
    pub fn pause(self, tables: &Tables, flow: &Counting, verdict: Verdict) -> Micros {
        let quiet_for = clock::now() - flow.changed_at;
        let may_park = self.open_flows > FEW_FLOWS && verdict == Verdict::Wait;
        let (longest, wake_ups) = if may_park { park(tables, flow) } else { (Micros::ZERO, WakeUps::Usual) };
        let pause =
            longest.clamp(pause_between_rounds(quiet_for), pause_while_parked(quiet_for, self.open_flows, wake_ups));
        let now = clock::now();
        if pause >= SHARED_CHECK * 2 { (now + pause).rounded_down(SHARED_CHECK) - now } else { pause }
    }
}

/// Returns how long the flow cannot end unless it is woken.
fn park(tables: &Tables, flow: &Counting) -> (Micros, WakeUps) {
    let members = watched_job::of_watcher(tables, flow.flow_id, MessageId::NIL..=MessageId::MAX, 2);
    // The seal wakes it, or a replay. The discard of a stopped flow's dead letter does not.
    let Some((_, first)) = members.first() else { return (Micros::MAX, WakeUps::Usual) };
    // The member's own message has ended, so the flow waits for a replay, which does not wake it.
    if first.outcome.is_some() {
        return (Micros::ZERO, WakeUps::Usual);
    }
    // Only the first member wakes it. But a producer may wait for the counts, or for the stop that it has asked for.
    let has_asked_to_stop = flow.awaits_success && flow.options.keeps_members;
    let others_matter = !flow.is_sealed || (has_asked_to_stop && members.len() > 1);
    // An open transaction may have ended a duplicate's original before the flow began to watch it.
    let wake_ups = if others_matter || first.is_duplicate { WakeUps::Usual } else { WakeUps::All };
    let stored = Lookouts::new(tables).visit(first, |partition, place, readers| {
        if !have_reached(readers, place.offset) {
            Line { pid: partition.pid, group: first.group.clone().unwrap_or_default() }.join(
                tables,
                place.offset,
                flow.flow_id,
            );
            return Some((Micros::MAX, wake_ups));
        }
        // In an ordered partition, a call for another message can end the pause.
        let wake_ups = if readers.iter().all(Consumer::is_parallel) { wake_ups } else { WakeUps::Usual };
        Some((rest_of_pause(readers, place.offset), wake_ups))
    });
    // A scheduled member wakes it when it is stored or cancelled.
    stored.unwrap_or((Micros::MAX, wake_ups))
}

fn have_reached(readers: &[Consumer<'_>], offset: Offset) -> bool {
    !readers.is_empty() && !readers.iter().any(|reader| matches!(reader.state_of(offset), State::Unreceived))
}

pub fn time_to_next_look() -> Duration {
    Line::default().next(&Tables::default()).map_or(Duration::MAX, |_| LOOK_INTERVAL)
}

/// Returns the flows that can go on, with their rows of `flow_wait`. Writes nothing.
pub fn look() -> Vec<(Tid, FlowId)> {
    let (tables, began) = (Tables::default(), clock::steady());
    let mut reached = Line::default().reached(&tables, MAX_WOKEN, |_| true);
    let (due_at, mut line) = NEXT_LOOK.with_borrow(Clone::clone);
    if began >= due_at {
        while clock::steady() < began + LOOK_TIME && reached.len() < 2 * MAX_WOKEN {
            line = line.next(&tables).unwrap_or_default();
            if line.pid == PartitionNo::NONE {
                break;
            }
            reached.extend(reached_in(&tables, &line));
        }
        NEXT_LOOK.set((
            if reached.len() < MAX_WOKEN { began + (clock::steady() - began).min(LOOK_TIME) * 9 } else { Steady::MIN },
            line,
        ));
    }
    reached
}

fn reached_in(tables: &Tables, line: &Line) -> Vec<(Tid, FlowId)> {
    let place =
        partition::by_pid(tables, line.pid).and_then(|found| Some((queue::by_qid(tables, found.qid).ok()??, found)));
    let Some((queue, partition)) = place else { return line.reached(tables, MAX_WOKEN, |_| true) };
    let (trimmed, group) =
        (segment::trimmed(tables, line.pid), Some(line.group.as_str()).filter(|name| !name.is_empty()));
    Lookout::new(tables, queue).with_readers(&partition, group, |readers| {
        line.reached(tables, MAX_WOKEN, |offset| offset <= trimmed || have_reached(readers, offset))
    })
}

pub fn wake(tables: &Tables, reached: &[(Tid, FlowId)]) {
    for same in reached.chunk_by(|(_, a), (_, b)| a == b) {
        if same[0].1 == flow_wait::ALL_FLOWS {
            flow_turn::make_due(clock::now());
        }
        if flow_turn::wake(same[0].1, clock::now()) {
            same.iter().for_each(|&(tid, flow_id)| flow_wait::delete(tables, tid, flow_id));
        }
    }
}
