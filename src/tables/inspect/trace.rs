//! Traces: notes that consumers attach to messages.

use crate::pg::calls::spi::{self, read_id, read_time, uuid};
use pgrx::datum::DatumWithOid;
use pgrx::spi::SpiHeapTupleData;
use queen_core::types::{PartitionId, TenantId, Timestamp, TraceId};

pub struct Trace {
    pub id: TraceId,
    pub queue: String,
    pub partition: String,
    pub partition_id: PartitionId,
    pub transaction_id: String,
    pub group: String,
    pub event_type: String,
    pub data: String,
    pub names: Vec<String>,
    pub created_at: Timestamp,
    /// Whether `data` is encrypted.
    pub is_encrypted: bool,
}

/// A name that consumers have given to their notes on messages (traces), with statistics about these notes.
pub struct Name {
    pub name: String,
    pub traces: i64,
    pub messages: i64,
    pub last_seen_at: Timestamp,
    /// Total number of distinct trace names that match the query, before pagination.
    pub total: i64,
}

/// The columns of a trace, in the order of the fields of [`Trace`].
const COLUMNS: &str = "t.id, t.queue, t.partition, t.partition_id, t.transaction_id, t.consumer_group, t.event_type, \
    t.data, t.names, t.created_at, t.is_encrypted";

/// Stores a trace (a consumer's note on a message), and indexes it under each name that the consumer has given it.
pub fn insert(tenant: TenantId, t: &Trace) {
    let statement = "WITH noted AS (
             INSERT INTO queen.trace (id, tenant, queue, partition, partition_id, transaction_id, transaction_hash,
                                      consumer_group, event_type, data, names, created_at, is_encrypted)
             VALUES ($1, $2, $3, $4, $5, $6, pg_catalog.hashtextextended($6, 0), $7, $8, $9, $10, $11, $12)
             RETURNING *)
         INSERT INTO queen.trace_name (tenant, name, created_at, trace_id, partition_id, transaction_hash)
         SELECT n.tenant, u.name, n.created_at, n.id, n.partition_id, n.transaction_hash
           FROM noted n CROSS JOIN unnest(n.names) AS u (name)";
    let args = [
        uuid(t.id).into(),
        uuid(tenant).into(),
        t.queue.as_str().into(),
        t.partition.as_str().into(),
        uuid(t.partition_id).into(),
        t.transaction_id.as_str().into(),
        t.group.as_str().into(),
        t.event_type.as_str().into(),
        t.data.as_str().into(),
        t.names.clone().into(),
        spi::time(t.created_at),
        t.is_encrypted.into(),
    ];
    spi::execute("storing a trace", statement, &args);
}

fn read(row: &SpiHeapTupleData<'_>) -> spi::Result<Trace> {
    Ok(Trace {
        id: read_id(&row[1])?.unwrap_or_default(),
        queue: row[2].value()?.unwrap_or_default(),
        partition: row[3].value()?.unwrap_or_default(),
        partition_id: read_id(&row[4])?.unwrap_or_default(),
        transaction_id: row[5].value()?.unwrap_or_default(),
        group: row[6].value()?.unwrap_or_default(),
        event_type: row[7].value()?.unwrap_or_default(),
        data: row[8].value()?.unwrap_or_default(),
        names: row[9].value()?.unwrap_or_default(),
        created_at: read_time(&row[10])?.unwrap_or_default(),
        is_encrypted: row[11].value()?.unwrap_or_default(),
    })
}

fn select(rest: &str, args: &[DatumWithOid<'_>]) -> Vec<Trace> {
    spi::select("reading traces", &format!("SELECT {COLUMNS} FROM {rest}"), args, read)
}

pub fn of_message(tenant: TenantId, partition_id: PartitionId, transaction_id: &str) -> Vec<Trace> {
    select(
        "queen.trace t WHERE t.tenant = $1 AND t.partition_id = $2 AND t.transaction_id = $3 \
         AND t.transaction_hash = pg_catalog.hashtextextended($3, 0) ORDER BY t.created_at, t.id",
        &[uuid(tenant).into(), uuid(partition_id).into(), transaction_id.into()],
    )
}

/// Returns the traces (consumers' notes on messages) with this name, newest first.
pub fn of_name(tenant: TenantId, name: &str, limit: i32, skip: i32) -> Vec<Trace> {
    select(
        "(SELECT n.trace_id FROM queen.trace_name n WHERE n.tenant = $1 AND n.name = $2 \
           ORDER BY n.created_at DESC, n.trace_id DESC LIMIT $3 OFFSET $4) page \
         JOIN queen.trace t ON t.id = page.trace_id ORDER BY t.created_at DESC, t.id DESC",
        &[uuid(tenant).into(), name.into(), limit.into(), skip.into()],
    )
}

/// Returns the names that consumers have given to traces (their notes on messages), most recently used first.
pub fn names(tenant: TenantId, only: Option<&str>, limit: i32, skip: i32) -> Vec<Name> {
    let statement = "
        WITH RECURSIVE leap (name) AS (
            (SELECT n.name FROM queen.trace_name n WHERE n.tenant = $1 AND ($4::text IS NULL OR n.name >= $4)
              ORDER BY n.name LIMIT 1)
            UNION ALL
            SELECT (SELECT n.name FROM queen.trace_name n WHERE n.tenant = $1 AND n.name > l.name ORDER BY n.name LIMIT 1)
              FROM leap l WHERE l.name IS NOT NULL AND $4::text IS NULL),
        known AS (
            SELECT l.name, (SELECT n.created_at FROM queen.trace_name n WHERE n.tenant = $1 AND n.name = l.name
                             ORDER BY n.created_at DESC LIMIT 1) AS last_seen_at
              FROM leap l WHERE l.name IS NOT NULL AND ($4::text IS NULL OR l.name = $4)),
        page AS (
            SELECT k.name, k.last_seen_at, (SELECT count(*) FROM known) AS total FROM known k
             ORDER BY k.last_seen_at DESC, k.name LIMIT $2 OFFSET $3)
        SELECT p.name, c.traces, c.messages, p.last_seen_at, p.total
          FROM page p
         CROSS JOIN LATERAL (SELECT count(*) AS traces, count(DISTINCT (n.partition_id, n.transaction_hash)) AS messages
                               FROM queen.trace_name n WHERE n.tenant = $1 AND n.name = p.name) c
         ORDER BY p.last_seen_at DESC, p.name";
    let args = [uuid(tenant).into(), limit.into(), skip.into(), only.into()];
    spi::select("listing trace names", statement, &args, |row| {
        Ok(Name {
            name: row[1].value()?.unwrap_or_default(),
            traces: row[2].value()?.unwrap_or_default(),
            messages: row[3].value()?.unwrap_or_default(),
            last_seen_at: read_time(&row[4])?.unwrap_or_default(),
            total: row[5].value()?.unwrap_or_default(),
        })
    })
}

/// Deletes the traces that were created before the time `before`.
pub fn delete_before(tenant: TenantId, before: Timestamp) -> i64 {
    let statement = "WITH names AS (DELETE FROM queen.trace_name WHERE tenant = $1 AND created_at < $2)
         DELETE FROM queen.trace WHERE tenant = $1 AND created_at < $2";
    spi::execute("deleting traces", statement, &[uuid(tenant).into(), spi::time(before)])
}
