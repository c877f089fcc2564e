//! An administrator's commands that change the broker's tables and indexes while other transactions use them.

use crate::first_contact::sessions;
use queen_tests::session::sqlstate;
use queen_tests::shared_cluster;

/// `ALTER INDEX … SET TABLESPACE` locks the index, but not its table. Without a lock on the index, a session would go
/// on writing to the old file, which is then deleted. Messages would be lost, and others would get the same offset.
#[queen_tests::on_ordered_engine]
async fn index_cannot_be_moved_while_a_session_writes_to_it() {
    let s = sessions(3).await;
    let [holder, writer, admin] = s.as_slice() else { panic!("three sessions") };
    admin.run("SET lock_timeout = 20").await;
    admin.run("CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END'").await;
    let traffic = "SELECT queen.push('q', '1', transaction_id => gen_random_uuid()::text);
                   SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g', subscription_mode => 'all')";
    for table in ["segment", "transaction_id", "cursor", "ready"] {
        admin
            .run(&format!("CREATE TRIGGER pause AFTER INSERT ON queen.{table} FOR EACH ROW EXECUTE FUNCTION pause()"))
            .await;
        holder.run("BEGIN; SELECT pg_advisory_xact_lock(1)").await;
        let (writes, waits) = writer.start_and_watch(admin, traffic).await;
        assert!(waits, "nothing is written to {table}");
        let indexes = format!("SELECT indexrelid::regclass FROM pg_index WHERE indrelid = 'queen.{table}'::regclass");
        for index in admin.rows(&indexes).await {
            let index = index[0].as_deref().expect("a name");
            let moved = admin.try_rows(&format!("ALTER INDEX {index} SET TABLESPACE pg_default")).await;
            assert_eq!(moved.as_ref().err().map(sqlstate), Some("55P03"), "{index}");
        }
        holder.run("COMMIT").await;
        writes.result().await;
        admin.run(&format!("SET lock_timeout = 0; DROP TRIGGER pause ON queen.{table}; SET lock_timeout = 20")).await;
    }
}

/// A push must also write to the new index that `REINDEX CONCURRENTLY` is building. Otherwise the message is lost when
/// that index replaces the old one.
#[tokio::test]
async fn messages_pushed_during_reindex_concurrently_are_kept() {
    let s = sessions(3).await;
    let [holder, builder, producer] = s.as_slice() else { panic!("three sessions") };
    producer.append("q", "Default", &["a"]).await;
    for index in ["segment_pkey", "cursor_pkey", "ready_gid_due_at_pid_idx", "cursor_indexed_lease_id_idx"] {
        holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queue").await;
        let (rebuild, waits) =
            builder.start_and_watch(holder, &format!("REINDEX INDEX CONCURRENTLY queen.{index}")).await;
        assert!(waits, "the rebuild of {index} does not wait for the old snapshot: nothing is tested");
        producer.append("q", "Default", &[&format!("during {index}")]).await;
        let popped = producer.pop("'q', 'g', 100, max_partitions => 0, subscription_mode => 'all'").await;
        assert!(!popped.is_empty(), "{index}");
        producer.run(&format!("SELECT queen.ack_lease('{}')", popped[0].lease.as_deref().unwrap())).await;
        holder.run("COMMIT").await;
        rebuild.result().await;
        producer.append("q", "Default", &[&format!("after {index}")]).await;
    }
    assert_eq!(producer.stored_ids("q").await["Default"].len(), 9);
    assert_eq!(producer.number("SELECT count(*) FROM queen.segment").await, 9);
    assert_eq!(producer.number("SELECT count(*) FROM queen.verify()").await, 0);
    let popped = producer.pop("'q', 'g', 100, max_partitions => 0").await;
    assert_eq!(popped.len(), 1, "the group has consumed all but the last");
}

/// From PostgreSQL 17 on, a BRIN index keeps pages pinned between two inserts. They must be released.
#[test]
fn added_indexes_of_any_kind_are_updated_without_warnings() {
    let cluster = shared_cluster();
    for method in ["brin", "hash", "btree"] {
        let db = cluster.fresh_database_blocking();
        for (table, column) in [("partition", "qid"), ("segment", "pid"), ("cursor", "gid"), ("ready", "gid")] {
            cluster.psql(&db, &format!("CREATE INDEX ON queen.{table} USING {method} ({column})"));
        }
        let output = cluster.try_psql(
            &db,
            r#"BEGIN; SELECT queen.push('q', '1', 'a'); SELECT queen.push('q', '2', 'b'); COMMIT;
               SELECT queen.transaction('[{"type": "push", "queue": "q", "partition": "c", "payload": 3}]');
               SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g', subscription_mode => 'all')"#,
        );
        assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{method}");
        // With no other index left, the new one finds every row.
        let found = cluster.psql(
            &db,
            "BEGIN; ALTER TABLE queen.segment DROP CONSTRAINT segment_pkey; SET enable_seqscan = off;
             SELECT count(*) FROM queen.partition p, LATERAL (SELECT FROM queen.segment WHERE pid = p.pid OFFSET 0) s;
             ROLLBACK",
        );
        assert_eq!(found, "3", "{method}");
    }
}

/// If a publication covers all tables, PostgreSQL refuses DELETE on tables without a replica identity.
#[tokio::test]
async fn maintenance_works_with_a_publication_for_all_tables() {
    let s = sessions(1).await;
    s[0].append("q", "Default", &["a", "b"]).await;
    s[0].run("CREATE PUBLICATION everything FOR ALL TABLES").await;
    s[0].pop("'q', 'g', 1, subscription_mode => 'all'").await;
    s[0].run("SELECT queen.configure('q', '{\"maxWaitTimeSeconds\": 1}'); UPDATE queen.segment SET created_at = created_at - interval '1 h'")
        .await;
    s[0].run("SELECT queen.maintain(); SELECT queen.drop_consumer_group('g'); SELECT queen.drop_queue('q')").await;
    assert_eq!(s[0].number("SELECT count(*) FROM queen.segment").await, 0);
}
