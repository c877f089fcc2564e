//! A login without any of queen's roles reads a view with the grants that `docs/reference/options.md` lists.

use crate::{database, rows};
use queen_tests::shared_cluster;

#[tokio::test]
async fn the_documented_grants_open_each_view_for_the_own_tenant() {
    let (db, admin) = database().await;
    let other_tenant = "SET queen.tenant = '00000000-0000-0000-0000-000000000002'";
    rows(&admin, &format!("{other_tenant}; SELECT queen.push('foreign', '1')")).await;
    rows(&admin, "RESET queen.tenant").await;
    rows(&admin, "SELECT queen.schedule('q', 's', '0 0 29 2 *', '1')").await;
    rows(&admin, "SELECT queen.run_schedule('q', 's')").await;
    for (view, functions) in [
        ("queues", ", queen.depth"),
        ("consumer_groups", ", queen.depth"),
        ("partitions", ", queen.offset_before"),
        ("group_partitions", ", queen.offset_before"),
        ("schedules", ", queen.run_state"),
        ("schedule_runs", ", queen.run_state"),
        ("dlq_depth", ""),
        ("dlq_partitions", ""),
    ] {
        let login = format!("reads_{view}");
        let grants = format!(
            "CREATE ROLE {login} LOGIN;
             GRANT USAGE ON SCHEMA queen TO {login};
             GRANT SELECT ON queen.{view} TO {login};
             GRANT EXECUTE ON FUNCTION queen.current_tenant{functions} TO {login}"
        );
        rows(&admin, &grants).await;
        let client = shared_cluster().client_as(&db, &login).await;
        let all_columns = format!("SELECT DISTINCT to_jsonb(v) ->> 'queue' FROM queen.{view} v");
        assert_eq!(rows(&client, &all_columns).await, "q", "{view}");
    }
}
