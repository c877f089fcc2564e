//! A command ends if the database is silent, and goes on if it is only slow.

use crate::silence::{LOCK_PARTITION, local_url, wait_until_blocked};
use crate::traffic::RECOVERY_TIMEOUT;
use queen_tests::client_host::unused_address;
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::relay::Relay;
use queen_tests::session::Session;
use queen_tests::sidecar::program;
use queen_tests::{Cluster, shared_cluster};
use std::io::Write;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};
use tokio::time::sleep;

fn start(url: &str, arguments: &[&str]) -> Child {
    let mut command = Command::new(program());
    command.args(arguments).env_clear().env("DATABASE_URL", url);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

pub fn start_push(url: &str) -> Child {
    let mut command = start(url, &["push", "q", "--key", "0"]);
    command.stdin.take().unwrap().write_all(b"{}\n").unwrap();
    command
}

/// Waits for a command with little output, and kills it if it hangs.
pub async fn end_of(mut command: Child) -> Output {
    let began = Instant::now();
    while command.try_wait().unwrap().is_none() && began.elapsed() < RECOVERY_TIMEOUT {
        sleep(Duration::from_millis(100)).await;
    }
    _ = command.kill();
    command.wait_with_output().unwrap()
}

async fn assert_commands_end(outage: &str, fall_silent: fn(&Relay)) {
    let cluster = shared_cluster();
    let database = cluster.fresh_database().await;
    let relay = Relay::start(cluster).await;
    let url = local_url(relay.port, &database);
    let (locker, observer) = (Session::open(cluster, &database).await, Session::open(cluster, &database).await);
    locker.run("SELECT queen.push('q', '0', '0')").await;
    locker.run("BEGIN; LOCK queen.segment, queen.dead_letter_record").await;
    let commands = [start_push(&url), start(&url, &["tail", "q", "--follow"]), start(&url, &["dlq", "export"])];
    for program in ["queen push", "queen tail", "queen dlq"] {
        wait_until_blocked(&observer, program).await;
    }
    fall_silent(&relay);
    let began = Instant::now();
    locker.run("ROLLBACK").await;
    for command in commands {
        let output = end_of(command).await;
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("the database was lost"), "{output:?}");
    }
    println!("{outage}: the commands ended after {} s", began.elapsed().as_secs());
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_end_if_their_connection_is_silent() {
    assert_commands_end("a silent proxy", Relay::silence_connections).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_end_if_logins_hang_too() {
    assert_commands_end("a hanging server", Relay::cut_off).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_outlast_two_minutes_of_a_slow_statement_or_a_stalled_pipe() {
    const DEAD_LETTERS: usize = 1100;
    let address = unused_address();
    let cluster = Cluster::start_with(&[("listen_addresses", &address)]);
    let database = cluster.fresh_database().await;
    let session = Session::open(&cluster, &database).await;
    for sql in [
        "CREATE ROLE single LOGIN CONNECTION LIMIT 1 IN ROLE queen_producer",
        "CREATE ROLE producer LOGIN IN ROLE queen_producer",
        &format!("SELECT queen.push('dead', to_jsonb(repeat('x', 5000))) FROM generate_series(1, {DEAD_LETTERS})"),
        &format!(
            "SELECT queen.nack(p.lease_id, p.transaction_id, 'boom', 'dlq')
               FROM queen.pop('dead', 'g', {DEAD_LETTERS}, subscription_mode => 'all') p"
        ),
        LOCK_PARTITION,
    ] {
        session.run(sql).await;
    }
    let pooler = PgBouncer::start(&cluster, cluster.port(), "").await;
    let full_pooler = PgBouncer::start(&cluster, cluster.port(), "default_pool_size = 1").await;
    let direct = format!("host={address} port={}", cluster.port());
    let url = |server: &str, login: &str| format!("{server} user={login} dbname={database}");
    let urls = [
        url(&direct, "producer"),
        url(&direct, "single"),
        url(&pooler.address, "postgres"),
        url(&full_pooler.address, "postgres"),
    ];
    let pushes = urls.map(|url| start_push(&url));
    let export = start(&url(&direct, "postgres"), &["dlq", "export"]);
    sleep(Duration::from_secs(125)).await;
    session.run("ROLLBACK").await;
    let exported = export.wait_with_output().unwrap();
    assert!(exported.status.success(), "{}", String::from_utf8_lossy(&exported.stderr));
    assert_eq!(String::from_utf8_lossy(&exported.stdout).lines().count(), DEAD_LETTERS);
    for push in pushes {
        let output = end_of(push).await;
        assert!(output.status.success(), "{output:?}");
    }
}
