//! A completion without a lease id, after a failure has ended the lease of a conflating group.

use crate::support::{Db, Preset};

#[queen_tests::on_ordered_engine]
async fn the_failures_of_a_conflating_group_end_with_their_message_and_not_with_a_skipped_one() {
    for (preset, at_the_end) in [(Preset::QueenMq, "1|1|f"), (Preset::Recommended, "1|0|f")] {
        let db = Db::new().await;
        db.create("q", preset).await;
        db.push("q", "skipped newest").await;
        let batch = db.pop("'q', 'g', conflation => true").await;
        db.ack(&batch, "newest", "failed").await;
        db.ack_without_lease(&batch, "skipped", "completed").await;
        assert_eq!(db.cursor("q", "g").await, "0|1|f", "{preset:?}");
        db.ack_without_lease(&batch, "newest", "completed").await;
        assert_eq!(db.cursor("q", "g").await, at_the_end, "{preset:?}");
    }
}
