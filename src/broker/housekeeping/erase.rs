//! Erases the messages of a partition or a queue, with all that queen has made of them.

use crate::broker::dead_letters::delete::deletable_with;
use crate::broker::dead_letters::file::COPY_PREFIX;
use crate::broker::groups::gaps::{self, moves};
use crate::broker::groups::seek;
use crate::broker::groups::target::Target;
use crate::broker::housekeeping::{losses, retention};
use crate::broker::position;
use crate::broker::position::Consumer;
use crate::broker::produce::own_pushes;
use crate::error::{Error, ErrorKind, Result, error};
use crate::pg::calls::yielding::yielding;
use crate::pg::commit::advisory_lock::{Guard, Resource, lock};
use crate::pg::commit::transaction;
use crate::pg::process::{clock, report};
use crate::pg::rows::reserve;
use crate::pg::rows::table::Tables;
use crate::pg::values::row::IfLocked;
use crate::settings;
use crate::tables::dead_letters::{dlq_event, substitute};
use crate::tables::groups::missed_count::{self, Cause};
use crate::tables::groups::subscription;
use crate::tables::housekeeping::erasure::Scope;
use crate::tables::queues::queue::{self, Queue};
use crate::tables::storage::partition::{self, Partition};
use crate::tables::storage::{erased_messages, segment};
use queen_core::headers::{Headers, ORIGINAL_QUEUE};
use queen_core::jobs::outcome::Outcome;
use queen_core::names;
use queen_core::options::QueueOptions;
use queen_core::replay::replay_headers::has_replay_prefix;
use queen_core::types::Offset;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Run {
    Real,
    /// Does the same, and undoes it.
    Dry,
}

enum Undone {
    Failed(Error),
    Dry(Report),
}

struct Report {
    answer: Value,
    warnings: Vec<String>,
}

/// Returns what was deleted, and what stays.
pub fn erase(scope: Scope<'_>, reason: &str, run: Run) -> Result<Value> {
    if transaction::old_snapshot() {
        let message = "erase cannot run in a REPEATABLE READ or SERIALIZABLE transaction";
        return Err(error(ErrorKind::InvalidArgument, message).with_hint("Use isolation level READ COMMITTED."));
    }
    reserve::release_if_full();
    own_pushes::store_all()?;
    // Workers lock leases, timers and partitions in any order.
    let result = yielding(|| match Erasure::new(reason).run(scope) {
        Ok(report) if run == Run::Dry => Err(Undone::Dry(report)),
        result => result.map_err(Undone::Failed),
    });
    match result {
        Ok(report) | Err(Undone::Dry(report)) => {
            let Report { mut answer, warnings } = report;
            gaps::tell_in(&mut answer, warnings);
            Ok(answer)
        }
        Err(Undone::Failed(error)) => Err(error),
    }
}

#[derive(Default)]
struct Erasure<'a> {
    tables: Tables,
    reason: &'a str,
    dead_letters: i64,
    traces: i64,
    stays: Vec<Value>,
    warnings: Vec<String>,
}

impl<'a> Erasure<'a> {
    fn new(reason: &'a str) -> Self {
        Self { reason, ..Self::default() }
    }

    fn run(mut self, scope: Scope<'_>) -> Result<Report> {
        own_pushes::before_deleting(scope.tenant, scope.queue, scope.partition)?;
        lock(Resource::Housekeeping, IfLocked::Wait);
        let scheduled = scope.cancel_scheduled();
        self.stays.extend(scope.schedules().into_iter().map(|name| json!({"what": "schedule", "name": name})));
        let held = self.hold(scope)?;
        // Copies and traces outlive a dropped queue.
        let messages = held.as_ref().map_or(Ok(0), |(queue, partitions)| self.empty(scope, queue, partitions))?;
        self.erase_notes(scope);
        let copies = self.erase_copies(scope, held.as_ref().map(|(queue, _)| queue))?;
        self.stays
            .retain(|one| one["queue"] != scope.queue || scope.partition.is_some_and(|name| one["partition"] != name));
        if messages + scheduled + copies + self.traces + self.dead_letters == 0 && self.stays.is_empty() {
            if held.is_none() {
                return Err(error(
                    ErrorKind::QueueNotFound,
                    format!("there is no queue \"{}\"", names::cut(scope.queue, 64)),
                ));
            }
            report::notice!("nothing is stored there; the name of a partition must match exactly");
        }
        let mut answer = json!({
            "messages": messages, "scheduled": scheduled, "deadLetters": self.dead_letters, "copies": copies, "traces": self.traces,
        });
        let detail = json!({"partition": scope.partition, "reason": self.reason, "erased": answer});
        dlq_event::note("messages_erased", None, Some(scope.queue), &detail);
        answer["stays"] = self.stays.into();
        transaction::require_durable();
        Ok(Report { answer, warnings: self.warnings })
    }

    /// Waits for open appends, and keeps new ones and new groups out.
    fn hold(&self, scope: Scope<'_>) -> Result<Option<(Queue, Vec<Partition>)>> {
        let tables = &self.tables;
        queue::lock_name(tables, scope.tenant, scope.queue);
        let Some(queue) = queue::find(tables, scope.tenant, scope.queue)? else { return Ok(None) };
        subscription::lock_all_groups(queue.qid);
        let mut partitions: Vec<_> = match scope.partition {
            Some(name) => partition::find(tables, queue.qid, name).into_iter().collect(),
            None => partition::all(tables, queue.qid).collect(),
        };
        partitions.sort_by(|a, b| a.name.cmp(&b.name));
        partitions.retain(|partition| partition::exclude_appends(tables, partition, IfLocked::Wait));
        partitions.sort_by_key(|partition| partition.pid);
        Ok(Some((queue, partitions)))
    }

    /// Returns the number of deleted messages.
    fn empty(&mut self, scope: Scope<'_>, queue: &Queue, partitions: &[Partition]) -> Result<i64> {
        let (tables, actor) = (&self.tables, settings::actor()?);
        let dead = scope.open_dead_letters();
        for group in subscription::of_queue(tables, queue.qid) {
            let (mut pids, mut unread, mut unread_dead) = (Vec::new(), 0, 0);
            for partition in partitions {
                let first_pop = position::lock_one(tables, &group, partition.pid);
                // A position would make a group that pops by name a reader. The locks of a whole queue may not fit into the lock table.
                first_pop.filter(|_| !group.registered && scope.partition.is_some()).into_iter().for_each(Guard::keep);
                let reader = Consumer { tables, queue, partition, group: &group };
                if reader.progress(clock::now()).is_read {
                    pids.push(partition.pid);
                    unread += count_unread(&reader)?;
                    unread_dead += if dead.contains_key(&group.name) { losses::unread_dead(&reader) } else { 0 };
                }
            }
            seek::move_to(tables, queue, &group, &pids, Target::End, (Outcome::Cancelled, Some(&actor)));
            self.warnings.extend(moves::of_erasure(
                queue,
                &group,
                unread + dead.get(&group.name).copied().unwrap_or(0) - unread_dead,
            ));
            if unread > 0 {
                missed_count::add(tables, group.gid, Cause::Erased, unread);
            }
        }
        transaction::wake_consumers(queue.qid);
        let messages = partitions.iter().map(|partition| retention::delete_all(tables, queue, partition)).sum();
        erased_messages::add(tables, queue.qid, messages);
        self.dead_letters += scope.delete_dead_letters(deletable_with(&queue.options), self.reason)?;
        partitions.iter().for_each(|partition| substitute::remove_of_partition(tables, queue.qid, partition.pid));
        Ok(messages)
    }

    fn erase_notes(&mut self, scope: Scope<'_>) {
        self.traces += scope.delete_notes();
        let replays = scope.replay_targets().into_iter();
        self.stays.extend(
            replays.map(|(queue, partition)| json!({"what": "replays", "queue": queue, "partition": partition})),
        );
    }

    /// A copy of a dead letter is in a partition with the name of its original's. That is erased unless it has other messages.
    fn erase_copies(&mut self, scope: Scope<'_>, source: Option<&Queue>) -> Result<i64> {
        let targets = scope
            .former_copy_targets()
            .into_iter()
            .chain([".dead".to_owned()])
            .chain(source.map(|queue| queue.options.dead_letter_to.clone()));
        let name_of = |dead_letter_to| {
            QueueOptions { dead_letter_to, ..QueueOptions::default() }.dead_letter_destination(scope.queue)
        };
        let mut erased = 0;
        for name in targets.filter_map(name_of).collect::<BTreeSet<_>>() {
            erased += self.erase_copies_in(Scope { queue: &name, ..scope }, scope.queue)?;
        }
        Ok(erased)
    }

    fn erase_copies_in(&mut self, scope: Scope<'_>, source: &str) -> Result<i64> {
        let Some((queue, partitions)) = self.hold(scope)? else { return Ok(0) };
        let are_copies = self.are_copies(scope, &partitions, source)?;
        match scope.partition {
            _ if !are_copies.contains(&true) => Ok(0),
            _ if are_copies.len() == 1 => self.empty(scope, &queue, &partitions).inspect(|_| self.erase_notes(scope)),
            None => partitions
                .iter()
                .map(|one| self.erase_copies_in(Scope { partition: Some(&one.name), ..scope }, source))
                .sum(),
            Some(name) => {
                self.stays.push(json!({"what": "copies", "queue": scope.queue, "partition": name}));
                Ok(0)
            }
        }
    }

    /// Returns the different answers to whether a message or a dead letter is a copy from the queue `source`.
    fn are_copies(&self, scope: Scope<'_>, partitions: &[Partition], source: &str) -> Result<BTreeSet<bool>> {
        let is_copy = |key: &str, headers: Option<&[u8]>| {
            let original = headers.and_then(|raw| Headers::parse(str::from_utf8(raw).ok()?)?.get(ORIGINAL_QUEUE));
            original.as_deref() == Some(source) && (key.starts_with(COPY_PREFIX) || has_replay_prefix(key))
        };
        let mut answers: BTreeSet<_> =
            scope.dead_letters().iter().map(|(key, headers)| is_copy(key, headers.as_deref())).collect();
        for partition in partitions {
            segment::walk_all(&self.tables, partition.pid, Offset::FIRST, |_, load| {
                let stored = load();
                let opened = stored.open()?;
                for n in 0..opened.len() {
                    let frame = stored.frame_of(&opened, n)?;
                    answers.insert(is_copy(&frame.transaction_id_text(), frame.headers));
                }
                Ok(answers.len() < 2)
            })?;
        }
        Ok(answers)
    }
}

fn count_unread(reader: &Consumer<'_>) -> Result<i64> {
    const SEGMENTS_AT_ONCE: usize = 10_000;
    let (mut heads, mut unread) = (Vec::new(), 0);
    segment::walk_all(reader.tables, reader.partition.pid, Offset::FIRST, |head, _| {
        heads.push(head.to_owned());
        if heads.len() == SEGMENTS_AT_ONCE {
            unread += losses::unread(reader, &std::mem::take(&mut heads));
        }
        Ok(true)
    })?;
    Ok(unread + losses::unread(reader, &heads))
}
