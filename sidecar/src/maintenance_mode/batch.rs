//! Stores buffered pushes of one tenant in one transaction, also if they come from several services.
//!
//! A transaction can be limited to only one service. So for a mixed batch, the database first confirms that each service
//! may push to its queues, and the sidecar's login then stores all messages in their order. A revoke between the two
//! steps acts like one between a push and its commit.

use super::buffer::BufferedPush;
use super::push_grants;
use crate::batching::{Kind, Push};
use crate::database::Database;
use crate::error::CallError;
use crate::http::scope::Scope;
use queen_core::request::parse_items_with_producer;
use std::collections::{BTreeSet, HashMap};

pub struct Batch {
    pub scope: Scope,
    /// A JSON array.
    pub messages: String,
    /// The queues of each service that `scope` does not name.
    unchecked: HashMap<Scope, BTreeSet<String>>,
}

impl Batch {
    /// Returns `None` without a push, or if the queues that need a check cannot be read.
    pub fn of(pushes: &[BufferedPush]) -> Option<Batch> {
        let first = &pushes.first()?.scope;
        let scope = if pushes.iter().all(|push| push.scope == *first) { first.clone() } else { first.tenant.into() };
        let mut unchecked = HashMap::<Scope, BTreeSet<String>>::new();
        for push in pushes.iter().filter(|push| push.scope != scope) {
            let queues = parse_items_with_producer(&push.array).ok()?.into_iter().map(|item| item.queue.into_owned());
            unchecked.entry(push.scope.clone()).or_default().extend(queues);
        }
        let lists: Vec<&str> =
            pushes.iter().filter_map(|push| push.array.strip_prefix('[')?.strip_suffix(']')).collect();
        Some(Batch { scope, messages: format!("[{}]", lists.join(",")), unchecked })
    }

    pub async fn store(self, database: Database) -> Result<(), CallError> {
        for (service, queues) in self.unchecked {
            push_grants::ask(&database, &service, Vec::from_iter(queues)).await?;
        }
        database.call(self.scope, Push::STATEMENT, &[&self.messages]).await.map(drop)
    }
}
