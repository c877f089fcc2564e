//! Cancelled calls end with SQLSTATE 57014. Their session and all others stay usable.

use crate::first_contact::sessions;
use queen_tests::session::{Session, batch, describe, sqlstate};
use queen_tests::shared_cluster;

const PARTITIONS: usize = 2000;
const TRIES: u64 = 120;

/// A new session has to pass many used delivery hints before it finds a valid one. This takes long enough to be
/// cancelled.
#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn pop_cancelled_while_it_searches_for_hints_ends_no_session() {
    let s = sessions(1).await;
    s[0].run(r#"SELECT queen.configure('q', '{"maxDeliveries": 0}')"#).await;
    let db = s[0].one("SELECT current_database()").await;
    s[0].run(&format!(
        "SELECT count(*) FROM queen.push_batch((SELECT json_agg(json_build_object('queue', 'q', 'partition', n::text, 'payload', n))
                                                  FROM generate_series(1, {PARTITIONS}) n))"
    ))
    .await;
    s[0].run(
        "DO $$ DECLARE l uuid; BEGIN
           FOR n IN 1..60 LOOP
             SELECT lease_id INTO l FROM queen.pop('q', 'g', batch => 200, max_partitions => 200, subscription_mode => 'all') LIMIT 1;
             PERFORM queen.release(l);
           END LOOP;
         END $$",
    )
    .await;
    let mut cancelled = 0;
    for n in 0..TRIES {
        let session = Session::open(shared_cluster(), &db).await;
        session.run(&format!("SET statement_timeout = {}", 1 + n % 4)).await;
        match session.try_rows("SELECT count(*) FROM queen.pop('q', 'g')").await {
            Ok(_) => {}
            Err(error) => {
                assert_eq!(sqlstate(&error), "57014", "try {n}: {error:?}");
                cancelled += 1;
            }
        }
        session.reset_statement_timeout().await;
    }
    assert!(cancelled > 0, "no call was cancelled");
    assert_eq!(s[0].one("SELECT 'here'").await, "here");
}

/// `queen.transaction` runs in a subtransaction, which a cancellation must roll back.
#[queen_tests::on_both_engines]
async fn cancelled_transaction_call_leaves_the_session_usable() {
    let s = sessions(2).await;
    let [holder, caller] = s.as_slice() else { panic!("two sessions") };
    holder.run(&format!("BEGIN; SELECT queen.push_batch({})", batch("q", "Default", &["held"]))).await;
    let call = r#"SELECT queen.transaction('[{"type":"push","queue":"q","payload":2}]')"#;
    caller.run("SET statement_timeout = 200").await;
    let error = caller.try_rows(call).await.unwrap_err();
    caller.reset_statement_timeout().await;
    assert_eq!(sqlstate(&error), "57014", "{}", describe(&error));
    assert_eq!(caller.one("SELECT 'alive'").await, "alive");
    // An exception block that catches the cancellation is rolled back, and the session continues.
    caller.run("CREATE TABLE note (n int); SET statement_timeout = 2000").await;
    caller
        .run(&format!(
            "DO $$ BEGIN INSERT INTO note VALUES (1); PERFORM ({}); EXCEPTION WHEN query_canceled THEN NULL; END $$",
            call
        ))
        .await;
    caller.reset_statement_timeout().await;
    assert_eq!(caller.number("SELECT count(*) FROM note").await, 0);
    assert_eq!(
        caller
            .number(
                "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND state LIKE 'idle in%'"
            )
            .await,
        1,
        "only the session that holds the partition"
    );
    holder.run("COMMIT").await;
    assert_eq!(caller.stored_ids("q").await["Default"].len(), 1);
}
