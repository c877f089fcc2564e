//! When a grant ends, and what it survives.

use super::{Scene, refusal};
use crate::rows;
use queen_tests::session::Session;
use queen_tests::{Cluster, shared_cluster};

const PUSH: &str = "SELECT queen.push('q', '1')";

#[tokio::test]
async fn a_revoke_holds_in_an_old_snapshot_but_earlier_pushes_commit() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.grant('push', 'q', '<role>')").await;
    scene.allowed(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {PUSH}; SAVEPOINT s")).await;
    scene.admin("SELECT queen.revoke('push', 'q', '<role>')").await;
    scene.refused(PUSH).await;
    scene.allowed("ROLLBACK TO s; COMMIT").await;
    assert_eq!(scene.admin("SELECT count(*) FROM queen.messages('q')").await, "1");
}

#[tokio::test]
async fn a_revoke_ends_a_running_wait() {
    let scene = Scene::new().await;
    let observer = Session::open(shared_cluster(), &scene.database).await;
    let job = scene.admin("SELECT message_id FROM queen.push('q', '1', delay => '1 day')").await;
    let revoke = "SELECT queen.revoke('consume', 'q', '<role>')";
    for (call, end) in [
        ("next('q', 'g', timeout_ms => 60000)", revoke),
        (&format!("wait_job('q', '{job}', 60000, 'g')"), revoke),
        ("wait('q', 'g', 60000)", "REVOKE queen_service FROM <role>"),
    ] {
        scene.admin("SELECT queen.grant('consume', 'q', '<role>')").await;
        let call = format!("CALL queen.{call}");
        tokio::join!(scene.refused(&call), async {
            let sleeps =
                "SELECT count(*) > 0 FROM pg_stat_activity WHERE query LIKE 'CALL%' AND wait_event_type = 'Extension'";
            observer.wait_for(sleeps).await;
            scene.admin(end).await;
        });
    }
}

#[tokio::test]
async fn grants_follow_a_rename_into_a_dump_and_end_with_their_role() {
    let (scene, cluster) = (Scene::new().await, shared_cluster());
    scene.admin("CREATE ROLE <role>_gone IN ROLE queen_service").await;
    scene.admin("SELECT queen.grant('push', 'q', '<role>'), queen.grant('push', '*', '<role>_gone')").await;
    scene.admin(r#"ALTER ROLE <role> RENAME TO "<role> 2"; DROP ROLE <role>_gone; CREATE ROLE <role>_gone IN ROLE queen_service"#).await;
    scene.allowed(PUSH).await;
    assert_eq!(
        scene.admin("SELECT queen.has_privilege('push', 'q', '<role>_gone'), count(*) FROM queen.grants").await,
        "f|1"
    );

    let (dump, copy) = (cluster.pg_dump(&scene.database, &[]), cluster.empty_database());
    scene.admin("SELECT queen.maintain()").await;
    let stored = "SELECT queue FROM queen.queue_grant";
    assert_eq!(scene.admin(stored).await, "q");
    // As in another cluster, the role has another number.
    scene.admin(r#"DROP ROLE "<role> 2"; CREATE ROLE "<role> 2" LOGIN IN ROLE queen_service"#).await;
    cluster.pg_restore(&dump, &copy, &[]);
    assert_eq!(cluster.psql(&copy, stored), "q");
    let restored = cluster.client(&copy).await;
    rows(&restored, &format!(r#"SET ROLE "{} 2"; {PUSH}"#, scene.role)).await;
    refusal(&restored, "SELECT queen.push('other', '1')").await;
}

#[tokio::test]
async fn services_stay_limited_if_their_role_is_renamed() {
    let scene = Scene::new().await;
    scene.admin("SELECT queen.grant('push', 'q', '<role>')").await;
    scene.admin(&format!("BEGIN; ALTER ROLE queen_service RENAME TO services; SET ROLE <role>; {PUSH}")).await;
    refusal(&scene.admin, "SELECT queen.push('other', '1')").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_session_of_a_standby_follows_a_revoke() {
    let primary = Cluster::start();
    let database = primary.fresh_database().await;
    primary
        .psql(&database, "CREATE ROLE reader LOGIN IN ROLE queen_service; SELECT queen.grant('push', 'q', 'reader')");
    let standby = primary.start_standby(&[]);
    let (reader, read) =
        (standby.client_as(&database, "reader").await, "SELECT queen.job_result('q', gen_random_uuid())");
    rows(&reader, read).await;
    primary.psql(&database, "SELECT queen.revoke('push', 'q', 'reader')");
    let position = primary.psql(&database, "SELECT pg_current_wal_flush_lsn()");
    Session::open(&standby, &database)
        .await
        .wait_for(&format!("SELECT pg_last_wal_replay_lsn() >= '{position}'"))
        .await;
    refusal(&reader, read).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_waits_only_for_a_change_of_the_same_grant() {
    const GRANT: &str = "SELECT queen.grant('push', 'q', 'queen_service')";
    const REVOKE: &str = "SELECT queen.revoke('push', 'q', 'queen_service')";
    let (cluster, database) = (shared_cluster(), shared_cluster().fresh_database().await);
    let open = async || Session::open(cluster, &database).await;
    let (first, second, observer) = (open().await, open().await, open().await);
    for (before, after, waits, stored) in [(GRANT, GRANT, true, 1), (REVOKE, GRANT, true, 1), (GRANT, REVOKE, false, 0)]
    {
        first.run(&format!("BEGIN; {before}")).await;
        let in_old_snapshot = format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {after}; COMMIT");
        let (call, has_waited) = second.start_and_watch(&observer, &in_old_snapshot).await;
        first.run("COMMIT").await;
        call.result().await;
        let found = observer.number("SELECT count(*) FROM queen.queue_grant").await;
        assert_eq!((has_waited, found), (waits, stored), "{before}; {after}");
    }
}
