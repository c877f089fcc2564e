//! The single row of `queen.maintenance_progress`: the state of automatic maintenance.

use crate::pg::spi::{self, read_time};

/// Progress of automatic maintenance. Times are in microseconds since 2000-01-01 UTC. Durations are in microseconds.
pub struct Progress {
    /// Id of the queue with which maintenance continues, or 0 if maintenance starts again with the first queue.
    pub qid: i64,
    pub pid: i64,
    pub due_at: i64,
    /// Time that maintenance has spent so far on its current round through all queues.
    pub spent: i64,
    /// Time that maintenance spent on its previous round through all queues.
    pub last_spent: i64,
    pub ended_at: i64,
    /// Time at which maintenance last deleted outdated rows, such as those of dropped consumer groups and partitions.
    pub tidied_at: i64,
}

impl Progress {
    /// Reads the progress of automatic maintenance. The caller holds the advisory lock that lets only one session at a
    /// time run maintenance.
    pub fn read() -> Progress {
        let statement =
            "SELECT qid, pid, due_at, spent, last_spent, ended_at, tidied_at FROM queen.maintenance_progress";
        let progress = spi::select("reading the progress of maintenance", statement, &[], |row| {
            Ok(Progress {
                qid: row[1].value()?.unwrap_or_default(),
                pid: row[2].value()?.unwrap_or_default(),
                due_at: read_time(&row[3])?.unwrap_or_default(),
                spent: row[4].value()?.unwrap_or_default(),
                last_spent: row[5].value()?.unwrap_or_default(),
                ended_at: read_time(&row[6])?.unwrap_or_default(),
                tidied_at: read_time(&row[7])?.unwrap_or_default(),
            })
        });
        progress.into_iter().next().unwrap_or_else(|| pgrx::error!("queen.maintenance_progress has no row"))
    }

    pub fn write(&self) {
        let statement = "UPDATE queen.maintenance_progress SET qid = $1, pid = $2, due_at = $3, spent = $4, last_spent = $5, \
                ended_at = $6, tidied_at = $7";
        let args = [
            self.qid.into(),
            self.pid.into(),
            spi::time(self.due_at),
            self.spent.into(),
            self.last_spent.into(),
            spi::time(self.ended_at),
            spi::time(self.tidied_at),
        ];
        spi::execute("writing the progress of maintenance", statement, &args);
    }
}
