//! queen never costs a database its backup: whoever could dump it still can, and each way to restore it works.

use crate::{UPDATE, database_of, last_release, markdown, releases, restored, stderr};
use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, SUPERUSER, shared_cluster};
use std::path::Path;

const GRANTS: &str = "SELECT DISTINCT tenant, role::text, privilege, queue, consumer_group FROM queen.queue_grant
                       WHERE role IN (SELECT oid FROM pg_roles) ORDER BY 1, 2, 3, 4, 5";
const AUDIT_LOG: &str = "SELECT * FROM queen.dlq_event ORDER BY seq";
const DATA: &str =
    "SELECT count(*), sum(hashtext(data::text)) FROM queen.segment; SELECT count(*) FROM queen.timer; TABLE invoice";
const FINDING: &str = "SELECT statement FROM queen.checkup() WHERE kind = 'backup_fails'";

/// Returns the statements that the guides put into a migration: those for the cluster, and those for the database.
fn migrations_of_the_guides() -> (String, String) {
    let pages = [include_str!("../../docs/guides/install.md"), include_str!("../../docs/guides/permissions.md")];
    let mut blocks: Vec<_> = pages.into_iter().flat_map(markdown::blocks).map(|block| block.code + "\n").collect();
    blocks.retain(|code| ["queen.grant(", "queen.revoke("].iter().any(|call| code.contains(call)));
    assert!(blocks.len() >= 3, "{blocks:?}");
    blocks
        .concat()
        .split_inclusive('\n')
        .partition(|line| line.starts_with("CREATE ROLE") || line.starts_with("GRANT queen_"))
}

/// The usual recipe for a login that makes backups.
fn let_read(schemas: &str, role: &str) -> String {
    format!(
        "GRANT USAGE ON SCHEMA {schemas} TO {role}; GRANT SELECT ON ALL TABLES IN SCHEMA {schemas} TO {role};
         GRANT SELECT ON ALL SEQUENCES IN SCHEMA {schemas} TO {role};"
    )
}

/// Leaves out `\restrict`, which has a random key.
fn script_by(login: &str, database: &str) -> String {
    let text = std::fs::read_to_string(shared_cluster().pg_dump(database, &["-Fp", "-U", login])).expect("the dump");
    text.split_inclusive('\n').filter(|line| !line.contains("restrict ")).collect()
}

/// Checks that the copy has the source's data and audit log, and that its background work may run.
fn assert_whole(source: &str, cluster: &Cluster, copy: &str, way: &[&str]) {
    for query in [DATA, AUDIT_LOG] {
        assert_eq!(cluster.psql(copy, query), shared_cluster().psql(source, query), "{way:?}");
    }
    assert_eq!(cluster.psql(copy, "SELECT * FROM queen.hold_reason() WHERE sign <> 'session'"), "", "{way:?}");
}

fn restore_after_migrations(source: &str, dump: &Path, migrations: &str, way: &[&str]) {
    let (cluster, copy) = (shared_cluster(), shared_cluster().empty_database());
    cluster.pg_restore(dump, &copy, &["--section=pre-data"]);
    cluster.psql(&copy, migrations);
    let expected = [cluster.psql(&copy, GRANTS), cluster.psql(source, GRANTS)].join("\n");
    let entries = cluster.psql(&copy, "SELECT at, action, detail FROM queen.dlq_events()");
    assert!(entries.contains("rights_granted") && entries.contains("rights_revoked"), "{entries}");

    cluster.pg_restore(dump, &copy, way);
    assert_whole(source, cluster, &copy, way);
    let grants = cluster.psql(&copy, GRANTS);
    assert!(expected.lines().all(|grant| grants.contains(grant)), "{way:?}: {grants}");
    let once = "SELECT count(*) FROM queen.grants WHERE role = 'shop_service'; SELECT queen.grant('push', 'shop', 'shop_service')";
    assert_eq!(cluster.psql(&copy, once), "1\n0", "{way:?}");

    maintain(cluster, &copy);
    let last = cluster.psql(source, "SELECT max(seq) FROM queen.dlq_event");
    let later =
        format!("SELECT at, action, detail FROM queen.dlq_events(after_seq => {last}) WHERE action ~ '^rights'");
    assert_eq!(cluster.psql(&copy, &later), entries, "{way:?}");
    let revoke = "SELECT queen.revoke('push', 'shop', 'shop_service'); SELECT queen.has_privilege('push', 'shop', 'shop_service')";
    assert_eq!(cluster.psql(&copy, revoke), "1\nf", "{way:?}");
}

/// The session of a restore holds housekeeping back, and may outlive its client for a moment.
fn maintain(cluster: &Cluster, database: &str) {
    let wait =
        "DO $$ BEGIN WHILE EXISTS (SELECT FROM queen.hold_reason()) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$";
    cluster.psql(database, &format!("SET statement_timeout = '1min'; {wait}; SELECT queen.maintain()"));
}

#[test]
fn a_read_only_login_dumps_before_and_after_an_update_and_each_way_of_restoring_works() {
    let (cluster, without_roles) = (shared_cluster(), Cluster::start_with(&[NO_BACKGROUND_WORKER]));
    let source = restored(last_release());
    let (roles, migrations) = migrations_of_the_guides();
    cluster.psql(
        &source,
        &format!(
            "{roles} CREATE ROLE nightly LOGIN; CREATE TABLE invoice AS SELECT 7 AS id; {}",
            let_read("queen, public, shop", "nightly")
        ),
    );

    for is_updated in [false, true] {
        if is_updated {
            cluster.psql(&source, UPDATE);
            cluster.psql(&source, &migrations);
        }
        assert!(script_by("nightly", &source) == script_by(SUPERUSER, &source), "the two dumps differ");
        let dump = cluster.pg_dump(&source, &["-U", "nightly"]);

        let with_queue = format!("CREATE EXTENSION queen; {migrations} SELECT queen.configure('shop', '{{}}')");
        for (before, way) in [("", &["--jobs=2"][..]), (&with_queue, &["--clean", "--if-exists"])] {
            let copy = cluster.empty_database();
            cluster.psql(&copy, before);
            cluster.pg_restore(&dump, &copy, way);
            assert_whole(&source, cluster, &copy, way);
            assert_eq!(cluster.psql(&copy, GRANTS), cluster.psql(&source, GRANTS));
            // An older dump has no rights to the newer tables.
            let missing = cluster.psql(&copy, FINDING);
            assert!(missing.is_empty() || !is_updated, "{missing}");
            cluster.psql(&copy, &missing);
            cluster.pg_dump(&copy, &["-U", "nightly"]);
        }

        let (copy, way) = (without_roles.empty_database(), ["--no-owner", "--no-privileges", "--single-transaction"]);
        without_roles.pg_restore(&dump, &copy, &way);
        assert_whole(&source, &without_roles, &copy, &way);
        let kept = without_roles.psql(&copy, GRANTS);
        assert_eq!(kept.lines().filter_map(|grant| grant.split('|').nth(1)).collect::<Vec<_>>(), ["queen_service"; 3]);

        for way in [&["--data-only"][..], &["--data-only", "--disable-triggers"]] {
            restore_after_migrations(&source, &dump, &migrations, way);
        }
    }
}

#[test]
fn the_grant_of_a_missing_role_warns_and_reaches_nobody() {
    let (cluster, source) = (shared_cluster(), shared_cluster().fresh_database_blocking());
    let names = ["left", "Says \"ü\"", "10", "-"];
    let for_role =
        |statement: &str, name: &str| statement.replace("NAME", &format!("\"{}\"", name.replace('"', "\"\"")));
    for name in names {
        cluster.psql(&source, &for_role("CREATE ROLE NAME IN ROLE queen_service", name));
        cluster.psql(&source, &format!("SELECT queen.grant('push', 'of {name}', '{name}')"));
    }
    let ways = [&["--inserts"][..], &["--disable-triggers"]];
    let dumps = ways.map(|way| cluster.pg_dump(&source, &[&["-Fp", "--data-only"], way].concat()));
    for dump in dumps {
        let copy = cluster.fresh_database_blocking();
        cluster.psql(&copy, &for_role("DROP ROLE NAME", "left"));
        let output =
            cluster.psql_command(&copy).args(["-v", "ON_ERROR_STOP=1", "-1qf"]).arg(dump).output().expect("psql");
        let log = stderr(&output);
        assert!(output.status.success() && log.contains("WARNING:  role \"left\" does not exist"), "{log}");

        cluster.psql(&copy, &for_role("CREATE ROLE NAME IN ROLE queen_service", "left"));
        assert_eq!(cluster.psql(&copy, "SELECT count(*), bool_and(queue = 'of ' || role) FROM queen.grants"), "3|t");
        for name in names {
            assert_eq!(cluster.psql(&copy, &format!("SELECT queen.has_privilege('push', 'of left', '{name}')")), "f");
        }
        maintain(cluster, &copy);
        let finding =
            |column| cluster.psql(&copy, &format!("SELECT {column} FROM queen.checkup() WHERE kind = 'missing_role'"));
        assert_eq!(finding("subject"), "of left");
        cluster.psql(&copy, &finding("statement"));
        assert_eq!(finding("subject"), "");
    }
}

#[test]
fn the_audit_entries_of_a_migration_change_their_numbers_only_for_a_dump() {
    let cluster = shared_cluster();
    let migrate = |queues: &str| {
        let database = cluster.fresh_database_blocking();
        cluster.psql(
            &database,
            &format!("SELECT queen.grant('push', q, 'queen_service') FROM string_to_table('{queues}', ' ') q"),
        );
        database
    };
    let log = "SELECT string_agg(seq || queue, ' ') FROM queen.dlq_events()";
    let (source, copy) = (migrate("a"), migrate("x y z"));
    assert_eq!(cluster.psql(&copy, log), "1x 2y 3z");
    for change in ["DELETE FROM queen.setup_event", "UPDATE queen.setup_event SET actor = 'nobody'"] {
        assert!(crate::error_of(&copy, change).contains("append-only"));
    }
    cluster.psql(
        &source,
        "SELECT queen.push('q', '1'); SELECT queen.flush(); SELECT queen.grant('push', 'b', 'queen_service')",
    );
    cluster.pg_restore(&cluster.pg_dump(&source, &[]), &copy, &["--data-only"]);
    for (database, expected) in [(&source, "1a 2b"), (&copy, "1a 2b 3x 4y 5z")] {
        maintain(cluster, database);
        assert_eq!(cluster.psql(database, log), expected);
        assert_eq!(cluster.psql(database, "TABLE queen.setup_event"), "");
    }
}

#[test]
fn the_update_gives_new_tables_only_to_those_who_could_dump() {
    let cluster = shared_cluster();
    cluster.psql(SUPERUSER, "CREATE ROLE readers; CREATE ROLE reader LOGIN IN ROLE readers; CREATE ROLE partial LOGIN");
    // The update to 0.5.0 has left a database in this state.
    let harmed = "UPDATE queen.version_history SET updated_from = '0.4.0';
                  REVOKE ALL ON queen.ignored_event, queen.queue_grant FROM readers";
    for (release, history) in releases().into_iter().map(|release| (release, "")).chain([("0.5.0", harmed)]) {
        let database = database_of(cluster, release);
        cluster.psql(
            &database,
            &format!("{} REVOKE ALL ON queen.trace FROM partial; {history}", let_read("queen", "readers, partial")),
        );
        // A dump reads no other table.
        let tables = "SELECT cardinality(extconfig) FROM pg_extension WHERE extname = 'queen'";
        let tables_before = cluster.psql(&database, tables);
        let said = stderr(&cluster.try_psql(&database, UPDATE));
        let has_new_tables = cluster.psql(&database, tables) != tables_before;
        assert_eq!(said.matches("GRANT SELECT ON").count(), usize::from(has_new_tables), "{release}: {said}");
        assert_eq!(said.contains(" TO readers;"), has_new_tables, "{release}: {said}");
        assert!(script_by("reader", &database).contains("GRANT SELECT ON TABLE queen.setup_event TO readers;"));
        assert_eq!(cluster.psql(&database, FINDING), "");
    }

    let database = database_of(cluster, "0.5.0");
    cluster.psql(&database, &format!("{} REVOKE ALL ON queen.job_value FROM reader", let_read("queen", "reader")));
    cluster.psql(&database, UPDATE);
    assert_eq!(cluster.psql(&database, "SELECT has_table_privilege('reader', 'queen.job_value', 'SELECT')"), "f");
}

#[test]
fn the_installation_tells_how_a_read_only_login_keeps_its_dump() {
    let (cluster, database) = (shared_cluster(), shared_cluster().empty_database());
    cluster.psql(
        &database,
        "CREATE ROLE dumper LOGIN; CREATE ROLE writer LOGIN; CREATE ROLE reads_all LOGIN IN ROLE pg_read_all_data;
         CREATE TABLE invoice (); GRANT SELECT ON invoice TO dumper; GRANT ALL ON invoice TO writer",
    );
    let said = stderr(&cluster.try_psql(&database, "CREATE EXTENSION queen"));
    assert_eq!(said.matches("WARNING").count(), 1, "{said}");
    cluster.psql(&database, said.split_once("run: ").expect("a hint").1);
    for login in ["dumper", "reads_all"] {
        cluster.pg_dump(&database, &["-U", login]);
    }
}

#[test]
fn a_database_that_has_run_its_migrations_before_the_update_takes_a_dump() {
    let cluster = shared_cluster();
    let (source, copy) = (cluster.fresh_database_blocking(), database_of(cluster, "0.5.0"));
    cluster.psql(&source, "SELECT queen.configure('q', '{}'); SELECT queen.grant('push', 'q', 'queen_service')");
    // Today's library cannot run queen.grant in that version.
    let entry = "INSERT INTO queen.dlq_event (tenant, actor, action, detail) VALUES (gen_random_uuid(), 'migration', 'rights_granted', '{}')";
    cluster.psql(&copy, &format!("{entry}; {UPDATE}"));
    crate::assert_catalog_is_fresh(&copy);
    cluster.pg_restore(&cluster.pg_dump(&source, &[]), &copy, &["--data-only"]);
    maintain(cluster, &copy);
    assert_eq!(cluster.psql(&copy, "SELECT actor FROM queen.dlq_event ORDER BY seq DESC LIMIT 1"), "migration");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_updated_subscriber_waits_for_a_role_and_follows_the_revokes_of_either_version() {
    let settings = [("wal_level", "logical"), ("wal_retrieve_retry_interval", "100ms"), NO_BACKGROUND_WORKER];
    let (primary, mirror) = (Cluster::start_with(&settings), Cluster::start_with(&settings));
    let (source, copy) = (database_of(&primary, "0.5.0"), database_of(&mirror, "0.5.0"));
    let subscriber = Session::open(&mirror, &copy).await;
    primary.psql(&source, "CREATE PUBLICATION grants FOR TABLE queen.queue_grant");
    subscriber
        .run(&format!("CREATE SUBSCRIPTION grants CONNECTION '{}' PUBLICATION grants", crate::dsn(&primary, &source)))
        .await;
    subscriber.wait_for("SELECT bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel").await;
    subscriber.run(UPDATE).await;

    primary.psql(
        &source,
        "CREATE ROLE late; INSERT INTO queen.queue_grant SELECT gen_random_uuid(), 'late', 'push', n, '*', 'me' FROM generate_series(1, 2) n;
         DELETE FROM queen.queue_grant WHERE queue = '1'",
    );
    subscriber.wait_for("SELECT apply_error_count + sync_error_count > 0 FROM pg_stat_subscription_stats").await;
    subscriber.run("CREATE ROLE late").await;
    subscriber.wait_for("SELECT count(*) = 1 AND bool_and(role::text = 'late') FROM queen.queue_grant").await;
    primary.psql(&source, UPDATE);
    primary.psql(&source, "DELETE FROM queen.queue_grant");
    subscriber.wait_for("SELECT count(*) = 0 FROM queen.queue_grant").await;
}
