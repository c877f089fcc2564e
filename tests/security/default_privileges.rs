//! `ALTER DEFAULT PRIVILEGES` gives roles rights on objects created later, but not on those of the extension.

use crate::surface::surface;
use crate::{rows, try_rows};
use queen_tests::shared_cluster;

/// Grants rights on every kind of object that can have default privileges, to a login and to two of the extension's
/// roles.
const DEFAULTS: &str = "
    ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO inherits_rights, queen_producer, queen_viewer WITH GRANT OPTION;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO inherits_rights, queen_producer, PUBLIC;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON ROUTINES TO inherits_rights, queen_producer, queen_viewer;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON TYPES TO inherits_rights, queen_producer;
    ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO inherits_rights, queen_producer";

#[tokio::test]
async fn default_privileges_do_not_apply_to_the_extension() {
    let cluster = shared_cluster();
    // The first database creates the roles.
    let without_defaults = cluster.client(&cluster.fresh_database().await).await;
    cluster.create_login("inherits_rights", &["queen_producer"]);
    let database = cluster.empty_database();
    let admin = cluster.client(&database).await;
    rows(&admin, DEFAULTS).await;
    rows(&admin, "CREATE EXTENSION queen").await;
    rows(&without_defaults, "SELECT queen.push('q', '1')").await;
    rows(&admin, "SELECT queen.push('q', '{\"secret\": 1}')").await;
    assert_same_lines(&surface(&without_defaults).await, &surface(&admin).await);

    let login = cluster.client_as(&database, "inherits_rights").await;
    rows(&login, "SELECT queen.push('q', '2')").await;
    for sql in [
        "SELECT data FROM queen.segment",
        "DELETE FROM queen.segment",
        "INSERT INTO queen.dlq_event (tenant, actor, action, detail) VALUES (gen_random_uuid(), 'alice', 'plan_approved', '{}')",
        "SELECT nextval('queen.queue_qid_seq')",
        "SELECT queen.drop_queue('q')",
        "SELECT count(*) FROM queen.messages()",
        "CREATE TABLE queen.mine (n int)",
    ] {
        assert_eq!(try_rows(&login, sql).await, Err("42501".to_owned()), "{sql}");
    }
}

/// Compares line by line, so that a failure shows which rights differ.
fn assert_same_lines(usual: &str, with_defaults: &str) {
    let (usual, with_defaults): (Vec<&str>, Vec<&str>) = (usual.lines().collect(), with_defaults.lines().collect());
    let only = |these: &[&str], others: &[&str]| -> Vec<String> {
        these.iter().filter(|line| !others.contains(line)).map(|line| (*line).to_owned()).collect()
    };
    assert_eq!(only(&with_defaults, &usual), only(&usual, &with_defaults));
}

#[tokio::test]
async fn an_update_keeps_rights_granted_after_the_installation() {
    let cluster = shared_cluster();
    let fresh = cluster.client(&cluster.fresh_database().await).await;
    let updated = cluster.client(&cluster.empty_database()).await;
    rows(&updated, "CREATE EXTENSION queen VERSION '0.1.0'").await;
    cluster.create_login("dashboard", &[]);
    for admin in [&fresh, &updated] {
        rows(admin, "GRANT USAGE ON SCHEMA queen TO dashboard; GRANT SELECT ON queen.queues TO dashboard").await;
    }
    rows(&updated, "ALTER EXTENSION queen UPDATE").await;
    let expected = surface(&fresh).await;
    assert!(expected.contains("TO dashboard queen_sidecar queen_viewer"), "{expected}");
    assert_same_lines(&expected, &surface(&updated).await);
}

#[tokio::test]
async fn creating_the_extension_warns_about_a_publication_for_all_tables() {
    let cluster = shared_cluster();
    let install = |database: &str| {
        let output = cluster.try_psql(database, "CREATE EXTENSION queen");
        assert!(output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let (without_publication, with_publication) = (cluster.empty_database(), cluster.empty_database());
    assert_eq!(install(&without_publication), "");
    // PostgreSQL also warns about wal_level here, which is not part of the tested output.
    cluster.psql(&with_publication, "CREATE PUBLICATION everything FOR ALL TABLES");
    let warning = install(&with_publication);
    assert!(warning.contains("publication \"everything\" is FOR ALL TABLES"), "{warning}");
    assert!(warning.contains("CREATE EXTENSION queen on each subscriber"), "{warning}");
}
