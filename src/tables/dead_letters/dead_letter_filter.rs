//! The filter for lists and counts of dead letters.

use crate::tables::dead_letters::dead_letter_record::PENDING;

/// The statuses of dead letters that have been neither replayed nor discarded. By default, lists and counts include
/// only dead letters that are pending or approved for replay.
pub const OPEN: [&str; 2] = [PENDING, "approved"];

/// Selects dead letters by their properties. In every field of the filter except `status`, `None` matches all values.
#[derive(Default)]
pub struct Filter<'a> {
    pub queue: Option<&'a str>,
    pub group: Option<&'a str>,
    pub class: Option<&'a str>,
    pub code: Option<&'a str>,
    pub fingerprint: Option<&'a str>,
    /// The status that a dead letter must have: `"all"` matches every status, and `None` matches pending and approved.
    pub status: Option<&'a str>,
}

pub const STATUSES: [&str; 4] = ["pending", "approved", "replayed", "discarded"];
/// In place of a status, selects the open dead letters that block their key.
pub const BLOCKING: &str = "blocking";

impl Filter<'_> {
    pub fn statuses(&self) -> Vec<String> {
        let one;
        let words: &[&str] = match self.status {
            None | Some(BLOCKING) => &OPEN,
            Some("all") => &STATUSES,
            Some(word) => {
                one = [word];
                &one
            }
        };
        words.iter().map(|word| (*word).to_owned()).collect()
    }
}
