//! A cancel request reaches its statement on each kind of connection, and PgBouncer survives it.

use crate::server_keepalives::settings;
use queen_connect::Connector;
use queen_tests::client_host::unused_address;
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::session::{Session, sqlstate};
use queen_tests::tcp_server::Server;

#[tokio::test]
async fn statements_are_cancelled_with_and_without_tls_and_through_pgbouncer() {
    let Server { cluster, address, folder } = Server::start_with_tls(unused_address().leak());
    let observer = Session::open(&cluster, "shop").await;
    let pgbouncer = PgBouncer::start(&cluster, cluster.port(), &format!("listen_addr = {address}")).await;
    let direct = format!("host={address} port={}", cluster.port());
    let servers = [
        pgbouncer.address.clone(),
        pgbouncer.address.replace(&folder, address),
        format!("{direct} sslmode=disable"),
        format!("{direct} sslrootcert={folder}/ca.crt"),
        direct,
    ];
    for server in servers.iter().cycle().take(3 * servers.len()) {
        let connector = Connector::new(settings(server)).unwrap();
        let (client, connection, canceller) = connector.connect_with_canceller().await.unwrap();
        tokio::spawn(connection);
        let cancel = async {
            observer.wait_for("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'").await;
            canceller.cancel(&client).await.unwrap();
        };
        let (result, ()) = tokio::join!(client.batch_execute("SELECT pg_sleep(60)"), cancel);
        assert_eq!(sqlstate(&result.unwrap_err()), "57014", "{server}");
    }
}
