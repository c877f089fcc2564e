//! Producers and consumers. Each has a connection and prepared statements, and checks the counts that they return.

use crate::Result;
use crate::payload::{self, Payloads};
use crate::systems::{Pop, Push, System};
use tokio_postgres::types::private::BytesMut;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, Row, Statement};

const FEW_PARTITIONS: usize = 16;
/// In `Push::ManyToPartitions`, each client has partitions of its own, so that none waits for another's locks.
const PARTITIONS_PER_CLIENT: usize = 2_500;

pub struct Producer {
    client: Client,
    system: System,
    push: Push,
    statement: Statement,
    single_push: Statement,
    insert_order: Statement,
    payloads: Payloads,
    number: usize,
    pushed: usize,
}

impl Producer {
    pub async fn new(client: Client, system: System, push: Push, number: usize) -> Result<Producer> {
        Ok(Producer {
            statement: client.prepare(system.push_sql(push)).await?,
            single_push: client.prepare(system.push_sql(Push::One)).await?,
            insert_order: client.prepare("INSERT INTO orders (state) VALUES ('new')").await?,
            payloads: Payloads::new(number as u64),
            pushed: 0,
            client,
            system,
            push,
            number,
        })
    }

    /// Pushes one message for each of these times, with one statement.
    pub async fn push(&mut self, due: &[u64]) -> Result {
        let payloads: Vec<String> = due.iter().map(|&due| self.payloads.make(due)).collect();
        let (client, statement) = (&self.client, &self.statement);
        let partitions = (self.pushed..self.pushed + due.len())
            .map(|n| format!("p{}", self.number * PARTITIONS_PER_CLIENT + n % PARTITIONS_PER_CLIENT));
        let stored = match (self.system, self.push) {
            (_, Push::OneAfterInsert) => {
                client.batch_execute("BEGIN").await?;
                client.execute(&self.insert_order, &[]).await?;
                let stored = client.execute(statement, &[&payloads[0]]).await?;
                client.batch_execute("COMMIT").await?;
                stored
            }
            (System::Queen, Push::OneToPartition) => {
                let partition = format!("p{}", (self.number + self.pushed) % FEW_PARTITIONS);
                client.execute(statement, &[&payloads[0], &partition]).await?
            }
            _ if due.len() == 1 => client.execute(&self.single_push, &[&payloads[0]]).await?,
            (System::Queen, Push::ManyAsText | Push::Batch) => {
                let items = payloads.iter().map(|payload| format!(r#"{{"queue":"q","payload":{payload}}}"#));
                client.execute(statement, &[&json_array(items)]).await?
            }
            (System::Queen, Push::ManyToPartitions | Push::BatchToPartitions) => {
                let items = payloads.iter().zip(partitions).map(|(payload, partition)| {
                    format!(r#"{{"queue":"q","partition":"{partition}","payload":{payload}}}"#)
                });
                client.execute(statement, &[&json_array(items)]).await?
            }
            (_, Push::ManyToPartitions | Push::BatchToPartitions) => {
                client.execute(statement, &[&payloads, &partitions.collect::<Vec<_>>()]).await?
            }
            _ => client.execute(statement, &[&payloads]).await?,
        };
        self.pushed += due.len();
        check_count("pushed", stored, due.len())
    }
}

fn json_array(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

pub struct Consumer {
    client: Client,
    system: System,
    statements: Vec<Statement>,
    /// The lease that the following call of `next` completes, and its number of messages.
    lease: (Option<Raw>, usize),
}

impl Consumer {
    pub async fn new(client: Client, system: System, pop: Pop) -> Result<Consumer> {
        let mut statements = Vec::new();
        for sql in system.pop_sql(pop) {
            statements.push(client.prepare(&sql).await?);
        }
        Ok(Consumer { client, system, statements, lease: (None, 0) })
    }

    /// Takes and acknowledges messages. Returns the latency of each in µs, from when it was due until it arrived.
    pub async fn consume(&mut self) -> Result<Vec<u64>> {
        let client = &self.client;
        match &self.statements[..] {
            [next] => {
                let row = client.query_one(next, &[&self.lease.0]).await?;
                let latencies = latencies(std::slice::from_ref(&row))?;
                check_count("completed", row.try_get::<_, Option<i64>>(2)?.unwrap_or(0) as u64, self.lease.1)?;
                self.lease = (row.try_get(0)?, latencies.len());
                Ok(latencies)
            }
            [pop, ack] => {
                let rows = client.query(pop, &[]).await?;
                let Some(first) = rows.first() else { return Ok(Vec::new()) };
                let latencies = latencies(&rows)?;
                let completed = if self.system == System::Queen {
                    client.query_one(ack, &[&first.try_get::<_, Raw>(0)?]).await?.try_get::<_, i64>(0)? as u64
                } else {
                    client.execute(ack, &[&rows.iter().map(|row| row.get(0)).collect::<Vec<i64>>()]).await?
                };
                check_count("completed", completed, latencies.len())?;
                Ok(latencies)
            }
            [next_batch, read_batch, finish_batch] => {
                let batch: Option<i64> = client.query_one(next_batch, &[]).await?.try_get(0)?;
                let Some(batch) = batch else { return Ok(Vec::new()) };
                let latencies = latencies(&client.query(read_batch, &[&batch]).await?)?;
                client.execute(finish_batch, &[&batch]).await?;
                Ok(latencies)
            }
            _ => Err("a consumer has one to three statements".into()),
        }
    }
}

/// Returns the latency of each payload in the second column.
fn latencies(rows: &[Row]) -> Result<Vec<u64>> {
    let now = payload::now();
    let mut latencies = Vec::new();
    for row in rows {
        let Some(json) = row.try_get::<_, Option<Raw>>(1)? else { continue };
        latencies.extend(payload::due_times(str::from_utf8(&json.0)?).map(|due| now.saturating_sub(due)));
    }
    Ok(latencies)
}

fn check_count(action: &str, actual: u64, expected: usize) -> Result {
    if actual == expected as u64 { Ok(()) } else { Err(format!("{action} {actual} of {expected} messages").into()) }
}

/// A value of any type in PostgreSQL's binary format, so that neither side spends time on converting it.
#[derive(Debug)]
struct Raw(Vec<u8>);

impl FromSql<'_> for Raw {
    fn from_sql(_: &Type, bytes: &[u8]) -> Result<Raw> {
        Ok(Raw(bytes.to_vec()))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl ToSql for Raw {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull> {
        out.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}
