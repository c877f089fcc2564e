//! Repairing and discarding dead letters, the history of replayed messages, and the audit log.

use crate::dead_letters::plans::{create_plan, file_dead_letters, query_json, run_replays, set_actor};
use crate::support::{Db, move_dead_letter, push_and_file_dead_letter};
use serde_json::json;

#[queen_tests::on_both_engines]
async fn a_repair_pushes_a_new_message_and_keeps_the_dead_letter() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    let original = db.rows("SELECT message_id FROM queen.messages('q')").await;
    let before = db.rows("SELECT payload, error, transaction_id FROM queen.dead_letter_record").await;
    let verdict = query_json(&db, &format!("SELECT queen.dlq_repair('{id}', '{{\"b\" : 2}}', 'b was missing')")).await;
    assert_eq!(verdict["result"], "repaired");
    let transaction = verdict["transactionId"].as_str().unwrap();
    assert!(transaction.starts_with("repair:"), "{transaction}");
    let sql = format!("SELECT payload_text, headers FROM queen.messages('q') WHERE transaction_id = '{transaction}'");
    let message = db.rows(&sql).await;
    let (payload, headers) = message.split_once('|').unwrap();
    assert_eq!(payload, "{\"b\" : 2}");
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(headers).unwrap(),
        json!({"x-causation-id": original, "x-original-transaction-id": "a", "x-replay-hops": "1"})
    );
    assert_eq!(db.rows("SELECT payload, error, transaction_id FROM queen.dead_letter_record").await, before);
    assert_eq!(db.rows("SELECT status FROM queen.dead_letter_record").await, "replayed");
    assert_eq!(
        db.rows("SELECT detail ->> 'reason', detail ->> 'originalPayloadHash' = encode(sha256('0'), 'hex'), detail ->> 'payloadHash' = encode(sha256('{\"b\" : 2}'), 'hex') FROM queen.dlq_events() WHERE action = 'repaired'").await,
        "b was missing|t|t"
    );
    assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_repair('{id}', '1', 'again')")).await, "QN027");
}

#[queen_tests::on_both_engines]
async fn a_repair_needs_a_reason_a_payload_and_an_existing_dead_letter() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    for (arguments, state) in [
        (format!("'{id}', '1', ' '"), "22023"),
        (format!("'{id}', NULL, 'r'"), "QN002"),
        // A payload copied from a redacted dead letter must not be pushed.
        (format!("'{id}', '{{\"sku\": \"lamp\", \"card\": \"[REDACTED]\"}}', 'r'"), "QN002"),
        (format!("'{id}', '1', 'r', to_queue => ''"), "QN001"),
        ("'0190aaaa-0000-7000-8000-00000000000f', '1', 'r'".to_owned(), "QN027"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_repair({arguments})")).await, state, "{arguments}");
    }
    assert_eq!(db.rows("SELECT status FROM queen.dead_letter_record").await, "pending");
}

#[queen_tests::on_both_engines]
async fn a_discard_needs_a_known_cause_and_a_note_and_keeps_the_dead_letters() {
    let db = Db::new().await;
    file_dead_letters(&db, 3).await;
    let two = "(SELECT array_agg(id) FROM queen.dead_letter_record WHERE transaction_id <> 'a')";
    for arguments in [format!("{two}, 'boring', 'n'"), format!("{two}, 'test', ' '"), "NULL, 'test', 'n'".to_owned()] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.dlq_discard({arguments})")).await, "22023", "{arguments}");
    }
    set_actor(&db, "ada").await;
    assert_eq!(db.rows(&format!("SELECT queen.dlq_discard({two}, 'satisfied', 'paid by hand')")).await, "2");
    assert_eq!(db.rows(&format!("SELECT queen.dlq_discard({two}, 'satisfied', 'paid by hand')")).await, "0");
    assert_eq!(
        db.rows(
            "SELECT actor, action, queue, consumer_group, detail ->> 'cause', detail ->> 'note' FROM queen.dlq_events()"
        )
        .await,
        "ada|discarded|q|g|satisfied|paid by hand\nada|discarded|q|g|satisfied|paid by hand"
    );
    assert_eq!(
        db.rows("SELECT status, count(*) FROM queen.dead_letter_record GROUP BY 1 ORDER BY 1").await,
        "discarded|2\npending|1"
    );
    // Discarded dead letters can neither be replayed nor moved.
    let plan = create_plan(&db, "").await;
    assert_eq!(db.rows(&format!("SELECT planned FROM queen.replay_plans WHERE plan_id = '{plan}'")).await, "1");
    let id = db.rows("SELECT id FROM queen.dead_letter_record WHERE status = 'discarded' LIMIT 1").await;
    assert_eq!(move_dead_letter(&db, &format!("'{id}'")).await["result"], "gone");
}

#[queen_tests::on_both_engines]
async fn dlq_ancestry_lists_every_replay_of_a_message() {
    let db = Db::new().await;
    let first = push_and_file_dead_letter(&db, "g").await;
    let original = db.rows("SELECT message_id FROM queen.messages('q')").await;
    let file_again = "SELECT a.dlq FROM queen.pop('q', 'g') p CROSS JOIN LATERAL queen.nack(p.lease_id, p.transaction_id, 'boom', 'dlq') a";
    let newest = "SELECT id FROM queen.dead_letter_record WHERE status = 'pending'";
    // Replay the message by a plan, by a move and by a repair.
    let plan = create_plan(&db, "").await;
    db.run(&format!("SELECT queen.dlq_run('{plan}')")).await;
    run_replays(&db).await;
    assert_eq!(db.rows(file_again).await, "t");
    let second = db.rows(newest).await;
    assert_eq!(move_dead_letter(&db, &format!("'{second}'")).await["result"], "moved");
    assert_eq!(db.rows(file_again).await, "t");
    let third = db.rows(newest).await;
    let last = query_json(&db, &format!("SELECT queen.dlq_repair('{third}', '1', 'r')")).await;
    let last = last["messageId"].as_str().unwrap();
    for message_id in [&original, last] {
        assert_eq!(
            db.rows(&format!("SELECT hops, regexp_replace(transaction_id, 'repair:.*', 'repair'), dlq_id, action FROM queen.dlq_ancestry('{message_id}')")).await,
            format!("0|a|~|~\n1|dlq:{first}|{first}|replay_moved\n2|dlq:{second}|{second}|moved\n3|repair|{third}|repaired")
        );
    }
    let headers = db.rows(&format!("SELECT headers FROM queen.messages('q') WHERE message_id = '{last}'")).await;
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&headers).unwrap(),
        json!({"x-causation-id": original, "x-original-transaction-id": "a", "x-replay-hops": "3"})
    );
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_ancestry('0190aaaa-0000-7000-8000-00000000000f')").await, "0");
}

#[queen_tests::on_both_engines]
async fn the_audit_log_records_deleting_moving_and_purging() {
    let db = Db::new().await;
    file_dead_letters(&db, 5).await;
    set_actor(&db, "ada").await;
    let id = |t: &str| format!("(SELECT id FROM queen.dead_letter_record WHERE transaction_id = '{t}')");
    let moved_id = db.rows(&format!("SELECT {}", id("t1"))).await;
    assert_eq!(move_dead_letter(&db, &format!("'{moved_id}'")).await["result"], "moved");
    db.run(&format!("SELECT queen.dlq_delete_row({})", id("t2"))).await;
    db.run("SELECT queen.dlq_delete(partition_id, transaction_id) FROM queen.dlq('q') WHERE transaction_id = 'a'")
        .await;
    db.run("SELECT queen.dlq_purge('q')").await;
    db.run("SELECT queen.dlq_delete_row('0190aaaa-0000-7000-8000-00000000000f')").await;
    assert_eq!(
        db.rows("SELECT actor, action, queue, detail ->> 'records' FROM queen.dlq_events()").await,
        "ada|moved|q|~\nada|deleted|q|1\nada|deleted|q|1\nada|purged|q|2"
    );
    assert_eq!(
        db.rows("SELECT consumer_group, detail ->> 'originalTransactionId' FROM queen.dlq_events() WHERE dlq_id IS NOT NULL AND action = 'deleted'")
            .await,
        "g|t2",
        "the audit log describes the deleted dead letter"
    );
    // A change that is rolled back leaves no event.
    db.run("BEGIN; SELECT queen.dlq_purge('q'); ROLLBACK").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_events()").await, "4");
    let after = db.rows("SELECT max(seq) FROM queen.dlq_event WHERE action = 'deleted'").await;
    assert_eq!(db.rows(&format!("SELECT action FROM queen.dlq_events(after_seq => {after})")).await, "purged");
    assert_eq!(db.rows("SELECT action FROM queen.dlq_events(max_rows => 1)").await, "moved");
    assert_eq!(
        db.rows(&format!("SELECT action FROM queen.dlq_events(dlq_id => '{moved_id}', queue => 'q')")).await,
        "moved"
    );
    assert_eq!(db.sqlstate("SELECT queen.dlq_events(max_rows => -1)").await, "22023");
    // Dropping a queue removes its dead letters, and leaves an event.
    db.run("SELECT queen.drop_queue('q')").await;
    push_and_file_dead_letter(&db, "g").await;
    db.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(
        db.rows(&format!("SELECT actor, action, queue, detail ->> 'records', detail -> 'options' FROM queen.dlq_events(after_seq => {after}) WHERE action = 'queue_dropped'"))
            .await,
        "ada|queue_dropped|q|0|null\nada|queue_dropped|q|1|null"
    );
}

#[queen_tests::on_both_engines]
async fn a_discard_by_filter_discards_all_matching_pending_dead_letters() {
    let db = Db::new().await;
    file_dead_letters(&db, 60).await;
    set_actor(&db, "ada").await;
    let discard = |filter: &str, dry: bool| {
        format!("SELECT queen.dlq_discard(cause => 'test', note => 'ours', filter => '{filter}', dry_run => {dry})")
    };
    for filter in ["{}", "[]", r#"{"colour": "red"}"#, r#"{"queue": 1}"#] {
        assert_eq!(db.sqlstate(&discard(filter, false)).await, "22023", "{filter}");
    }
    assert_eq!(
        db.sqlstate("SELECT queen.dlq_discard('{}', 'test', 'n', '{\"queue\": \"q\"}')").await,
        "22023",
        "ids and filter together"
    );
    // A dead letter that an approved plan will replay is not discarded.
    db.run("UPDATE queen.dead_letter_record SET status = 'approved' WHERE transaction_id = 't1'").await;
    let some = r#"{"queue": "q", "consumerGroup": "g", "payload": "$ ? (@ > 9)"}"#;
    assert_eq!(db.rows(&discard(some, true)).await, "50");
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq_events()").await, "0", "a dry run writes nothing");
    assert_eq!(db.rows(&discard(some, false)).await, "50");
    assert_eq!(db.rows(&discard(some, false)).await, "0");
    assert_eq!(db.rows(&discard(r#"{"queue": "q"}"#, false)).await, "9");
    assert_eq!(
        db.rows("SELECT status, count(*) FROM queen.dead_letter_record GROUP BY 1 ORDER BY 1").await,
        "approved|1\ndiscarded|59"
    );
    assert_eq!(
        db.rows(
            "SELECT actor, action, queue, consumer_group, detail ->> 'cause', detail ->> 'records', dlq_id \
               FROM queen.dlq_events('q', newest_first => true, records => false)"
        )
        .await,
        "ada|discarded_by_filter|q|g|test|9|~\nada|discarded_by_filter|q|g|test|50|~"
    );
    assert_eq!(
        db.rows(
            "SELECT count(*), count(DISTINCT dlq_id), bool_and(detail ->> 'note' = 'ours' AND detail ? 'filter') \
               FROM queen.dlq_events(max_rows => 1000) WHERE action = 'discarded'"
        )
        .await,
        "59|59|t"
    );
}

#[queen_tests::on_both_engines]
async fn the_audit_log_records_changed_dead_letter_options_with_old_and_new_values() {
    let db = Db::new().await;
    let events = "SELECT actor, action, queue, detail -> 'options' FROM queen.dlq_events()";
    set_actor(&db, "ada").await;
    db.run("SELECT queen.configure('q', '{\"leaseTime\": 30}')").await;
    assert_eq!(db.rows(events).await, "", "other options are not recorded");
    db.run("SELECT queen.configure('q', '{\"requireApproval\": true, \"owner\": \"shop\", \"leaseTime\": 31}')").await;
    db.run("SELECT queen.configure('q', '{\"requireApproval\": true}')").await;
    db.run("BEGIN; SELECT queen.configure('q', '{\"requireApproval\": false}'); ROLLBACK").await;
    set_actor(&db, "bob").await;
    db.run("SELECT queen.configure('q', '{\"deadLetterPayload\": \"redact\", \"redactionAllow\": [\"$.a\"]}')").await;
    db.run("SELECT queen.configure('q', '{}', 'replace')").await;
    db.run("SELECT queen.configure('q', '{\"deadLetterPayload\": null}')").await;
    // A new queue with an option that differs from the default.
    db.run("SELECT queen.configure('r', '{\"deadLetterTo\": \".dead\"}')").await;
    db.run("SELECT queen.drop_queue('r')").await;
    assert_eq!(
        db.rows(events).await,
        [
            r#"ada|queue_configured|q|{"owner": {"to": "shop", "from": ""}, "requireApproval": {"to": true, "from": false}}"#,
            r#"bob|queue_configured|q|{"redactionAllow": {"to": ["$.a"], "from": []}, "deadLetterPayload": {"to": "redact", "from": "keep"}}"#,
            r#"bob|queue_configured|q|{"owner": {"to": "", "from": "shop"}, "redactionAllow": {"to": [], "from": ["$.a"]}, "requireApproval": {"to": false, "from": true}}"#,
            r#"bob|queue_configured|q|{"deadLetterPayload": {"to": "keep", "from": "redact"}}"#,
            r#"bob|queue_configured|r|{"deadLetterTo": {"to": ".dead", "from": ""}}"#,
            r#"bob|queue_dropped|r|{"deadLetterTo": {"to": "", "from": ".dead"}}"#,
        ]
        .join("\n")
    );
}

#[queen_tests::on_both_engines]
async fn not_even_a_superuser_can_change_the_audit_log() {
    let db = Db::new().await;
    push_and_file_dead_letter(&db, "g").await;
    db.run("SELECT queen.dlq_purge('q')").await;
    for replica in ["SET session_replication_role = origin", "SET session_replication_role = replica"] {
        db.run(replica).await;
        for sql in [
            "UPDATE queen.dlq_event SET actor = 'nobody'",
            "UPDATE queen.dlq_event SET actor = 'nobody' WHERE false",
            "DELETE FROM queen.dlq_event",
            "TRUNCATE queen.dlq_event",
            "INSERT INTO queen.dlq_event (seq, tenant, actor, action, detail) VALUES (1, gen_random_uuid(), 'a', 'b', '{}')",
        ] {
            let state = db.sqlstate(sql).await;
            // 428C9: the INSERT gives a value for an identity column.
            assert!(state == "42501" || state == "428C9", "{sql}: {state}");
        }
    }
    assert_eq!(db.rows("SELECT action FROM queen.dlq_events()").await, "purged");
}
