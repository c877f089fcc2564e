//! An update runs as a superuser, so it refuses objects of queen that an ordinary role owns, and could have altered.

use crate::{UPDATE, assert_catalog_is_fresh, database_of, error_of, releases};
use queen_tests::{SUPERUSER, shared_cluster};

const UPDATE_SHARDS: &str = "ALTER EXTENSION queen_shards UPDATE";

/// Returns the rows of the query that the upgrade guide runs before the restart, as owner and statement.
fn found_by_guide(database: &str) -> Vec<(String, String)> {
    let blocks = crate::markdown::blocks(include_str!("../../docs/guides/upgrade.md"));
    let query = blocks.iter().find(|block| block.code.contains("rolsuper")).expect("the query");
    let rows = shared_cluster().psql(database, &query.code);
    rows.lines().map(|row| row.split_once('|').expect("two columns")).map(|(a, b)| (a.into(), b.into())).collect()
}

/// Expects that the update refuses this owner, and runs the statement at the end of its hint.
fn follow_hint(database: &str, update: &str, owner: &str) {
    let error = error_of(database, update);
    assert!(error.contains(&format!("its owner {owner} is not a superuser")), "{error}");
    // Behind the hint, PostgreSQL 18 quotes the update script's statement, which has these marks too.
    let (_, rest) = error.split_once("DO $fix$").expect("a hint");
    let (body, _) = rest.split_once("$fix$").expect("its end");
    shared_cluster().psql(database, &format!("DO $fix${body}$fix$"));
    assert_eq!(found_by_guide(database), []);
}

/// Returns a database in which a new role has run `install` as a superuser, which it is no more.
fn installed_by(role: &str, install: &str) -> String {
    let database = shared_cluster().empty_database();
    let install = format!("SET ROLE {role}; {install}; RESET ROLE");
    shared_cluster()
        .psql(&database, &format!("CREATE ROLE {role} SUPERUSER; {install}; ALTER ROLE {role} NOSUPERUSER"));
    database
}

fn assert_works(database: &str) {
    shared_cluster().psql(database, "SELECT queen.push('q', '1'); SELECT FROM queen.problems(), queen.checkup()");
}

#[test]
fn the_guide_finds_and_replaces_a_former_superuser_in_each_release() {
    let cluster = shared_cluster();
    for (n, release) in releases().into_iter().enumerate() {
        let role = format!("former_{n}");
        let database = installed_by(&role, &format!("CREATE EXTENSION queen VERSION '{release}'"));
        let (owners, statements): (Vec<_>, Vec<_>) = found_by_guide(&database).into_iter().unzip();
        assert!(!owners.is_empty() && owners.iter().all(|owner| *owner == role), "{owners:?}");
        cluster.psql(&database, &statements.concat());
        assert_eq!(found_by_guide(&database), []);
        cluster.psql(&database, UPDATE);
        assert_works(&database);
    }
}

#[test]
fn the_hint_replaces_a_former_superuser_and_changes_neither_that_role_nor_its_own_tables() {
    let install = "CREATE EXTENSION queen VERSION '0.6.0'; CREATE EXTENSION queen_shards VERSION '0.6.0';
                   CREATE TABLE orders (); CREATE TABLE queen.notes ()";
    let (cluster, database) = (shared_cluster(), installed_by("shop_app", install));
    follow_hint(&database, UPDATE, "shop_app");
    cluster.psql(&database, &format!("{UPDATE}; {UPDATE_SHARDS}"));
    assert_works(&database);
    let owned = "SELECT rolsuper, count(*) FROM pg_roles r JOIN pg_class c ON c.relowner = r.oid
                  WHERE rolname = 'shop_app' GROUP BY 1";
    assert_eq!(cluster.psql(&database, owned), "f|2");
}

#[test]
fn each_kind_of_object_needs_a_superuser_as_its_owner() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.6.0"));
    cluster.psql(&database, "CREATE ROLE migrator; CREATE EXTENSION queen_shards VERSION '0.6.0'");
    assert_eq!(found_by_guide(&database), []);
    for (object, owner, update) in [
        ("FUNCTION queen.problems", "migrator", UPDATE),
        ("PROCEDURE queen.wait_job", "migrator", UPDATE),
        ("TABLE queen.version_history", "migrator", UPDATE),
        ("VIEW queen.queues", "migrator", UPDATE),
        ("TYPE queen.message", "migrator", UPDATE),
        ("SCHEMA queen", "pg_database_owner", UPDATE),
        ("TABLE queen_shards.setup", "migrator", UPDATE),
        ("SCHEMA queen_shards", "migrator", UPDATE_SHARDS),
    ] {
        cluster.psql(&database, &format!("ALTER {object} OWNER TO {owner}"));
        assert_eq!(found_by_guide(&database).first().expect(object).0, owner);
        follow_hint(&database, update, owner);
    }
    cluster.psql(&database, &format!("{UPDATE}; DROP EXTENSION queen_shards; DROP SCHEMA queen_shards"));
    assert_catalog_is_fresh(&database);
}

/// Before PostgreSQL 17, `pg_init_privs` goes on naming that role.
#[test]
fn a_former_owner_may_have_been_dropped() {
    let database = installed_by("departed", "CREATE EXTENSION queen VERSION '0.6.0'");
    shared_cluster().psql(&database, &format!("REASSIGN OWNED BY departed TO {SUPERUSER}; DROP ROLE departed"));
    shared_cluster().psql(&database, UPDATE);
    assert_works(&database);
}

#[test]
fn objects_may_belong_to_different_superusers() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.6.0"));
    cluster.psql(&database, "CREATE ROLE deputy SUPERUSER; ALTER FUNCTION queen.problems OWNER TO deputy");
    assert_eq!(found_by_guide(&database), []);
    cluster.psql(&database, UPDATE);
    assert_works(&database);
}

#[test]
fn a_schema_that_is_only_named_queen_shards_is_not_read() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.6.0"));
    cluster.psql(
        &database,
        &format!(
            "CREATE ROLE namesake; GRANT CREATE ON DATABASE {database} TO namesake; SET ROLE namesake;
             CREATE SCHEMA queen_shards; CREATE VIEW queen_shards.setup AS SELECT 1 / 0 AS this"
        ),
    );
    cluster.psql(&database, UPDATE);
}
