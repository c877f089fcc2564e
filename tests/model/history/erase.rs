//! Erases a partition or a queue. The checks of the views then demand that all of it is gone, and nothing else.

use super::{History, literal};
use crate::connection::Json;
use crate::reference::Name;
use crate::reference::outcomes::Outcome;
use crate::reference::position::Position;

impl History {
    pub(super) fn erase(&mut self) {
        let (queue, is_dry) = (self.random_queue(), self.random.once_in(4));
        let only = (!self.random.once_in(4)).then(|| self.random_partition());
        let is_erased = move |of: Name, partition: Name| of == queue && only.is_none_or(|name| name == partition);
        let counted = "SELECT coalesce(sum(erased_unread), 0) FROM queen.consumer_groups";
        let counted_before = self.observer.read(counted).number();
        let sql =
            format!("SELECT queen.erase('{queue}', {}, 'a request', {is_dry}, {})", literal(only), only.is_none());
        let Some(answer) = self.call(&sql) else { return };
        let state = self.state();
        let partitions = state.queues[queue].partitions.iter().filter(|(name, _)| is_erased(queue, name));
        let messages: usize = partitions.map(|(_, partition)| partition.stored().len()).sum();
        ensure_same!(answer["messages"], messages, "the number of erased messages");
        if is_dry {
            return;
        }
        let (mut least, mut most) = (0, 0);
        for place in state.places().into_iter().filter(|place| is_erased(place.queue, place.partition)) {
            let (partition, position) = (state.partition(&place), state.position(&place));
            let unread = position.unsettled(partition).len() as i64;
            most += unread;
            if state.is_reader(&place) {
                least += unread;
                let end = Position { is_parallel: position.is_parallel, ..Position::after(partition.last_offset()) };
                self.end_up_to(&place, &end, |_| Outcome::Cancelled);
                self.write_position(&place, end);
            }
        }
        let counted = self.observer.read(counted).number() - counted_before;
        ensure!((least..=most).contains(&counted), "lost: erase has counted {counted} of {least} unread messages");
        self.observe_members(Outcome::Cancelled);
        self.drop_last_jobs(|flow| is_erased(flow.last.queue, flow.last.partition));
        self.change(move |state| {
            state.erase_kept_results(queue, only);
            let partitions = state.queue_mut(queue).partitions.iter_mut().filter(|(name, _)| is_erased(queue, name));
            partitions.for_each(|(_, partition)| partition.start = partition.end);
            state.timers.retain(|_, timer| !is_erased(timer.push.queue, timer.push.partition));
            state.dead_letters.retain(|_, one| !is_erased(one.queue, one.partition));
            state.copied.retain(|_, (queue, partition)| !is_erased(queue, partition));
        });
    }
}
