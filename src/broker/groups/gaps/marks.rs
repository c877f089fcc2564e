//! How far back `once` protects a group from handling a message twice.

use crate::broker::groups::mark_lifetime::Lifetime;
use crate::pg::process::clock;
use crate::pg::rows::table::Tables;
use crate::tables::database::version_history;
use crate::tables::settle::mark_horizon::{self, ANY_GROUP};
use crate::tables::settle::processed_mark::MarkTable;
use queen_core::types::{TenantId, Timestamp};

/// What housekeeping has deleted of a tenant's marks.
pub(super) struct Forgotten {
    tenant: TenantId,
    /// Any group may have lost marks before this time.
    common_limit: Timestamp,
}

impl Forgotten {
    pub fn of(tables: &Tables, tenant: TenantId) -> Self {
        Self { tenant, common_limit: unrecorded_limit(tables).max(recorded_limit(tables, tenant, ANY_GROUP)) }
    }

    /// Returns the time from which on the group has all its marks. A mark is never older than its message.
    pub fn kept_since(&self, tables: &Tables, group: &str) -> Timestamp {
        self.common_limit.max(recorded_limit(tables, self.tenant, group))
    }
}

fn recorded_limit(tables: &Tables, tenant: TenantId, group: &str) -> Timestamp {
    mark_horizon::find(tables, tenant, group).map_or(Timestamp::MIN, Timestamp::next)
}

/// Releases before 0.6.0 have deleted the oldest marks of all groups without a record, by default after 30 days.
fn unrecorded_limit(tables: &Tables) -> Timestamp {
    let updated_at = version_history::reached("0.6.0").unwrap_or_else(clock::now);
    let limit = Lifetime::shortest().min(Lifetime::Days(30)).limit_at(updated_at);
    MarkTable::ALL.into_iter().filter_map(|table| table.oldest_before(tables, limit)).fold(limit, Timestamp::min)
}

pub(super) fn warning(subject: &str, messages: i64) -> String {
    format!(
        "{subject} gets {messages} message(s) again that are older than what once and process_once remember, so their \
         work may be done twice; see queen.processed_message_days"
    )
}
