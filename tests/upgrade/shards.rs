//! A shard of 0.8.0 or earlier becomes an ordinary database, by the steps of the changelog, and keeps all that it stores.

use crate::markdown::blocks;
use crate::{UPDATE, assert_catalog_is_fresh, error_of, load_dump, older};
use queen_tests::releases::frozen;
use queen_tests::{SUPERUSER, shared_cluster};
use serde_json::Value;

/// The last release with routers. Its dump is of shard 1 of 2, to which the names `invoices` and `refunds` belong.
const RELEASE: &str = "0.8.0";
const UPDATE_SHARDS: &str = "ALTER EXTENSION queen_shards UPDATE";
const HEADING: &str = "Connect each client to its shard\n";
const MEMBERS: &str = "
    SELECT pg_describe_object(d.classid, d.objid, 0), p.prosrc, p.prosecdef, p.proconfig, has_function_privilege('public', p.oid, 'EXECUTE')
      FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid LEFT JOIN pg_proc p ON (p.tableoid, p.oid) = (d.classid, d.objid)
     WHERE e.extname = 'queen_shards' AND d.deptype = 'e' ORDER BY 1";

/// The SQL of the upgrade step.
struct Step {
    list_queues: String,
    find_new_queue: String,
    update: String,
    remove: String,
}

impl Step {
    fn read() -> Step {
        let changelog = include_str!("../../CHANGELOG.md");
        let section = changelog.split_once(HEADING).expect("the step's heading").1.split("\n#").next().expect("a text");
        let code: Vec<String> = blocks(&section.replace(" no-run", "")).into_iter().map(|block| block.code).collect();
        let [list_queues, find_new_queue, update, remove] = code.try_into().expect("four blocks");
        Step { list_queues, find_new_queue, update, remove }
    }
}

fn create_router_role() {
    let cluster = shared_cluster();
    cluster.once("the role of routers", || _ = cluster.psql(SUPERUSER, "CREATE ROLE queen_router"));
}

/// Creates a database with this version of both extensions.
fn database_with_shards(version: &str) -> String {
    create_router_role();
    let database = crate::database_of(shared_cluster(), version);
    shared_cluster().psql(&database, &format!("CREATE EXTENSION queen_shards VERSION '{version}'"));
    database
}

/// Restores the dump in its own version. `set_shard` adds what no dump has: the trigger, and the limit of the keys.
fn released_shard() -> String {
    let database = database_with_shards(RELEASE);
    let errors = load_dump(&frozen(RELEASE, "shard.sql.gz"), &database);
    assert_eq!(errors, ["schema \"queen\" already exists", "schema \"queen_shards\" already exists"]);
    shared_cluster().psql(&database, "SELECT queen_shards.set_shard(1, shards => 2)");
    database
}

/// Uses all that the dump has. This consumes its messages.
fn assert_nothing_is_lost(database: &str) {
    let sql = |statement: &str| shared_cluster().psql(database, statement);
    let read = |queue: &str, group: &str| {
        sql(&format!(
            "SELECT string_agg(transaction_id, ' ') FROM queen.pop('{queue}', '{group}', 10, auto_ack => true)"
        ))
    };
    let facts: Value = serde_json::from_slice(&std::fs::read(frozen(RELEASE, "shard.json")).unwrap()).unwrap();
    let lease = facts["shard"]["lease"].as_str().expect("the open lease");

    assert_eq!(sql("SELECT * FROM queen.verify()"), "");
    assert_eq!(read("invoices", "audit"), "invoice-0 invoice-1 invoice-2 invoice-3 invoice-4");
    assert_eq!(read("refunds", "audit"), "unread");
    assert_eq!(sql("SELECT count(*) FROM queen.pop('invoices.dead', 'audit', 10)"), "1");
    assert_eq!(sql("SELECT payload FROM queen.timer('invoices', 'remind')"), r#"{"n": 5}"#);
    assert_eq!(read("invoices", "billing"), "", "the lease still holds the partition");
    assert_eq!(sql(&format!("SELECT queen.ack_lease('{lease}')")), "1");
    assert_eq!(read("invoices", "billing"), "invoice-3 invoice-4");
    assert_eq!(sql("SELECT transaction_id, error FROM queen.dlq('invoices')"), "invoice-1|wrong amount");
    sql("SELECT queen.dlq_move_all('invoices', if_overtaken => 'replay')");
    assert_eq!(sql("SELECT payload FROM queen.pop('invoices', 'billing', auto_ack => true)"), r#"{"n": 1}"#);
}

/// Delivers a message in a queue of the other shard, whose partition has a key beyond those of this shard.
fn assert_is_ordinary(database: &str) {
    let sql = |statement: &str| shared_cluster().psql(database, statement);
    sql("SELECT setval('queen.partition_pid_seq', 2 << 28)");
    assert_eq!(sql("SELECT status FROM queen.push('orders', '1', 'ada')"), "queued");
    assert_eq!(sql("SELECT queen.ack_lease(lease_id) FROM queen.pop('orders', 'billing')"), "1");
    assert_eq!(sql("SELECT * FROM queen.verify()"), "");
}

#[test]
fn the_upgrade_step_finds_each_queue_of_a_shard_and_keeps_its_data() {
    let (step, database) = (Step::read(), released_shard());
    let sql = |statement: &str| shared_cluster().psql(&database, statement);
    // Queues that do not exist yet: a placed one on each shard, and one that only has a delayed message.
    sql(
        "INSERT INTO queen_shards.placement SELECT tenant, 'placed-' || n, n FROM queen.timer, generate_series(0, 1) n;
         CREATE TEMPORARY TABLE later AS TABLE queen.timer;
         UPDATE later SET queue = 'later';
         INSERT INTO queen.timer TABLE later",
    );
    let listed = sql(&step.list_queues).replace("|00000000-0000-0000-0000-000000000001|", " ");
    assert_eq!(listed, "1 invoices\n1 invoices.dead\n1 later\n1 placed-1\n1 refunds");
    for (queue, shard) in [("invoices", "1"), ("placed-0", "0"), ("refunds", "1"), ("orders", "0")] {
        assert_eq!(sql(&step.find_new_queue.replace("invoices", queue)), shard, "{queue}");
    }
    sql("DELETE FROM queen.timer WHERE queue = 'later'");

    sql(&step.update);
    sql(&step.remove);
    assert_nothing_is_lost(&database);
    assert_is_ordinary(&database);
    assert_catalog_is_fresh(&database);
}

#[test]
fn a_shard_that_keeps_the_shell_is_ordinary_and_its_dump_restores() {
    let (cluster, database) = (shared_cluster(), released_shard());
    // The step has the other order.
    cluster.psql(&database, &format!("{UPDATE_SHARDS}; {UPDATE}"));
    let copy = cluster.empty_database();
    cluster.pg_restore(&cluster.pg_dump(&database, &[]), &copy, &[]);
    for database in [database, copy] {
        assert_nothing_is_lost(&database);
        assert_is_ordinary(&database);
    }
}

#[test]
fn the_dump_of_a_shard_restores_plainly_without_an_error() {
    create_router_role();
    let database = shared_cluster().empty_database();
    assert_eq!(load_dump(&frozen(RELEASE, "shard.sql.gz"), &database), [""; 0]);
    assert_nothing_is_lost(&database);
    assert_is_ordinary(&database);
}

#[test]
fn each_released_shard_is_updated_to_the_shell() {
    let cluster = shared_cluster();
    let fresh = cluster.empty_database();
    cluster.psql(&fresh, "CREATE EXTENSION queen_shards CASCADE");
    let versions =
        cluster.psql(&fresh, "SELECT version FROM pg_available_extension_versions WHERE name = 'queen_shards'");
    // The script of 0.1.0 names an argument `json`, which is a keyword from PostgreSQL 17 on.
    let has_keyword = cluster.psql(&fresh, "SELECT current_setting('server_version_num')::int >= 170000") == "t";
    let mut released = older();
    released.truncate(1 + released.iter().position(|&release| release == RELEASE).expect("a release"));
    for release in released.into_iter().skip(if has_keyword { 2 } else { 1 }) {
        assert!(versions.contains(release), "{release}");
        let database = database_with_shards(release);
        cluster.psql(&database, &format!("SELECT queen_shards.set_shard(1, 2); {UPDATE}; {UPDATE_SHARDS}"));
        assert_eq!(cluster.psql(&database, MEMBERS), cluster.psql(&fresh, MEMBERS), "{release}");
        assert_is_ordinary(&database);
    }
}

#[test]
fn a_router_refuses_both_updates_and_names_the_way_out() {
    let database = database_with_shards(RELEASE);
    // `set_router` writes this row. It cannot run here, because it needs PL/Proxy.
    shared_cluster().psql(&database, "INSERT INTO queen_shards.setup VALUES (2, NULL)");
    for update in [UPDATE, UPDATE_SHARDS] {
        let error = error_of(&database, update);
        assert!(error.contains("this database is a router"), "{error}");
        assert!(error.contains("Connect each client to the shard of its queues"), "{error}");
    }
}
