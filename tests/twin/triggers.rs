//! An application's foreign keys and triggers on the queue's tables.

use crate::twin::{Twin, differs, outcome, same};
use queen_tests::shared_cluster;

/// Creates the function `note`, which runs `body`, and the table `log`.
async fn function(twin: &Twin<'_>, body: &str) {
    let function =
        format!("CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body}; RETURN NULL; END $$");
    twin.admin.run(&format!("CREATE TABLE log (n serial, entry text); {function}")).await;
}

const LOG: &str = "SELECT string_agg(entry, ' ' ORDER BY n) FROM log";

#[tokio::test]
async fn pausing_a_group_updates_its_row() {
    same(shared_cluster(), ["UPDATE UPDATE", "1", "1"], async |twin| {
        function(&twin, "INSERT INTO log (entry) VALUES (TG_OP)").await;
        let groups = twin.choose("worker_group", "queen.subscription");
        twin.admin
            .run(&format!(
                "CREATE TABLE worker_group (gid bigint PRIMARY KEY, is_paused boolean); INSERT INTO worker_group VALUES (1);
                 CREATE TABLE cascading (gid bigint REFERENCES {groups} ON DELETE CASCADE);
                 CREATE TABLE restricting (gid bigint REFERENCES {groups});
                 INSERT INTO cascading SELECT gid FROM {groups}; INSERT INTO restricting SELECT gid FROM {groups};
                 CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON {groups} FOR EACH ROW EXECUTE FUNCTION note()"
            ))
            .await;
        for call in ["pause_group", "resume_group"] {
            let update = "UPDATE worker_group SET is_paused = is_paused IS NOT TRUE";
            twin.admin.run(&twin.choose(update, format!("SELECT queen.{call}('q', '__QUEUE_MODE__')"))).await;
        }
        twin.admin.run(&twin.order_and_push(1)).await;
        let taken = twin.admin.one(&twin.take_with_orders("10")).await;
        [twin.admin.one(LOG).await, twin.admin.one("SELECT count(*) FROM cascading").await, taken]
    })
    .await;
}

#[tokio::test]
async fn a_deferred_trigger_fires_and_can_refuse_the_commit() {
    same(shared_cluster(), ["ok", "22012", "INSERT", "1"], async |twin| {
        function(&twin, "INSERT INTO log (entry) SELECT TG_OP WHERE 1 / (2 - (SELECT max(id) FROM orders)) = 1").await;
        let trigger = "DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note()";
        twin.admin.run(&format!("CREATE CONSTRAINT TRIGGER note AFTER INSERT ON {} {trigger}", twin.table())).await;
        let push = async |order| outcome(twin.admin.start(&twin.order_and_push(order))).await;
        [push(1).await, push(2).await, twin.admin.one(LOG).await, twin.stored(&twin.admin).await]
    })
    .await;
}

#[tokio::test]
async fn a_job_that_a_trigger_pushes_is_stored() {
    same(shared_cluster(), "1 2 2", async |twin| {
        let push = twin.push(2).replace("SELECT", "PERFORM");
        function(
            &twin,
            &format!("INSERT INTO log DEFAULT VALUES; IF (SELECT count(*) FROM log) < 3 THEN {push}; END IF"),
        )
        .await;
        twin.admin
            .run(&format!("CREATE TRIGGER note AFTER INSERT ON {} FOR EACH ROW EXECUTE FUNCTION note()", twin.table()))
            .await;
        twin.admin.run(&twin.push(1)).await;
        twin.stored(&twin.admin).await
    })
    .await;
}

#[tokio::test]
async fn a_trigger_that_always_pushes_fails_the_commit() {
    same(shared_cluster(), (true, String::new()), async |twin| {
        function(&twin, &twin.push(2).replace("SELECT", "PERFORM")).await;
        twin.admin
            .run(&format!("CREATE TRIGGER note AFTER INSERT ON {} FOR EACH ROW EXECUTE FUNCTION note()", twin.table()))
            .await;
        (twin.admin.try_rows(&twin.push(1)).await.is_err(), twin.stored(&twin.admin).await)
    })
    .await;
}

#[tokio::test]
async fn statement_triggers_do_not_fire() {
    differs(shared_cluster(), ["INSERT", "", ""], "statement triggers", async |twin| {
        function(&twin, "INSERT INTO log (entry) VALUES (TG_OP)").await;
        twin.admin.run(&format!("CREATE TRIGGER note AFTER INSERT ON {} EXECUTE FUNCTION note()", twin.table())).await;
        twin.admin.run(&twin.push(1)).await;
        twin.admin.one(LOG).await
    })
    .await;
}
