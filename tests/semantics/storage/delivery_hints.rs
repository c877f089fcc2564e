//! A delivery hint stays while consumers work on its partition, and pops still find all messages.

use crate::support::{Batch, Db};

async fn ack(db: &Db, batch: &Batch) {
    db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
}

/// Returns how many hints of the group are due now, and how many later.
async fn hints(db: &Db) -> String {
    db.rows(
        "SELECT count(*) FILTER (WHERE due_at <= clock_timestamp()), count(*) FILTER (WHERE due_at > clock_timestamp())
           FROM queen.ready",
    )
    .await
}

/// Creates a queue with two messages in each partition, after the group `g` has subscribed.
async fn queue_with_partitions(partitions: usize) -> Db {
    let db = Db::new().await;
    db.pop("'q', 'g'").await;
    for n in 0..partitions {
        db.push_to("q", &format!("p{n}"), &format!("a{n} b{n}")).await;
    }
    db
}

#[queen_tests::on_ordered_engine]
async fn hint_stays_until_the_partition_has_no_more_messages() {
    let db = queue_with_partitions(1).await;
    for left in ["1|0", "0|0"] {
        let batch = db.pop("'q', 'g'").await;
        assert_eq!(hints(&db).await, "1|0");
        // The hint of a leased partition is no reason to pop.
        assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "f");
        assert_eq!(db.pop("'q', 'g'").await.ids, "");
        ack(&db, &batch).await;
        assert_eq!(hints(&db).await, left);
    }
}

#[queen_tests::on_ordered_engine]
async fn pop_moves_the_hints_of_many_leased_partitions_to_the_end_of_their_leases() {
    let db = queue_with_partitions(20).await;
    let mut batches = Vec::new();
    for _ in 0..20 {
        batches.push(db.pop("'q', 'g', lease_seconds => 3600").await);
    }
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    let due = hints(&db).await.split('|').next().and_then(|due| due.parse::<usize>().ok()).expect("a number");
    assert!(due <= 8, "{due} hints of leased partitions are due");
    // Whether its hint was moved or not, a partition is found again as soon as its lease is completed.
    for batch in &batches {
        ack(&db, batch).await;
        let next = db.pop("'q', 'g', lease_seconds => 3600").await;
        assert_eq!(next.partitions, batch.partitions);
        ack(&db, &next).await;
    }
    assert_eq!(hints(&db).await, "0|0");
}

#[queen_tests::on_ordered_engine]
async fn hint_that_was_deleted_during_a_lease_is_written_again() {
    let db = queue_with_partitions(1).await;
    let batch = db.pop("'q', 'g'").await;
    db.run("DELETE FROM queen.ready").await;
    ack(&db, &batch).await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "b0");
}

#[queen_tests::on_ordered_engine]
async fn messages_are_found_again_after_the_lease_if_the_hint_stayed() {
    let db = queue_with_partitions(1).await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a0");
    db.expire_leases().await;
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 0)").await, "t");
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "a0 b0");
}

// A turn also ends after a second, so turns can be shorter on a busy machine.
#[queen_tests::on_ordered_engine]
async fn partitions_with_long_backlogs_take_turns_after_16_messages() {
    let db = Db::new().await;
    db.pop("'q', 'g'").await;
    db.run("SELECT queen.push('q', '1', 'p' || n % 2) FROM generate_series(1, 400) n").await;
    let mut partitions = Vec::new();
    for _ in 0..64 {
        let batch = db.pop("'q', 'g'").await;
        db.run(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await;
        partitions.push(batch.partition_id);
    }
    let turns: Vec<usize> = partitions.chunk_by(|a, b| a == b).map(<[_]>::len).collect();
    assert!(turns.len() < 32 && turns.iter().all(|&pops| pops <= 16), "{turns:?}");
}
