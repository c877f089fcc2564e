//! dlq_effect: functions of queue owners that tell what dead letters mean for the business.

use crate::support::{Db, push_and_file_dead_letter};
use queen_tests::shared_cluster;

const EFFECT: &str = "SELECT label, value FROM queen.dlq_effect(filter => '{\"queue\": \"q\"}')";

/// Returns a database with one dead letter, whose queue has the function `shop.effect` with this body.
async fn db_with_function(rights: &str, body: &str) -> Db {
    let db = Db::new().await;
    db.run(&format!(
        "CREATE SCHEMA shop; GRANT USAGE ON SCHEMA shop TO queen_operator; CREATE TABLE shop.log (line text);
         CREATE FUNCTION shop.effect(messages jsonb) RETURNS TABLE (label text, value text) LANGUAGE sql {rights} AS $$ {body} $$"
    ))
    .await;
    db.configure("q", r#"{"deadLetterEffect": "shop.effect"}"#).await;
    push_and_file_dead_letter(&db, "g").await;
    db
}

#[queen_tests::on_both_engines]
async fn the_function_gets_the_dead_letters_and_runs_with_the_rights_of_its_owner() {
    let body = "SELECT m ->> 'transactionId', concat_ws(' ', m ->> 'payload', m ->> 'error', current_user)
                  FROM jsonb_array_elements(messages) m, generate_series(1, 20)";
    let db = db_with_function("SECURITY DEFINER", body).await;
    db.push("without", "b").await;
    let operator = format!("operator_{}", db.name);
    shared_cluster().create_login(&operator, &["queen_operator"]);
    let session = db.session_as(&operator).await;
    let rows = session.rows(EFFECT).await;
    assert_eq!(rows, ["a|0 boom postgres"; 10].join("\n"), "at most 10 rows");
    assert_eq!(session.rows(&EFFECT.replace("\"q\"", "\"without\"")).await, "");
    let by_id = "SELECT count(*) FROM queen.dlq_effect(ids => ARRAY(SELECT id FROM queen.dlq()))";
    assert_eq!(session.rows(by_id).await, "10");
    db.run("SELECT queen.configure('q', '{\"deadLetterEffect\": \"\"}')").await;
    assert_eq!(session.rows(EFFECT).await, "");
}

#[queen_tests::on_both_engines]
async fn the_function_must_be_security_definer_and_cannot_write() {
    let db = db_with_function("SECURITY INVOKER", "SELECT 'a', 'b'").await;
    assert_eq!(db.sqlstate(EFFECT).await, "42501");
    let db = db_with_function("SECURITY DEFINER", "INSERT INTO shop.log VALUES ('x') RETURNING 'a', 'b'").await;
    assert_eq!(db.sqlstate(EFFECT).await, "25006");
    db.run("DROP FUNCTION shop.effect").await;
    assert_eq!(db.sqlstate(EFFECT).await, "42883");
    for name in ["effect", "shop.effect()", "Shop.effect", "shop.1", "a.b.c", "shop.effect; DROP TABLE x"] {
        let configure = format!("SELECT queen.configure('q', jsonb_build_object('deadLetterEffect', '{name}'))");
        assert_eq!(db.sqlstate(&configure).await, "QN006", "{name}");
    }
}

#[queen_tests::on_both_engines]
async fn the_caller_can_write_afterwards_in_the_same_transaction() {
    let db = db_with_function("SECURITY DEFINER", "SELECT 'read only', current_setting('transaction_read_only')").await;
    db.run("BEGIN").await;
    assert_eq!(db.rows(EFFECT).await, "read only|on");
    db.run("INSERT INTO shop.log VALUES ('x'); COMMIT").await;
    db.run("INSERT INTO shop.log VALUES ('y')").await;
    assert_eq!(db.rows("SELECT count(*) FROM shop.log").await, "2");
}
