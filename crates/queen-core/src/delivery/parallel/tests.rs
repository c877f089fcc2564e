use super::*;
use crate::types::Offset;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

proptest! {
    #[test]
    fn ranges_without_offsets_contain_all_other_offsets(
        first in 0i64..5, length in 0i64..20, removed in prop::collection::btree_set(0i64..30, 0..20)
    ) {
        let last = first + length;
        let remaining = without(Offset::new(first), Offset::new(last), &removed.iter().copied().map(Offset::new).collect());
        let offsets: Vec<i64> = remaining.iter().flat_map(|&(from, to)| from.raw()..=to.raw()).collect();
        let expected: Vec<i64> = (first..=last).filter(|offset| !removed.contains(offset)).collect();
        prop_assert_eq!(offsets, expected);
        prop_assert!(remaining.is_sorted_by(|a, b| a.1 + 1 < b.0), "adjacent ranges are one range");
        prop_assert!(remaining.iter().all(|(from, to)| from <= to), "no range is empty");
    }

    #[test]
    fn stored_ranges_can_be_read_again(ranges in prop::collection::vec((any::<i64>(), any::<i64>(), any::<i64>()), 0..5)) {
        let taken = ranges.into_iter().map(|(row, first, last)| Taken { row, first: Offset::new(first), last: Offset::new(last) }).collect();
        let received = Received { row: 1, upto: Offset::new(2), taken };
        prop_assert_eq!(Received::taken_from_bytes(&received.taken_to_bytes()), received.taken);
    }
}

/// One step of a transaction.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Pops this many messages.
    Pop(i64),
    Commit,
    RollBack,
}

fn steps() -> impl Strategy<Value = Vec<(usize, Step)>> {
    let step = prop_oneof![4 => (1i64..4).prop_map(Step::Pop), 2 => Just(Step::Commit), 1 => Just(Step::RollBack)];
    prop::collection::vec((0usize..4, step), 0..60)
}

/// The table with the rows of [`Received`], as concurrent transactions see and change it. Rows that were rolled back are
/// removed at once.
#[derive(Default)]
struct Table {
    /// Each row with its transaction, or `None` after the commit.
    rows: BTreeMap<i64, (Received, Option<usize>)>,
    /// Offsets that the running transactions have received.
    open: BTreeMap<usize, Vec<i64>>,
    delivered: Vec<i64>,
}

impl Table {
    fn pop(&mut self, transaction: usize, messages: i64) {
        let newest = self
            .rows
            .values()
            .next_back()
            .map_or(Received::starting_after(Offset::new(-1)), |(state, _)| state.clone());
        let (mut next, free) = newest.next(|row| match self.rows.get(&row) {
            None => Writer::RolledBack,
            Some((_, None)) => Writer::Committed,
            Some((_, Some(writer))) if *writer == transaction => Writer::Current,
            Some(_) => Writer::Running,
        });
        let received = self.open.entry(transaction).or_default();
        let mut left = messages;
        for (first, last) in free {
            // Take the beginning or the middle of the range, as a pop or a cancel would.
            let first = if messages == 1 { first + (last - first) / 2 } else { first };
            let last = last.min(first + left - 1);
            if left > 0 {
                next.take_back(first, last);
                received.extend(first.raw()..=last.raw());
                left -= last - first + 1;
            }
        }
        received.extend(next.upto.raw() + 1..=next.upto.raw() + left);
        next.take_upto(next.upto + left);
        self.rows.insert(next.row, (next, Some(transaction)));
    }

    fn end(&mut self, transaction: usize, commits: bool) {
        if commits {
            self.rows.values_mut().filter(|(_, writer)| *writer == Some(transaction)).for_each(|row| row.1 = None);
            self.delivered.extend(self.open.remove(&transaction).unwrap_or_default());
        } else {
            self.rows.retain(|_, (_, writer)| *writer != Some(transaction));
            self.open.remove(&transaction);
        }
    }
}

proptest! {
    /// Whatever order the transactions of several consumers end in, no message is received twice or lost.
    #[test]
    fn each_message_is_received_by_one_committed_pop(steps in steps()) {
        let mut table = Table::default();
        for (transaction, step) in steps {
            match step {
                Step::Pop(messages) => table.pop(transaction, messages),
                Step::Commit => table.end(transaction, true),
                Step::RollBack => table.end(transaction, false),
            }
            let open: Vec<i64> = table.open.values().flatten().copied().collect();
            let all: BTreeSet<i64> = table.delivered.iter().chain(&open).copied().collect();
            prop_assert_eq!(all.len(), table.delivered.len() + open.len(), "a message was received twice");
        }
        for transaction in 0..4 {
            table.end(transaction, true);
        }
        table.pop(0, 1000);
        table.end(0, true);
        table.delivered.sort_unstable();
        let expected: Vec<i64> = (0..table.delivered.len() as i64).collect();
        prop_assert_eq!(table.delivered, expected);
    }
}

#[test]
fn a_pop_lists_its_neighbouring_messages_as_one_range() {
    let mut received = Received::starting_after(Offset::new(2));
    received.take_upto(Offset::new(2));
    assert!(!received.has_taken());
    received.take_upto(Offset::new(4));
    received.take_upto(Offset::new(6));
    assert_eq!(received.taken, [Taken { row: 0, first: Offset::new(3), last: Offset::new(6) }]);
    assert_eq!((received.has_taken(), received.may_get_back()), (true, false));
    let (next, _) = received.next(|_| Writer::Running);
    assert_eq!((next.has_taken(), next.may_get_back()), (false, true));
}

#[test]
fn rolled_back_offsets_behind_the_last_message_are_given_up_unless_a_pop_there_is_open() {
    let (early, late) = (
        Taken { row: 1, first: Offset::new(0), last: Offset::new(3) },
        Taken { row: 2, first: Offset::new(4), last: Offset::new(5) },
    );
    let give_up = |tail, writer_of_late| {
        let before = Received { row: 2, upto: Offset::new(5), taken: vec![early, late] };
        let (mut next, mut free) = before.next(|row| if row == 1 { Writer::RolledBack } else { writer_of_late });
        next.give_up_after(tail, &mut free);
        (next.upto.raw(), next.taken, Vec::from_iter(free.iter().map(|(first, last)| (first.raw(), last.raw()))))
    };
    let left =
        vec![Taken { last: Offset::new(1), ..early }, Taken { row: 3, first: Offset::new(2), last: Offset::new(1) }];
    assert_eq!(give_up(Offset::new(1), Writer::RolledBack), (1, left, vec![(0, 1)]));
    assert_eq!(give_up(Offset::new(1), Writer::Running), (5, vec![early, late], vec![(0, 1)]));
    assert_eq!(give_up(Offset::new(5), Writer::RolledBack), (5, vec![early, late], vec![(0, 3), (4, 5)]));
}
