//! Stored error texts do not repeat the data that a driver or a decoder has quoted.

use crate::support::Db;

#[queen_tests::on_both_engines]
async fn parameters_are_always_masked_and_refused_values_in_a_protected_queue() {
    for (payloads, rows_with_value) in [("keep", "3"), ("redact", "0")] {
        let db = Db::new().await;
        db.push("q", "a b").await;
        db.configure("q", &format!(r#"{{"deadLetterPayload": "{payloads}", "deadLetterTo": "copies"}}"#)).await;
        db.run("CREATE TABLE person (name text PRIMARY KEY); INSERT INTO person VALUES ('Lovelace')").await;
        db.run(
            "DO $$ DECLARE detail text; verdict text; BEGIN INSERT INTO person VALUES ('Lovelace');
             EXCEPTION WHEN unique_violation THEN
                 GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
                 detail := detail || ' [parameters: (Babbage,)]';
                 FOREACH verdict IN ARRAY '{dlq,failed}'::text[] LOOP
                     PERFORM queen.nack(lease_id, transaction_id, detail, verdict, detail, traceback => detail) FROM queen.pop('q');
                 END LOOP;
             END $$",
        )
        .await;
        let count = |word: &str| {
            format!(
                "SELECT count(*) FROM (SELECT r::text FROM queen.dead_letter_record r
                                       UNION ALL SELECT a::text FROM queen.failed_attempt a
                                       UNION ALL SELECT headers::text FROM queen.messages('copies')) t (stored)
                  WHERE stored LIKE '%{word}%'"
            )
        };
        assert_eq!(db.rows(&count("Key (name)")).await, "3");
        assert_eq!(db.rows(&count("Babbage")).await, "0");
        assert_eq!(db.rows(&count("Lovelace")).await, rows_with_value);
    }
}
