//! Decides from whom secrets are hidden. Every function that shows a payload, header, result, progress, note or repair
//! asks [`Masking`], and searches only what it shows. `queen_core::secrets::viewer` says what a secret is.

use super::caller::{self, Source};
use crate::pg::calls::roles::{self, Role};
use crate::settings;
use queen_core::secrets::viewer::{mask_audit_json, mask_json};
use std::borrow::Cow;

/// Whether the running call masks secrets.
#[derive(Clone, Copy)]
pub struct Masking {
    is_on: bool,
}

impl Masking {
    pub const OFF: Self = Self { is_on: false };

    /// Masks for everybody who may not replay dead letters. A service reads only the queues that it manages.
    pub fn for_caller() -> Self {
        Self { is_on: settings::mask_secrets() || (caller::service().is_none() && !is_wide(reader(), "dlq_move_v1")) }
    }

    /// Like [`Self::for_caller`], for the result of a job. Producers and consumers compute with it, so they get it
    /// whole, even if they are viewers, too.
    pub fn for_results() -> Self {
        let is_only_viewer = || {
            Self::for_caller().is_on
                && is_wide(Role::current(), "messages")
                && !["push", "pop"].into_iter().any(|function| caller::enter_as(function).is_some())
        };
        Self { is_on: settings::mask_secrets() || is_only_viewer() }
    }

    /// Returns the JSON without its secrets, or `None` if the caller sees it as it is.
    pub fn masked(self, json: &str) -> Option<String> {
        self.is_on.then(|| mask_json(json)).flatten()
    }

    /// Like [`Self::masked`], for a replay plan or an entry of the audit log.
    pub fn masked_audit_entry(self, json: &str) -> Option<String> {
        self.is_on.then(|| mask_audit_json(json)).flatten()
    }

    /// Masks the JSON, and returns whether that has changed it.
    pub fn apply(self, json: &mut Cow<'_, str>) -> bool {
        self.masked(json).map(|masked| *json = Cow::Owned(masked)).is_some()
    }
}

/// Returns whether the caller may read the errors of all dead letters. Others see no values of tables in a job's error.
pub fn may_read_all_errors() -> bool {
    caller::service().is_none() && is_wide(Role::current(), "dlq")
}

/// Several of queen's functions for viewers are `SECURITY DEFINER`. So the rights of a superuser count only outside of
/// a definer.
fn reader() -> Role {
    let current = Role::current();
    if roles::is_inside_definer() && current.is_superuser() { Role::outside_definers() } else { current }
}

fn is_wide(role: Role, function: &'static str) -> bool {
    role.is_superuser() || caller::source_by_name(role, function) == Source::Wide
}
