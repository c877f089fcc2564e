//! The library refuses a database with another version of the extension.

use crate::{CURRENT, UPDATE, database_of, error_of, releases, restored};
use queen_tests::session::{Session, sqlstate};
use queen_tests::{Cluster, shared_cluster};

#[test]
fn every_function_of_the_library_names_both_versions_and_the_command() {
    // Calls each one with NULLs. STRICT functions would not be entered. The triggers that a restore fires must work,
    // because a dump is restored into the version that wrote it. `payload_matches` reads nothing but its arguments.
    let calls = "DO $$
        DECLARE f record; hint text; called int := 0;
        BEGIN
            FOR f IN SELECT oid::regprocedure AS signature, format('%s queen.%I(%s)', CASE prokind WHEN 'p' THEN 'CALL' ELSE 'SELECT' END,
                            proname, (SELECT string_agg('NULL::' || t::regtype, ', ') FROM unnest(proargtypes::oid[]) t)) AS call
                       FROM pg_proc WHERE probin LIKE '%queen'
                        AND proname NOT IN ('note_restore', 'compatibility_changed', 'grants_changed', 'grantee_in',
                                            'payload_matches') LOOP
                IF f.call LIKE 'SELECT%' THEN EXECUTE format('ALTER FUNCTION %s CALLED ON NULL INPUT', f.signature); END IF;
                BEGIN
                    EXECUTE f.call;
                    RAISE EXCEPTION '% works', f.call;
                EXCEPTION WHEN object_not_in_prerequisite_state THEN
                    called := called + 1;
                END;
            END LOOP;
            ASSERT called > 40;
        END $$";
    for release in releases() {
        let database = restored(release);
        shared_cluster().psql(&database, calls);
        for sql in ["SELECT queen.push('up.orders', '1')", "SELECT * FROM queen.queues"] {
            let error = error_of(&database, sql);
            assert!([release, CURRENT, UPDATE].iter().all(|part| error.contains(part)), "{error}");
        }
    }
}

#[test]
fn an_extension_that_is_newer_than_the_library_asks_for_newer_files() {
    let database = shared_cluster().fresh_database_blocking();
    shared_cluster().psql(&database, "UPDATE pg_extension SET extversion = '99.0.0' WHERE extname = 'queen'");
    assert!(error_of(&database, "SELECT queen.push('q', '1')").contains("Install the files of queen 99.0.0"));
}

#[tokio::test]
async fn open_sessions_follow_an_update_its_rollback_and_a_new_installation() {
    let cluster = shared_cluster();
    let database = database_of(cluster, "0.0.1");
    let (admin, user) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    let push = "SELECT status FROM queen.push('q', '1')";
    let assert_refused = async |session: &Session| {
        assert_eq!(sqlstate(&session.try_rows(push).await.expect_err("a refusal")), "55000");
    };
    assert_refused(&user).await;
    admin.run(&format!("BEGIN; {UPDATE}; {push}; ROLLBACK")).await;
    assert_refused(&admin).await;
    admin.run(UPDATE).await;
    assert_eq!(user.one(push).await, "queued");
    admin.run("DROP EXTENSION queen; CREATE EXTENSION queen VERSION '0.1.0'").await;
    assert_refused(&user).await;
}

#[tokio::test]
async fn background_work_waits_for_the_update() {
    let cluster = Cluster::start_plain();
    let database = database_of(&cluster, "0.1.0");
    let timer = "INSERT INTO queen.timer (tenant, queue, timer_key, partition, deliver_at, due_at, message_id, payload,
                                          is_encrypted, is_from_http, created_at, updated_at)
                 VALUES ('00000000-0000-0000-0000-000000000001', 'q', 'k', 'p', now(), now(), gen_random_uuid(), '1',
                         false, false, now(), now())";
    cluster.psql(&database, timer);
    cluster.restart();
    let session = Session::open(&cluster, &database).await;
    let log = cluster.socket_dir().join("log");
    session
        .wait_for(&format!("SELECT pg_read_file('{}') LIKE '%no background work is done%{UPDATE}%'", log.display()))
        .await;
    assert_eq!(session.number("SELECT count(*) FROM queen.timer").await, 1);
    session.run(UPDATE).await;
    session.wait_for("SELECT EXISTS (SELECT FROM queen.segment)").await;
}
