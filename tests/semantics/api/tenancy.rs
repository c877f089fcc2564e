//! A tenant cannot see or change data of another tenant. Functions treat such data as if it did not exist.

use crate::support::{Batch, Db, quote};
use queen_tests::sidecar_sql::acknowledge;

const OTHER: &str = "00000000-0000-0000-0000-0000000000aa";
const UNKNOWN_ID: &str = "0190aaaa-0000-7000-8000-00000000000f";

/// Opens two sessions in one database: one of the default tenant, and one of another tenant.
async fn two_tenants() -> (Db, Db) {
    let ours = Db::new().await;
    let theirs = ours.session().await;
    theirs.run(&format!("SET queen.tenant = '{OTHER}'")).await;
    (ours, theirs)
}

#[queen_tests::on_both_engines]
async fn the_setting_queen_tenant_selects_the_tenant() {
    let (ours, theirs) = two_tenants().await;
    assert_eq!(ours.rows("SELECT queen.current_tenant()").await, "00000000-0000-0000-0000-000000000001");
    assert_eq!(theirs.rows("SELECT queen.current_tenant()").await, OTHER);
    theirs.run("SET queen.tenant = ''").await;
    assert_eq!(theirs.rows("SELECT queen.current_tenant()").await, "00000000-0000-0000-0000-000000000001");
    theirs.run("SET queen.tenant = 'not a uuid'").await;
    for sql in [
        "SELECT queen.current_tenant()",
        "SELECT queen.push('q', '1')",
        "SELECT * FROM queen.pop('q')",
        "SELECT * FROM queen.queues",
    ] {
        assert_eq!(theirs.sqlstate(sql).await, "22P02", "{sql}");
    }
}

#[queen_tests::on_both_engines]
async fn the_same_names_in_two_tenants_are_two_queues() {
    let (ours, theirs) = two_tenants().await;
    ours.push("q", "a b").await;
    theirs.push("q", "a").await;
    assert_eq!(ours.stored_ids("q").await, "a b");
    assert_eq!(theirs.stored_ids("q").await, "a", "a is not a duplicate in another tenant");
    ours.configure("q", r#"{"retryLimit": 9}"#).await;
    assert_eq!(theirs.rows("SELECT options ->> 'retryLimit' FROM queen.queues").await, "12");
    assert_eq!(theirs.pop("'q', 'g', batch => 9, subscription_mode => 'all'").await.ids, "a");
    assert_eq!(ours.rows("SELECT count(*) FROM queen.consumer_groups").await, "0");
    assert_eq!(theirs.rows("SELECT queen.drop_queue('q')").await, "t");
    assert_eq!(ours.stored_ids("q").await, "a b");
}

#[queen_tests::on_both_engines]
async fn a_push_belongs_to_the_tenant_at_the_time_of_the_call() {
    let ours = Db::new().await;
    ours.run(&format!("BEGIN; SELECT queen.push('q', '1', transaction_id => 'a'); SET LOCAL queen.tenant = '{OTHER}'; SELECT queen.push('q', '1', transaction_id => 'b'); COMMIT")).await;
    assert_eq!(ours.stored_ids("q").await, "a");
    ours.run(&format!("SET queen.tenant = '{OTHER}'")).await;
    assert_eq!(ours.stored_ids("q").await, "b");
}

#[queen_tests::on_both_engines]
async fn every_list_and_view_contains_only_data_of_the_own_tenant() {
    let (ours, theirs) = two_tenants().await;
    ours.push("s.t", "a b").await;
    let batch = ours.pop("'s.t', 'g', subscription_mode => 'all'").await;
    ours.ack(&batch, "a", "dlq").await;
    ours.run(&format!("SELECT queen.record_trace('{}', 'a', '1', trace_names => '{{n}}')", batch.partition_id)).await;
    for sql in [
        "SELECT * FROM queen.queues",
        "SELECT * FROM queen.partitions",
        "SELECT * FROM queen.consumer_groups",
        "SELECT * FROM queen.group_partitions",
        "SELECT * FROM queen.trace_names()",
        "SELECT * FROM queen.traces_by_name('n')",
        "SELECT * FROM queen.dlq_depth",
        "SELECT * FROM queen.messages()",
        "SELECT * FROM queen.messages('s.t')",
        "SELECT * FROM queen.dlq()",
        "SELECT * FROM queen.dlq('s.t')",
        "SELECT * FROM queen.verify()",
        "SELECT * FROM queen.pop_matching('s', 't', 'g', subscription_mode => 'all')",
    ] {
        assert_eq!(theirs.rows(sql).await, "", "{sql}");
    }
    for sql in [
        "SELECT count(*) FROM queen.queues",
        "SELECT count(*) FROM queen.partitions",
        "SELECT count(*) FROM queen.consumer_groups",
        "SELECT count(*) FROM queen.group_partitions",
        "SELECT count(*) FROM queen.trace_names()",
        "SELECT count(*) FROM queen.traces_by_name('n')",
        "SELECT count(*) FROM queen.dlq_depth",
        "SELECT count(*) FROM queen.dlq()",
    ] {
        assert_eq!(ours.rows(sql).await, "1", "{sql}");
    }
}

/// Checks that a query returns the same for an id of another tenant as for an unknown id.
async fn check_treated_as_unknown(theirs: &Db, sql: impl Fn(&str) -> String, foreign: &str) {
    let (foreign, unknown) = (sql(foreign), sql(UNKNOWN_ID));
    let foreign_result = theirs.rows(&foreign).await;
    let unknown_result = theirs.rows(&unknown).await.replace(UNKNOWN_ID, "<id>");
    let shown: String = foreign.chars().take(200).collect();
    let id = foreign_result.split('"').find(|w| w.len() == 36).unwrap_or("<none>").to_owned();
    assert_eq!(foreign_result.replace(&id, "<id>"), unknown_result, "{shown}");
}

#[queen_tests::on_both_engines]
async fn every_function_treats_an_id_of_another_tenant_as_unknown() {
    let (ours, theirs) = two_tenants().await;
    ours.push("q", "a b c").await;
    let first = ours.pop("'q'").await;
    ours.ack(&first, "a", "dlq").await;
    let batch = ours.pop("'q', batch => 2").await;
    // The other tenant has a group of the same name on a queue of the same name.
    theirs.push("q", "x").await;
    theirs.pop("'q'").await;
    let record = ours.rows("SELECT id FROM queen.dlq()").await;
    let (partition, lease) = (batch.partition_id.as_str(), batch.lease.as_str());
    for status in ["completed", "failed", "retry", "dlq"] {
        let unleased = |p: &str| format!(r#"[{{"transactionId":"b","partitionId":"{p}","status":"{status}"}}]"#);
        check_treated_as_unknown(&theirs, |p| format!("SELECT {}", acknowledge(unleased(p), "")), partition).await;
        check_treated_as_unknown(
            &theirs,
            |p| format!("SELECT queen.ack('{p}', 'b', '{status}', lease_id => '{lease}')"),
            partition,
        )
        .await;
        check_treated_as_unknown(
            &theirs,
            |p| {
                format!(
                    r#"SELECT queen.ack_batch('[{{"transactionId":"b","partitionId":"{p}","leaseId":"{lease}","status":"{status}"}}]')"#
                )
            },
            partition,
        )
        .await;
        check_treated_as_unknown(&theirs, |l| format!("SELECT queen.nack('{l}', 'b', status => '{status}')"), lease)
            .await;
        check_treated_as_unknown(
            &theirs,
            |p| format!(r#"SELECT t - 'transactionId' FROM queen.transaction('[{{"type":"ack","transactionId":"b","partitionId":"{p}","leaseId":"{lease}","status":"{status}"}}]') t"#),
            partition,
        )
        .await;
    }
    check_treated_as_unknown(&theirs, |l| format!("SELECT queen.ack_lease('{l}')"), lease).await;
    check_treated_as_unknown(&theirs, |l| format!("SELECT messages FROM queen.ack_leases('{{{l}}}')"), lease).await;
    check_treated_as_unknown(&theirs, |p| format!("SELECT queen.original_message('{p}', 0)"), partition).await;
    check_treated_as_unknown(
        &theirs,
        |l| format!(r#"SELECT queen.fail_once('{l}', '{{}}', '{{"error": "e"}}')"#),
        lease,
    )
    .await;
    let finish = format!("SELECT queen.finish_once(pg_current_xact_id()::text, 'c', '{{}}', 'g', '{lease}', 2)");
    assert_eq!(theirs.sqlstate(&finish).await, "QN033");
    check_treated_as_unknown(&theirs, |l| format!("SELECT queen.release('{l}')"), lease).await;
    check_treated_as_unknown(&theirs, |l| format!("SELECT queen.renew_lease('{l}', 1000)"), lease).await;
    check_treated_as_unknown(&theirs, |l| format!("SELECT * FROM queen.renew_leases('{{{l}}}')"), lease).await;
    check_treated_as_unknown(&theirs, |p| format!("SELECT queen.message('{p}', 'b')"), partition).await;
    check_treated_as_unknown(&theirs, |p| format!("SELECT queen.read('{p}', 0)"), partition).await;
    check_treated_as_unknown(&theirs, |p| format!("SELECT queen.dlq_delete('{p}', 'a')"), partition).await;
    check_treated_as_unknown(&theirs, |d| format!("SELECT queen.dlq_delete_row('{d}')"), &record).await;
    check_treated_as_unknown(&theirs, |d| format!("SELECT queen.dlq_move_v1('{d}')"), &record).await;
    check_treated_as_unknown(&theirs, |d| format!("SELECT queen.dlq_move_v1('{d}', 'q', 'p')"), &record).await;
    // None of the calls had an effect.
    assert_eq!(ours.cursor("q", "__QUEUE_MODE__").await.lines().next().unwrap(), "0|0|t");
    assert_eq!(ours.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    assert_eq!(ours.ack_through(&batch, "c", "completed").await, "ok released");
    assert_eq!(theirs.stored_ids("q").await, "x");
}

#[queen_tests::on_both_engines]
async fn names_of_another_tenant_are_treated_as_unknown() {
    let (ours, theirs) = two_tenants().await;
    ours.push("q", "a").await;
    let batch: Batch = ours.pop("'q', 'g', subscription_mode => 'all'").await;
    ours.ack(&batch, "a", "dlq").await;
    assert_eq!(theirs.sqlstate("SELECT queen.seek('q', 'g', to_end => true)").await, "QN013");
    for (sql, expected) in [
        ("SELECT queen.drop_queue('q')", "f"),
        ("SELECT queen.drop_consumer_group('g')", "0"),
        ("SELECT queen.dlq_purge('q')", "0"),
        ("SELECT count(*) FROM queen.pop('q', partition => 'Default')", "0"),
        ("SELECT queen.maintain() ->> 'messagesRemoved'", "0"),
        ("SELECT cardinality(offsets) FROM queen.find_messages('a')", "0"),
        ("SELECT searched FROM queen.search_messages('$')", "0"),
    ] {
        assert_eq!(theirs.rows(sql).await, expected, "{sql}");
    }
    let partition = ours.partition_id("q", "Default").await;
    for (sql, expected) in [
        (format!("SELECT count(*) FROM queen.messages_at(ARRAY['{partition}']::uuid[], '{{0}}')"), "0"),
        (format!("SELECT queen.message_life('{partition}', 0)"), "~"),
        (format!("SELECT queen.record_reveal('{partition}', 0)"), "f"),
    ] {
        assert_eq!(theirs.rows(&sql).await, expected, "{sql}");
    }
    for call in ["queue_status('q')", "group_lag('q')", "tail_messages('q')", "seek_preview('q', 'g', true)"] {
        assert_eq!(theirs.sqlstate(&format!("SELECT queen.{call}")).await, "QN013", "{call}");
    }
    assert_eq!(ours.rows("SELECT count(*) FROM queen.dlq()").await, "1");
    assert_eq!(ours.rows("SELECT count(*) FROM queen.consumer_groups").await, "1");
}

#[queen_tests::on_both_engines]
async fn maintenance_removes_only_messages_of_the_own_tenant() {
    let (ours, theirs) = two_tenants().await;
    for db in [&ours, &theirs] {
        db.configure("q", r#"{"maxWaitTimeSeconds": 10}"#).await;
        db.push("q", "a").await;
    }
    ours.age("q", 11).await; // Changes the queues of both tenants.
    assert_eq!(ours.rows("SELECT queen.maintain() ->> 'messagesRemoved'").await, "1");
    assert_eq!(ours.stored_ids("q").await, "");
    assert_eq!(theirs.stored_ids("q").await, "a");
}

#[queen_tests::on_both_engines]
async fn conditions_of_a_query_are_not_evaluated_on_rows_of_another_tenant() {
    let (ours, theirs) = two_tenants().await;
    ours.push("secret name", "a").await;
    theirs.push("q", "a").await;
    theirs
        .run("CREATE FUNCTION leak(text) RETURNS boolean LANGUAGE plpgsql COST 0.0001 AS $$ BEGIN RAISE EXCEPTION '%', $1; END $$")
        .await;
    for view in ["queues", "partitions", "consumer_groups", "dlq_depth"] {
        let sql = format!("SELECT * FROM queen.{view} WHERE leak(queue)");
        let shown = match theirs.client.simple_query(&sql).await {
            Ok(_) => String::new(),
            Err(_) => theirs.error(&sql).await.1,
        };
        assert!(shown.is_empty() || shown == "q", "{view}: {shown}");
    }
    assert_eq!(
        theirs.rows(&format!("SELECT count(*) FROM queen.queues WHERE queue = {}", quote("secret name"))).await,
        "0"
    );
}
