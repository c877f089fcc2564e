//! A consumer that sleeps in `wait` while the history goes on. It begins after a pause, because a consumer whose group has
//! been quiet for a second skips its checks. It runs only between two steps, so that a history repeats.

use super::History;
use crate::connection::{Connection, Json};
use crate::reference::Name;
use crate::time::{Moment, SECOND};
use queen_tests::session::BackgroundCall;

/// Shorter than the time after which a quiet consumer checks in any case.
const TIMEOUT: i64 = 14 * SECOND;

pub(super) struct Watcher {
    connection: Connection,
    wait: Option<Wait>,
}

struct Wait {
    queue: Name,
    group: Name,
    began: i64,
    call: BackgroundCall,
}

impl Watcher {
    pub(super) fn new(connection: Connection) -> Self {
        // So the wait stores no activity, whose time the model could not know.
        connection.read("SET default_transaction_read_only = on");
        Watcher { connection, wait: None }
    }
}

impl History {
    /// Lets the watcher wait for a group that has nothing to do, unless it waits already.
    pub(super) fn start_watcher(&mut self) {
        self.let_watcher_run();
        let began = self.observer.clock();
        let mut groups: Vec<_> = self.committed.groups().into_iter().collect();
        groups.retain(|&(queue, group)| {
            self.committed.group(queue, group).is_some_and(|group| group.reads_all)
                && self.first_due(queue, group, Moment::exactly(began)).is_none()
        });
        let is_waiting = self.watcher.wait.as_ref().is_some_and(|wait| !wait.call.is_finished());
        if let Some((queue, group)) = self.random.any(&groups).filter(|_| !is_waiting) {
            self.log(&format!("-- another consumer begins to wait for {group} in {queue}"));
            let sql = format!("CALL queen.wait('{queue}', '{group}', {})", TIMEOUT / 1000);
            self.driver.clock.hold(self.watcher.connection.pid());
            self.watcher.wait = Some(Wait { queue, group, began, call: self.watcher.connection.start(&sql) });
            self.let_watcher_run();
        }
    }

    fn let_watcher_run(&self) {
        if let Some(wait) = &self.watcher.wait {
            self.driver.runtime.block_on(self.driver.clock.give_turn(|| wait.call.is_finished()));
        }
    }

    /// Lets the watcher's call end, which would otherwise stay behind in a database that the history leaves.
    pub(super) fn end_watcher(&mut self) {
        if let Some(wait) = self.watcher.wait.take() {
            self.observer.read(&format!("SELECT pg_terminate_backend({})", self.watcher.connection.pid()));
            self.driver.clock.release();
            _ = self.driver.runtime.block_on(wait.call.try_result());
        }
    }

    /// Checks that the watcher wakes up if its group has a due message.
    pub(super) fn check_watcher(&mut self) {
        let Some(&Wait { queue, group, began, .. }) = self.watcher.wait.as_ref() else { return };
        self.let_watcher_run();
        self.current = 0;
        self.just_released.clear();
        let Some((place, offset)) = self.first_due(queue, group, Moment::exactly(self.now.latest)) else { return };
        let Some(wait) = self.watcher.wait.take() else { return };
        let has_time_left = self.observer.clock() < began + TIMEOUT / 2;
        self.driver.clock.release();
        let is_ready = self.watcher.connection.finish(wait.call).is_true();
        // A lease or a deadline may have ended meanwhile, and have made the message undeliverable.
        let is_still_due = || self.first_due(queue, group, Moment::exactly(self.observer.clock())).is_some();
        ensure!(
            is_ready || !has_time_left || !is_still_due(),
            "hidden: a waiting consumer has slept through offset {offset} of {place}"
        );
    }
}
