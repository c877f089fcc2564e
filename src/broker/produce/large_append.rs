//! Appends more pushes than fit into memory. They are sorted by partition on disk, and appended in parts, so that the
//! transaction takes its locks in the same order as one with a single [`append`](super::append::append).

use crate::broker::produce::append::{self, Preparation};
use crate::broker::produce::message::{Push, UniqueUntil};
use crate::broker::produce::push_log::{self, MEMORY_BYTES, PushLog};
use crate::error::Result;
use crate::pg::process::interrupts;
use crate::pg::process::memory_context::TemporaryContext;
use crate::pg::rows::table::Tables;
use crate::pg::values::sorter::Sorter;
use std::ops::Range;

/// Lends the log for one read. An append must not have it, because a trigger can push.
pub type WithLog<'a> = &'a dyn Fn(&mut dyn FnMut(&mut PushLog));

/// The most bytes of a **run**, which is a range of pushes in a row for one partition, unless it has only one push.
const RUN_BYTES: u64 = 256 << 10;
/// The number of partitions that are created or locked together.
const PARTITIONS_PER_STEP: usize = 1000;

/// Calls `append_part` with all pushes of these ranges of the log, in the order of their partitions.
pub fn in_parts(
    with_log: WithLog<'_>,
    ranges: &[Range<u64>],
    mut append_part: impl FnMut(&Tables, &[Push<'_>]) -> Result<()>,
) -> Result<()> {
    let (mut runs, mut holds_pops_back) = (Sorter::new(), false);
    for range in ranges {
        holds_pops_back |= add_runs(with_log, range, &mut runs);
    }
    prepare(with_log, &mut runs, Preparation::Create)?;
    if holds_pops_back {
        prepare(with_log, &mut runs, Preparation::Hold)?;
    }
    let (memory, mut part) = (TemporaryContext::new(), Vec::new());
    let mut append = |part: &mut Vec<u8>| {
        memory.run(|| append_part(&Tables::default(), &push_log::pushes_in(part)))?;
        part.clear();
        Ok(())
    };
    runs.each(|run| {
        with_log(&mut |log| log.read(range_of(run), &mut part));
        if part.len() >= MEMORY_BYTES { append(&mut part) } else { Ok(()) }
    })?;
    append(&mut part)
}

/// Adds the runs, each as its destination and its range. Returns whether a push has [`UniqueUntil::Started`].
fn add_runs(with_log: WithLog<'_>, &Range { start, end }: &Range<u64>, runs: &mut Sorter) -> bool {
    let mut holds_pops_back = false;
    let mut add = |destination: &[u8], run: &Range<u64>| {
        if !run.is_empty() {
            runs.add(&[destination, &run.start.to_be_bytes(), &run.end.to_be_bytes()].concat());
        }
    };
    let (mut buffer, mut destination, mut next_destination, mut run) =
        (Vec::new(), Vec::new(), Vec::new(), start..start);
    while run.end < end {
        interrupts::check();
        with_log(&mut |log| {
            let (push, next) = log.outline(run.end, &mut buffer);
            holds_pops_back |= push.unique_until == Some(UniqueUntil::Started);
            // Names have no NUL, so these bytes sort like `Push::destination`.
            next_destination.clear();
            for part in [&push.tenant.to_be_bytes()[..], push.queue.as_bytes(), &[0], push.partition.as_bytes(), &[0]] {
                next_destination.extend_from_slice(part);
            }
            if next_destination != destination || next - run.start > RUN_BYTES {
                add(&destination, &run);
                std::mem::swap(&mut destination, &mut next_destination);
                run.start = run.end;
            }
            run.end = next;
        });
    }
    add(&destination, &run);
    holds_pops_back
}

fn destination_of(run: &[u8]) -> &[u8] {
    &run[..run.len() - 16]
}

fn range_of(run: &[u8]) -> Range<u64> {
    let (_, numbers) = run.as_rchunks();
    u64::from_be_bytes(numbers[numbers.len() - 2])..u64::from_be_bytes(numbers[numbers.len() - 1])
}

/// Takes one step for all partitions.
fn prepare(with_log: WithLog<'_>, runs: &mut Sorter, step: Preparation) -> Result<()> {
    let (memory, mut buffer, mut last) = (TemporaryContext::new(), Vec::new(), Vec::new());
    let mut firsts: Vec<Push<'static>> = Vec::new();
    let take_step = |firsts: &mut Vec<Push<'static>>| {
        memory.run(|| append::prepare(&Tables::default(), &std::mem::take(firsts), step))
    };
    runs.each(|run| {
        if destination_of(run) != last {
            destination_of(run).clone_into(&mut last);
            with_log(&mut |log| {
                let (push, _) = log.outline(range_of(run).start, &mut buffer);
                let (queue, partition) = (push.queue.into_owned(), push.partition.into_owned());
                firsts.push(Push { interface: push.interface, ..Push::new(push.tenant, queue, partition, "") });
            });
        }
        if firsts.len() == PARTITIONS_PER_STEP { take_step(&mut firsts) } else { Ok(()) }
    })?;
    take_step(&mut firsts)
}
