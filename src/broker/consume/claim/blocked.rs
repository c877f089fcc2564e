//! Lets a pop go on in a key whose blocking dead letter has been closed.

use super::Revisit;
use crate::broker::position::{Consumer, blocked};
use crate::pg::commit::statement_snapshot::StatementSnapshot;
use crate::tables::dead_letters::dead_letter_state;
use crate::tables::position::cursor::Cursor;

/// Ends the block of a locked cursor, and points it to the replay if there is one. Returns when to come back if the key
/// stays blocked.
pub(super) fn try_resume(
    consumer: &Consumer<'_>,
    cursor: &mut Cursor,
    caller: StatementSnapshot,
) -> Result<(), Revisit> {
    let Some(id) = cursor.blocked_by else { return Ok(()) };
    let (tables, key) = (consumer.tables, consumer.substitutes());
    // Whoever is closing it has written no hint if the group was not registered then.
    let is_being_closed = key.is_changing(cursor.committed) || dead_letter_state::is_changing(tables, id);
    if consumer.blocking_dead_letter(cursor).is_some() {
        return Err(if is_being_closed { Revisit::Soon } else { Revisit::Never });
    }
    // Read after the dead letter, with whose closing it has committed.
    let decision = key.decision(cursor.committed, id);
    let closed_by = decision.map(|one| one.origin).or_else(|| Some(dead_letter_state::find(tables, id)?.origin));
    if closed_by.is_some_and(|origin| !caller.sees(origin)) {
        return Err(Revisit::Soon);
    }
    cursor.blocked_by = None;
    if let Some(decision) = decision {
        blocked::overrule_discards(key, decision);
        blocked::take(key, decision.place);
        cursor.replay_at = decision.replay_at.filter(|_| !decision.is_taken);
    }
    Ok(())
}
