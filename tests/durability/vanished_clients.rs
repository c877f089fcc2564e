//! A client that has vanished, hangs or has ended holds no message for long, or `problems()` names it.

use queen_tests::client_host::{ClientHost, unused_address};
use queen_tests::clock::Clock;
use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, SUPERUSER, is_long, shared_cluster};
use std::io::Read;
use std::process::Stdio;
use std::time::{Duration, Instant};

const PROBLEM: &str = "FROM queen.problems() WHERE kind = 'blocking_transaction'";
const OTHER_TENANT: &str = "SET queen.tenant = '00000000-0000-4000-8000-000000000007'";

async fn problems(operator: &Session) -> i64 {
    operator.number(&format!("SELECT count(*) {PROBLEM}")).await
}

/// Starts a server with what the checkup recommends for its connections. Returns it with its address and its database.
async fn server_with_keepalives() -> (Cluster, String, String) {
    let address = unused_address();
    let cluster = Cluster::start_with(&[("listen_addresses", &address), NO_BACKGROUND_WORKER]);
    let database = cluster.fresh_database().await;
    cluster.create_login("app", &["queen_producer", "queen_consumer"]);
    let mut statements = cluster
        .psql(&database, "SELECT statement FROM queen.checkup() WHERE kind IN ('no_keepalives', 'no_send_timeout')");
    if !is_long() {
        statements = statements.replace("= 30", "= 1").replace("= 10", "= 1").replace("'60s'", "'3s'");
    }
    cluster.psql(&database, &statements);
    (cluster, address, database)
}

#[tokio::test]
async fn with_the_checkups_settings_the_server_ends_the_transactions_of_a_vanished_host() {
    let (cluster, address, database) = server_with_keepalives().await;
    let host = ClientHost::start(&address, cluster.port()).await;
    let operator = Session::open(&cluster, &database).await;
    operator.run("SELECT queen.pop('q')").await;
    operator.run("SELECT queen.push('q', '1', 'idle'), queen.push('q', '2', 'answered'), pg_advisory_lock(1)").await;
    // The second gets an answer after the host has vanished, and the server sends no keepalives while it repeats that.
    for (login, last_call) in [(SUPERUSER, ""), ("app", "SELECT pg_advisory_lock(1)")] {
        let settings = format!("host=127.0.0.1 port={} user={login} dbname={database}", host.port);
        let (client, connection) = tokio_postgres::connect(&settings, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(connection);
        client.batch_execute("BEGIN; SELECT queen.ack_lease(lease_id) FROM queen.pop('q')").await.unwrap();
        tokio::spawn(async move {
            _ = client.batch_execute(last_call).await;
            std::future::pending::<()>().await;
        });
    }
    operator.wait_for("SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)").await;
    assert!(operator.pop("'q'").await.is_empty());
    // Leave time for the last delayed ACK of TCP.
    tokio::time::sleep(Duration::from_millis(500)).await;
    host.vanish().await;
    operator.run("SELECT pg_advisory_unlock(1)").await;
    let (began, mut delivered) = (Instant::now(), 0);
    while delivered < 2 {
        assert!(began.elapsed() < Duration::from_secs(180), "{delivered} messages have come back");
        tokio::time::sleep(Duration::from_millis(200)).await;
        delivered += operator.pop("'q'").await.len();
    }
    println!("both messages are back after {:.0?}", began.elapsed());
}

#[tokio::test]
async fn with_the_checkups_settings_a_dump_survives_a_pipe_that_stalls() {
    let (cluster, address, database) = server_with_keepalives().await;
    cluster.psql(&database, "CREATE TABLE large AS SELECT repeat('x', 1000) FROM generate_series(1, 80000)");
    let program = std::path::Path::new(cluster.psql_command(&database).get_program()).with_file_name("pg_dump");
    let mut dump = std::process::Command::new(program)
        .args(["-h", &address, "-p", cluster.port(), "-U", SUPERUSER, &database])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    tokio::time::sleep(Duration::from_secs(130)).await;
    let bytes = dump.stdout.take().unwrap().read_to_end(&mut Vec::new()).unwrap();
    assert!(dump.wait().unwrap().success() && bytes > 80_000_000);
}

#[tokio::test]
async fn problems_names_the_transaction_that_holds_overdue_messages() {
    let cluster = Cluster::start_with(&[("max_prepared_transactions", "2"), NO_BACKGROUND_WORKER]);
    let pop = "SELECT lease_id FROM queen.pop('q', lease_seconds => 100)";
    for parallel in ["none", "all"] {
        for case in ["acknowledged", "prepared", "popped"] {
            let database = cluster.fresh_database().await;
            let clock = Clock::stop(&cluster, &database);
            let (operator, worker) =
                (Session::open(&cluster, &database).await, Session::open(&cluster, &database).await);
            operator
                .run(&format!(r#"SELECT queen.configure('q', '{{"parallel": "{parallel}"}}'), queen.pop('q')"#))
                .await;
            operator.run("SELECT queen.push('q', '1')").await;
            let call = match case {
                "popped" => pop.to_owned(),
                _ => format!("SELECT queen.ack_lease('{}')", worker.one(pop).await),
            };
            worker.run(&format!("BEGIN; SAVEPOINT s; {call}")).await;
            let mut name = format!("Session {} ", worker.one("SELECT pg_backend_pid()").await);
            if case == "prepared" {
                worker.run("PREPARE TRANSACTION 'it''s'").await;
                name = "A prepared transaction".to_owned();
            }
            clock.advance(Duration::from_secs(90));
            assert_eq!(problems(&operator).await, 0, "the lease lasts");
            clock.advance(Duration::from_secs(30));
            assert!(operator.pop("'q'").await.is_empty());
            assert_eq!(problems(&operator).await, 1, "{parallel}, {case}");
            let text = operator.one(&format!("SELECT description {PROBLEM} AND queue = 'q'")).await;
            assert!(text.starts_with(&name) && text.contains("120 seconds"), "{text}");
            let stranger = Session::open(&cluster, &database).await;
            stranger.run(OTHER_TENANT).await;
            assert_eq!(problems(&stranger).await, 0);
            operator.run(&operator.one(&format!("SELECT details ->> 'statement' {PROBLEM}")).await).await;
            operator.wait_for("SELECT EXISTS (SELECT FROM queen.pop('q'))").await;
            assert_eq!(problems(&operator).await, 0);
        }
    }
}

#[tokio::test]
async fn problems_names_the_transaction_of_a_first_pop() {
    let cluster = shared_cluster();
    for (preparation, partition) in [
        ("", "NULL"),
        ("SELECT queen.configure_group('q', 'g')", "NULL"),
        ("SELECT queen.pop('q', 'g', partition => 'other')", "'k'"),
        ("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'g', batch => 1)", "NULL"),
    ] {
        let database = cluster.fresh_database().await;
        let clock = Clock::stop(cluster, &database);
        let (operator, worker) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
        operator.run("SELECT queen.push('q', '1', 'other'), queen.push('q', '2', 'k')").await;
        operator.run(preparation).await;
        worker.run("BEGIN").await;
        assert_eq!(worker.pop(&format!("'q', 'g', partition => {partition}, lease_seconds => 100")).await.len(), 1);
        clock.advance(Duration::from_secs(90));
        assert_eq!(problems(&operator).await, 0, "the lease lasts");
        clock.advance(Duration::from_secs(30));
        assert_eq!(operator.rows(&format!("SELECT queue {PROBLEM}")).await.len(), 1, "{preparation}");
    }
}

#[tokio::test]
async fn problems_names_an_old_transaction_only_while_another_waits_for_it() {
    let mark = "SELECT queen.process_once('c', '0190aaaa-0000-7000-8000-00000000000f', 'g')";
    for call in [mark, r#"SELECT queen.push_batch('[{"queue": "q", "payload": 1}]')"#] {
        let cluster = shared_cluster();
        let database = cluster.fresh_database().await;
        let open = || Session::open(cluster, &database);
        let clock = Clock::stop(cluster, &database);
        let (operator, first, second) = (open().await, open().await, open().await);
        operator.run("SELECT queen.push('q', '1')").await;
        operator.run("SELECT queen.pop('q', lease_seconds => 3600)").await;
        first.run(&format!("BEGIN; {call}")).await;
        clock.advance(Duration::from_secs(61));
        assert_eq!(problems(&operator).await, 0);
        let waiting = second.start(call);
        operator.wait_for(&format!("SELECT EXISTS (SELECT {PROBLEM})")).await;
        assert_eq!(
            operator.one(&format!("SELECT details ->> 'pid' {PROBLEM}")).await,
            first.one("SELECT pg_backend_pid()").await
        );
        let statement = operator.one(&format!("SELECT details ->> 'statement' {PROBLEM}")).await;
        first.run("ROLLBACK").await;
        first.run("BEGIN").await;
        assert!(operator.rows(&statement).await.is_empty(), "the statement ends a later transaction");
        waiting.result().await;
    }
}

#[tokio::test]
async fn problems_names_a_handler_that_has_lost_its_lease_although_nobody_waits() {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let clock = Clock::stop(cluster, &database);
    let (operator, handler) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    operator.run("SELECT queen.push('q', '1')").await;
    let id = handler.one("SELECT message_id FROM queen.pop('q', lease_seconds => 100)").await;
    handler.run(&format!("BEGIN; SELECT queen.begin_once('c', '{{{id}}}', 'g')")).await;
    clock.advance(Duration::from_secs(90));
    assert_eq!(problems(&operator).await, 0, "the lease lasts");
    clock.advance(Duration::from_secs(30));
    assert_eq!(operator.pop("'q'").await.len(), 1);
    let statement = operator.one(&format!("SELECT details ->> 'statement' {PROBLEM}")).await;
    let refusal = operator.try_rows(&format!("SET ROLE queen_admin; {statement}")).await.unwrap_err();
    assert_eq!(queen_tests::session::sqlstate(&refusal), "42501");
    assert_eq!(operator.one(&statement).await, "t");
}

#[tokio::test]
async fn next_leases_nothing_to_a_client_that_has_ended_but_serves_a_procedure() {
    let in_procedure = "DO $$ DECLARE lease uuid; messages json; n bigint;
                        BEGIN CALL queen.next('q', '__QUEUE_MODE__', lease, messages, n, timeout_ms => 120000); END $$";
    for (call, left) in [("CALL queen.next('q', timeout_ms => 120000)", 1), (in_procedure, 0)] {
        let cluster = shared_cluster();
        let database = cluster.fresh_database().await;
        let operator = Session::open(cluster, &database).await;
        operator.run("SELECT queen.pop('q')").await;
        let mut consumer = cluster.psql_command(&database).args(["-c", call]).stdout(Stdio::null()).spawn().unwrap();
        let backend = "SELECT FROM pg_stat_activity WHERE datname = current_database() AND query ~ '^(CALL|DO)'";
        operator.wait_for(&format!("SELECT EXISTS ({backend} AND wait_event = 'Extension')")).await;
        consumer.kill().unwrap();
        consumer.wait().unwrap();
        operator.run("SELECT queen.push('q', '1')").await;
        operator.wait_for(&format!("SELECT NOT EXISTS ({backend})")).await;
        assert_eq!(operator.pop("'q'").await.len(), left, "{call}");
    }
}
