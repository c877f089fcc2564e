//! TLS connections to the database, and passwords from files.

use queen_tests::sidecar::program;
use queen_tests::{Cluster, SUPERUSER};
use std::process::{Command, Output};

/// Starts PostgreSQL on `address`, which must be in 127.0.0.0/8, with a certificate for it. The returned folder has the
/// certificate of its authority, `ca.crt`. The login `guest` has the password `s3 cret`.
fn start_cluster_with_tls(address: &str) -> (Cluster, String) {
    let cluster = Cluster::start_with(&[("listen_addresses", address)]);
    let folder = cluster.socket_dir().display().to_string();
    let hba = cluster.psql(SUPERUSER, "SHOW hba_file");
    let key = "openssl req -newkey rsa:2048 -nodes -subj";
    for command in [
        format!("{key} /CN=authority -x509 -days 2 -keyout ca.key -out ca.crt"),
        format!("{key} /CN=stranger -x509 -days 2 -keyout stranger.key -out stranger.crt"),
        format!("{key} /CN=server -keyout server.key -out server.csr"),
        format!("echo subjectAltName=IP:{address} > names"),
        "openssl x509 -req -days 2 -in server.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile names -out server.crt"
            .to_owned(),
        "chmod 600 server.key && chmod 644 ca.crt stranger.crt && chmod 755 .".to_owned(),
        format!("echo local all all trust > {hba} && echo hostssl all all 127.0.0.0/8 scram-sha-256 >> {hba}"),
    ] {
        // PostgreSQL runs the commands, because its user must own the key.
        cluster.psql(SUPERUSER, &format!("COPY (SELECT 1) TO PROGRAM 'cd {folder} && cat > /dev/null && ({command}) 2>&1'"));
    }
    let file = |name: &str| format!("{folder}/{name}");
    cluster.configure(&[("ssl", "on"), ("ssl_cert_file", &file("server.crt")), ("ssl_key_file", &file("server.key"))]);
    cluster.psql(SUPERUSER, "CREATE EXTENSION queen");
    cluster.psql(SUPERUSER, "CREATE ROLE guest LOGIN PASSWORD 's3 cret' IN ROLE queen_viewer");
    cluster.psql(SUPERUSER, "SELECT pg_reload_conf()");
    (cluster, folder)
}

/// Runs `queen dlq list` with this connection string and environment.
fn run_list(url: &str, environment: &[(&str, &str)]) -> Output {
    Command::new(program())
        .args(["dlq", "list"])
        .env_clear()
        .env("DATABASE_URL", url)
        .envs(environment.iter().copied())
        .output()
        .unwrap()
}

#[test]
fn certificates_are_checked_according_to_sslmode() {
    let address = "127.66.32.1";
    let (cluster, folder) = start_cluster_with_tls(address);
    let port = cluster.port();
    let connect = |host: &str, options: &str| {
        let url = format!("postgresql://guest@{host}:{port}/postgres?{options}");
        let output = run_list(&url, &[("PGPASSWORD", "s3 cret")]);
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let known = format!("sslrootcert={folder}/ca.crt");
    let stranger = format!("sslrootcert={folder}/stranger.crt");
    for (options, expected) in [
        (format!("sslmode=verify-full&{known}"), true),
        (format!("sslmode=verify-ca&{known}"), true),
        (format!("sslmode=require&{known}"), true),
        (format!("sslmode=verify-full&{stranger}"), false),
        (format!("sslmode=verify-ca&{stranger}"), false),
        ("sslmode=require".to_owned(), false),
        ("sslmode=prefer".to_owned(), true),
        ("sslmode=disable".to_owned(), false),
    ] {
        let (connected, error) = connect(address, &options);
        assert_eq!(connected, expected, "{options}: {error}");
    }
    let without_host_name = format!("hostaddr={address} port={port} user=guest dbname=postgres");
    let output = run_list(&without_host_name, &[("PGPASSWORD", "s3 cret")]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let output = run_list(&format!("host={folder} {without_host_name}"), &[]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("both `hostaddr` and a socket folder"));
    let (connected, error) = connect(address, "sslmode=verify-full&sslrootcert=/nowhere");
    assert!(!connected && error.contains("sslrootcert: cannot read /nowhere"), "{error}");
}

#[test]
fn password_is_read_from_a_file() {
    let address = "127.66.32.2";
    let (cluster, folder) = start_cluster_with_tls(address);
    let port = cluster.port();
    let path = std::env::temp_dir().join(format!("queen-secret-{}", std::process::id()));
    std::fs::write(&path, "s3 cret\n").unwrap();
    let path = path.to_str().unwrap();
    let url = format!("postgresql://guest@{address}:{port}/postgres?sslmode=verify-full&sslrootcert={folder}/ca.crt");
    let output = run_list(&url, &[("PGPASSWORD_FILE", path)]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for (environment, expected) in [
        (vec![("PGPASSWORD_FILE", "/nowhere")], "PGPASSWORD_FILE: cannot read /nowhere"),
        (vec![("PGPASSWORD_FILE", path), ("PGPASSWORD", "x")], "PGPASSWORD and PGPASSWORD_FILE are both set"),
    ] {
        let output = run_list(&url, &environment);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(expected) && !error.contains("s3 cret"), "{error}");
    }
    std::fs::remove_file(path).unwrap();
}
