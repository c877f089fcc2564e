//! Jobs and events commit and roll back with the transactions of Diesel and SeaORM. `../rust-projects.sh` runs this.

use diesel::sql_types::Text;
use diesel::{Connection, PgConnection, RunQueryDsl};
use queen_jobs::{BoxError, Job, Options, PublishOptions, PushStatement, Subscriber, Worker};
use sea_orm::{ConnectionTrait, Database, DbBackend, Statement, TransactionTrait};
use serde::{Deserialize, Serialize};
use std::future::pending;
use std::sync::mpsc::{Sender, channel};

const KEPT: &str = "Zoë's \\ $1 ?";
const UNDONE: &str = "undone";

#[derive(Serialize, Deserialize)]
struct Welcome {
    name: String,
}

impl Job for Welcome {
    const NAME: &'static str = "welcome";
    const QUEUE: &'static str = "emails";
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
struct SignedUp {
    name: String,
}

fn url(database: &str) -> String {
    format!("{}/{database}", std::env::var("SERVER_URL").expect("SERVER_URL"))
}

fn job_and_event(name: &str) -> Result<[PushStatement; 2], BoxError> {
    Ok([
        PushStatement::job(&Welcome { name: name.into() }, Options::default().unique_per_job(name))?,
        PushStatement::event("shop", &SignedUp { name: name.into() }, PublishOptions::default().key(name))?,
    ])
}

/// Runs the stored jobs and events on the pool of SeaORM, and returns their names.
async fn delivered(database: &str) -> Result<Vec<String>, BoxError> {
    type Names = queen_jobs::State<Sender<String>>;
    let database = Database::connect(url(database)).await?;
    let (sender, names) = channel::<String>();
    let jobs = Worker::new().handle(async |job: Welcome, names: Names| Ok(names.0.send(job.name)?));
    let events = Subscriber::new("shop", "crm")
        .on("SignedUp", async |event: SignedUp, names: Names| Ok(names.0.send(event.name)?));
    for worker in [jobs, events.worker()] {
        let pool = database.get_postgres_connection_pool().clone();
        worker.state(sender.clone()).until_empty().run_until(pool, pending::<()>()).await?;
    }
    Ok(names.try_iter().collect())
}

#[tokio::test]
async fn only_a_committed_transaction_of_diesel_stores_its_job_and_its_event() -> Result<(), BoxError> {
    let mut connection = PgConnection::establish(&url("diesel"))?;
    let mut sign_up = |name| {
        connection.transaction::<(), BoxError, _>(|transaction| {
            for push in job_and_event(name)? {
                diesel::sql_query(push.sql).bind::<Text, _>(push.parameter).execute(transaction)?;
            }
            if name == KEPT { Ok(()) } else { Err("roll back".into()) }
        })
    };
    assert_eq!(sign_up(UNDONE).unwrap_err().to_string(), "roll back");
    sign_up(KEPT)?;
    assert_eq!(delivered("diesel").await?, [KEPT; 2]);
    Ok(())
}

#[tokio::test]
async fn only_a_committed_transaction_of_sea_orm_stores_its_job_and_its_event() -> Result<(), BoxError> {
    let database = Database::connect(url("sea_orm")).await?;
    for name in [UNDONE, KEPT] {
        let transaction = database.begin().await?;
        for push in job_and_event(name)? {
            let statement = Statement::from_sql_and_values(DbBackend::Postgres, push.sql, [push.parameter.into()]);
            transaction.execute_raw(statement).await?;
        }
        if name == KEPT { transaction.commit().await? } else { transaction.rollback().await? }
    }
    assert_eq!(delivered("sea_orm").await?, [KEPT; 2]);
    Ok(())
}

#[test]
fn the_readme_shows_these_calls() {
    let readme = include_str!("../../../crates/queen-jobs/README.md");
    let block = readme.split_once("// Diesel\n").unwrap().1.split_once("```").unwrap().0;
    for line in block.lines().filter(|line| !line.starts_with("//")) {
        assert!(include_str!("transactions.rs").contains(line), "{line}");
    }
}
