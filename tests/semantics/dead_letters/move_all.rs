//! `dlq_move_all` works in batches, and has the effect of single moves.

use crate::support::Db;
use queen_tests::alter_database;
use serde_json::Value;

const MOVE_EACH: &str = r#"
    SELECT jsonb_object_agg(result, count) FROM (
        SELECT result, count(*) FROM (
            SELECT queen.dlq_move_v1(r.id) ->> 'result' AS result
              FROM (SELECT r.id FROM queen.dlq_select(queen.current_tenant(), NULL, '{"queue": "q"}', NULL) s
                      JOIN queen.dead_letter_record r USING (id) ORDER BY r.partition, s.n OFFSET 0) r) moves
         GROUP BY 1) counts"#;
const EVENTS: &str = "SELECT actor, queue, consumer_group, dlq_id IS NULL, detail - '{messageId, originalMessageId, partitionId, transactionId}'::text[]
                        FROM queen.dlq_event WHERE action = 'moved' ORDER BY seq";
const LEFT: &str = "SELECT consumer_group, transaction_id, status FROM queen.dead_letter_record ORDER BY 1, 2";

/// Returns the call's answer, and as lines the audit log, the remaining dead letters, and what each group gets of each key.
async fn effect(audience: &str, call: &str) -> (Value, Vec<String>) {
    let first = Db::new().await;
    first.run(&alter_database(&first.name, &[("queen.encryption_keys", &format!("1:{}", "ab".repeat(32)))])).await;
    let db = first.session().await;
    let (procedure, statements) = include_str!("move_all.sql").split_once("\n\n").unwrap();
    for statement in [procedure].into_iter().chain(statements.lines()) {
        db.run(statement).await;
    }
    db.configure("q", &format!(r#"{{"replayTo": "{audience}"}}"#)).await;
    let answer = serde_json::from_str(&db.rows(call).await).unwrap();
    let mut seen = vec![db.rows(EVENTS).await, db.rows(LEFT).await];
    for key in db.rows("SELECT name FROM queen.partition ORDER BY 1").await.lines() {
        for group in ["g", "blocks"] {
            let pop = format!(
                r#"SELECT '{group}', "offset", payload -> 'n', length(payload_text)
                     FROM queen.pop('q', '{group}', 1000, '{key}', auto_ack => true)"#
            );
            seen.push(db.rows(&pop).await);
            while seen.last().is_some_and(|rows| !rows.is_empty()) {
                seen.push(db.rows(&pop).await);
            }
        }
    }
    db.verify().await;
    (answer, seen.iter().flat_map(|rows| rows.lines().map(str::to_owned)).collect())
}

#[tokio::test]
async fn the_counts_the_audit_log_and_the_deliveries_are_those_of_single_moves() {
    for audience in ["group", "all"] {
        let (counts, together) = effect(audience, "SELECT queen.dlq_move_all('q', if_overtaken => 'replay')").await;
        let (results, singly) = effect(audience, MOVE_EACH).await;
        for result in ["moved", "duplicate", "redacted"] {
            assert!(counts[result] == results[result], "{counts} against {results}");
        }
        // Two are behind a handled message, and three behind the waiting twin.
        assert_eq!((&counts["gone"], &counts["overtaken"]), (&0.into(), &5.into()), "{counts}");
        assert_eq!(together.len(), singly.len());
        together.iter().zip(&singly).for_each(|(one, other)| assert_eq!(one, other));
    }
}
