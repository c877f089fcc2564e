//! Which keys a database needs, and what happens without one.

use crate::support::Db;
use queen_tests::shared_cluster;
use std::process::Command;

const GUIDE: &str = include_str!("../../../docs/guides/operate.md");
const OTHER_TENANT: &str = "SET queen.tenant = '00000000-0000-4000-8000-000000000007'";

fn line_of_guide(start: &str) -> &'static str {
    GUIDE.lines().map(str::trim).find(|line| line.starts_with(start)).expect("a line of the guide")
}

fn key(id: &str, digit: &str) -> String {
    format!("{id}:{}", digit.repeat(64))
}

async fn fill_each_place(db: &Db) {
    db.configure("q", r#"{"encryptionEnabled": true, "completedRetentionSeconds": 60}"#).await;
    db.push("q", "done dead discarded").await;
    for sql in [
        "SELECT queen.set_progress(lease_id, 'done', '1'), queen.ack_with_result(lease_id, 'done', '2') FROM queen.pop('q')",
        "SELECT queen.nack(lease_id, 'dead', 'no', 'dlq') FROM queen.pop('q')",
        "SELECT queen.nack(lease_id, 'discarded', 'no', 'dlq') FROM queen.pop('q')",
        "SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq('q') WHERE transaction_id = 'discarded'",
        "SELECT queen.dlq_plan('r', 'c', ARRAY[id], repair => '3') FROM queen.dlq('q') WHERE transaction_id = 'dead'",
        "SELECT queen.push('q', '4', delay => '1 h'), queen.open_flow('q', '6')",
        "SELECT queen.schedule('q', 's', '0 * * * *', '5')",
    ] {
        db.run(sql).await;
    }
}

#[tokio::test]
async fn the_guide_retires_a_key_only_when_nothing_needs_it() {
    let db = Db::new().await;
    let file = shared_cluster().socket_dir().join(format!("{}.keys", db.name)).display().to_string();
    db.run(&format!("COPY (SELECT '{}') TO '{file}'; SET queen.encryption_key_file = '{file}'", key("2026a", "a")))
        .await;
    let shell = |command: &str| assert!(Command::new("sh").args(["-c", command]).status().unwrap().success());
    shell(&format!("chmod 600 {file}"));
    db.run(OTHER_TENANT).await;
    fill_each_place(&db).await;
    shell(&line_of_guide("sed -i \"1i").replace("/etc/postgresql/queen.keys", &file));
    let question = line_of_guide("SELECT tenant, queue, place").trim_end_matches(';');
    let places = async || {
        db.rows(&format!(
            "RESET queen.tenant; SELECT coalesce(string_agg(place, ', '), '') FROM ({question}) k; {OTHER_TENANT}"
        ))
        .await
    };
    assert_eq!(
        places().await,
        "closed dead letters, dead letters, last jobs of flows, messages, planned repairs, progress reports, results, \
         scheduled messages, schedules"
    );
    db.run("SELECT pg_sleep(3700), queen.seal_flow(flow_id) FROM queen.flows").await;
    db.run("CALL queen.run_timers(60000)").await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!(places().await, "closed dead letters, dead letters, planned repairs");
    db.run("SELECT queen.dlq_cancel_plan(plan_id), queen.dlq_purge('q') FROM queen.replay_plans").await;
    assert_eq!(places().await, "");
    shell(&format!("sed -i /^2026a/d {file}"));
    db.verify().await;
    assert_eq!(
        db.rows("SELECT string_agg(payload_text, ' ' ORDER BY payload) FROM queen.pop('q', batch => 9)").await,
        "4 5 6"
    );
}

#[tokio::test]
async fn the_list_of_places_has_each_table_that_can_hold_an_encrypted_value() {
    let db = Db::new().await;
    let unlisted = "FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid
        WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND attnum > 0 AND NOT EXISTS (
              SELECT FROM information_schema.view_column_usage u
               WHERE (u.view_name, u.table_name, u.column_name) = ('encryptable_value', relname, attname))";
    assert_eq!(db.rows(&format!("SELECT relname, attname {unlisted} AND attname ~ 'encrypted|payload$'")).await, "");
    db.run(&format!("SET queen.encryption_keys = '{}'", key("old", "a"))).await;
    fill_each_place(&db).await;
    let search = "SELECT %1$L, %2$L FROM queen.%1$I WHERE %2$I::text ~ ''authTag''";
    let has_envelope =
        db.rows(&format!("SELECT string_agg(format('{search}', relname, attname), ' UNION ') {unlisted}")).await;
    assert_eq!(db.rows(&format!("SET bytea_output = escape; {has_envelope}")).await, "");

    db.run(&format!("SET queen.encryption_keys = '{}'", key("new", "b"))).await;
    assert_eq!(db.rows("SELECT count(*), count(key_id), sum(count) FROM queen.needed_keys()").await, "9|0|11");
    assert_eq!(
        db.rows("SELECT count(*) FROM queen.verify() WHERE problem LIKE '%with a key that is not configured'").await,
        "11"
    );
    assert_eq!(db.sqlstate("SET ROLE queen_admin; SELECT queen.needed_keys()").await, "42501");
}

#[tokio::test]
async fn no_record_has_the_values_that_a_filter_has_searched_in_protected_payloads() {
    let filter =
        r#"jsonb_build_object('payload', '$.to2 == "a\"da." || $.to2 like_regex "^ada" || $.card == -4711.5')"#;
    for options in [r#"{"deadLetterPayload": "encrypt"}"#, r#"{"encryptionEnabled": true}"#, "{}"] {
        let db = Db::new().await;
        db.run(&format!("SET queen.encryption_keys = '{}'", key("k", "a"))).await;
        db.configure("q", options).await;
        db.run(r#"SELECT queen.push('q', '{"to2": "ada@example.com"}')"#).await;
        db.run("SELECT queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q')").await;
        db.run(&format!("SELECT queen.dlq_plan('r', 'c', filter => {filter}), queen.dlq_request_discard(NULL, 'test', 'n', {filter})")).await;
        assert_eq!(db.rows(&format!("SELECT queen.dlq_discard(NULL, 'unlawful', 'n', {filter})")).await, "1");
        let recorded = db.rows(
            "SELECT DISTINCT f ->> 'payload' FROM (SELECT filter FROM queen.discard_request UNION ALL SELECT selection FROM queen.replay_plan
              UNION ALL SELECT coalesce(detail -> 'filter', detail -> 'selection') FROM queen.dlq_event) r(f) WHERE f IS NOT NULL",
        ).await;
        match options {
            "{}" => assert!(recorded.contains("4711.5"), "{recorded}"),
            _ => assert_eq!(recorded, r#"(($."to2" == ? || $."to2" like_regex ?) || $."card" == -?)"#),
        }
    }
}
