//! The table `queen.restored_table`, which lists the tables that a restore has loaded, and the sequences that a restore
//! sets last.

use crate::pg::calls::spi;
use crate::pg::rows::table_size::{has_no_page, has_no_subscription};

/// Each sequence, its column, and the tables that have the column. Rows of a dropped queue or group can outlive it, and
/// a new one with the same id would inherit them.
const SEQUENCES: [(&str, &str, &[&str]); 4] = [
    ("queue_qid_seq", "qid", &["queue", "partition", "subscription", "dead_letter_record", "dropped_duplicate"]),
    (
        "partition_pid_seq",
        "pid",
        &["partition", "segment", "trimmed", "transaction_id", "cursor", "parallel_cursor", "delivery", "ready"],
    ),
    ("subscription_gid_seq", "gid", &["subscription", "cursor", "parallel_cursor", "delivery", "ready"]),
    ("dlq_event_seq_seq", "seq", &["dlq_event"]),
];

/// Lists a table as loaded. If it is listed already, the list is that of an earlier restore, and starts again.
pub fn add(table: &str) {
    let statement = "WITH earlier AS (DELETE FROM queen.restored_table \
                                       WHERE EXISTS (SELECT FROM queen.restored_table WHERE name = $1)) \
                     INSERT INTO queen.restored_table (name) VALUES ($1)";
    spi::execute("recording a restored table", statement, &[table.into()]);
}

pub fn clear() {
    spi::execute("forgetting the restored tables", "DELETE FROM queen.restored_table", &[]);
}

/// Moves each sequence that is behind to the highest stored id.
pub fn advance_sequences() {
    for (sequence, column, tables) in SEQUENCES {
        for table in tables {
            let statement = format!(
                "SELECT setval('queen.{sequence}', t.id) \
                   FROM (SELECT max({column}) AS id FROM queen.{table}) t, queen.{sequence} s \
                  WHERE t.id >= s.last_value + s.is_called::int"
            );
            spi::execute("advancing a sequence", &statement, &[]);
        }
    }
}

/// Returns whether this database has ever created a queue, or a restore has set the sequence of their ids.
pub fn has_had_queue() -> bool {
    let statement = "SELECT FROM queen.queue_qid_seq WHERE is_called";
    !spi::select("reading a sequence", statement, &[], |_| Ok(())).is_empty()
}

/// Returns whether this database has no queue, and no sign that a restore or a subscription brings one. It runs no statement.
pub fn is_untouched() -> bool {
    has_no_page(c"queue") && has_no_page(c"restored_table") && has_no_subscription()
}
