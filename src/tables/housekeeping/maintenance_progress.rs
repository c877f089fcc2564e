//! The single row of `queen.maintenance_progress`: the state of automatic maintenance.

use crate::pg::calls::spi::{self, read_int8, read_time};
use crate::tables::housekeeping::maintenance_bookmarks::Bookmarks;
use queen_core::types::{GroupNo, Micros, Offset, PartitionNo, QueueNo, Timestamp};
use serde::{Deserialize, Serialize};

/// What stays because of one group: messages that are older than `completedRetentionSeconds`, and empty partitions.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    pub qid: QueueNo,
    /// `NONE` for a group that is absent from the queue, which has a name instead.
    pub gid: GroupNo,
    pub absent_group: Option<String>,
    /// The group's first unsettled message, in one of the partitions.
    pub pid: PartitionNo,
    pub offset: Offset,
    pub messages: i64,
    #[serde(default)]
    pub empty_partitions: i64,
}

impl Held {
    /// Keeps one entry for each group, with the place of the larger part, and only the largest entries.
    pub fn add_to(self, list: &mut Vec<Held>) {
        const MAX_GROUPS: usize = 100;
        match list.iter_mut().find(|known| known.has_group_of(&self)) {
            Some(known) => {
                if self.messages > known.messages {
                    known.pid = self.pid;
                    known.offset = self.offset;
                }
                known.messages += self.messages;
                known.empty_partitions += self.empty_partitions;
            }
            None => {
                list.sort_by_key(|held| -held.messages - held.empty_partitions);
                list.truncate(MAX_GROUPS - 1);
                list.push(self);
            }
        }
    }

    /// Keeps these counts of an earlier pass in the `list` of one that has skipped partitions.
    pub fn carry_over(&self, list: &mut Vec<Held>) {
        match list.iter_mut().find(|known| known.has_group_of(self)) {
            Some(known) => {
                known.messages = known.messages.max(self.messages);
                known.empty_partitions = known.empty_partitions.max(self.empty_partitions);
            }
            None => self.clone().add_to(list),
        }
    }

    fn has_group_of(&self, other: &Held) -> bool {
        (self.qid, self.gid, &self.absent_group) == (other.qid, other.gid, &other.absent_group)
    }
}

/// Progress of automatic maintenance.
pub struct Progress {
    /// Id of the queue with which maintenance continues, or `NONE` if maintenance starts again with the first queue.
    pub qid: QueueNo,
    pub bookmarks: Bookmarks,
    /// The queue and partition with which the summaries go on, after retention.
    pub summarized: (QueueNo, PartitionNo),
    pub due_at: Timestamp,
    /// Time that maintenance has spent so far on its current round through all queues.
    pub spent: Micros,
    /// The part of `spent` that expired rows have caused.
    pub deleting: Micros,
    /// Whether the round must go through all queues again, because a partition still has expired messages.
    pub has_left_some: bool,
    /// Time that maintenance spent on its previous round through all queues.
    pub last_spent: Micros,
    pub ended_at: Timestamp,
    /// Time at which maintenance last deleted outdated rows, such as those of dropped consumer groups and partitions.
    pub tidied_at: Timestamp,
    /// How many parts of that the current round has done.
    pub tidied_parts: i32,
    /// What the current pass through all queues has found so far, and what the last one has.
    pub held_so_far: Vec<Held>,
    pub held: Vec<Held>,
}

impl Progress {
    /// Reads the progress of automatic maintenance. The caller holds the advisory lock that lets only one session at a
    /// time run maintenance.
    pub fn read() -> Progress {
        let statement = "SELECT qid, pid, due_at, spent, last_spent, ended_at, tidied_at, deleting, has_left_some, \
                tidied_parts, held_so_far, held, summarized_qid, summarized_pid, bookmarks FROM queen.maintenance_progress";
        let progress = spi::select("reading the progress of maintenance", statement, &[], |row| {
            let list =
                |n: usize| row[n].value().map(|text| serde_json::from_str(text.unwrap_or("")).unwrap_or_default());
            let mut bookmarks: Bookmarks = serde_json::from_str(row[15].value()?.unwrap_or("")).unwrap_or_default();
            bookmarks.pass.after.pid = spi::read_int8(&row[2])?.unwrap_or_default();
            Ok(Progress {
                qid: read_int8(&row[1])?.unwrap_or_default(),
                bookmarks,
                due_at: read_time(&row[3])?.unwrap_or_default(),
                spent: spi::read_int8(&row[4])?.unwrap_or_default(),
                last_spent: spi::read_int8(&row[5])?.unwrap_or_default(),
                ended_at: read_time(&row[6])?.unwrap_or_default(),
                tidied_at: read_time(&row[7])?.unwrap_or_default(),
                deleting: spi::read_int8(&row[8])?.unwrap_or_default(),
                has_left_some: row[9].value()?.unwrap_or_default(),
                tidied_parts: row[10].value()?.unwrap_or_default(),
                held_so_far: list(11)?,
                held: list(12)?,
                summarized: (read_int8(&row[13])?.unwrap_or_default(), spi::read_int8(&row[14])?.unwrap_or_default()),
            })
        });
        progress.into_iter().next().unwrap_or_else(|| pgrx::error!("queen.maintenance_progress has no row"))
    }

    /// Lets the round go on at the start of this queue.
    pub fn turn_to(&mut self, qid: QueueNo) {
        self.qid = qid;
        self.bookmarks.groups = Default::default();
        self.bookmarks.pass = Default::default();
    }

    pub fn write(&self) {
        let statement = "UPDATE queen.maintenance_progress SET qid = $1, pid = $2, due_at = $3, spent = $4, last_spent = $5, \
                ended_at = $6, tidied_at = $7, deleting = $8, has_left_some = $9, tidied_parts = $10, \
                held_so_far = $11, held = $12, summarized_qid = $13, summarized_pid = $14, bookmarks = $15";
        let args = [
            spi::int8(self.qid),
            spi::int8(self.bookmarks.pass.after.pid),
            spi::time(self.due_at),
            spi::int8(self.spent),
            spi::int8(self.last_spent),
            spi::time(self.ended_at),
            spi::time(self.tidied_at),
            spi::int8(self.deleting),
            self.has_left_some.into(),
            self.tidied_parts.into(),
            serde_json::json!(self.held_so_far).to_string().into(),
            serde_json::json!(self.held).to_string().into(),
            spi::int8(self.summarized.0),
            spi::int8(self.summarized.1),
            serde_json::json!(self.bookmarks).to_string().into(),
        ];
        spi::execute("writing the progress of maintenance", statement, &args);
    }
}

/// Stores what `maintain` has found, and leaves the times of the round.
pub fn write_findings(held: &[Held], bookmarks: &Bookmarks) {
    let args = [serde_json::json!(held).to_string().into(), serde_json::json!(bookmarks).to_string().into()];
    let statement = "UPDATE queen.maintenance_progress SET held = $1, bookmarks = $2";
    spi::execute("writing the progress of maintenance", statement, &args);
}

/// Where the search for lost delivery hints continues: in this queue and group, after this partition.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct HintCheck {
    pub qid: QueueNo,
    pub gid: GroupNo,
    pub pid: PartitionNo,
}

impl HintCheck {
    pub fn read() -> HintCheck {
        let statement = "SELECT checked_qid, checked_gid, checked_pid FROM queen.maintenance_progress";
        let found = spi::query("reading the progress of maintenance", statement, &[], |row| {
            Ok(HintCheck {
                qid: read_int8(&row[1])?.unwrap_or_default(),
                gid: read_int8(&row[2])?.unwrap_or_default(),
                pid: read_int8(&row[3])?.unwrap_or_default(),
            })
        });
        found.into_iter().next().unwrap_or_default()
    }

    /// Stores the place, and adds `lost` to the count of lost hints.
    pub fn write(&self, lost: i64) {
        let statement = "UPDATE queen.maintenance_progress \
            SET checked_qid = $1, checked_gid = $2, checked_pid = $3, lost_hints = lost_hints + $4";
        let args = [spi::int8(self.qid), spi::int8(self.gid), spi::int8(self.pid), lost.into()];
        spi::execute("writing the progress of maintenance", statement, &args);
    }
}

/// Returns the last [lead](crate::pg::process::clock::lead) of the running server's clock, and the end of the last round.
pub fn last_clock() -> (Option<Micros>, Option<Timestamp>) {
    let statement = "SELECT CASE server_started_at WHEN pg_postmaster_start_time() THEN clock_lead END, ended_at \
                     FROM queen.maintenance_progress";
    let mut rows =
        spi::query("reading the last clock", statement, &[], |row| Ok((spi::read_int8(&row[1])?, read_time(&row[2])?)));
    rows.pop().unwrap_or_default()
}

/// After a step back, the next round is due at once.
pub fn write_clock(lead: Micros, now: Timestamp, was_set_back: bool) {
    let statement = "UPDATE queen.maintenance_progress SET clock_lead = $1, server_started_at = pg_postmaster_start_time(), \
        due_at = CASE WHEN $3 THEN least(due_at, $2) ELSE due_at END, \
        ended_at = CASE WHEN ended_at > $2 THEN $2 ELSE ended_at END, \
        tidied_at = CASE WHEN tidied_at > $2 THEN $2 ELSE tidied_at END";
    spi::execute("recording the clock", statement, &[spi::int8(lead), spi::time(now), was_set_back.into()]);
}
