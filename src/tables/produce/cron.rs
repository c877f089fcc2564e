//! Stores schedules: the rows of the table `timer` that have a cron expression. The key of such a row is a line feed
//! and the schedule's name, which no client can pass as a timer key.

use crate::pg::calls::optional_turn::OptionalTurn;
use crate::pg::calls::spi::{self, uuid};
use crate::pg::commit::advisory_lock::{self, Resource};
use crate::pg::values::row::IfLocked;
use crate::settings;
use crate::tables::produce::timer::Timer;
use pgrx::datum::DatumWithOid;
use pgrx::spi::SpiHeapTupleData;
use queen_core::types::{MessageId, TenantId, Timestamp};

#[derive(Clone, Copy)]
pub struct Key<'a> {
    pub tenant: TenantId,
    pub queue: &'a str,
    pub name: &'a str,
}

impl<'a> Key<'a> {
    /// Returns the parameters of [`IS_KEY`].
    pub(in crate::tables) fn values(self) -> Vec<DatumWithOid<'a>> {
        vec![uuid(self.tenant).into(), self.queue.into(), self.name.into()]
    }
}

const IS_KEY: &str = "tenant = $1 AND queue = $2 AND timer_key = chr(10) || $3";

/// A schedule.
#[derive(Clone, PartialEq, Eq)]
pub struct Schedule {
    pub cron: String,
    pub time_zone: String,
    pub partition: String,
    pub payload: String,
    pub is_encrypted: bool,
    pub headers: Option<String>,
    pub next_run_at: Timestamp,
    /// `None` means no limit.
    pub runs_left: Option<i32>,
    /// All times up to this one have had their run.
    pub last_run_at: Option<Timestamp>,
    pub last_message_id: Option<MessageId>,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
    /// The `queen.actor` of the declaration that has created or changed it.
    pub producer: Option<String>,
    pub skipped_runs: i64,
}

impl Schedule {
    /// The row of an ended schedule stays for a while, only to remember `last_run_at`.
    pub fn has_ended(&self) -> bool {
        self.runs_left == Some(0)
    }
}

const COLUMNS: &str = "cron, time_zone, partition, payload, is_encrypted, headers, next_run_at, runs_left, \
    last_run_at, last_message_id, created_at, updated_at, producer, skipped_runs";

fn read(row: &SpiHeapTupleData<'_>) -> spi::Result<Schedule> {
    Ok(Schedule {
        cron: row[1].value()?.unwrap_or_default(),
        time_zone: row[2].value()?.unwrap_or_default(),
        partition: row[3].value()?.unwrap_or_default(),
        payload: row[4].value()?.unwrap_or_default(),
        is_encrypted: row[5].value()?.unwrap_or_default(),
        headers: row[6].value()?,
        next_run_at: spi::read_time(&row[7])?.unwrap_or_default(),
        runs_left: row[8].value()?,
        last_run_at: spi::read_time(&row[9])?,
        last_message_id: spi::read_id(&row[10])?,
        created_at: spi::read_time(&row[11])?.unwrap_or_default(),
        updated_at: spi::read_time(&row[12])?.unwrap_or_default(),
        producer: row[13].value()?,
        skipped_runs: row[14].value()?.unwrap_or_default(),
    })
}

pub fn find(key: Key<'_>) -> Option<Schedule> {
    let statement = format!("SELECT {COLUMNS} FROM queen.timer WHERE {IS_KEY}");
    spi::select("reading a schedule", &statement, &key.values(), read).pop()
}

/// Transactions take turns for all schedules of a tenant, so that they can lock the rows in any order. Those with
/// `queen.lock_each_schedule` share a turn. One that has gone on without its turn does not ask again.
pub fn take_turn(tenant: TenantId) {
    let is_first_change = advisory_lock::exclude_sharers(Resource::Schedules(tenant));
    let is_shared = settings::lock_each_schedule();
    let is_first_alone = !is_shared && advisory_lock::exclude_sharers(Resource::SchedulesAlone(tenant));
    if is_first_change || is_first_alone {
        let turn = OptionalTurn {
            turn: Resource::SchedulesTurn(tenant),
            line: &|place| Resource::SchedulesLine(tenant, place),
            is_shared,
        };
        turn.take();
    }
}

pub fn any_of_queue(tenant: TenantId, queue: &str) -> bool {
    let statement = "SELECT 1 FROM queen.timer WHERE tenant = $1 AND queue = $2 AND cron IS NOT NULL LIMIT 1";
    !spi::select("looking for schedules", statement, &[uuid(tenant).into(), queue.into()], |_| Ok(())).is_empty()
}

/// Like [`find`], and locks the row. A transaction that is running or changing the schedule has locked it.
pub fn lock(key: Key<'_>, if_locked: IfLocked) -> Option<Schedule> {
    let skip = if if_locked == IfLocked::Skip { " SKIP LOCKED" } else { "" };
    let statement = format!("SELECT {COLUMNS} FROM queen.timer WHERE {IS_KEY} FOR UPDATE{skip}");
    spi::query("locking a schedule", &statement, &key.values(), read).pop()
}

/// Returns the schedule of a due timer that has [a schedule's name](Timer::schedule).
pub fn key_of(timer: &Timer) -> Option<Key<'_>> {
    timer.schedule().map(|name| Key { tenant: timer.tenant, queue: &timer.queue, name })
}

/// What the row of a schedule does next.
pub struct NextRun {
    pub due_at: Timestamp,
    pub message_id: MessageId,
}

#[derive(Clone, Copy)]
pub enum IfExists {
    Replace,
    Keep,
}

/// Creates or replaces a schedule. Returns `false` if it has kept an existing one.
pub fn put(key: Key<'_>, schedule: &Schedule, next: &NextRun, if_exists: IfExists) -> bool {
    const NEXT: &str = "deliver_at, due_at, message_id";
    let excluded = format!("{NEXT}, {COLUMNS}").replace(", ", ", excluded.");
    let action = match if_exists {
        IfExists::Replace => format!("UPDATE SET ({NEXT}, {COLUMNS}, last_error) = (excluded.{excluded}, NULL)"),
        IfExists::Keep => "NOTHING".to_owned(),
    };
    let statement = format!(
        "INSERT INTO queen.timer (tenant, queue, timer_key, is_from_http, {NEXT}, {COLUMNS}) \
         VALUES ($1, $2, chr(10) || $3, false, $4, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, \
                 nullif($14, '-infinity'), $15, $16, $17, $18, $19) \
         ON CONFLICT (tenant, queue, timer_key) DO {action}"
    );
    let mut values = key.values();
    values.extend([
        spi::time(next.due_at),
        uuid(next.message_id).into(),
        schedule.cron.as_str().into(),
        schedule.time_zone.as_str().into(),
        schedule.partition.as_str().into(),
        schedule.payload.as_str().into(),
        schedule.is_encrypted.into(),
        schedule.headers.as_deref().into(),
        spi::time(schedule.next_run_at),
        schedule.runs_left.into(),
        spi::time(schedule.last_run_at.unwrap_or(Timestamp::MIN)),
        schedule.last_message_id.map(uuid).into(),
        spi::time(schedule.created_at),
        spi::time(schedule.updated_at),
        schedule.producer.as_deref().into(),
        schedule.skipped_runs.into(),
    ]);
    spi::execute("writing a schedule", &statement, &values) > 0
}

/// Returns queue, name and payload of the tenant's encrypted schedules.
pub fn encrypted(tenant: TenantId) -> Vec<(String, String, String)> {
    // The subquery is that of the view `schedules`, which keeps the planner from reading all timers.
    let statement = "SELECT queue, substr(timer_key, 2), payload \
          FROM (SELECT * FROM queen.timer WHERE cron IS NOT NULL \
                   AND next_run_at BETWEEN '-infinity' AND 'infinity' OFFSET 0) t \
         WHERE tenant = $1 AND is_encrypted ORDER BY 1, 2";
    spi::select("reading schedules", statement, &[uuid(tenant).into()], |row| {
        let text = |column: usize| row[column].value().map(Option::unwrap_or_default);
        Ok((text(1)?, text(2)?, text(3)?))
    })
}

/// Returns tenant, queue and name of the schedules that have run or were changed after this time.
pub fn used_after(time: Timestamp) -> Vec<(TenantId, String, String)> {
    let statement = "SELECT tenant, queue, substr(timer_key, 2) FROM queen.timer \
         WHERE cron IS NOT NULL AND next_run_at > $1 AND greatest(last_run_at, updated_at) > $1";
    spi::select("reading schedules", statement, &[spi::time(time)], |row| {
        let text = |column: usize| row[column].value().map(Option::unwrap_or_default);
        Ok((spi::read_id(&row[1])?.unwrap_or_default(), text(2)?, text(3)?))
    })
}
