//! Schedules. Their expressions match only on 29 February, and a step moves the stored time to make a run due.

use super::arrivals::Arrival;
use super::work::Hold;
use super::{History, literal};
use crate::connection::Json;
use crate::reference::duplicates::Push;
use crate::reference::{Name, Schedule};
use crate::time::Moment;

type Key = (Name, Name);

impl History {
    fn random_schedule(&mut self) -> Key {
        (self.random_queue(), self.random.pick(&["t0", "t0", "t1"]))
    }

    fn set_schedule(&mut self, key: Key, schedule: Option<Schedule>) {
        self.hold(Hold::Timer(key.0, timer_key(key)));
        self.change(move |state| match schedule.clone() {
            Some(schedule) => _ = state.schedules.insert(key, schedule),
            None => _ = state.schedules.remove(&key),
        });
    }

    pub(super) fn declare_schedule(&mut self) {
        let key @ (queue, name) = self.random_schedule();
        let old = self.state().schedules.get(&key).cloned();
        let mut new = Schedule {
            cron: self.random.pick(&["0 0 29 2 *", "0 0 29 2 *", "30 2 29 2 * Europe/Berlin"]),
            partition: self.random_partition(),
            number: self.next_number(),
            runs_left: self.random.pick(&[None, Some(1), Some(2)]),
            due: old.as_ref().and_then(|old| old.due.clone()),
        };
        if let Some(old) = old.as_ref().filter(|_| self.random.once_in(2)) {
            new = Schedule { runs_left: new.runs_left, ..old.clone() };
        }
        let Schedule { cron, partition, number, runs_left, .. } = new;
        let arguments = format!(r#"'{queue}', '{name}', '{cron}', '{{"n": {number}}}', '{partition}'"#);
        let call = match runs_left {
            // A worker that starts with new code does the same.
            Some(2) if self.random.once_in(2) => {
                format!("queen.keep_schedule('worker {}', true, {arguments})", self.next_number())
            }
            _ => format!("queen.schedule({arguments}, runs => {})", literal(runs_left)),
        };
        let query = format!("SELECT status, micros(next_run_at) AS next FROM {call}");
        let Some(rows) = self.call_for_rows(&query) else { return };
        let expected = old.as_ref().map_or("created", |old| if old.number == number { "unchanged" } else { "changed" });
        ensure_same!(rows[0]["status"].text(), expected, "the status of a schedule");
        let next = rows[0]["next"].number();
        let is_right = new.due.as_ref().map_or(next > self.now.earliest, |(time, _)| next == *time);
        ensure!(is_right, "lost: the declaration has moved the next run to {next}");
        if old.as_ref() == Some(&new) {
            // It may have encrypted the payload anew.
            self.hold(Hold::Timer(queue, timer_key(key)));
        } else {
            self.set_schedule(key, Some(new));
        }
    }

    pub(super) fn unschedule(&mut self) {
        let key @ (queue, name) = self.random_schedule();
        let Some(result) = self.call(&format!("SELECT queen.unschedule('{queue}', '{name}')")) else { return };
        ensure_same!(result.is_true(), self.state().schedules.contains_key(&key), "the result of unschedule");
        if result.is_true() {
            self.set_schedule(key, None);
        }
    }

    pub(super) fn run_schedule(&mut self) {
        let key @ (queue, name) = self.random_schedule();
        let Some(id) = self.call(&format!("SELECT queen.run_schedule('{queue}', '{name}')")) else { return };
        let schedule = self.state().schedules.get(&key).cloned();
        ensure_same!(id.is_null(), schedule.is_none(), "whether run_schedule finds no schedule");
        if let Some(schedule) = schedule {
            let push = Push { message_id: Some(id.text().to_owned()), ..self.run_of(queue, &schedule) };
            self.work().pending.push(push);
        }
    }

    fn run_of(&self, queue: Name, schedule: &Schedule) -> Push {
        let is_deduplicated = self.state().options(queue).duration("dedupWindowSeconds").is_some();
        Push { queue, partition: schedule.partition, number: schedule.number, is_deduplicated, ..Push::default() }
    }

    /// Stands in for the time that passes until the next run.
    pub(super) fn make_schedule_due(&mut self) {
        let schedules: Vec<_> = self.state().schedules.into_iter().filter(|(_, one)| one.due.is_none()).collect();
        let Some((key @ (queue, name), schedule)) = self.random.any(&schedules) else { return };
        let sql = format!(
            r#"UPDATE queen.timer SET (next_run_at, deliver_at, due_at) = (now(), now(), clock_timestamp())
                WHERE queue = '{queue}' AND timer_key = chr(10) || '{name}'
               RETURNING json_build_array(micros(now()), to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))"#
        );
        let Some(time) = self.call(&sql) else { return };
        let due = Some((time[0].number(), format!("cron:{name}:{}", time[1].text())));
        self.set_schedule(key, Some(Schedule { due, ..schedule }));
    }

    /// After `run_timers`, finds out which schedules have run, and returns their messages.
    pub(super) fn take_runs(&mut self) -> Vec<Arrival> {
        let query = "SELECT queue, name, micros(next_run_at) AS next FROM queen.schedules";
        let (rows, mut runs) = (self.session().connection.read_rows(query), Vec::new());
        for (key @ (queue, name), schedule) in self.state().schedules {
            let Some((time, transaction_id)) = schedule.due.clone() else { continue };
            if rows.iter().any(|row| row["queue"] == queue && row["name"] == name && row["next"] == time) {
                let passed = (queue, timer_key(key));
                let may_be_late = !self.is_alone() || self.passed_timers.contains(&passed);
                ensure!(may_be_late, "hidden: run_timers has left the due schedule {name} of {queue}");
                self.passed_timers.insert(passed);
                continue;
            }
            let push = Push { key: Some(transaction_id), ..self.run_of(queue, &schedule) };
            // A declaration moves a due run behind the timers that are due by then.
            let rank = Moment { earliest: time, latest: self.now.latest };
            runs.extend(self.arrivals(vec![push]).into_iter().map(|arrival| Arrival { rank, ..arrival }));
            let runs_left = schedule.runs_left.map(|runs| runs - 1);
            self.set_schedule(key, (runs_left != Some(0)).then_some(Schedule { runs_left, due: None, ..schedule }));
        }
        runs
    }

    pub(super) fn check_schedules(&self, rows: &[serde_json::Value]) {
        ensure_same!(rows.len(), self.committed.schedules.len(), "the number of schedules");
        for ((queue, name), schedule) in &self.committed.schedules {
            let is_right = |row: &serde_json::Value| {
                (row["queue"].text(), row["name"].text(), row["partition"].text(), row["runs_left"].as_i64())
                    == (queue, name, schedule.partition, schedule.runs_left)
                    && row["is_due"].is_true() == schedule.due.is_some()
            };
            ensure!(rows.iter().any(is_right), "view: schedules has {rows:?}, but the model has {schedule:?}");
        }
    }
}

/// Returns a text that differs from the keys of all timers.
fn timer_key((_, name): Key) -> String {
    format!("schedule {name}")
}
