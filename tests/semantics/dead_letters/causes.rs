//! One cause has one fingerprint, and no other cause has it. The errors are those of `tests/causes/`.

use crate::support::{Db, quote};

/// Files a dead letter for each line, with its language as the job's name.
async fn file_all(db: &Db, lines: &str) {
    let failures = format!("[{}]", lines.lines().collect::<Vec<_>>().join(","));
    db.run(&format!(
        "CREATE TABLE failure AS
         SELECT (row_number() OVER ())::text AS key, * FROM jsonb_to_recordset({}) f (cause text, error text)",
        quote(&failures)
    ))
    .await;
    db.run("SELECT queen.push('q', '1', partition => key) FROM failure").await;
    db.run(
        "SELECT queen.nack(m.lease_id, m.transaction_id, f.error, 'dlq', job => split_part(f.cause, '/', 1))
           FROM failure f, queen.pop('q', partition => f.key) m",
    )
    .await;
    db.run(
        "CREATE VIEW filed AS
         SELECT f.cause, r.fingerprint FROM failure f JOIN queen.dead_letter_record r ON r.partition = f.key",
    )
    .await;
    assert_eq!(db.rows("SELECT count(*) FROM filed").await, lines.lines().count().to_string());
}

/// Returns the causes that have several fingerprints, and those that share one.
async fn split_and_merged(lines: &str) -> (String, String) {
    let db = Db::new().await;
    file_all(&db, lines).await;
    let split =
        "SELECT cause FROM filed GROUP BY cause HAVING count(DISTINCT fingerprint) > 1 ORDER BY cause COLLATE \"C\"";
    let merged =
        "SELECT DISTINCT array_agg(DISTINCT cause) FROM filed GROUP BY fingerprint HAVING count(DISTINCT cause) > 1";
    (db.rows(split).await, db.rows(merged).await)
}

#[tokio::test]
async fn real_errors_have_one_fingerprint_for_each_cause() {
    let (split, merged) = split_and_merged(
        [include_str!("../../causes/seen.jsonl"), include_str!("../../causes/unseen.jsonl")].concat().as_str(),
    )
    .await;
    let missed = [
        // These have values of plain words, without quotes.
        "python/own/address-missing",
        "python/psycopg/unescaped-value",
        "typescript/own/out-of-stock",
        // The limit of 40 lines cuts a list of four problems.
        "typescript/zod/quantities-as-text",
    ];
    assert_eq!(split, missed.join("\n"));
    // A missing key can be a value, so it does not count.
    assert_eq!(merged, "{python/builtin/key-currency-missing,python/builtin/key-email-missing}");
}

#[tokio::test]
async fn duplicate_email_addresses_pause_their_group() {
    let db = Db::new().await;
    db.configure("q", r#"{"autoPauseCount": 10}"#).await;
    db.run("CREATE TABLE customer AS SELECT repeat(chr(96 + n), 3) || 'z@example.com' AS email FROM generate_series(1, 20) n").await;
    db.run("ALTER TABLE customer ADD UNIQUE (email)").await;
    db.run("SELECT queen.push('q', to_jsonb(email)) FROM customer").await;
    for _ in 0..20 {
        db.run(
            "DO $$ DECLARE m record; detail text; BEGIN
             FOR m IN SELECT * FROM queen.pop('q', 'g', subscription_mode => 'all') LOOP
                 BEGIN INSERT INTO customer VALUES (m.payload #>> '{}');
                 EXCEPTION WHEN unique_violation THEN
                     GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL;
                     PERFORM queen.nack(m.lease_id, m.transaction_id, SQLERRM || chr(10) || detail, 'dlq');
                 END;
             END LOOP; END $$",
        )
        .await;
    }
    let filed = "SELECT count(*), count(DISTINCT error), count(DISTINCT fingerprint) FROM queen.dlq('q')";
    assert_eq!(db.rows(filed).await, "10|10|1");
    assert_eq!(
        db.rows("SELECT paused_at IS NOT NULL FROM queen.consumer_groups WHERE consumer_group = 'g'").await,
        "t"
    );
}
