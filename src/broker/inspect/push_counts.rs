//! Counts the messages of a queue by the time at which they were stored.

use crate::broker::storage::survey::Survey;
use crate::error::Result;
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::tables::queues::queue::Queue;
use crate::tables::storage::segment;
use queen_core::types::{PartitionNo, Timestamp};

/// Maximum number of table rows to read when counting a partition's messages in one time interval. If the messages of a
/// time interval fill more table rows than this limit, it is faster to compute their number from the offsets at the
/// interval's start and end.
const MAX_READ_SEGMENTS: usize = 100;

/// Returns the number of messages stored in each time interval. `times` contains the boundaries of the time intervals
/// in which to count messages, in ascending order. Each time interval includes its start and excludes its end. Reads no
/// payloads.
pub fn count_between(tables: &Tables, queue: &Queue, times: &[Timestamp]) -> Result<Vec<i64>> {
    let mut counts = vec![0; times.len().saturating_sub(1)];
    let &[start, .., end] = times else { return Ok(counts) };
    let survey = Survey::of(tables, queue.qid);
    for partition in survey.active() {
        count_partition(tables, partition.pid, times, &mut counts)?;
    }
    for pid in survey.idle_spanning((end, PartitionNo::NONE)) {
        count_partition(tables, pid, times, &mut counts)?;
    }
    for summary in survey.idle_newest_first((end, PartitionNo::NONE)).take_while(|summary| summary.newest_at >= start) {
        let interval = times.partition_point(|&time| time <= summary.newest_at) - 1;
        // A summary also counts the offsets of failed appends. With a segment for each offset, there are none.
        if summary.oldest_at >= times[interval] && summary.totals.messages == summary.totals.segments {
            counts[interval] += summary.totals.messages;
        } else {
            count_partition(tables, summary.pid, times, &mut counts)?;
        }
    }
    Ok(counts)
}

fn count_partition(tables: &Tables, pid: PartitionNo, times: &[Timestamp], counts: &mut [i64]) -> Result<()> {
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
