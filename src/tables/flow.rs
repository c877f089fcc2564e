//! Stores flows. A transaction that adds members locks its flow `FOR KEY SHARE`, as a foreign key would. Only the end of
//! the flow conflicts with that lock.

use crate::pg::spi::{self, Prepared, uuid};
use queen_core::id;
use queen_core::jobs::flow::Counts;
use std::collections::HashSet;

/// The job that a flow pushes at its end.
pub struct LastJob {
    pub queue: String,
    pub partition: String,
    pub payload: String,
    pub is_encrypted: bool,
    pub headers: Option<String>,
}

#[derive(Clone, Copy)]
pub struct Settings<'a> {
    pub name: Option<&'a str>,
    pub parent: Option<u128>,
    pub group: Option<&'a str>,
}

pub fn insert(tenant: u128, flow_id: u128, settings: Settings<'_>, job: &LastJob) {
    let statement = "INSERT INTO queen.flow (tenant, flow_id, name, parent_id, consumer_group, queue, partition, payload, \
            is_encrypted, headers) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)";
    let values = [
        uuid(tenant).into(),
        uuid(flow_id).into(),
        settings.name.into(),
        settings.parent.map(uuid).into(),
        settings.group.into(),
        job.queue.as_str().into(),
        job.partition.as_str().into(),
        job.payload.as_str().into(),
        job.is_encrypted.into(),
        job.headers.as_deref().into(),
    ];
    spi::execute("opening a flow", statement, &values);
}

pub struct Kept {
    pub has_ended: bool,
    pub group: Option<String>,
}

/// Keeps a flow from ending until this transaction ends.
pub fn keep(tenant: u128, flow_id: u128) -> Option<Kept> {
    thread_local! {
        static KEEP: Prepared = const { Prepared::new(
            "SELECT ended_at IS NOT NULL, consumer_group FROM queen.flow \
              WHERE flow_id = $2 AND tenant IS NOT DISTINCT FROM $1 FOR KEY SHARE",
        ) };
    }
    let values = [uuid(tenant).into(), uuid(flow_id).into()];
    KEEP.with(|keep| {
        keep.query("locking a flow", &values, |row| {
            Ok(Kept { has_ended: row[1].value()? == Some(true), group: row[2].value()? })
        })
    })
    .pop()
}

/// Lets the next count begin at once.
const SEAL: &str = "sealed_at = coalesce(sealed_at, clock_timestamp()), check_at = clock_timestamp(), \
    changed_at = clock_timestamp()";

/// Returns `false` if the flow was sealed before.
pub fn seal(flow_id: u128) -> bool {
    let statement = format!("UPDATE queen.flow SET {SEAL} WHERE flow_id = $1 AND sealed_at IS NULL");
    spi::execute("sealing a flow", &statement, &[uuid(flow_id).into()]) > 0
}

/// Drops the last job of one flow, or of all whose last job is for this queue. Returns whether there was one.
pub fn cancel(tenant: u128, queue: &str, flow_id: Option<u128>) -> bool {
    let statement = format!(
        "UPDATE queen.flow SET {SEAL}, cancelled_by = queen.actor(), cancelled_at = clock_timestamp(), \
                payload = NULL, headers = NULL \
          WHERE {} AND (tenant, queue) IS NOT DISTINCT FROM ($1, $2) AND payload IS NOT NULL",
        if flow_id.is_some() { "flow_id = $3" } else { "ended_at IS NULL" }
    );
    spi::execute("cancelling a flow", &statement, &[uuid(tenant).into(), queue.into(), flow_id.map(uuid).into()]) > 0
}

/// Returns those of the messages that will be stored later: timers, and the last jobs of flows.
pub fn not_stored_yet(ids: impl Iterator<Item = u128>) -> HashSet<u128> {
    let statement = "SELECT string_agg(id::text, ',') FROM unnest(string_to_array($1, ',')::uuid[]) id \
          WHERE (SELECT true FROM queen.timer WHERE message_id = id AND cron IS NULL LIMIT 1) \
             OR (SELECT payload IS NOT NULL FROM queen.flow WHERE flow_id = id)";
    let ids = ids.map(id::format).collect::<Vec<_>>().join(",");
    let [found] = spi::first_row_now("looking for scheduled members", statement, &[&ids]).unwrap_or_default();
    found.unwrap_or_default().split(',').filter_map(id::parse_canonical).collect()
}

/// Returns when the next flow must be counted.
pub fn next_check(tenant: Option<u128>) -> Option<i64> {
    let statement = "SELECT check_at FROM queen.flow WHERE ended_at IS NULL AND coalesce(tenant = $1, true) \
         ORDER BY check_at LIMIT 1";
    spi::select("looking for flows", statement, &[tenant.map(uuid).into()], |row| spi::read_time(&row[1])).pop()?
}

/// A flow that this transaction counts.
pub struct Counting {
    pub flow_id: u128,
    pub tenant: u128,
    pub is_sealed: bool,
    /// The message id at which the current round through its members goes on.
    pub next_member: u128,
    pub changed_at: i64,
    pub counts: Counts,
}

/// Locks the flow that has been due longest, among those that no other transaction changes.
pub fn lock_due(tenant: Option<u128>, now: i64) -> Option<Counting> {
    thread_local! {
        static LOCK: Prepared = const { Prepared::new(
            "SELECT flow_id, tenant, sealed_at IS NOT NULL, next_member, changed_at, \
                    skipped, settled, completed, cancelled, expired, dead \
               FROM queen.flow WHERE ended_at IS NULL AND check_at <= $2 AND coalesce(tenant = $1, true) \
              ORDER BY check_at LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED",
        ) };
    }
    LOCK.with(|lock| {
        lock.query("locking a flow", &[tenant.map(uuid).into(), spi::time(now)], |row| {
            let mut counts = Counts::default();
            for (n, count) in counts.0.iter_mut().enumerate() {
                *count = row[6 + n].value()?.unwrap_or_default();
            }
            Ok(Counting {
                flow_id: spi::read_id(&row[1])?.unwrap_or_default(),
                tenant: spi::read_id(&row[2])?.unwrap_or_default(),
                is_sealed: row[3].value()? == Some(true),
                next_member: spi::read_id(&row[4])?.unwrap_or_default(),
                changed_at: spi::read_time(&row[5])?.unwrap_or_default(),
                counts,
            })
        })
    })
    .pop()
}

pub fn write_counts(flow: &Counting, check_at: i64) {
    thread_local! {
        static WRITE: Prepared = const { Prepared::new(
            "UPDATE queen.flow SET (next_member, changed_at, check_at, skipped, settled, completed, cancelled, expired, dead) \
                = ($2, $3, $4, $5, $6, $7, $8, $9, $10) WHERE flow_id = $1 RETURNING true",
        ) };
    }
    let mut values =
        vec![uuid(flow.flow_id).into(), uuid(flow.next_member).into(), spi::time(flow.changed_at), spi::time(check_at)];
    values.extend(flow.counts.0.map(Into::into));
    WRITE.with(|write| write.query("counting a flow", &values, |_| Ok(())));
}

/// Keeps others from adding members. Returns `false` if an open transaction has added some.
pub fn exclude_new_members(flow_id: u128) -> bool {
    let statement = "SELECT FROM queen.flow WHERE flow_id = $1 FOR UPDATE SKIP LOCKED";
    spi::execute("locking a flow", statement, &[uuid(flow_id).into()]) > 0
}

/// Ends a flow after [`exclude_new_members`]. Returns its last job, unless that is cancelled.
pub fn end(flow_id: u128) -> Option<LastJob> {
    let statement = "WITH ended AS (UPDATE queen.flow SET ended_at = clock_timestamp(), payload = NULL, headers = NULL \
                                     WHERE flow_id = $1) \
         SELECT queue, partition, payload, is_encrypted, headers FROM queen.flow WHERE flow_id = $1 AND payload IS NOT NULL";
    spi::query("ending a flow", statement, &[uuid(flow_id).into()], |row| {
        let text = |column: usize| row[column].value().map(Option::unwrap_or_default);
        let (is_encrypted, headers) = (row[4].value()? == Some(true), row[5].value()?);
        Ok(LastJob { queue: text(1)?, partition: text(2)?, payload: text(3)?, is_encrypted, headers })
    })
    .pop()
}

/// Makes all open flows due, after the clock was set back.
pub fn make_due(now: i64) {
    let statement = "UPDATE queen.flow SET check_at = $1, changed_at = least(changed_at, $1) WHERE ctid = ANY (ARRAY( \
        SELECT ctid FROM queen.flow WHERE ended_at IS NULL AND check_at > $1 FOR NO KEY UPDATE SKIP LOCKED))";
    spi::execute("making flows due", statement, &[spi::time(now)]);
}
