//! Grants and revokes rights, and tells who has one.

use super::caller::{self, Source};
use super::overlap;
use crate::error::Result;
use crate::pg::calls::roles::Role;
use crate::pg::process::report;
use crate::settings;
use crate::tables::dead_letters::setup_event;
use crate::tables::queues::queue_grant;
use queen_core::rights::{ALL, Grant, Need, Right};
use serde_json::json;

/// The arguments of `queen.grant` and `queen.revoke`. `queue` and `group` are patterns.
pub struct Change<'a> {
    pub rights: Vec<Right>,
    pub queue: &'a str,
    pub role: Role,
    pub group: Option<&'a str>,
}

impl Change<'_> {
    /// Returns the number of new grants.
    pub fn grant(&self) -> Result<i64> {
        let (tenant, name) = (settings::tenant()?, self.role.name());
        let added = self.apply("rights_granted", |need| {
            queue_grant::insert(tenant, self.role, need.right, self.queue, need.group.unwrap_or(ALL))
        });
        if caller::is_wide(self.role) {
            report::warning!(
                "role \"{name}\" also has rights to functions of queen that apply to all queues; grants do not limit those"
            );
        } else if !caller::is_service(self.role) {
            report::warning!(
                "role \"{name}\" does not inherit from queen_service, and grants have an effect only for roles that do"
            );
        }
        for pattern in [self.queue].into_iter().chain(self.group) {
            if pattern.strip_suffix('*').unwrap_or(pattern).contains('*') {
                report::warning!("in \"{pattern}\", a * before the end is an ordinary character, and not a wildcard");
            }
        }
        let grant_of = |need: Need<'_>| Grant {
            right: need.right,
            queue: self.queue.to_owned(),
            group: need.group.unwrap_or(ALL).to_owned(),
        };
        overlap::warn(tenant, self.role, &self.needs().map(grant_of).collect::<Vec<_>>());
        Ok(added)
    }

    /// Returns the number of deleted grants.
    pub fn revoke(&self) -> Result<i64> {
        let (tenant, name, queue) = (settings::tenant()?, self.role.name(), self.queue);
        let removed =
            self.apply("rights_revoked", |need| queue_grant::delete(tenant, self.role, need.right, queue, need.group));
        if removed == 0 {
            report::warning!(
                "role \"{name}\" has no grant with exactly these names; the view queen.grants lists its grants"
            );
        }
        for need in self.needs() {
            if has_privilege(self.role, need)? {
                let right = need.right.as_str();
                report::warning!(
                    "role \"{name}\" still has the right {right} on \"{queue}\", by another grant or role"
                );
            }
        }
        Ok(removed)
    }

    fn needs(&self) -> impl Iterator<Item = Need<'_>> {
        self.rights.iter().map(|&right| Need::new(right, self.queue, self.group))
    }

    /// Calls `write` for each right, and audits those for which it has changed rows.
    fn apply(&self, action: &str, write: impl Fn(Need<'_>) -> i64) -> i64 {
        queue_grant::remove_orphans();
        let written = self.needs().map(|need| (need.right.as_str(), write(need)));
        let (rights, rows): (Vec<&str>, Vec<i64>) = written.filter(|(_, rows)| *rows > 0).unzip();
        if !rights.is_empty() {
            let detail = json!({"role": self.role.name(), "rights": rights, "consumerGroup": self.group});
            setup_event::note(action, Some(self.queue), &detail);
        }
        rows.iter().sum()
    }
}

pub fn has_privilege(role: Role, need: Need<'_>) -> Result<bool> {
    match caller::source_by_name(role, need.right.function()) {
        Source::Wide => Ok(true),
        Source::Service => super::is_granted(role, need),
        Source::None => Ok(false),
    }
}
