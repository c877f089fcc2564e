//! `queen_sidecar` may call `configure`, as the sidecar of release 0.0.1 does, but not to change governance options.

use crate::{database, rows, try_rows};
use queen_tests::defaults;
use queen_tests::shared_cluster;

fn configure(queue: &str, options: &str, mode: &str) -> String {
    format!(
        "SELECT o ->> 'leaseTime', o ->> 'requireApproval', o ->> 'parallel', o ->> 'retryBackoff'
           FROM queen.configure('{queue}', '{options}', '{mode}') o"
    )
}

#[tokio::test]
async fn the_sidecars_role_configures_queues_as_a_read_write_client_does() {
    defaults::pin_original("retryBackoff");
    let (db, _) = database().await;
    shared_cluster().create_login("first_sidecar", &["queen_sidecar"]);
    let sidecar = shared_cluster().client_as(&db, "first_sidecar").await;
    assert_eq!(rows(&sidecar, &configure("new", r#"{"requireApproval": true}"#, "merge")).await, "300|true|none|none");
    let unchanged = r#"{"leaseTime": 7, "requireApproval": true}"#;
    assert_eq!(rows(&sidecar, &configure("new", unchanged, "replace")).await, "7|true|none|none");
    for (queue, options, mode) in [
        ("new", r#"{"leaseTime": 8, "requireApproval": false}"#, "merge"),
        ("new", r#"{"requireApproval": null}"#, "merge"),
        ("new", "{}", "replace"),
        ("q", r#"{"retentionSeconds": 1}"#, "merge"),
        ("other", r#"{"deadLetterEffect": "shop.effect"}"#, "merge"),
    ] {
        assert_eq!(try_rows(&sidecar, &configure(queue, options, mode)).await, Err("42501".to_owned()), "{options}");
    }
    assert_eq!(rows(&sidecar, &configure("new", "{}", "merge")).await, "7|true|none|none");
}

#[tokio::test]
async fn any_other_grant_of_configure_includes_governance_options() {
    let (db, admin) = database().await;
    shared_cluster().create_login("sidecar_and_admin", &["queen_sidecar", "queen_admin"]);
    shared_cluster().create_login("granted_configure", &["queen_sidecar"]);
    rows(&admin, "GRANT EXECUTE ON FUNCTION queen.configure TO granted_configure").await;
    for login in ["sidecar_and_admin", "granted_configure"] {
        let client = shared_cluster().client_as(&db, login).await;
        let change = format!(r#"SELECT queen.configure('q', '{{"owner": "{login}"}}') ->> 'owner'"#);
        assert_eq!(rows(&client, &change).await, login);
    }
}
