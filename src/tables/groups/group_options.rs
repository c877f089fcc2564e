//! Keeps the parsed options of groups, because each push and pop reads them.

use crate::pg::process::report;
use foldhash::HashMap;
use queen_core::options::{GroupOptions, QueueOptions};
use queen_core::types::GroupNo;
use std::cell::RefCell;
use std::rc::Rc;

const MAX_TEXTS: usize = 1000;

#[derive(Debug)]
pub struct Parsed {
    pub own: GroupOptions,
    /// The last options of the queue, and what applies with them.
    applied: RefCell<Option<(Rc<QueueOptions>, Rc<QueueOptions>)>>,
}

impl Parsed {
    pub(in crate::tables) fn of(gid: GroupNo, text: &str) -> Rc<Self> {
        thread_local! {
            static KNOWN: RefCell<HashMap<GroupNo, (String, Rc<Parsed>)>> = RefCell::default();
        }
        KNOWN.with_borrow_mut(|known| {
            if let Some((_, parsed)) = known.get(&gid).filter(|(stored, _)| stored == text) {
                return parsed.clone();
            }
            if known.len() >= MAX_TEXTS {
                known.clear();
            }
            let own = GroupOptions::from_stored(text).unwrap_or_else(|| {
                report::warning!(
                    "the options of the consumer group with the key {gid} are damaged, so those of its queue apply"
                );
                GroupOptions::default()
            });
            let parsed = Rc::new(Self { own, applied: RefCell::default() });
            known.insert(gid, (text.to_owned(), parsed.clone()));
            parsed
        })
    }

    pub(in crate::tables) fn over(&self, queue: &Rc<QueueOptions>) -> Rc<QueueOptions> {
        let mut applied = self.applied.borrow_mut();
        applied.take_if(|(last, _)| !Rc::ptr_eq(last, queue));
        applied.get_or_insert_with(|| (queue.clone(), Rc::new(self.own.over(queue)))).1.clone()
    }
}
