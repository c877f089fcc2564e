//! Chooses the flows that are counted next, and stores their counts. Nothing here waits for a row.

use crate::pg::calls::spi::{self, Prepared, uuid};
use crate::tables::flows::flow::Options;
use pgrx::spi::SpiHeapTupleData;
use queen_core::jobs::flow::Counts;
use queen_core::types::{FlowId, MessageId, TenantId, Timestamp};

/// Returns when the next flow must be counted.
pub fn next_check(tenant: Option<TenantId>) -> Option<Timestamp> {
    let statement = "SELECT check_at FROM queen.flow WHERE ended_at IS NULL AND coalesce(tenant = $1, true) \
         ORDER BY check_at LIMIT 1";
    spi::select("looking for flows", statement, &[tenant.map(uuid).into()], |row| spi::read_time(&row[1])).pop()?
}

/// Returns the number of flows that have not ended, up to `limit`.
pub fn count_open(limit: i64) -> i64 {
    thread_local! {
        static COUNT: Prepared = const { Prepared::new("SELECT count(*) FROM (SELECT FROM queen.flow WHERE ended_at IS NULL LIMIT $1) f") };
    }
    COUNT
        .with(|count| count.query("counting flows", &[limit.into()], |row| row[1].value()))
        .pop()
        .flatten()
        .unwrap_or_default()
}

/// A flow that this transaction counts.
pub struct Counting {
    pub flow_id: FlowId,
    pub tenant: TenantId,
    pub is_sealed: bool,
    /// The message id at which the current round through its members goes on.
    pub next_member: MessageId,
    pub changed_at: Timestamp,
    pub counts: Counts,
    pub group: Option<String>,
    pub options: Options,
    /// A flow without a last job has nothing to stop.
    pub awaits_success: bool,
    pub is_stalled: bool,
}

/// Locks a due flow that no other transaction changes.
macro_rules! locking {
    ($choice:literal) => {
        Prepared::new(concat!(
            "SELECT flow_id, tenant, sealed_at IS NOT NULL, next_member, changed_at, skipped, settled, completed, cancelled, expired, \
                    dead, consumer_group, keeps_members, stops_on_failure, is_stalled, stops_on_failure AND cancelled_at IS NULL \
             FROM queen.flow WHERE ended_at IS NULL AND check_at <= $2 AND coalesce(tenant = $1, true) ",
            $choice,
            " LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED"
        ))
    };
}

#[derive(Clone, Copy)]
pub enum Choice {
    LongestDue,
    LastChanged,
}

pub fn lock_due(tenant: Option<TenantId>, now: Timestamp, choice: Choice) -> Option<Counting> {
    thread_local! {
        static LONGEST_DUE: Prepared = const { locking!("ORDER BY check_at") };
        static LAST_CHANGED: Prepared = const { locking!("AND changed_at > $2 - interval '1 minute' ORDER BY changed_at DESC") };
    }
    let statement = match choice {
        Choice::LongestDue => &LONGEST_DUE,
        Choice::LastChanged => &LAST_CHANGED,
    };
    statement.with(|lock| lock.query_by_index("locking a flow", &[tenant.map(uuid).into(), spi::time(now)], read)).pop()
}

fn read(row: &SpiHeapTupleData<'_>) -> spi::Result<Counting> {
    let mut counts = Counts::default();
    for (n, count) in counts.0.iter_mut().enumerate() {
        *count = row[6 + n].value()?.unwrap_or_default();
    }
    let is_true = |column: usize| row[column].value().map(|value| value == Some(true));
    Ok(Counting {
        flow_id: spi::read_id(&row[1])?.unwrap_or_default(),
        tenant: spi::read_id(&row[2])?.unwrap_or_default(),
        is_sealed: is_true(3)?,
        next_member: spi::read_id(&row[4])?.unwrap_or_default(),
        changed_at: spi::read_time(&row[5])?.unwrap_or_default(),
        counts,
        group: row[12].value()?,
        options: Options { keeps_members: is_true(13)?, stops_on_failure: is_true(14)? },
        is_stalled: is_true(15)?,
        awaits_success: is_true(16)?,
    })
}

pub fn write_counts(flow: &Counting, check_at: Timestamp) {
    thread_local! {
        static WRITE: Prepared = const { Prepared::new(
            "UPDATE queen.flow SET (next_member, changed_at, check_at, skipped, settled, completed, cancelled, expired, dead, is_stalled) \
                = ($2, $3, $4, $5, $6, $7, $8, $9, $10, $11) WHERE flow_id = $1 RETURNING true",
        ) };
    }
    let mut values =
        vec![uuid(flow.flow_id).into(), uuid(flow.next_member).into(), spi::time(flow.changed_at), spi::time(check_at)];
    values.extend(flow.counts.0.map(Into::into));
    values.push(flow.is_stalled.into());
    WRITE.with(|write| write.query("counting a flow", &values, |_| Ok(())));
}

/// Makes a flow due, before those that have been quiet. Returns `false` if another transaction has locked it.
pub fn wake(flow_id: FlowId, now: Timestamp) -> bool {
    thread_local! {
        static WAKE: Prepared = const { Prepared::new(
            "WITH woken AS (UPDATE queen.flow SET check_at = least(check_at, $2), changed_at = $2 WHERE flow_id = ( \
                 SELECT flow_id FROM queen.flow WHERE flow_id = $1 FOR NO KEY UPDATE SKIP LOCKED) RETURNING true) \
             SELECT true FROM queen.flow WHERE flow_id = $1 AND NOT EXISTS (TABLE woken)",
        ) };
    }
    WAKE.with(|wake| wake.query("waking a flow", &[uuid(flow_id).into(), spi::time(now)], |_| Ok(()))).is_empty()
}

/// Makes all open flows due, after a restore or after the clock was set back.
pub fn make_due(now: Timestamp) {
    let statement = "UPDATE queen.flow SET check_at = $1, changed_at = least(changed_at, $1) WHERE ctid = ANY (ARRAY( \
        SELECT ctid FROM queen.flow WHERE ended_at IS NULL AND check_at > $1 FOR NO KEY UPDATE SKIP LOCKED))";
    spi::execute("making flows due", statement, &[spi::time(now)]);
}
