//! Our connections set the server's keepalives, but only for their own sessions, and only if nobody has chosen values.

use queen_connect::{Connector, Environment, Settings};
use queen_tests::SUPERUSER;
use queen_tests::client_host::unused_address;
use queen_tests::pgbouncer::PgBouncer;
use queen_tests::tcp_server::Server;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

pub fn settings(address: &str) -> Settings {
    let environment: Environment = std::iter::empty::<(String, String)>().collect();
    Settings::read(&format!("user=reader dbname=shop {address}"), &environment).unwrap()
}

fn reading_promptly(address: &str) -> Settings {
    let mut settings = settings(address);
    settings.promise_prompt_reads();
    settings
}

/// Returns those of count, idle time, interval and user timeout that the session has set.
async fn set_by(settings: Settings) -> String {
    let (client, connection) = Connector::new(settings).unwrap().connect().await.unwrap();
    tokio::spawn(connection);
    let sql = "SELECT coalesce(string_agg(setting, ' ' ORDER BY name), '') FROM pg_settings WHERE name ~ '^tcp_' AND source = 'session'";
    client.query_typed_one(sql, &[]).await.unwrap().get(0)
}

/// Relays one connection, like a pooler whose invented process id looks real. PgBouncer's rarely does.
async fn announce_process_1(listener: TcpListener, server: String) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = listener.accept().await?.0.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    loop {
        let kind = from_server.read_u8().await?;
        let length = from_server.read_u32().await?;
        let mut body = vec![0; length as usize - 4];
        from_server.read_exact(&mut body).await?;
        if kind == b'K' {
            body[..4].copy_from_slice(&1_i32.to_be_bytes());
        }
        to_client.write_all(&[&[kind][..], &length.to_be_bytes(), &body].concat()).await?;
    }
}

#[tokio::test]
async fn keepalives_are_set_unless_they_are_chosen_or_the_session_is_shared() {
    let Server { cluster, address, .. } = Server::start_with_tls(unused_address().leak());
    let direct = format!("host={address} port={}", cluster.port());
    for mode in ["disable", "prefer", "require sslaccept=accept_invalid_certs"] {
        assert_eq!(set_by(settings(&format!("{direct} sslmode={mode}"))).await, "3 30 10", "{mode}");
    }
    assert_eq!(set_by(reading_promptly(&direct)).await, "3 30 10 60000");
    assert_eq!(set_by(reading_promptly(&format!("{direct} keepalives=0"))).await, "");
    assert_eq!(set_by(reading_promptly(&format!("{direct} options=-ctcp_user_timeout=0"))).await, "3 30 10");
    assert_eq!(set_by(settings(&format!("{direct} options=-ctcp_keepalives_count=0"))).await, "");

    let over_tcp = format!("listen_addr = {address}\n[databases]\nshop = {direct} user=reader");
    let pgbouncer = PgBouncer::start(&cluster, cluster.port(), &over_tcp).await;
    let port = pgbouncer.address.rsplit(' ').next().unwrap();
    assert_eq!(set_by(reading_promptly(&format!("host={address} {port}"))).await, "");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let pooler = format!("host=127.0.0.1 port={} sslmode=disable", listener.local_addr().unwrap().port());
    tokio::spawn(announce_process_1(listener, format!("{address}:{}", cluster.port())));
    assert_eq!(set_by(reading_promptly(&pooler)).await, "");

    for choice in ["idle = 100", "interval = 20", "count = 5"] {
        cluster.psql(SUPERUSER, &format!("ALTER DATABASE shop SET tcp_keepalives_{choice}"));
    }
    assert_eq!(set_by(reading_promptly(&direct)).await, "200000");
}
