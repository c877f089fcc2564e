//! Shows what a repair changes.

use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::udiff::UnifiedHunkHeader;
use std::time::{Duration, Instant};

/// After this time, the comparison settles for a correct difference that is longer than necessary.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(1);
const CONTEXT_LINES: usize = 3;

/// Returns the unified diff of two texts. `similar::TextDiff` would compile each of its algorithms for several types.
pub fn unified(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| Vec::from_iter(text.lines()));
    let mut edits = Compact::new(Replace::new(Capture::new()), &old, &new);
    let deadline = Some(Instant::now() + COMPARISON_TIMEOUT);
    let Ok(()) = myers::diff_deadline(&mut edits, &old, 0..old.len(), &new, 0..new.len(), deadline);
    let mut text = String::new();
    for hunk in edits.into_inner().into_inner().into_grouped_ops(CONTEXT_LINES) {
        text += &format!("{}\n", UnifiedHunkHeader::new(&hunk));
        let lines = hunk.iter().flat_map(|edit| edit.iter_changes(&old, &new));
        text.extend(lines.map(|line| format!("{}{}\n", line.tag(), line.value())));
    }
    text
}
