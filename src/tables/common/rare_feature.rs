//! Remembers which queues or groups use a rare feature, so that the others read nothing for it.

use crate::pg::process::clock;
use crate::pg::rows::invalidation::{queue_generation, queues_changed, queues_changed_at_once};
use crate::pg::values::datum::Bigint;
use queen_core::types::{Micros, Steady};
use std::cell::RefCell;
use std::collections::BTreeMap;

const MAX_KEYS: usize = 20_000;
/// A restore and logical replication write rows without [`announce`].
const MAX_AGE: Micros = Micros::from_seconds(1);

/// By key: the [`queue_generation`] and the time from before the lookup, and its result.
#[derive(Default)]
pub struct Users(RefCell<BTreeMap<i64, (u64, Steady, bool)>>);

impl Users {
    /// `look` must include uncommitted rows.
    pub fn may_include(&self, key: impl Bigint, look: impl FnOnce() -> bool) -> bool {
        let (key, generation, now) = (key.to_bigint(), queue_generation(), clock::steady());
        if let Some(&(read_in, read_at, is_user)) = self.0.borrow().get(&key)
            && read_in == generation
            && now - read_at < MAX_AGE
        {
            return is_user;
        }
        let (is_user, mut known) = (look(), self.0.borrow_mut());
        if known.len() >= MAX_KEYS {
            known.clear();
        }
        known.insert(key, (generation, now, is_user));
        is_user
    }
}

/// Makes all sessions look again, after the caller has written the row of a new user. The commit would tell them too late,
/// but only the commit reaches standbys.
pub fn announce() {
    queues_changed_at_once();
    queues_changed();
}
