//! A cluster that listens on TCP, with or without TLS, and has a login for each kind of authentication.

use crate::{Cluster, NO_BACKGROUND_WORKER, SUPERUSER};

const LOGINS: &str = "CREATE ROLE ada LOGIN PASSWORD 's3cret'; CREATE ROLE odd LOGIN PASSWORD 'a://b c@&';
                      CREATE ROLE slash LOGIN PASSWORD 'a/b%'; CREATE ROLE certified LOGIN; CREATE ROLE reader LOGIN;
                      CREATE ROLE only_tls LOGIN; CREATE ROLE only_plain LOGIN";
const HBA: &str = "local all all trust\nhostssl all certified all cert\nhostssl all only_tls all trust\n\
                   hostnossl all only_plain all trust\nhost all reader all trust\n\
                   host all ada,odd,slash all scram-sha-256\n";

pub struct Server {
    pub cluster: Cluster,
    pub address: &'static str,
    pub folder: String,
}

impl Server {
    /// Each test has its own addresses in 127.0.0.0/8.
    pub fn start(address: &'static str) -> Server {
        let server = Server::create(address);
        // PostgreSQL refuses the method `cert` without TLS.
        std::fs::write(server.cluster.data().join("pg_hba.conf"), HBA.replace(" cert\n", " reject\n")).unwrap();
        server.cluster.restart();
        server
    }

    pub fn start_with_tls(address: &'static str) -> Server {
        let server = Server::create(address);
        let (cluster, folder) = (&server.cluster, &server.folder);
        std::fs::write(format!("{folder}/certificates.sh"), include_str!("../http/certificates.sh")).unwrap();
        // PostgreSQL runs the script, because its user must own the keys.
        cluster.psql(
            SUPERUSER,
            &format!("COPY (SELECT WHERE false) TO PROGRAM 'cd {folder} && sh certificates.sh {address}'"),
        );
        std::fs::write(cluster.data().join("pg_hba.conf"), HBA).unwrap();
        cluster.configure(&[("ssl", "on"), ("ssl_ca_file", &format!("{folder}/ca.crt"))]);
        server.present("server");
        server
    }

    fn create(address: &'static str) -> Server {
        let cluster = Cluster::start_with(&[("listen_addresses", address), NO_BACKGROUND_WORKER]);
        cluster.psql(SUPERUSER, LOGINS);
        cluster.psql(SUPERUSER, "CREATE DATABASE shop");
        Server { folder: cluster.socket_dir().display().to_string(), cluster, address }
    }

    pub fn present(&self, certificate: &str) {
        let file = |kind: &str| format!("{}/{certificate}.{kind}", self.folder);
        self.cluster.configure(&[("ssl_cert_file", &file("crt")), ("ssl_key_file", &file("key"))]);
        self.cluster.restart();
    }
}
