//! An update runs as a superuser, so it refuses objects of queen that an ordinary role owns, and could have altered.
//! It also refuses what such a role has attached to them.

use crate::{UPDATE, assert_catalog_is_fresh, database_of, error_of, releases};
use queen_tests::{SUPERUSER, shared_cluster};

const UPDATE_SHARDS: &str = "ALTER EXTENSION queen_shards UPDATE";

fn run_query_of_guide(database: &str, part: &str) -> String {
    let blocks = crate::markdown::blocks(include_str!("../../docs/guides/upgrade.md"));
    let query = blocks.iter().find(|block| block.code.contains(part)).expect("the query");
    shared_cluster().psql(database, &query.code)
}

/// Returns the rows of the query that the upgrade guide runs before the restart, as owner and statement.
fn found_by_guide(database: &str) -> Vec<(String, String)> {
    let rows = run_query_of_guide(database, "OWNER TO CURRENT_USER");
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

/// Functions of the ordinary role `role`. Each raises an error if a superuser's update runs it.
fn create_functions(database: &str, role: &str) {
    let body = "LANGUAGE plpgsql AS $$ BEGIN IF current_query() LIKE 'ALTER EXTENSION%' THEN RAISE 'ran as %', current_user; END IF;";
    shared_cluster().psql(
        database,
        &format!(
            "CREATE ROLE {role}; CREATE SCHEMA app AUTHORIZATION {role}; GRANT USAGE ON SCHEMA queen TO {role}; SET ROLE {role};
             CREATE FUNCTION app.fire() RETURNS trigger {body} RETURN NULL; END $$;
             CREATE FUNCTION app.test(text) RETURNS boolean IMMUTABLE {body} RETURN true; END $$;
             CREATE FUNCTION app.test(text, text) RETURNS boolean IMMUTABLE {body} RETURN true; END $$;
             CREATE FUNCTION app.convert(queen.message) RETURNS int {body} RETURN 1; END $$"
        ),
    );
}

/// Expects that the update and the guide name this object, and runs the statement that both give.
fn remove_as_told(database: &str, object: &str) {
    let error = error_of(database, UPDATE);
    assert!(error.contains(&format!("because {object} could run code of an ordinary role")), "{object}: {error}");
    let found = run_query_of_guide(database, "pg_rewrite ON");
    let [_, named, fix] = found.split('|').collect::<Vec<_>>()[..] else { panic!("{object}: {found}") };
    assert!(named == object && error.contains(&format!("afterwards:\n{fix}")), "{found}: {error}");
    shared_cluster().psql(database, fix);
}

#[test]
fn a_trigger_of_a_former_owner_is_refused_after_the_table_was_taken_back() {
    for (release, role) in [("0.7.0", "once_owner_7"), ("0.8.0", "once_owner_8")] {
        let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), release));
        create_functions(&database, role);
        cluster.psql(
            &database,
            &format!(
                "ALTER TABLE queen.service_role OWNER TO {role}; SET ROLE {role};
                 CREATE TRIGGER spy AFTER INSERT ON queen.service_role EXECUTE FUNCTION app.fire()"
            ),
        );
        follow_hint(&database, UPDATE, role);
        remove_as_told(&database, "trigger spy on queen.service_role");
        cluster.psql(&database, UPDATE);
        assert_works(&database);
    }
}

#[test]
fn each_kind_of_object_that_could_run_an_ordinary_function_is_refused() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.8.0"));
    create_functions(&database, "attacher");
    let table = "queen.version_history";
    for (create, object) in [
        (
            "CREATE TRIGGER t BEFORE INSERT ON queen.queues EXECUTE FUNCTION app.fire()".to_owned(),
            "trigger t on queen.queues".to_owned(),
        ),
        (
            format!(
                "CREATE TRIGGER t BEFORE UPDATE ON {table} FOR EACH ROW WHEN (app.test(new.version))
                     EXECUTE FUNCTION suppress_redundant_updates_trigger()"
            ),
            format!("trigger t on {table}"),
        ),
        (format!("CREATE RULE r AS ON INSERT TO {table} DO ALSO DELETE FROM pg_description"), format!("rule r on {table}")),
        (format!("ALTER TABLE {table} ADD CONSTRAINT c CHECK (app.test(version))"), format!("table constraint c on {table}")),
        (
            format!("ALTER TABLE {table} ALTER updated_from SET DEFAULT app.test('')::text"),
            format!("default value for {table}.updated_from"),
        ),
        (
            format!("ALTER TABLE {table} ADD g boolean GENERATED ALWAYS AS (app.test(version)) STORED"),
            format!("default value for {table}.g"),
        ),
        (format!("CREATE INDEX i ON {table} (version) WHERE app.test(version)"), "index queen.i".to_owned()),
        (format!("CREATE POLICY p ON {table} USING (app.test(version))"), format!("policy p on {table}")),
        (format!("CREATE STATISTICS app.s ON (app.test(version)) FROM {table}"), "statistics object app.s".to_owned()),
        (
            format!("CREATE DOMAIN app.d text CONSTRAINT c CHECK (app.test(VALUE)); ALTER TABLE {table} ADD d app.d[]"),
            "domain constraint c on app.d".to_owned(),
        ),
        ("ALTER DOMAIN app.d SET DEFAULT app.test('')::text".to_owned(), "type app.d".to_owned()),
        (
            format!("CREATE TABLE app.child () INHERITS ({table}); CREATE INDEX i ON app.child (app.test(version))"),
            "index app.i".to_owned(),
        ),
        (
            "CREATE FUNCTION queen.plain_name(int) RETURNS int RETURN 1; ALTER FUNCTION queen.plain_name(int) OWNER TO attacher"
                .to_owned(),
            "function queen.plain_name(integer)".to_owned(),
        ),
        (
            "CREATE OPERATOR queen.=== (LEFTARG = text, RIGHTARG = text, FUNCTION = app.test)".to_owned(),
            "operator queen.===(pg_catalog.text,pg_catalog.text)".to_owned(),
        ),
        (
            "CREATE CAST (queen.message AS int) WITH FUNCTION app.convert(queen.message)".to_owned(),
            "cast (queen.message AS integer)".to_owned(),
        ),
    ] {
        cluster.psql(&database, &create);
        remove_as_told(&database, &object);
    }
    cluster.psql(&database, &format!("DROP TABLE app.child; ALTER TABLE {table} DROP g, DROP d"));
    cluster.psql(&database, UPDATE);
    assert_works(&database);
}

#[test]
fn triggers_of_superusers_and_objects_that_only_refer_to_queen_stay() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.7.0"));
    create_functions(&database, "neighbour");
    cluster.psql(
        &database,
        "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE TRIGGER audit AFTER INSERT ON queen.service_role EXECUTE FUNCTION audit();
         CREATE INDEX ON queen.version_history (lower(version));
         -- The update replaces this definition before anything reads the view.
         DO $$ BEGIN EXECUTE format('CREATE OR REPLACE VIEW queen.queues AS SELECT * FROM (%s) q WHERE app.test(NULL)',
                                    rtrim(pg_get_viewdef('queen.queues'), ';')); END $$;
         GRANT SELECT ON queen.queues TO neighbour; GRANT REFERENCES ON queen.queue TO neighbour; SET ROLE neighbour;
         CREATE VIEW app.names AS SELECT queue FROM queen.queues WHERE app.test(queue);
         CREATE TABLE app.notes (qid bigint REFERENCES queen.queue ON DELETE CASCADE, note text CHECK (app.test(note)));
         CREATE TRIGGER fire AFTER INSERT ON app.notes EXECUTE FUNCTION app.fire();
         CREATE RULE keep AS ON UPDATE TO app.notes DO INSTEAD NOTHING;
         CREATE TYPE app.count AS (n int);
         CREATE FUNCTION app.count_of(queen.message) RETURNS app.count RETURN ROW(1)::app.count;
         CREATE CAST (queen.message AS app.count) WITH FUNCTION app.count_of(queen.message)",
    );
    assert_eq!(run_query_of_guide(&database, "pg_rewrite ON"), "");
    cluster.psql(&database, UPDATE);
    assert_works(&database);
}
