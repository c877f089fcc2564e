//! Checks the stored data for damage. Other transactions can change the data during a check, so each suspected problem
//! is checked again before it is reported.

use crate::broker::inspect::verify_counts;
use crate::broker::position::Consumer;
use crate::broker::storage::encryption::{Opener, required_keys};
use crate::error::Result;
use crate::pg::calls::spi;
use crate::pg::commit::transaction;
use crate::pg::process::{clock, interrupts};
use crate::pg::rows::index_scan::Visibility;
use crate::pg::rows::table::Tables;
use crate::pg::rows::table_shape;
use crate::tables::database::hold::{self, Hold};
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use crate::tables::storage::segment::{self, Stored};
use crate::tables::storage::{overlap, partition};
use queen_core::types::{Offset, PartitionId, PartitionNo, TenantId, Timestamp};

pub struct Problem {
    pub partition_id: Option<PartitionId>,
    /// First message offset of the affected segment (row of stored messages), or `None` if no segment is affected.
    pub base: Option<Offset>,
    pub text: String,
}

/// Searches one queue, or all queues of the tenant, for problems such as damaged or missing messages, and passes each
/// problem to the callback `report`.
pub fn verify(
    tables: &Tables,
    tenant: TenantId,
    only_queue: Option<&str>,
    mut report: impl FnMut(Problem),
) -> Result<()> {
    let misshapen = table_shape::problems();
    let can_read = misshapen.is_empty();
    for problem in if can_read { table_shape::missing_indexes() } else { misshapen } {
        report(Problem { partition_id: None, base: None, text: format!("{}. {}", problem.text, problem.remedy) });
    }
    if !can_read {
        return Ok(());
    }
    let opener = Opener::new();
    for queue in queue::of_tenant(tables, tenant)? {
        if only_queue.is_some_and(|name| name != queue.name) {
            continue;
        }
        let groups = subscription::of_queue(tables, queue.qid);
        for partition in partition::all(tables, queue.qid) {
            let mut report = |base, text| report(Problem { partition_id: Some(partition.id), base, text });
            check_segments(tables, partition.pid, &opener, &mut report)?;
            for group in &groups {
                check_position(&Consumer { tables, queue: &queue, partition: &partition, group }, &mut report);
            }
        }
        if let Some(text) = verify_counts::problem(tables, &queue)? {
            report(Problem { partition_id: None, base: None, text });
        }
    }
    if let Some(hold) = hold::current().filter(|hold| !matches!(hold, Hold::Subscription(_))) {
        report(Problem { partition_id: None, base: None, text: hold.to_string() });
    }
    wrong_summaries(tenant, only_queue).into_iter().for_each(&mut report);
    compare_tables(tenant, only_queue).into_iter().chain(missing_keys(tenant, only_queue)).for_each(report);
    Ok(())
}

/// Leaves out messages and schedules, of which each gets a problem of its own.
fn missing_keys(tenant: TenantId, queue: Option<&str>) -> Vec<Problem> {
    if required_keys().is_err() {
        return Vec::new();
    }
    let statement = "SELECT format('a value among the %s of queue \"%s\" (%s in all) is encrypted with a key that is not configured', \
        v.place, v.queue, count(*)) \
        FROM queen.encryptable_value v CROSS JOIN LATERAL queen.keys_of(v.value, v.is_encrypted) k \
        WHERE v.is_encrypted AND v.place <> 'schedules' AND v.tenant = $1 AND ($2 IS NULL OR v.queue = $2) AND k.key_id IS NULL \
        GROUP BY v.queue, v.place ORDER BY v.queue, v.place";
    spi::select("looking for missing keys", statement, &[spi::uuid(tenant).into(), queue.into()], |row| {
        Ok(Problem { partition_id: None, base: None, text: row[1].value()?.unwrap_or_default() })
    })
}

fn wrong_summaries(tenant: TenantId, queue: Option<&str>) -> Vec<Problem> {
    // An old snapshot can show this transaction's append without an earlier one, which has made the partition active.
    let statement =
        "SELECT * FROM queen.verify_summaries($1, $2) WHERE NOT $3 OR pg_current_xact_id_if_assigned() IS NULL";
    let args = [spi::uuid(tenant).into(), queue.into(), transaction::old_snapshot().into()];
    spi::select("checking summaries", statement, &args, |row| {
        Ok(Problem { partition_id: None, base: None, text: row[1].value()?.unwrap_or_default() })
    })
}

fn compare_tables(tenant: TenantId, queue: Option<&str>) -> Vec<Problem> {
    let statement = "SELECT * FROM queen.verify_tables($1, $2)";
    let args = [spi::uuid(tenant).into(), queue.into()];
    spi::select("comparing tables with their indexes", statement, &args, |row| {
        let text = row[3].value()?.unwrap_or_default();
        Ok(Problem { partition_id: spi::read_id(&row[1])?, base: spi::read_int8(&row[2])?, text })
    })
}

/// Checks each segment (row of stored messages) of a partition, and checks that no offsets are missing between them.
/// Passes each problem to the callback `report`, with the offset of the first message in the affected segment.
fn check_segments(
    tables: &Tables,
    pid: PartitionNo,
    opener: &Opener,
    report: &mut dyn FnMut(Option<Offset>, String),
) -> Result<()> {
    let mut expected = segment::trimmed(tables, pid) + 1;
    let mut previous_time = Timestamp::MIN;
    segment::walk_all(tables, pid, Offset::FIRST, |head, load| {
        let segment = load();
        let base = Some(segment.base);
        if segment.base > expected {
            // Check a gap in the message offsets again before reporting it, because other transactions may have deleted
            // or committed messages while the partition was being read.
            let mut next = expected.max(segment::trimmed(tables, pid) + 1);
            overlap::walk(tables, pid, next, segment.base - 1, |missed| {
                next = missed.end() + 1;
                check_segment(&missed, opener, report);
                Ok(true)
            })?;
            next = next.max(segment::trimmed(tables, pid) + 1);
            if segment.base > next && !head.may_follow_hole_at(next) {
                report(base, format!("offsets {next} to {} are missing", segment.base - 1));
            }
        } else if segment.base < expected {
            report(base, format!("the segment overlaps with the previous one, which ends at offset {}", expected - 1));
        }
        expected = segment.end() + 1;
        if segment.created_at <= previous_time {
            report(base, "the segment's creation time is not after that of the previous segment".to_owned());
        }
        previous_time = segment.created_at;
        check_segment(&segment, opener, report);
        Ok(true)
    })
}

fn check_segment(segment: &Stored, opener: &Opener, report: &mut dyn FnMut(Option<Offset>, String)) {
    interrupts::check();
    let base = Some(segment.base);
    let opened = segment.open().and_then(|opened| {
        opened.segment().verify().map_err(|e| segment.damaged(&e.to_string(), e.kind()))?;
        Ok(opened)
    });
    let opened = match opened {
        Ok(opened) => opened,
        Err(e) => return report(base, e.message),
    };
    for i in 0..segment.frames as usize {
        match opened.frame(i) {
            Err(e) => report(base, e.to_string()),
            Ok(frame) if frame.encrypted => match opener.open(frame.payload, true) {
                Ok((_, false)) => {}
                Ok((_, true)) => {
                    report(base, format!("message {i} of the segment is encrypted with a key that is not configured"));
                }
                Err(e) => report(base, format!("message {i} of the segment cannot be decrypted: {e}")),
            },
            Ok(_) => {}
        }
    }
}

/// Checks that a group's position and leases do not point beyond the last message of the partition.
fn check_position(consumer: &Consumer<'_>, report: &mut dyn FnMut(Option<Offset>, String)) {
    let progress = consumer.progress(clock::now());
    let received = progress.replay_at().unwrap_or(progress.upto);
    // Read the end after the position, which other transactions may move. Read it twice, because one read can miss the
    // newest messages while others append and delete.
    let read_end = || segment::tail(consumer.tables, consumer.partition.pid, Visibility::LatestSnapshot).offset;
    let end = Some(read_end()).filter(|&end| received <= end).unwrap_or_else(read_end);
    let mut ranges: Vec<(Offset, Offset)> = progress.unsettled.iter().map(|one| (one.first, one.last)).collect();
    ranges.sort_unstable();
    if ranges.last().is_some_and(|&(_, last)| last > end) {
        report(None, "a lease reaches outside of the stored messages".to_owned());
    } else if progress.upto > end {
        let text = format!(
            "the cursor of a group is at offset {}, past the end {end}, so the group would miss the next messages; move it \
             back with queen.seek",
            progress.upto
        );
        report(None, text);
    }
    if ranges.iter().any(|&(_, last)| last > received) || !ranges.is_sorted_by(|one, next| one.1 < next.0) {
        report(None, "rows in queen.delivery overlap, or name messages that the group has not received".to_owned());
    }
}
