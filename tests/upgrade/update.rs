//! The update in databases that administrators have changed, or that are in use.

use crate::{CURRENT, UPDATE, assert_catalog_is_fresh, database_of, error_of, stderr};
use queen_tests::session::Session;
use queen_tests::{Cluster, SUPERUSER, shared_cluster};
use std::process::Command;

#[test]
fn rights_that_administrators_have_changed_survive_the_update_and_a_dump() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    cluster.psql(
        &database,
        "CREATE ROLE lender; CREATE ROLE borrower; CREATE ROLE analyst; CREATE ROLE greedy;
         GRANT USAGE ON SCHEMA queen TO lender;
         GRANT EXECUTE ON FUNCTION queen.nack, queen.push TO lender WITH GRANT OPTION;
         SET ROLE lender; GRANT EXECUTE ON FUNCTION queen.nack TO borrower; RESET ROLE;
         GRANT SELECT (queue) ON queen.queues TO analyst;
         GRANT SELECT ON queen.dlq_event TO analyst;
         REVOKE EXECUTE ON FUNCTION queen.push FROM queen_producer;
         ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO greedy;
         ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO greedy",
    );
    cluster.psql(&database, UPDATE);
    assert_catalog_is_fresh(&database);
    let copy = cluster.empty_database();
    cluster.pg_restore(&cluster.pg_dump(&database, &[]), &copy, &[]);
    let rights = "SELECT has_schema_privilege('lender', 'queen', 'USAGE'),
                         has_function_privilege('lender', 'queen.nack'::regproc, 'EXECUTE WITH GRANT OPTION'),
                         has_function_privilege('borrower', 'queen.nack'::regproc, 'EXECUTE'),
                         has_column_privilege('analyst', 'queen.queues', 'queue', 'SELECT'),
                         has_table_privilege('analyst', 'queen.dlq_event', 'SELECT'),
                         has_function_privilege('queen_producer', 'queen.push'::regproc, 'EXECUTE'),
                         has_table_privilege('greedy', 'queen.timer', 'SELECT'),
                         has_function_privilege('greedy', 'queen.cancel'::regproc, 'EXECUTE'),
                         has_function_privilege('lender', 'queen.push_items'::regproc, 'EXECUTE'),
                         has_function_privilege('queen_producer', 'queen.push_items'::regproc, 'EXECUTE')";
    for database in [&database, &copy] {
        assert_eq!(cluster.psql(database, rights), "t|t|t|t|t|f|f|f|t|f");
    }
}

#[test]
fn new_objects_get_the_owner_of_the_extension() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    cluster.psql(SUPERUSER, "CREATE ROLE successor SUPERUSER");
    assert_eq!(cluster.psql(&database, &format!("SET ROLE successor; {UPDATE}; SELECT current_user")), "successor");
    cluster.psql(SUPERUSER, "DROP ROLE successor");
}

#[test]
fn an_owner_who_could_not_use_the_new_objects_is_named() {
    let cluster = Cluster::start_plain();
    for (version, remedy) in [("0.4.0", "GRANT postgres TO installer"), ("0.6.0", "ALTER ROLE installer SUPERUSER")] {
        let database = cluster.empty_database();
        let install = format!("SET ROLE installer; CREATE EXTENSION queen VERSION '{version}'; RESET ROLE");
        cluster
            .psql(&database, &format!("CREATE ROLE installer SUPERUSER; {install}; ALTER ROLE installer NOSUPERUSER"));
        assert!(stderr(&cluster.try_psql(&database, UPDATE)).contains("its owner installer is not a superuser"));
        cluster.psql(&database, &format!("{remedy}; {UPDATE}; ALTER ROLE installer NOSUPERUSER"));
        assert_eq!(cluster.psql(&database, "SELECT queen.status() IS NOT NULL"), "t");
        cluster
            .psql(&database, "REASSIGN OWNED BY installer TO postgres; DROP OWNED BY installer; DROP ROLE installer");
    }
}

/// A lock on pg_authid would stop each login to the server.
#[test]
fn the_update_locks_all_of_queen_and_no_catalog_of_postgresql() {
    let cluster = shared_cluster();
    let locks = "SELECT count(*) FILTER (WHERE is_locked AND relnamespace = 'pg_catalog'::regnamespace),
                        count(*) FILTER (WHERE NOT is_locked AND relnamespace = 'queen'::regnamespace AND relkind IN ('r', 'v'))
                   FROM pg_class c, LATERAL (SELECT c.oid IN (
                       SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'AccessExclusiveLock')) l(is_locked)";
    assert_eq!(cluster.psql(&database_of(cluster, "0.6.0"), &format!("{UPDATE}; {locks}")), "0|0");
}

#[test]
fn added_columns_are_named() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    cluster.psql(&database, "ALTER TABLE queen.segment ADD note text");
    let in_the_way = error_of(&database, &format!("ALTER TABLE queen.cursor ADD owner text; {UPDATE}"));
    assert!(in_the_way.contains("queen.cursor has or had other columns than queen's: owner"), "{in_the_way}");

    let output = cluster.try_psql(&database, UPDATE);
    assert!(output.status.success() && stderr(&output).contains("queen.segment.note"), "{}", stderr(&output));
    cluster.psql(&database, "SELECT queen.push('q', '1')");
    assert_eq!(cluster.psql(&database, "SELECT payload FROM queen.pop('q', 'g', subscription_mode => 'all')"), "1");
}

#[test]
fn a_catalog_of_no_release_is_refused() {
    let database = database_of(shared_cluster(), "0.1.0");
    for change in ["ALTER FUNCTION queen.flush RENAME TO other", "ALTER TABLE queen.timer RENAME last_error TO other"] {
        assert!(error_of(&database, &format!("{change}; {UPDATE}")).contains("not those of a release"));
    }
}

#[tokio::test]
async fn the_update_does_not_deadlock_with_a_reader() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    let (admin, reader) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    let observer = Session::open(cluster, &database).await;
    reader.run("BEGIN; SELECT FROM queen.dlq_event").await;
    let update = admin.start(UPDATE);
    assert!(update.waits_for_lock(&observer).await);
    reader.run("SELECT FROM queen.cursor, queen.segment; COMMIT").await;
    update.result().await;
    assert_catalog_is_fresh(&database);
}

#[test]
fn the_program_of_the_packages_updates_all_databases_and_goes_on_after_a_failure() {
    let cluster = Cluster::start_plain();
    let (broken, odd) = (database_of(&cluster, "0.1.0"), database_of(&cluster, "0.0.1"));
    cluster.psql(&broken, "ALTER FUNCTION queen.flush RENAME TO other");
    cluster.psql("template1", "CREATE EXTENSION queen VERSION '0.1.0'");
    cluster.psql(SUPERUSER, &format!("ALTER DATABASE {odd} RENAME TO \"host=it's é\""));
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/update-databases.sh"))
        .env("PSQL", cluster.psql_command(SUPERUSER).get_program())
        .env("PGCLIENTENCODING", "UTF8")
        .args(["-U", SUPERUSER, "-p", cluster.port(), "-h"])
        .arg(cluster.socket_dir())
        .output()
        .expect("the script");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("not those of a release"), "{}", stderr(&output));
    cluster.psql(SUPERUSER, &format!("ALTER DATABASE \"host=it's é\" RENAME TO {odd}"));
    let version = |database| cluster.psql(database, "SELECT extversion FROM pg_extension WHERE extname = 'queen'");
    assert_eq!([&*broken, &odd, "template1"].map(version), ["0.1.0", CURRENT, CURRENT]);
}

#[test]
fn revoked_memberships_and_storage_parameters_stay() {
    let cluster = Cluster::start_plain();
    let database = database_of(&cluster, "0.1.0");
    cluster.psql(
        &database,
        "REVOKE queen_consumer FROM queen_admin; REVOKE SET ON PARAMETER queen.actor FROM queen_sidecar;
         ALTER TABLE queen.cursor SET (fillfactor = 70)",
    );
    cluster.psql(&database, UPDATE);
    let state = "SELECT pg_has_role('queen_admin', 'queen_consumer', 'USAGE'),
                        has_parameter_privilege('queen_sidecar', 'queen.actor', 'SET'), 'fillfactor=70' = ANY (reloptions)
                   FROM pg_class WHERE oid = 'queen.cursor'::regclass";
    assert_eq!(cluster.psql(&database, state), "f|f|t");
}

#[test]
fn users_of_a_type_with_new_columns_are_extended_or_named() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    cluster.psql(
        &database,
        "CREATE TABLE kept OF queen.message;
         CREATE FUNCTION take() RETURNS SETOF queen.message BEGIN ATOMIC SELECT * FROM queen.pop('q', 'g'); END",
    );
    let output = cluster.try_psql(&database, UPDATE);
    assert!(stderr(&output).contains("function public.take() returns the type queen.message"), "{}", stderr(&output));
    assert_eq!(cluster.psql(&database, "SELECT count(failures) FROM kept"), "0");
}

#[test]
fn a_view_of_a_changed_function_keeps_working_or_stops_the_update() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.8.0"));
    cluster.psql(
        &database,
        "CREATE VIEW late AS SELECT queue, late_keys FROM queen.depths_with_keys();
         CREATE VIEW with_new_argument AS SELECT queen.drop_consumer_group('none')",
    );
    let error = error_of(&database, UPDATE);
    for part in ["queen.depths_with_keys has changed", "only_warns", "view public.late depends", "create them again"] {
        assert!(error.contains(part) && !error.contains("keys_0_8_0"), "{error}");
    }
    cluster.psql(&database, &format!("DROP VIEW late; {UPDATE}; TABLE with_new_argument"));
}

#[test]
fn dead_letters_get_their_jobs_also_behind_columns_that_an_administrator_has_added() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.1.0");
    cluster.psql(&database, "ALTER TABLE queen.dead_letter_record ADD gone text, ADD ticket int");
    cluster.psql(&database, &format!("ALTER TABLE queen.dead_letter_record DROP gone; {UPDATE}"));
    for details in ["", ", job => 'bill'", ", traceback => 'here'"] {
        cluster.psql(&database, "SELECT queen.push('q', '1')");
        let pop = "queen.pop('q', 'g', subscription_mode => 'all')";
        cluster.psql(
            &database,
            &format!("SELECT queen.nack(lease_id, transaction_id, status => 'dlq'{details}) FROM {pop}"),
        );
    }
    let stored = "SELECT at_offset, ticket, job, traceback FROM queen.dead_letter_record ORDER BY 1";
    assert_eq!(cluster.psql(&database, stored), "0|||\n1||bill|\n2|||here");
}
