//! Connection strings mean to us what they mean to psql. The cases are in `connection_strings.txt` and
//! `certificates.txt`.

use queen_connect::{Connector, Environment, Settings};
use queen_tests::SUPERUSER;
use queen_tests::sidecar::program;
use queen_tests::tcp_server::Server;
use std::net::TcpListener;
use std::process::Command;
use tokio_postgres::SimpleQueryMessage;

const WHO_AM_I: &str = "SELECT concat_ws(' ', CASE WHEN ssl THEN 'tls' ELSE 'plain' END, host(inet_server_addr()), session_user, \
                        current_user, current_database(), version, client_dn, nullif(current_setting('application_name'), 'psql')) \
                        FROM pg_stat_ssl WHERE pid = pg_backend_pid()";

type Variables = [(String, String)];

/// Returns the result of [`WHO_AM_I`], or `refused` and the reason.
fn ask_psql(server: &Server, text: &str, variables: &Variables) -> String {
    let mut psql = Command::new(server.cluster.psql_command(SUPERUSER).get_program());
    psql.env_clear().env("HOME", &server.folder).envs(variables.iter().cloned());
    let output = psql.args(["-XwAt", "-d", text, "-c", WHO_AM_I]).output().unwrap();
    match output.status.success() {
        true => String::from_utf8_lossy(&output.stdout).trim().to_owned(),
        false => format!("refused {}", String::from_utf8_lossy(&output.stderr).trim()),
    }
}

/// As [`ask_psql`].
async fn ask_us(text: &str, variables: &Variables) -> String {
    let ask = async {
        let environment: Environment = variables.iter().cloned().collect();
        let (client, connection) = Connector::new(Settings::read(text, &environment)?)?.connect().await?;
        tokio::spawn(connection);
        Ok::<_, Box<dyn std::error::Error>>(client.simple_query(WHO_AM_I).await?)
    };
    match ask.await.as_deref() {
        Ok([_, SimpleQueryMessage::Row(row), _]) => row.get(0).unwrap().trim().to_owned(),
        Ok(messages) => panic!("{messages:?}"),
        Err(error) => format!("refused {error}"),
    }
}

/// Returns what is wrong, if the programs do not give the `expected` result of a line in `connection_strings.txt`.
async fn compare(server: &Server, expected: &str, text: &str, variables: &Variables) -> Option<String> {
    let (psql, ours) = (ask_psql(server, text, variables), ask_us(text, variables).await);
    let is_right = match expected.split_once('/') {
        Some((of_psql, of_us)) => psql.starts_with(of_psql) && ours.starts_with(of_us),
        None if expected == "refused" => psql.starts_with(expected) && ours.starts_with(expected),
        None => psql.starts_with(expected) && ours == psql,
    };
    (!is_right || ours.contains("s3cret"))
        .then(|| format!("{text} {variables:?}\n  expected: {expected}\n  psql: {psql}\n  ours: {ours}\n"))
}

#[tokio::test]
async fn connection_strings_reach_what_they_reach_in_psql() {
    let servers = [Server::start_with_tls("127.66.33.1"), Server::start("127.66.33.2")];
    servers[0].cluster.psql(SUPERUSER, "ALTER ROLE reader SET default_transaction_read_only = on");
    let lines =
        include_str!("connection_strings.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut problems = String::new();
    for line in lines {
        for (n, server) in servers.iter().enumerate() {
            let line = line
                .replace("{URL}", "postgresql://ada:s3cret@{H}:{P}/shop")
                .replace("{AT}", "host={H} port={P}")
                .replace("{ADA}", "user=ada password=s3cret dbname=shop")
                .replace("{H}", server.address)
                .replace("{O}", servers[1 - n].address)
                .replace("{P}", server.cluster.port())
                .replace("{S}", &server.folder)
                .replace("{F}", &servers[0].folder)
                .replace("{LF}", "\n");
            let columns: Vec<&str> = line.split(" | ").collect();
            let variables =
                columns.get(3).into_iter().flat_map(|list| list.split(' ')).filter_map(|pair| pair.split_once('='));
            let variables: Vec<_> = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            problems.extend(compare(server, columns[n], columns[2], &variables).await);
        }
    }
    assert!(problems.is_empty(), "{problems}");
}

#[tokio::test]
async fn certificates_of_the_manual_are_accepted_and_bad_ones_are_not() {
    let server = Server::start_with_tls("127.66.33.3");
    let (address, port, folder) = (server.address, server.cluster.port(), &server.folder);
    let mut problems = String::new();
    for (certificate, authority, expected) in [
        ("version1", "ca", "tls"),
        ("below_intermediate", "ca", "tls"),
        ("common_name", "ca", "tls"),
        ("self", "self", "tls"),
        ("self", "ca", "refused"),
        ("other_name", "ca", "refused"),
        ("expired", "ca", "refused"),
        ("forged", "ca", "refused"),
        ("below_client", "ca", "refused"),
        ("below_restricted", "ca", "refused"),
        ("for_clients", "ca", "refused"),
    ] {
        server.present(certificate);
        let login = format!("hostaddr={address} port={port} user=only_tls dbname=shop application_name={certificate}");
        let checked = format!("sslmode=verify-full sslrootcert={folder}/{authority}.crt");
        for (options, expected) in [
            (format!("host=db.test {checked}"), expected),
            (format!("host=db.test {checked} ssl_max_protocol_version=TLSv1.2"), expected),
            (format!("host=wrong.test {checked}"), "refused"),
            (String::new(), "tls"),
        ] {
            problems.extend(compare(&server, expected, &format!("{login} {options}"), &[]).await);
        }
    }
    assert!(problems.is_empty(), "{problems}");
}

#[test]
fn authorities_and_lists_have_the_limits_that_they_have_in_psql() {
    let server = Server::start_with_tls("127.66.33.6");
    server.cluster.psql("shop", "CREATE EXTENSION queen; GRANT queen_viewer TO ada");
    let (address, port, folder) = (server.address, server.cluster.port(), &server.folder);
    let bundle = |option: &str, names: &str, kind: &str| {
        if names == "-" {
            return String::new();
        }
        let read = |name| std::fs::read_to_string(format!("{folder}/{name}.{kind}")).unwrap();
        std::fs::write(format!("{folder}/bundle.{kind}"), names.split(' ').map(read).collect::<String>()).unwrap();
        format!("{option}={folder}/bundle.{kind}")
    };
    let variables = [("SSL_CERT_FILE".to_owned(), format!("{folder}/ca.crt"))];
    let (mut problems, mut presented) = (String::new(), "server");
    for line in include_str!("certificates.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let columns: Vec<&str> = line.split(" | ").collect();
        if std::mem::replace(&mut presented, columns[0]) != columns[0] {
            server.present(presented);
        }
        let host = if line.contains("host=") { "" } else { "host=db.test" };
        let text = format!(
            "{host} hostaddr={address} port={port} user=ada password=s3cret dbname=shop sslmode=verify-full {} {} {}",
            bundle("sslrootcert", columns[1], "crt"),
            bundle("sslcrl", columns[2], "crl"),
            columns.get(5).unwrap_or(&"").replace("{F}", folder)
        );
        let psql = ask_psql(&server, &text, &variables);
        let mut list = Command::new(program());
        let output =
            list.args(["dlq", "list"]).env_clear().env("DATABASE_URL", &text).envs(variables.clone()).output().unwrap();
        let (ours, said) =
            (if output.status.success() { "tls" } else { "refused" }, String::from_utf8_lossy(&output.stderr));
        let (of_psql, of_us) = columns[3].split_once('/').unwrap_or((columns[3], columns[3]));
        let has_said_it = if columns[4] == "-" { said.is_empty() } else { said.contains(columns[4]) };
        if !psql.starts_with(of_psql) || ours != of_us || !has_said_it {
            problems += &format!("{line}\n  psql: {psql}\n  ours: {ours} {said}\n");
        }
    }
    assert!(problems.is_empty(), "{problems}");
}

#[tokio::test]
async fn a_silent_host_leaves_time_for_the_next() {
    let server = Server::start("127.66.33.4");
    // The kernel accepts connections for a listener that never answers.
    let silent = TcpListener::bind((server.address, 0)).unwrap();
    let ports = format!("{},{}", silent.local_addr().unwrap().port(), server.cluster.port());
    let text = format!("host={0},{0} port={ports} user=reader dbname=shop connect_timeout=2", server.address);
    server.cluster.psql("shop", "CREATE EXTENSION queen; GRANT queen_viewer TO reader");
    // Unless it is told otherwise, `queen` looks for the primary, and takes one that is read-only by default.
    server.cluster.psql("shop", "ALTER ROLE reader SET default_transaction_read_only = on");
    let mut command = Command::new(program());
    let mut list = command
        .args(["dlq", "list"])
        .env_clear()
        .env("DATABASE_URL", &text)
        .stdout(std::process::Stdio::null())
        .spawn()
        .unwrap();
    assert!(ask_us(&text, &[]).await.starts_with("plain"));
    assert!(list.wait().unwrap().success());
}
