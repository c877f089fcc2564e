//! Logins that have single functions and views in place of queen's roles. The layer libraries runs programs as such a login.

use crate::{UPDATE, database_of, releases};
use queen_tests::releases::grant_singly;
use queen_tests::shared_cluster;

const PUBLIC_VIEWS: &str = "SELECT relname FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'v'
                               AND has_table_privilege('queen_admin', oid, 'SELECT')";

#[test]
fn a_viewer_still_reads_each_view_after_the_update() {
    for release in releases() {
        let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), release));
        let views = cluster.psql(&database, PUBLIC_VIEWS);
        assert!(views.lines().count() > 5, "{views}");
        cluster.psql(&database, &grant_singly("queen_viewer", &format!("viewer_{database}")));
        cluster.psql(&database, UPDATE);
        let reads: String = views.lines().map(|view| format!("SELECT * FROM queen.{view};")).collect();
        cluster.psql(&database, &format!("SET ROLE viewer_{database}; {reads}"));
    }
}

#[test]
fn a_function_inherits_rights_only_in_a_database_that_is_older() {
    let was_updated = "UPDATE queen.version_history SET updated_from = '0.2.0'";
    for (release, history, rights) in [("0.2.0", "", "t|f|f"), ("0.3.0", was_updated, "t|f|t"), ("0.3.0", "", "f|f|t")]
    {
        let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), release));
        let login = format!("worker_{database}");
        let changes = format!(
            "CREATE ROLE {login}; GRANT EXECUTE ON FUNCTION queen.pop TO {login};
             REVOKE EXECUTE ON FUNCTION queen.pop FROM queen_consumer; {history}"
        );
        cluster.psql(&database, &changes);
        cluster.psql(&database, UPDATE);
        let may =
            [(&*login, "pop_each"), (&login, "keep_rate"), ("queen_consumer", "pop_each")].map(|(role, function)| {
                format!("has_function_privilege('{role}', 'queen.{function}'::regproc, 'EXECUTE')")
            });
        assert_eq!(cluster.psql(&database, &format!("SELECT {}", may.join(", "))), rights, "{release} {history}");
    }
}

#[test]
fn no_substitute_gets_around_a_revocation() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.5.0"));
    let sources = "queen.dlq_list, queen.dlq_export, queen.dlq_failures, queen.depths";
    cluster.psql(&database, &format!("REVOKE EXECUTE ON FUNCTION {sources} FROM queen_viewer"));
    cluster.psql(&database, UPDATE);
    for heir in ["dlq_list_v2", "dlq_export_v2", "dlq_failures_v2", "depths_with_keys"] {
        let may = |role| format!("has_function_privilege('{role}', 'queen.{heir}'::regproc, 'EXECUTE')");
        let both = format!("SELECT {}, {}", may("queen_viewer"), may("queen_sidecar"));
        assert_eq!(cluster.psql(&database, &both), "f|t", "{heir}");
    }
}

/// `list_jobs` shows payloads, which `jobs` did not. The other successors have had rights of their own.
#[test]
fn a_removed_function_passes_on_only_the_grants_that_show_nothing_more() {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), "0.8.0"));
    let (login, removed) = (format!("lister_{database}"), "FUNCTION queen.jobs, queen.dlq_list");
    let changes = format!(
        "CREATE ROLE {login}; GRANT EXECUTE ON {removed} TO {login}; REVOKE EXECUTE ON {removed} FROM queen_viewer"
    );
    cluster.psql(&database, &changes);
    cluster.psql(&database, UPDATE);
    for (role, rights) in [(&*login, "f|t"), ("queen_viewer", "t|t")] {
        let may = |function| format!("has_function_privilege('{role}', 'queen.{function}'::regproc, 'EXECUTE')");
        assert_eq!(cluster.psql(&database, &format!("SELECT {}, {}", may("list_jobs"), may("dlq_list_v2"))), rights);
    }
}
