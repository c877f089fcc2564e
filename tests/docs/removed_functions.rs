//! Runs the upgrade guide's search for removed functions in a database of 0.8.0.

use crate::markdown;
use libtest_mimic::Trial;
use queen_tests::shared_cluster;
use queen_tests::timing;

const GUIDE: &str = include_str!("../../docs/guides/upgrade.md");

/// Objects that resemble a caller, and that the update leaves working.
const HEALTHY: &str = r#"
    CREATE TABLE jobs (id int, compatibility text);
    CREATE VIEW open_jobs AS SELECT * FROM jobs;
    CREATE VIEW new_letters AS SELECT error FROM queen.dlq_list_v2();
    CREATE VIEW new_failures AS SELECT error FROM queen.dlq_failures_v2();
    CREATE FUNCTION new_export() RETURNS SETOF text LANGUAGE sql AS $$SELECT line FROM queen.dlq_export_v2()$$;
    CREATE FUNCTION new_jobs() RETURNS json LANGUAGE plpgsql SET search_path = queen
        AS $$BEGIN PERFORM count_jobs('{}'); RETURN queen.list_jobs('{}'); END$$;
    CREATE FUNCTION add_job() RETURNS bigint LANGUAGE plpgsql
        AS $$BEGIN INSERT INTO jobs (id) VALUES (1); INSERT INTO public.jobs(id, compatibility) VALUES (2, 'x');
                   RETURN (SELECT count(*) FROM jobs WHERE (id > 0)); END$$"#;

const CALLERS: &str = r#"
    CREATE SCHEMA old;
    CREATE VIEW old.letters AS SELECT error FROM queen.dlq_list();
    CREATE VIEW old.late AS SELECT late_keys FROM queen.depths_with_keys();
    CREATE MATERIALIZED VIEW old.failures AS SELECT error FROM queen.dlq_failures() WITH NO DATA;
    CREATE FUNCTION old.atomic() RETURNS SETOF text LANGUAGE sql BEGIN ATOMIC SELECT line FROM queen.dlq_export(); END;
    CREATE FUNCTION old.plain() RETURNS bigint LANGUAGE sql AS $$SELECT count(queen.job_json(j)) FROM queen.jobs('running') j$$;
    CREATE FUNCTION old.quoted() RETURNS void LANGUAGE plpgsql AS $$BEGIN PERFORM "queen"."jobs" ('running'); END$$;
    CREATE FUNCTION old.on_path() RETURNS bigint LANGUAGE plpgsql SET search_path = queen
        AS $$BEGIN RETURN (SELECT count(*) FROM
                           JOBS('retrying') WHERE Compatibility() IS NULL); END$$;
    CREATE PROCEDURE old.dynamic() LANGUAGE plpgsql AS $$BEGIN EXECUTE 'SELECT queen.set_compatibility(NULL)'; END$$"#;

pub fn trial() -> Trial {
    timing::trial("the upgrade guide finds the callers of removed functions, and no others", || {
        finds_callers();
        Ok(())
    })
}

fn finds_callers() {
    let cluster = shared_cluster();
    let database = cluster.empty_database();
    let sql = |statements: &str| cluster.psql(&database, statements);
    let blocks = markdown::blocks(GUIDE);
    let search = &blocks.iter().find(|block| block.code.contains("WITH removed AS")).expect("the query").code;
    let functions = "SELECT DISTINCT proname FROM pg_proc p WHERE pronamespace = 'queen'::regnamespace
                        AND EXISTS (SELECT FROM aclexplode(proacl) WHERE grantee <> proowner) ORDER BY 1";

    sql("CREATE EXTENSION queen VERSION '0.8.0'");
    let granted_before = sql(functions);
    sql(HEALTHY);
    assert_eq!(sql(search), "");

    sql(CALLERS);
    assert_eq!(
        sql(search).lines().collect::<Vec<_>>(),
        [
            "function|old.atomic()|dlq_export",
            "procedure|old.dynamic()|set_compatibility",
            "materialized view|old.failures|dlq_failures",
            "view|old.late|depths_with_keys",
            "view|old.letters|dlq_list",
            "function|old.on_path()|compatibility",
            "function|old.on_path()|jobs",
            "function|old.plain()|job_json",
            "function|old.plain()|jobs",
            "function|old.quoted()|jobs",
        ]
    );
    sql("DROP VIEW old.late");
    let refused = cluster.try_psql(&database, "ALTER EXTENSION queen UPDATE");
    let error = String::from_utf8_lossy(&refused.stderr);
    assert!(error.contains("is removed, and other objects depend on it") && error.contains(" old."), "{error}");
    assert!(!error.contains("_0_8_0") && !error.contains("CASCADE"), "{error}");

    sql("DROP SCHEMA old CASCADE; ALTER EXTENSION queen UPDATE");
    sql("SELECT FROM new_letters, new_failures; SELECT new_export(); SELECT new_jobs(), add_job()");
    let remaining = sql("SELECT proname FROM pg_proc WHERE pronamespace = 'queen'::regnamespace");
    let unsearched: Vec<&str> = granted_before
        .lines()
        .filter(|name| !remaining.lines().any(|kept| kept == *name) && !search.contains(&format!("'{name}'")))
        .collect();
    assert!(unsearched.is_empty(), "the guide does not search for these removed functions: {unsearched:?}");
}
