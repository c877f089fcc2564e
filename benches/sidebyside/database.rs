//! Creates a new database for each measurement, and connects to it.

use crate::Result;
use crate::cases::Commit;
use crate::meter::Meter;
use crate::systems::System;
use std::fs;
use tokio_postgres::{Client, NoTls};

pub struct Server {
    /// A connection string without user and database.
    address: String,
    /// The folder with pgmq's SQL and control file.
    pgmq: String,
    superuser: Client,
}

impl Server {
    pub async fn connect() -> Result<Server> {
        let address = variable("BENCH_SERVER")?;
        let superuser = connect(&format!("{address} user=postgres")).await?;
        superuser.batch_execute("CREATE ROLE application LOGIN").await?;
        Ok(Server { address, pgmq: variable("BENCH_PGMQ")?, superuser })
    }

    /// Names the version of each system, and fails if one is missing.
    pub async fn versions(&self) -> Result<String> {
        let control = self.read_pgmq("pgmq.control")?;
        let pgmq = control.lines().find_map(|line| line.strip_prefix("default_version = "));
        let postgres: String = self.superuser.query_one("SHOW server_version", &[]).await?.get(0);
        Ok(format!(
            "queen {} (commit {}), pgmq {}, PgQ {}, PostgreSQL {}",
            self.extension_version("queen").await?,
            variable("BENCH_COMMIT")?,
            pgmq.ok_or("pgmq.control names no version")?.trim_matches('\''),
            self.extension_version("pgq").await?,
            postgres.split(' ').next().unwrap_or_default(),
        ))
    }

    async fn extension_version(&self, name: &str) -> Result<String> {
        let sql = "SELECT default_version FROM pg_available_extensions WHERE name = $1";
        let row = self.superuser.query_opt(sql, &[&name]).await?;
        Ok(row.ok_or(format!("install the extension {name} into the PostgreSQL of PG_CONFIG"))?.get(0))
    }

    fn read_pgmq(&self, file: &str) -> Result<String> {
        let path = format!("{}/{file}", self.pgmq);
        Ok(fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?)
    }

    /// Replaces the database of the previous measurement with one that has an empty queue of `system`.
    pub async fn new_database(&self, system: System) -> Result<Database> {
        self.superuser.batch_execute("DROP DATABASE IF EXISTS bench WITH (FORCE)").await?;
        self.superuser.batch_execute("CREATE DATABASE bench OWNER application").await?;
        let address = format!("{} dbname=bench", self.address);
        let superuser = connect(&format!("{address} user=postgres")).await?;
        superuser.batch_execute(system.install_sql()).await?;
        let database = Database { system, address, meter: Meter::new(&superuser).await?, superuser };

        let application = database.connect(Commit::Synchronous).await?;
        if system == System::Pgmq {
            application.batch_execute(&self.read_pgmq("sql/pgmq.sql")?).await?;
        }
        application.batch_execute(system.create_sql()).await?;
        application.batch_execute("CREATE TABLE orders (id bigserial PRIMARY KEY, state text)").await?;
        database.superuser.batch_execute("CHECKPOINT").await?;
        Ok(database)
    }
}

pub struct Database {
    pub system: System,
    pub superuser: Client,
    pub meter: Meter,
    address: String,
}

impl Database {
    pub fn application_url(&self) -> String {
        format!("{} user=application", self.address)
    }

    /// Connects with the application's role.
    pub async fn connect(&self, commit: Commit) -> Result<Client> {
        let client = connect(&self.application_url()).await?;
        if let Commit::Asynchronous = commit {
            client.batch_execute("SET synchronous_commit = off").await?;
        }
        // A plan that is made while the table is nearly empty would go on scanning all of it, which is unfair.
        if matches!(self.system, System::JobTable | System::Pgmq) {
            client.batch_execute("SET enable_seqscan = off").await?;
        }
        Ok(client)
    }

    pub async fn connect_as_superuser(&self) -> Result<Client> {
        connect(&format!("{} user=postgres", self.address)).await
    }

    pub async fn size(&self) -> Result<f64> {
        Ok(self.superuser.query_one("SELECT pg_database_size('bench')::float8", &[]).await?.get(0))
    }
}

async fn connect(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn variable(name: &str) -> Result<String> {
    Ok(std::env::var(name).map_err(|_| format!("{name} is not set; start this program with run.sh"))?)
}
