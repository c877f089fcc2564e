//! A session remembers where it has stored its last lease. `ack_lease` notices whatever has happened to it since.

use crate::support::{Batch, Db};

const POP: &str = "'q', 'g', 2, subscription_mode => 'all'";

async fn with_lease() -> (Db, Batch) {
    let db = Db::new().await;
    db.run("CREATE EXTENSION amcheck").await;
    db.push("q", "a b c d").await;
    let batch = db.pop(POP).await;
    assert_eq!(batch.ids, "a b");
    (db, batch)
}

async fn complete(db: &Db, batch: &Batch) -> String {
    db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await
}

#[queen_tests::on_parallel_engine]
async fn lease_that_another_session_has_changed_is_completed_as_it_is_now() {
    let (db, batch) = with_lease().await;
    let other = db.session().await;
    assert_eq!(other.ack(&batch, "a", "completed").await, "ok");
    assert_eq!(complete(&db, &batch).await, "1");
    assert_eq!(complete(&db, &batch).await, "0");

    let batch = db.pop(POP).await;
    other.run(&format!("SELECT queen.renew_lease('{}', 3600)", batch.lease)).await;
    assert_eq!(complete(&db, &batch).await, "2");
    assert_eq!(db.rows("SELECT count(*) FROM queen.delivery").await, "0");
}

#[queen_tests::on_parallel_engine]
async fn lease_in_the_former_place_of_a_completed_one_is_not_completed_with_it() {
    let (db, batch) = with_lease().await;
    let (other, place) = (db.session().await, "SELECT ctid FROM queen.delivery");
    let former = db.rows(place).await;
    assert_eq!(complete(&other, &batch).await, "2");
    // This rewrites the table without its dead rows, whatever snapshots other sessions hold.
    other.run("ALTER TABLE queen.delivery SET UNLOGGED").await;
    assert_eq!(complete(&db, &batch).await, "0");
    let next = other.pop(POP).await;
    assert_eq!(db.rows(place).await, former);
    assert_eq!(complete(&db, &batch).await, "0");
    assert_eq!(complete(&other, &next).await, "2");
}

#[queen_tests::on_parallel_engine]
async fn lease_is_not_completed_after_its_end_or_for_another_tenant() {
    let (db, batch) = with_lease().await;
    db.run("SET queen.tenant = '00000000-0000-0000-0000-0000000000aa'").await;
    assert_eq!(complete(&db, &batch).await, "0");
    db.run("RESET queen.tenant").await;
    assert_eq!(complete(&db, &batch).await, "2");

    let batch = db.pop(&format!("{POP}, lease_seconds => 1")).await;
    db.run("SELECT pg_sleep_until(due_at + '1 ms') FROM queen.delivery").await;
    assert_eq!(complete(&db, &batch).await, "0");
}

#[queen_tests::on_parallel_engine]
async fn completion_that_is_rolled_back_can_be_repeated() {
    let (db, batch) = with_lease().await;
    db.run("BEGIN").await;
    assert_eq!(complete(&db, &batch).await, "2");
    db.run("ROLLBACK").await;
    assert_eq!(complete(&db, &batch).await, "2");
}

/// queen fills its own indexes without PostgreSQL's executor, also the partial one and the one with an expression.
#[tokio::test]
async fn indexes_have_an_entry_for_each_row() {
    let (db, batch) = with_lease().await;
    for partition in ["x", "y", "z"] {
        db.push_to("q", partition, "e f").await;
    }
    db.pop("'q', 'g', 99, max_partitions => 0").await;
    db.ack(&batch, "a", "failed").await;
    db.run(
        "SELECT bt_index_check(oid, heapallindexed => true) FROM pg_class
          WHERE relnamespace = 'queen'::regnamespace AND relkind = 'i' AND relam = 403",
    )
    .await;
    assert_eq!(db.rows("SELECT count(*) > 0 FROM queen.cursor WHERE indexed_lease_id IS NOT NULL").await, "t");
    assert_eq!(db.rows("SELECT count(DISTINCT lease_id IS NULL) FROM queen.delivery").await, "2");
}

#[queen_tests::on_parallel_engine]
async fn a_transaction_that_renews_for_each_row_writes_few_versions_of_its_lease() {
    let (db, batch) = with_lease().await;
    let extra_seconds = async |renewals: i32| {
        let end = format!("queen.renew_lease('{}', 3600)", batch.lease);
        db.rows(&format!(
            "SELECT round(min(extra), 1), round(max(extra), 1) FROM (SELECT pg_sleep(0.001),
                 extract(epoch FROM {end} - clock_timestamp()) - 3600 AS extra FROM generate_series(1, {renewals})) r"
        ))
        .await
    };
    assert_eq!(extra_seconds(100).await, "0.0|0.0");
    db.run("SELECT pg_stat_force_next_flush()").await;
    db.run("BEGIN").await;
    let extra = extra_seconds(1500).await;
    let written = db.rows("SELECT pg_stat_get_xact_tuples_inserted('queen.delivery'::regclass)").await;
    assert!(written.parse::<i32>().unwrap() < 110, "{written}");
    assert_eq!(extra, "0.0|1.0");
    db.run("COMMIT").await;
    assert_eq!(complete(&db, &batch).await, "2");
}

#[queen_tests::on_parallel_engine]
async fn a_transaction_that_renews_many_leases_once_extends_each_exactly() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.configure('q', '{"leaseTime": 3600}')"#).await;
    db.run("SELECT queen.push('q', '1') FROM generate_series(1, 120)").await;
    db.run("BEGIN").await;
    let pop = "queen.pop('q', 'g', least(n, 1), subscription_mode => 'all')";
    db.run(&format!("CREATE TABLE taken AS SELECT lease_id FROM generate_series(1, 120) n, {pop}")).await;
    db.run("SELECT pg_sleep(0.1)").await;
    let extra = "extract(epoch FROM queen.renew_lease(lease_id, 3600) - clock_timestamp()) - 3600";
    assert_eq!(db.rows(&format!("SELECT count(*), round(max({extra}), 1) FROM taken")).await, "120|0.0");
}
