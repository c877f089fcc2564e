//! PgBouncer loses PostgreSQL's answer to a commit. The sidecar neither repeats the request nor says that it has failed.

use queen_tests::pgbouncer::{PgBouncer, unused_port};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Response, Sidecar, Value, json};
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

/// The message with which PostgreSQL says that the transaction has ended.
const IDLE: &[u8] = b"Z\0\0\0\x05I";
/// Large enough for a whole statement.
const BUFFER_BYTES: usize = 1 << 16;

/// The network between PgBouncer and PostgreSQL.
#[derive(Default)]
struct Network {
    /// The next answer is lost that contains this text, or whose statement does.
    doomed: Mutex<Option<&'static str>>,
    /// Whether the connection then stays open and silent, or is closed.
    goes_silent: AtomicBool,
    lost_answers: AtomicUsize,
}

impl Network {
    fn lose_answer_to(&self, statement: &'static str) {
        *self.doomed.lock().unwrap() = Some(statement);
    }

    async fn forward(self: Arc<Self>, mut pooler: UnixStream, mut server: UnixStream) -> std::io::Result<()> {
        let (mut request, mut answer) = (Vec::with_capacity(BUFFER_BYTES), Vec::with_capacity(BUFFER_BYTES));
        let mut lost = None::<Vec<u8>>;
        while !lost.as_ref().is_some_and(|lost| lost.ends_with(IDLE)) {
            let count = tokio::select! {
                count = pooler.read_buf(&mut request) => count?,
                count = server.read_buf(&mut answer) => count?,
            };
            if count == 0 {
                return Ok(());
            }
            let text = String::from_utf8_lossy(&request) + String::from_utf8_lossy(&answer);
            if self.doomed.lock().unwrap().take_if(|doomed| text.contains(*doomed)).is_some() {
                lost = Some(Vec::new());
            }
            server.write_all(&request).await?;
            request.clear();
            match &mut lost {
                Some(lost) => lost.append(&mut answer),
                None => pooler.write_all(&answer).await?,
            }
            answer.clear();
        }
        self.lost_answers.fetch_add(1, SeqCst);
        if self.goes_silent.load(SeqCst) {
            pooler.read_to_end(&mut request).await?;
        }
        Ok(())
    }
}

async fn sidecar_behind_pgbouncer(settings: &str) -> (Sidecar, Arc<Network>, PgBouncer) {
    let (cluster, port, network) = (shared_cluster(), unused_port().to_string(), Arc::new(Network::default()));
    let socket = |port: &str| cluster.socket_dir().join(format!(".s.PGSQL.{port}"));
    let (listener, server) = (UnixListener::bind(socket(&port)).unwrap(), socket(cluster.port()));
    std::fs::set_permissions(socket(&port), std::fs::Permissions::from_mode(0o777)).unwrap();
    let shared = network.clone();
    tokio::spawn(async move {
        while let Ok((pooler, _)) = listener.accept().await {
            tokio::spawn(shared.clone().forward(pooler, UnixStream::connect(&server).await.unwrap()));
        }
    });
    let pgbouncer = PgBouncer::start(cluster, &port, &format!("pkt_buf = {BUFFER_BYTES}\n{settings}")).await;
    let database = cluster.fresh_database().await;
    let url = format!("{} user=postgres dbname={database} pgbouncer=true", pgbouncer.address);
    let environment = [("DATABASE_URL", url.as_str()), ("QUEEN_DATABASE_WAIT_SECONDS", "60")];
    (Sidecar::start_with(cluster, &database, &environment), network, pgbouncer)
}

/// Returns the numbers in the queue `q`, sorted.
async fn stored(http: &Sidecar) -> Vec<i32> {
    let all = "SELECT payload::int FROM queen.pop('q', gen_random_uuid()::text, batch => 10000, subscription_mode => 'all') ORDER BY 1";
    http.sql().await.query(all, &[]).await.unwrap().iter().map(|row| row.get(0)).collect()
}

fn items(number: usize) -> Value {
    json!({"items": [{"queue": "q", "payload": number}]})
}

#[track_caller]
fn assert_unknown(response: &Response) {
    let body = response.expect(500);
    assert!(response.text.contains("it is unknown whether") && body.get("success").is_none(), "{body}");
}

#[tokio::test]
async fn each_push_is_stored_once_although_pgbouncer_loses_twenty_answers() {
    let (http, network, _pgbouncer) = sidecar_behind_pgbouncer("").await;
    let (http, mut unknown) = (Arc::new(http), 0);
    for round in 0..20 {
        // The first push of a round is sent alone, and those that arrive meanwhile share a transaction.
        let mut pushes = JoinSet::new();
        for number in 16 * round..16 * (round + 1) {
            let http = http.clone();
            pushes.spawn(async move { http.post("/api/v1/push", &items(number)).await });
        }
        network.lose_answer_to(format!("\"payload\":{}}}", 16 * round + 8).leak());
        for response in pushes.join_all().await.iter().filter(|response| response.status != 201) {
            assert_unknown(response);
            unknown += 1;
        }
    }
    // Only answers were lost, so each push was committed.
    assert_eq!(stored(&http).await, (0..320).collect::<Vec<_>>());
    assert_eq!(network.lost_answers.load(SeqCst), 20);
    assert!(unknown >= 20, "{unknown}");
}

#[tokio::test]
async fn no_route_denies_a_commit_whose_answer_is_lost() {
    let (http, network, _pgbouncer) = sidecar_behind_pgbouncer("").await;
    network.lose_answer_to("queen.transaction_json");
    let push = json!({"operations": [{"type": "push", "queue": "q", "payload": 1}]});
    assert_unknown(&http.post("/api/v1/transaction", &push).await);
    assert_eq!(stored(&http).await, [1]);

    let message = &http.pop("q", "").await[0];
    network.lose_answer_to("queen.ack_many_json");
    let mut ack = json!({"status": "completed"});
    for name in ["transactionId", "partitionId", "leaseId"] {
        ack[name] = message[name].clone();
    }
    assert_unknown(&http.post("/api/v1/ack", &ack).await);

    network.lose_answer_to("the-timer");
    let timer = json!({"op": "schedule", "queue": "q", "timerKey": "the-timer", "delayMs": 600_000, "txn": "t", "payload": "Mg=="});
    assert_unknown(&http.post("/api/v1/timers", &json!({"operations": [timer]})).await);
    assert_eq!(http.get("/api/v1/timers/q/the-timer").await.expect(200)["found"], true);
}

#[tokio::test]
async fn a_waiting_pop_that_may_have_acknowledged_messages_does_not_report_an_empty_queue() {
    let (http, network, _pgbouncer) = sidecar_behind_pgbouncer("").await;
    let lose_second_pop = async {
        // The sidecar listens for commits once the pop waits.
        let listens =
            "SELECT FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'CALL queen.wait_changes%'";
        let sql = http.sql().await;
        while sql.query(listens, &[]).await.unwrap().is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        // A pop may be on its way already, so name its answer and not its statement.
        network.lose_answer_to("the-payload");
        sql.batch_execute(r#"SELECT queen.push('q', '"the-payload"')"#).await.unwrap();
    };
    let (response, ()) =
        tokio::join!(http.get("/api/v1/pop/queue/q?wait=true&autoAck=true&timeout=60000"), lose_second_pop);
    assert!(response.expect(500)["error"].as_str().unwrap().contains("it is unknown whether"), "{response:?}");
}

#[tokio::test]
async fn the_timeout_of_pgbouncer_does_not_count_as_a_rollback() {
    let (http, network, _pgbouncer) = sidecar_behind_pgbouncer("query_timeout = 1").await;
    network.goes_silent.store(true, SeqCst);
    network.lose_answer_to("queen.transaction_json");
    let push = json!({"operations": [{"type": "push", "queue": "q", "payload": 1}]});
    assert_unknown(&http.post("/api/v1/transaction", &push).await);
    while network.lost_answers.load(SeqCst) == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    assert_eq!(stored(&http).await, [1]);
}
