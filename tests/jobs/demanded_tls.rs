//! The library and the command `queen` obey a connection string that demands TLS.

use queen_tests::sidecar::program;
use queen_tests::tcp_server::Server;
use std::process::Command;

#[tokio::test]
async fn no_program_connects_in_plain_text_if_tls_is_demanded() {
    let server = Server::start("127.66.33.5");
    let url = format!("postgresql://reader@{}:{}/shop", server.address, server.cluster.port());
    let pairs = format!("host={} port={} user=reader dbname=shop", server.address, server.cluster.port());
    let is_refusal =
        |error: &str| error.contains("server does not support TLS") || error.contains("no certificate authorities");
    for (text, sslmode) in [
        (format!("{url}?sslrootcert=system"), ""),
        (format!("{url}?sslmode=disable&sslmode=require"), ""),
        (format!("{url}&sslmode=require"), ""),
        (format!("{pairs} sslmode = require"), ""),
        (url.clone(), "verify-full"),
    ] {
        let mut list = Command::new(program());
        let output =
            list.args(["dlq", "list"]).env_clear().env("DATABASE_URL", &text).env("PGSSLMODE", sslmode).output();
        let error = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(is_refusal(&error), "{text}: {error}");
        if sslmode.is_empty() {
            let error = format!("{:?}", queen_jobs::connect(&text).await.unwrap_err());
            assert!(is_refusal(&error), "{text}: {error}");
        }
    }
    let error = queen_jobs::connect(&format!("{url}?target_session_attrs=standby")).await.unwrap_err();
    assert!(format!("{error:?}").contains("the server is not a standby"), "{error:?}");
}
