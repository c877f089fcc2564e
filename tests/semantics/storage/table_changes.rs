//! Triggers, indexes, columns and constraints that an administrator adds to the broker's tables work, or pushes fail
//! with a clear error.

use crate::support::Db;
use queen_tests::by_engine;

const TABLES: [&str; 5] = ["segment", "partition", "cursor", "ready", "transaction_id"];

/// Pushes, pops and acknowledges messages a and b.
async fn push_pop_and_ack(db: &Db) {
    push_pop_and_ack_unverified(db).await;
    db.verify().await;
}

async fn push_pop_and_ack_unverified(db: &Db) {
    db.push("q", "a b").await;
    let batch = db.pop("'q', 'g', 10, subscription_mode => 'all'").await;
    assert_eq!(batch.ids, "a b");
    assert_eq!(db.rows(&format!("SELECT queen.ack_lease('{}')", batch.lease)).await, "2");
}

/// pg_repack uses such triggers to copy changes of a table. If they did not fire, it would lose messages.
#[queen_tests::on_both_engines]
async fn after_triggers_fire_for_each_row_that_is_inserted_or_deleted() {
    let db = Db::new().await;
    let tables = TABLES.map(|table| if table == "cursor" { by_engine(table, "parallel_cursor") } else { table });
    db.run(
        "CREATE TABLE change (relation name, operation text);
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
           BEGIN INSERT INTO change VALUES (TG_TABLE_NAME, TG_OP); RETURN NULL; END $$",
    )
    .await;
    for table in tables {
        db.run(&format!(
            "CREATE TRIGGER note AFTER INSERT OR DELETE ON queen.{table} FOR EACH ROW EXECUTE FUNCTION note()"
        ))
        .await;
    }
    push_pop_and_ack(&db).await;
    for table in tables {
        let recorded = format!(
            "SELECT count(*) FILTER (WHERE operation = 'INSERT') - count(*) FILTER (WHERE operation = 'DELETE') > 0,
                    count(*) FILTER (WHERE operation = 'INSERT') - count(*) FILTER (WHERE operation = 'DELETE')
                    = (SELECT count(*) FROM queen.{table})
               FROM change WHERE relation = '{table}'"
        );
        if table == "ready" && by_engine(false, true) {
            // The hint of a parallel partition may stay until the next pop.
            assert!(db.rows(&recorded).await.ends_with("|t"));
            continue;
        }
        let expected = if table == "ready" { "f|t" } else { "t|t" };
        assert_eq!(db.rows(&recorded).await, expected, "{table}");
    }
}

#[queen_tests::on_both_engines]
async fn partial_and_expression_indexes_are_maintained() {
    let db = Db::new().await;
    db.run(
        "CREATE INDEX ON queen.partition (lower(name));
         CREATE INDEX ON queen.segment (pid) WHERE frames > 1;
         CREATE UNIQUE INDEX ON queen.subscription (name) WHERE paused_at IS NOT NULL",
    )
    .await;
    push_pop_and_ack(&db).await;
    db.push_to("q", "Alpha", "c").await;
    db.pop("'other', 'g'").await;
    db.run("SET enable_seqscan = off").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.partition WHERE lower(name) = 'alpha'").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.segment WHERE frames > 1").await, "1");
    assert_eq!(db.rows("SELECT count(*) FROM queen.subscription WHERE name = 'g'").await, "2");
}

#[queen_tests::on_both_engines]
async fn added_columns_are_null() {
    let db = Db::new().await;
    for table in TABLES {
        db.run(&format!(
            "ALTER TABLE queen.{table} ADD COLUMN dropped int, ADD COLUMN note text;
             ALTER TABLE queen.{table} DROP COLUMN dropped"
        ))
        .await;
    }
    push_pop_and_ack_unverified(&db).await;
    assert_eq!(db.rows("SELECT DISTINCT note FROM queen.segment").await, "~");
    for table in TABLES {
        db.run(&format!("ALTER TABLE queen.{table} DROP COLUMN note")).await;
    }
    db.verify().await;
}

#[queen_tests::on_both_engines]
async fn verify_and_status_report_an_added_column_of_any_table_with_the_remedy() {
    let db = Db::new().await;
    let attention = "SELECT a ->> 'kind', a ->> 'text' FROM json_array_elements(queen.status() -> 'attention') a";
    let tables = "SELECT relname FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r'";
    for table in db.rows(tables).await.lines() {
        db.run(&format!(r#"ALTER TABLE queen.{table} ADD COLUMN "My note" text"#)).await;
        let problem = db.rows("SELECT problem FROM queen.verify()").await;
        let remedy = format!(r#"ALTER TABLE queen.{table} DROP COLUMN "My note""#);
        assert!(problem.ends_with(&remedy) && problem.lines().count() == 1, "{table}: {problem}");
        assert_eq!(db.rows(attention).await, format!("added_column|{problem}"));
        db.run(&remedy).await;
    }
    db.verify().await;
    assert_eq!(db.rows(attention).await, "");
}

#[queen_tests::on_both_engines]
async fn a_push_fails_if_a_trigger_constraint_or_column_could_lose_messages() {
    let db = Db::new().await;
    db.run("CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'").await;
    let cases = [
        (
            "CREATE TRIGGER early BEFORE INSERT ON queen.segment FOR EACH ROW EXECUTE FUNCTION skip()",
            r#"table queen.segment has the trigger "early", which could change or drop messages"#,
            "DROP TRIGGER early ON queen.segment",
        ),
        (
            "ALTER TABLE queen.segment ADD CONSTRAINT small CHECK (frames < 10)",
            r#"table queen.segment has the constraint "small", which could refuse messages"#,
            "ALTER TABLE queen.segment DROP CONSTRAINT small",
        ),
        (
            "ALTER TABLE queen.segment ADD COLUMN must int NOT NULL DEFAULT 1",
            r#"table queen.segment has the column "must", which is NOT NULL, but queen writes NULL to it"#,
            "ALTER TABLE queen.segment DROP COLUMN must",
        ),
    ];
    for (change, expected, undo) in cases {
        db.run(change).await;
        let (state, message) = db.error("SELECT queen.push('q', '1')").await;
        assert_eq!((state.as_str(), message.as_str()), ("55000", expected));
        db.run(undo).await;
    }
    push_pop_and_ack(&db).await;
}

/// After a TRUNCATE, offsets would start at 0 again. Groups that had read to offset 99 would miss the next 100
/// messages.
#[queen_tests::on_both_engines]
async fn tables_of_the_broker_cannot_be_truncated() {
    let db = Db::new().await;
    let tables = db
        .rows(
            "SELECT relname FROM pg_class
              WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND relname <> 'dlq_event'",
        )
        .await;
    assert!(tables.lines().count() > 15);
    for table in tables.lines() {
        let (state, message) = db.error(&format!("TRUNCATE queen.{table}")).await;
        assert_eq!((state.as_str(), message), ("0A000", format!("table queen.{table} cannot be truncated")));
    }
}
