//! A transaction's pushes go to a temporary file beyond 4 MB. That changes no result.

use crate::support::Db;

/// Pushes 10 kB for each number, with the number as key, to three partitions in turn.
fn push(numbers: &str) -> String {
    format!(
        "SELECT count(*) FILTER (WHERE p.status = 'queued') FROM generate_series({numbers}) n, queen.push('q',
             jsonb_build_array(n, repeat('x', 10000)), 'p' || n % 3, n::text, '00000000-0000-4000-8000-000000000001', '{{\"h\": 1}}') p"
    )
}

/// Returns the number of messages, after checking that each is whole and in the order of the pushes.
async fn stored(db: &Db) -> String {
    db.verify().await;
    db.rows(
        r#"SELECT count(*), bool_and(is_right) FROM (
               SELECT payload = jsonb_build_array(transaction_id::int, repeat('x', 10000)) AND headers = '{"h": 1}'
                      AND trace_id IS NOT NULL AND partition = 'p' || transaction_id::int % 3
                      AND transaction_id::int > lag(transaction_id::int, 1, 0) OVER (PARTITION BY partition ORDER BY "offset") AS is_right
                 FROM queen.messages('q', max_rows => 100000)) m"#,
    )
    .await
}

#[tokio::test]
async fn savepoints_and_duplicates_reach_into_the_file() {
    let db = Db::new().await;
    db.run(&format!(
        "BEGIN; {}; SAVEPOINT a; {}; SAVEPOINT b; {}",
        push("1, 500"),
        push("501, 1000"),
        push("1001, 1500")
    ))
    .await;
    assert_eq!(db.rows(&push("1, 1500, 100")).await, "0");
    db.run("RELEASE b; SELECT queen.flush(); ROLLBACK TO a").await;
    assert_eq!(db.rows(&push("401, 1100")).await, "600");
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', 'p1', '1')").await;
    assert_eq!(db.rows(&format!("SELECT queen.job_state('q', '{id}')")).await, "waiting");
    db.run("COMMIT").await;
    assert_eq!(stored(&db).await, "1100|t");
    db.run(&format!("BEGIN; {}; ROLLBACK; {}", push("2001, 2500"), push("3001, 3002"))).await;
    assert_eq!(stored(&db).await, "1102|t");
}

#[tokio::test]
async fn what_temp_file_limit_does_not_allow_stays_in_memory() {
    for limit in ["0", "9MB"] {
        let db = Db::new().await;
        db.run(&format!("SET temp_file_limit = '{limit}'; {}", push("1, 1000"))).await;
        db.run("RESET temp_file_limit").await;
        assert_eq!(stored(&db).await, "1000|t");
    }
}

#[tokio::test]
async fn the_commit_takes_the_partitions_in_the_order_of_their_names() {
    let db = Db::new().await;
    let pushes = "SELECT count(queen.push('q' || n % 2, to_jsonb(repeat('x', 3000)), (5000 - n % 2500)::text)) FROM generate_series(1, 5000) n";
    db.run(pushes).await;
    let in_order = "SELECT count(DISTINCT pid), sum(frames), bool_and(is_next) FROM (
            SELECT s.*, (q.name, p.name) >= (lag(q.name, 1, '') OVER w, lag(p.name, 1, '') OVER w) AS is_next
              FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
            WINDOW w AS (ORDER BY s.created_at)) s";
    assert_eq!(db.rows(in_order).await, "2500|5000|t");
}

#[tokio::test]
async fn a_trigger_can_flush_while_the_file_is_read() {
    let db = Db::new().await;
    db.run(
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
           BEGIN PERFORM queen.push('audit', '1'), queen.flush(); RETURN NULL; END $$;
         CREATE TRIGGER audit AFTER INSERT ON queen.segment FOR EACH ROW WHEN (NEW.frames > 1) EXECUTE FUNCTION audit()",
    )
    .await;
    db.run(
        "SELECT count(queen.push('q', to_jsonb(repeat('x', 20000)), (n % 12)::text)) FROM generate_series(1, 500) n",
    )
    .await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages('q', max_rows => 1000)").await, "500");
}
