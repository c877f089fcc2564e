//! The law of retries: for a consumer that follows the guides, a message's outcome, runs and pauses depend only on its own
//! script. Neither the size of its batch matters, nor its neighbours, nor whether its partition is ordered.

use crate::recommended_sidecar;
use queen_tests::Client;
use queen_tests::sidecar::{Sidecar, Value, json};
use std::collections::HashSet;

const RANDOM_SCRIPTS: usize = 60;
/// The others succeed, and fill the largest batch.
const MESSAGES: usize = 280;
const RETRY_LIMIT: usize = 12;
/// The queue option `parallel`, and the size of a batch.
const LAYOUTS: [(&str, i32); 4] = [("none", 1), ("none", 7), ("none", 200), ("all", 7)];

/// The statuses of a message's runs. The last one repeats.
type Script = Vec<&'static str>;

fn random_script(random: &mut fastrand::Rng) -> Script {
    let mut script = match random.u8(..20) {
        0 => vec!["retry"; 21],
        1..5 => vec!["failed"],
        5..9 => (0..random.u8(1..5)).map(|_| ["failed", "retry", "release"][random.usize(..3)]).collect(),
        _ => Vec::new(),
    };
    script.push(match random.u8(..20) {
        0 => "failed",
        1 | 2 => "dlq",
        _ => "completed",
    });
    script
}

fn status_of_run(script: &Script, run: usize) -> &'static str {
    script[run.min(script.len() - 1)]
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Life {
    outcome: String,
    runs: usize,
    /// In hours.
    pauses: Vec<i32>,
}

fn expected_life(script: &Script) -> Life {
    let mut life = Life::default();
    while life.outcome.is_empty() {
        match status_of_run(script, life.runs) {
            "completed" => life.outcome = "completed".to_owned(),
            "failed" if life.pauses.len() < RETRY_LIMIT => life.pauses.push(1 << life.pauses.len()),
            "failed" | "dlq" => life.outcome = "dead".to_owned(),
            _ => {}
        }
        life.runs += 1;
    }
    life
}

#[derive(Clone, Copy, Debug)]
enum Interface {
    /// One call for each acknowledgment.
    Sql,
    /// One request for each batch.
    Http,
}

struct Consumer<'a> {
    http: &'a Sidecar,
    sql: &'a Client,
    interface: Interface,
    queue: String,
}

impl Consumer<'_> {
    /// No pause ends by itself while the test runs.
    async fn fill(&self, parallel: &str) {
        let options = json!({"parallel": parallel, "retryJitter": 0, "retryDelay": 3_600_000, "retryMaxDelay": 0});
        assert_eq!(self.http.configure(&self.queue, &options).await["retryLimit"], RETRY_LIMIT);
        let push =
            "SELECT queen.push($1, to_jsonb(n), 'key ' || (n % 4 = 0), n::text) FROM generate_series(0, $2 - 1) n";
        self.sql.execute(push, &[&self.queue, &(MESSAGES as i32)]).await.unwrap();
    }

    async fn pop(&self, batch: i32) -> Vec<Value> {
        let pop =
            "SELECT json_build_object('data', payload, 'transactionId', transaction_id, 'partitionId', partition_id,
                                            'leaseId', lease_id)
                     FROM queen.pop($1, batch => $2, max_partitions => 2)";
        match self.interface {
            Interface::Sql => {
                self.sql.query(pop, &[&self.queue, &batch]).await.unwrap().iter().map(|row| row.get(0)).collect()
            }
            Interface::Http => self.http.pop(&self.queue, &format!("batch={batch}&partitions=2")).await,
        }
    }

    async fn acknowledge(&self, statuses: &[(&Value, &str)]) {
        if let Interface::Http = self.interface {
            return assert!(self.http.ack_all(statuses).await.iter().all(|result| result["success"] == true));
        }
        let call = |(message, status): &(&Value, &str)| {
            let [partition, id, lease] =
                ["partitionId", "transactionId", "leaseId"].map(|field| message[field].as_str().unwrap());
            format!("SELECT queen.ack('{partition}', '{id}', '{status}', lease_id => '{lease}', error => 'timeout');")
        };
        self.sql.batch_execute(&statuses.iter().map(call).collect::<String>()).await.unwrap();
    }

    /// Notes the pauses that are scheduled, and ends them. Returns whether there was one.
    async fn skip_pauses(&self, lives: &mut [Life]) -> bool {
        let pauses = r#"SELECT "transactionId"::int, round(extract(epoch FROM "dueAt" - "failedAt") / 3600)::int
                          FROM json_to_recordset(queen.list_jobs($1, max_rows => 1000, max_ms => 60000) -> 'jobs')
                               j("transactionId" text, "dueAt" timestamptz, "failedAt" timestamptz)"#;
        let filter = json!({"queue": self.queue, "state": "retrying"});
        let pauses = self.sql.query(pauses, &[&filter]).await.unwrap();
        for row in &pauses {
            lives[row.get::<_, i32>(0) as usize].pauses.push(row.get(1));
        }
        self.sql.execute("SELECT queen.run_jobs_now($1)", &[&filter]).await.unwrap();
        !pauses.is_empty()
    }

    async fn play(&self, scripts: &[Script], batch: i32) -> Vec<Life> {
        let mut lives = vec![Life::default(); MESSAGES];
        loop {
            let messages = self.pop(batch).await;
            if messages.is_empty() {
                if self.skip_pauses(&mut lives).await {
                    continue;
                }
                break;
            }
            let (mut statuses, mut stopped_partitions) = (Vec::new(), HashSet::new());
            for message in &messages {
                let n = message["data"].as_u64().unwrap() as usize;
                let mut status = "release";
                if !stopped_partitions.contains(&message["partitionId"]) {
                    status = status_of_run(&scripts[n], lives[n].runs);
                    lives[n].runs += 1;
                    assert!(lives[n].runs < 100, "message {n} does not end");
                }
                if status != "completed" {
                    stopped_partitions.insert(&message["partitionId"]);
                }
                statuses.push((message, status));
            }
            self.acknowledge(&statuses).await;
        }
        let outcomes = r#"SELECT m.transaction_id::int, o.outcome
                            FROM queen.partitions p, queen.read(p.partition_id, 0, 1000) m, queen.message_outcomes(p.partition_id, m."offset") o
                           WHERE p.queue = $1"#;
        for row in self.sql.query(outcomes, &[&self.queue]).await.unwrap() {
            lives[row.get::<_, i32>(0) as usize].outcome = row.get(1);
        }
        lives
    }
}

/// Returns for each layout the messages that break the law.
async fn violations(interface: Interface, seed: u64) -> Vec<Vec<String>> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut scripts: Vec<Script> = (0..RANDOM_SCRIPTS).map(|_| random_script(&mut random)).collect();
    scripts.resize(MESSAGES, vec!["completed"]);
    let http = recommended_sidecar().await;
    let (sql, mut found) = (http.sql().await, Vec::new());
    for (parallel, batch) in LAYOUTS {
        let consumer = Consumer { http: &http, sql: &sql, interface, queue: format!("{parallel}-{batch}") };
        consumer.fill(parallel).await;
        let lives = consumer.play(&scripts, batch).await;
        let wrong = scripts.iter().zip(lives).filter(|(script, life)| *life != expected_life(script));
        found.push(wrong.map(|(script, life)| format!("{}: {script:?} has led to {life:?}", consumer.queue)).collect());
    }
    found
}

async fn assert_law(interface: Interface) {
    let first = std::env::var("QUEEN_TEST_SEED").map_or(24, |seed| seed.parse().unwrap());
    for seed in first..first + if queen_tests::is_long() { 20 } else { 2 } {
        assert_eq!(violations(interface, seed).await.concat(), [""; 0], "seed {seed}");
    }
}

#[tokio::test]
async fn a_message_pays_only_for_its_own_failures_in_sql() {
    assert_law(Interface::Sql).await;
}

#[tokio::test]
async fn a_message_pays_only_for_its_own_failures_over_http() {
    assert_law(Interface::Http).await;
}
