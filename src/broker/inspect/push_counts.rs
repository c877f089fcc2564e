//! Counts the messages of a queue by the time at which they were stored.

use crate::error::Result;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::queue::Queue;
use crate::tables::{partition, segment};

/// Maximum number of table rows to read when counting a partition's messages in one time interval. If the messages of a
/// time interval fill more table rows than this limit, it is faster to compute their number from the offsets at the
/// interval's start and end.
const MAX_READ_SEGMENTS: usize = 100;

/// Returns the number of messages stored in each time interval. `times` contains the boundaries of the time intervals
/// in which to count messages, in ascending order. Each time interval includes its start and excludes its end. Reads no
/// payloads.
pub fn count_between(tables: &Tables, queue: &Queue, times: &[i64]) -> Result<Vec<i64>> {
    let mut counts = vec![0; times.len().saturating_sub(1)];
    for partition in partition::all(tables, queue.qid) {
        count_partition(tables, partition.pid, times, &mut counts)?;
        pgrx::check_for_interrupts!();
    }
    Ok(counts)
}

fn count_partition(tables: &Tables, pid: i64, times: &[i64], counts: &mut [i64]) -> Result<()> {
    let (Some(&start), Some(&end)) = (times.first(), times.last()) else { return Ok(()) };
    let log_end = segment::tail(tables, pid, Visibility::CommittedNow).offset + 1;
    let mut next = segment::first_since(tables, pid, start);
    while let Some(from) = next.take() {
        // The current time interval ends at `times[interval_end]`, and `segments` counts the rows read in that
        // interval.
        let (mut interval_end, mut segments) = (0, 0);
        segment::walk_all(tables, pid, from, |head, _| {
            if head.created_at >= end {
                return Ok(false);
            }
            if head.created_at >= times[interval_end] {
                interval_end = times.partition_point(|&time| time <= head.created_at);
                segments = 0;
            }
            segments += 1;
            if segments <= MAX_READ_SEGMENTS {
                counts[interval_end - 1] += head.end - head.base + 1;
                return Ok(true);
            }
            // The messages of this time interval fill too many table rows, so stop reading them, and compute the number
            // of remaining messages from the offset at the interval's end.
            next = segment::first_since(tables, pid, times[interval_end]);
            counts[interval_end - 1] += next.unwrap_or(log_end) - head.base;
            Ok(false)
        })?;
    }
    Ok(())
}
