//! Retries of a parallel partition whose messages retention has deleted.

use crate::support::Db;

#[queen_tests::on_parallel_engine]
async fn a_pop_reads_on_after_retries_that_retention_has_deleted() {
    let db = Db::new().await;
    db.configure("q", r#"{"maxWaitTimeSeconds": 600, "retryBackoff": "none"}"#).await;
    let push_and_pop = async |id: &str| {
        db.push("q", id).await;
        let lease = db.rows("SELECT lease_id FROM queen.pop('q')").await;
        format!("SELECT queen.release('{lease}')")
    };
    let release_old = push_and_pop("old").await;
    db.age("q", 3600).await;
    let release_new = push_and_pop("new").await;
    for sql in [release_old.as_str(), &release_new, "SELECT queen.maintain()"] {
        db.run(sql).await;
    }
    assert_eq!(db.stored_ids("q").await, "new");
    assert_eq!(db.rows("SELECT transaction_id FROM queen.pop('q')").await, "new");
}
