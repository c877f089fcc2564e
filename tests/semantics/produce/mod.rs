//! Pushes, duplicates, timers and schedules.

mod dedup;
mod kept_duplicates;
mod large_transactions;
mod late_ids;
mod own_pushes;
mod push;
mod push_checks;
mod push_items;
mod push_order;
mod push_refused;
mod schedules;
mod short_batches;
mod timer_order_and_repeats;
mod timers;
mod transaction;
mod unique;
mod void_completions;
