//! Reads, writes and locks the rows of the broker's tables. Each table has its own file in this folder.

pub mod added_columns;
pub mod compatible_release;
pub mod cron;
pub mod cursor;
pub mod dead_letter;
pub mod dead_letter_filter;
pub mod dead_letter_record;
pub mod delivery;
pub mod delivery_hint;
pub mod discard_request;
pub mod dlq_event;
pub mod dlq_tally;
pub mod duplicate_commit;
pub mod failed_attempt;
pub mod first_poll;
pub mod first_wait;
pub mod flow;
pub mod group_activity;
pub mod group_offsets;
pub mod hold;
pub mod job_value;
pub mod lease_count;
pub mod maintenance_progress;
pub mod message_fate;
pub mod missed_count;
pub mod new_name;
pub mod newest_row;
pub mod outcome;
pub mod overlap;
pub mod parallel_cursor;
pub mod partition;
pub mod partition_cache;
pub mod planned_repair;
pub mod queue;
pub mod rate_window;
pub mod removed_messages;
pub mod replay_item;
pub mod replay_plan;
pub mod reserved_partitions;
pub mod restored_table;
mod scan_starts;
pub mod schedule_run;
pub mod segment;
pub mod start_offset;
mod stored_record;
pub mod stored_time;
pub mod subscription;
pub mod timer;
pub mod timer_selection;
pub mod trace;
pub mod transaction_id;
pub mod version_history;
pub mod watched_job;
pub mod worker_claim;
pub mod worker_report;

/// Clears this module's caches after a rollback, because the rollback may have removed rows to which the caches point.
pub fn rolled_back() {
    compatible_release::clear_cache();
    partition_cache::clear();
    group_activity::rolled_back();
    lease_count::forget();
    scan_starts::forget();
    cursor::forget_places();
    parallel_cursor::forget_places();
    segment::forget_places();
}
