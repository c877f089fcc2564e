//! Gives a group what its living subscribers claim. [`queen_core::events`] has the rules.

use crate::broker::groups::gaps::new_group;
use crate::broker::groups::{blocking, options, rebuild, subscribe};
use crate::broker::rights;
use crate::error::{ErrorKind, Result, error};
use crate::pg::process::{clock, guc, report};
use crate::pg::rows::table::Tables;
use crate::tables::dead_letters::dlq_event;
use crate::tables::groups::event_type;
use crate::tables::groups::subscription::{self, Start, Subscription};
use crate::tables::queues::queue::{self, Queue};
use crate::tables::workers::subscriber_claim;
use queen_core::delivery::behind::SILENCE;
use queen_core::events::Subscriber;
use queen_core::events::roster::{Report, Roster};
use queen_core::jobs::job_queue::Answer;
use queen_core::jobs::job_queue::StartAt;
use queen_core::jobs::worker_report::Details;
use queen_core::options::GroupOptions;
use queen_core::types::{GroupNo, TenantId, Timestamp};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::rc::Rc;

pub fn declare(tables: &Tables, tenant: TenantId, queue: &str, group: &str, subscriber: &Subscriber) -> Result<Answer> {
    Caller::new(tables, tenant, queue, group).declare(subscriber, Some(std::process::id() as i32))
}

/// Returns the group and its types, and tells the subscriber which types it may not ignore. Declares it if none has, as
/// after a drop, or returns `None` if that would wait.
pub fn before_pop(
    tables: &Tables,
    tenant: TenantId,
    queue: &str,
    group: &str,
    subscriber: &mut Subscriber,
) -> Result<Option<(GroupNo, BTreeSet<String>)>> {
    let caller = Caller::new(tables, tenant, queue, group);
    let mut found = caller.find_declared()?;
    if found.is_none() && caller.try_lock()? {
        caller.declare(subscriber, None)?;
        found = caller.find_declared()?;
    }
    let Some(mut group) = found else { return Ok(None) };
    let is_claimed = caller.note_pop(&mut group, subscriber)?;
    // Even a subscriber without a claim adds its types, so that no other passes their events.
    if group.missing_types(subscriber).next().is_some() && caller.lock_again(&mut group)? {
        let types = group.types.iter().chain(group.missing_types(subscriber)).cloned().collect();
        let own = group.row.own_options();
        caller.change(&mut group, own, types);
    }
    if is_claimed {
        subscriber.follow_group(|name| group.ignores(name), &group.types);
    }
    Ok(Some((group.row.gid, group.types)))
}

/// Returns whether the group has a running subscriber. One without a library never reports, but shows itself by its pops.
pub(super) fn are_running(tables: &Tables, gid: GroupNo) -> bool {
    let now = clock::now();
    Roster::new(subscriber_claim::seen_after(tables, gid, now - SILENCE), "", now).has_running()
}

/// Keeps the claim of a worker alive, or ends it. Does nothing for a group without subscribers.
pub fn after_report(
    tables: &Tables,
    tenant: TenantId,
    queue: &str,
    group: &str,
    worker: &str,
    details: &Details,
) -> Result<()> {
    let caller = Caller::new(tables, tenant, queue, group);
    // Pops report a queue whose options are damaged.
    let Ok(Some(mut group)) = caller.find_declared() else { return Ok(()) };
    let subscriber = details.subscriber.as_deref().and_then(|settings| Subscriber::parse(settings).ok());
    let Some(subscriber) = subscriber else { return caller.follow_claims(&mut group) };
    let report = Report { worker, terms: Rc::new(subscriber.terms()), is_stopped: details.is_stopped };
    for entry in caller.roster(&group, |recent| recent.of_worker(worker).is_some()).after_report(&report) {
        subscriber_claim::replace(tables, group.row.gid, &entry);
    }
    caller.follow_claims(&mut group)
}

struct Group {
    queue: Queue,
    row: Subscription,
    types: BTreeSet<String>,
}

impl Group {
    fn ignores(&self, name: &str) -> bool {
        self.row.has_options_with(|own| own.ignored_types.contains(name))
    }

    fn missing_types<'a>(&'a self, subscriber: &'a Subscriber) -> impl Iterator<Item = &'a String> {
        subscriber.types().filter(|name| !self.types.contains(*name) && !self.ignores(name))
    }

    /// Returns all that subscribers decide, for the audit log.
    fn describe(&self) -> Value {
        let own = self.row.own_options();
        let mut all = own.describe(&self.queue.options);
        all["types"] = json!(self.types);
        all["ignore"] = json!(own.ignored_types);
        all
    }
}

/// A session of a subscriber.
struct Caller<'a> {
    tables: &'a Tables,
    tenant: TenantId,
    queue: &'a str,
    group: &'a str,
    application: String,
}

impl<'a> Caller<'a> {
    fn new(tables: &'a Tables, tenant: TenantId, queue: &'a str, group: &'a str) -> Self {
        Self { tables, tenant, queue, group, application: guc::application_name() }
    }

    fn find(&self) -> Result<Option<Group>> {
        let Some(queue) = queue::find(self.tables, self.tenant, self.queue)? else { return Ok(None) };
        let row = subscription::find(self.tables, queue.qid, self.group);
        Ok(row.map(|row| Group { queue, types: event_type::of_group(self.tables, row.gid), row }))
    }

    fn find_declared(&self) -> Result<Option<Group>> {
        Ok(self.find()?.filter(|group| !group.types.is_empty()))
    }

    fn try_lock(&self) -> Result<bool> {
        options::try_lock(self.tables, self.tenant, self.queue, self.group)
    }

    /// Locks the group, and reads it again. Returns `false` if that would wait, or if it was dropped.
    fn lock_again(&self, group: &mut Group) -> Result<bool> {
        let locked = if self.try_lock()? { self.find_declared()? } else { None };
        let Some(locked) = locked else { return Ok(false) };
        *group = locked;
        Ok(true)
    }

    /// Reads only the recent entries if they `suffice`, because an old snapshot keeps all the rows that they have replaced.
    fn roster(&self, group: &Group, suffice: impl FnOnce(&Roster<'_>) -> bool) -> Roster<'_> {
        let now = clock::now();
        let read =
            |from| Roster::new(subscriber_claim::seen_after(self.tables, group.row.gid, from), &self.application, now);
        let recent = read(now - SILENCE);
        if suffice(&recent) && !recent.needs_silent_entries() { recent } else { read(Timestamp::MIN) }
    }

    fn living(&self, group: &Group) -> Roster<'_> {
        self.roster(group, |_| true)
    }

    fn declare(&self, subscriber: &Subscriber, session: Option<i32>) -> Result<Answer> {
        if subscriber.rebuild_of.as_deref() == Some(self.group) {
            let message = "the subscriber's settings are invalid: rebuildOf must name another group";
            return Err(error(ErrorKind::InvalidOption, message).with_hint("Give the rebuild a new name."));
        }
        // A rebuild receives the repairs that were made for its source.
        subscriber.rebuild_of.iter().try_for_each(|source| rights::require_consume(self.queue, source))?;
        queue::lock_name(self.tables, self.tenant, self.queue);
        let before = self.find()?;
        let is_new = before.is_none();
        // A pop has no session here, and nobody would read its answer. A rebuild can still be refused.
        let is_heard = session.is_some() || subscriber.rebuild_of.is_some();
        let stored_queue = queue::find(self.tables, self.tenant, self.queue)?;
        let history = match (stored_queue.as_ref().filter(|_| is_heard), before) {
            (Some(queue), None) => new_group::of_subscriber(self.tables, queue, self.group, subscriber)?,
            (Some(queue), Some(group)) if group.types.is_empty() => {
                new_group::of_prepared(self.tables, queue, self.group, subscriber)?;
                None
            }
            _ => None,
        };
        if let (Some(queue), Some(StartAt::Now)) = (&stored_queue, subscriber.start) {
            subscribe::for_start_now(self.tables, queue, self.group);
        }
        let start = if subscriber.start == Some(StartAt::Now) { Start::New } else { Start::All };
        let (queue, row) = options::lock(self.tables, self.tenant, self.queue, self.group, start)?;
        if row.conflation {
            let message = "the group has conflation, so an event of another type would replace those of a subscriber";
            return Err(error(ErrorKind::InvalidOption, message).with_hint(
                "Use a new group. It gets all stored events again, unless the subscriber's option start is \"now\"; \
                 for that, start it before you stop the old group's consumers, and let those catch up.",
            ));
        }
        let mut group = Group { queue, types: event_type::of_group(self.tables, row.gid), row };
        for entry in self.living(&group).after_declaration(subscriber.terms(), session) {
            subscriber_claim::replace(self.tables, group.row.gid, &entry);
        }
        let roster = self.living(&group);
        let (mut own, mut types) = (group.row.own_options(), group.types.clone());
        let agreement = roster.agreement(&own);
        agreement.apply(&mut own, &mut types);
        let blocking_note =
            blocking::apply_default(&group.queue, (!is_new).then_some(&group.row), &mut own, subscriber);
        let rebuild_note = subscriber.rebuild_of.as_deref().and_then(|source| match is_new {
            true => rebuild::begin(self.tables, &group.row, &mut own, source),
            false => rebuild::check_existing(&own, source),
        });
        let mut answer = subscriber.declare(&mut own, &group.queue.options, &group.queue.setup, &agreement);
        answer.notes.extend(rebuild_note.into_iter().chain(blocking_note));
        if is_new {
            answer.changes = history;
            self.store(&mut group, &own, types);
        } else {
            answer.changes = self.change(&mut group, own, types);
        }
        Ok(answer)
    }

    /// Returns whether the subscriber's version is claimed. Usually, that takes one lookup.
    fn note_pop(&self, group: &mut Group, subscriber: &Subscriber) -> Result<bool> {
        let terms = subscriber.terms();
        let version = terms.version();
        let stored = subscriber_claim::is_claimed(self.tables, group.row.gid, &self.application, version);
        if stored == Some(true) {
            return Ok(true);
        }
        let entry = self.roster(group, |recent| recent.of_version(version).is_some()).after_pop(terms);
        let is_claimed = !entry.claim.is_stopped;
        if stored != Some(is_claimed) {
            subscriber_claim::replace(self.tables, group.row.gid, &entry);
            self.follow_claims(group)?;
        }
        Ok(is_claimed)
    }

    /// Leaves the change to a later call if the group is locked.
    fn follow_claims(&self, group: &mut Group) -> Result<()> {
        let wanted_change = |group: &Group| {
            let before = group.row.own_options();
            let (mut own, mut types) = (before.clone(), group.types.clone());
            self.living(group).agreement(&before).apply(&mut own, &mut types);
            (own != before || types != group.types).then_some((own, types))
        };
        if wanted_change(group).is_some()
            && self.lock_again(group)?
            && let Some((own, types)) = wanted_change(group)
        {
            self.change(group, own, types);
        }
        Ok(())
    }

    fn store(&self, group: &mut Group, own: &GroupOptions, types: BTreeSet<String>) {
        options::store(self.tables, &group.queue, &group.row, own);
        event_type::set(self.tables, group.row.gid, types.clone());
        group.types = types;
        if let Some(row) = subscription::by_gid(self.tables, group.row.gid) {
            group.row = row;
        }
    }

    /// Changes a locked group, and records that in the audit log and in the server's log. Returns the line of the log.
    fn change(&self, group: &mut Group, mut own: GroupOptions, types: BTreeSet<String>) -> Option<String> {
        let before = group.describe();
        own.returns_to_order |= own.over(&group.queue.options).parallel < group.row.options(&group.queue).parallel;
        self.store(group, &own, types);
        let after = group.describe();
        let changed = after.as_object()?.iter().filter(|(name, value)| before[name.as_str()] != **value);
        let changes: Map<String, Value> =
            changed.map(|(name, value)| (name.clone(), json!({"from": before[name], "to": value}))).collect();
        if changes.is_empty() {
            return None;
        }
        let detail = json!({
            "consumerGroup": self.group, "groupOptions": own.describe(&group.queue.options), "changes": changes,
            "application": self.application,
        });
        dlq_event::note("subscription_changed", None, Some(self.queue), &detail);
        let list: Vec<String> = changes
            .iter()
            .map(|(name, change)| format!("{name} from {} to {}", change["from"], change["to"]))
            .collect();
        let line = format!(
            "subscribers have changed the group `{}` of the queue `{}`: {}",
            self.group,
            self.queue,
            list.join(", ")
        );
        report::log!("{line}");
        Some(line)
    }
}
