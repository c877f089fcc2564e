//! Waiting pops: what wakes them, which messages they get, and how they end.
//!
//! A poll that returns long before its timeout has been woken, or found the message in the check of all polls that the
//! sidecar makes every second. `push_wakes_a_waiting_pop_without_the_periodic_check` tells these two apart.

use crate::{payloads_of, raw, shared_sidecar, sidecar, sidecar_with, unique_queue};
use queen_tests::sidecar::{Response, Sidecar, Value, json};
use std::collections::HashSet;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, JoinSet};

/// The timeout of the polls, unless a test sets another.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);
/// Long enough for the sidecar to start a waiting pop, or to notice a disconnect.
const REACTION_TIME: Duration = Duration::from_millis(150);

/// A pop that waits for messages.
struct Poll {
    response: JoinHandle<Response>,
}

impl Poll {
    /// Starts a poll of this queue.
    async fn start(http: &'static Sidecar, queue: &str, params: &str) -> Poll {
        Poll::start_at(
            http,
            format!("/api/v1/pop/queue/{queue}?wait=true&timeout={}&{params}", POLL_TIMEOUT.as_millis()),
        )
        .await
    }

    /// Starts a poll at this path, and checks that it waits.
    async fn start_at(http: &'static Sidecar, path: String) -> Poll {
        let response = tokio::spawn(async move { http.get(&path).await });
        tokio::time::sleep(REACTION_TIME).await;
        assert!(!response.is_finished(), "the poll does not wait: {:?}", response.await);
        Poll { response }
    }

    /// Returns the messages of the poll, and checks that it was woken long before its timeout.
    async fn messages(self) -> Vec<Value> {
        let woken = Instant::now();
        let response = self.response.await.expect("a response").expect(200);
        assert!(woken.elapsed() < POLL_TIMEOUT - Duration::from_secs(5), "not woken: {:?}", woken.elapsed());
        response["messages"].as_array().unwrap().clone()
    }
}

#[tokio::test]
async fn push_over_http_wakes_a_waiting_pop() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(0)]).await;
    http.pop(&q, "autoAck=true").await;
    let poll = Poll::start(http, &q, "").await;
    http.push(&q, &[json!(1)]).await;
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

// The default mode, `new`, skips what is stored when the group subscribes.
#[tokio::test]
async fn a_waiting_pop_of_a_new_group_gets_messages_pushed_before_the_group_could_subscribe() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let sql = http.sql().await;
    http.push(&q, &[json!("stored before")]).await;
    let path = format!("/api/v1/pop/queue/{q}/partition/later?wait=true&timeout=20000&consumerGroup=g");
    let poll = Poll::start_at(http, path).await;
    sql.execute("SELECT queen.push($1, '1', 'later')", &[&q]).await.expect("a push");
    assert_eq!(payloads_of(&poll.messages().await), [1], "a partition that did not exist");

    let space = unique_queue();
    let path = format!("/api/v1/pop?namespace={space}&wait=true&timeout=20000&consumerGroup=g");
    let poll = Poll::start_at(http, path).await;
    let q = unique_queue();
    http.configure(&q, &json!({ "namespace": space })).await;
    http.push(&q, &[json!(2)]).await;
    assert_eq!(payloads_of(&poll.messages().await), [2], "a queue that did not exist");

    // Another transaction is subscribing the group, and rolls back.
    for exists in [false, true] {
        let q = unique_queue();
        if exists {
            http.configure(&q, &json!({})).await;
        }
        sql.batch_execute(&format!("BEGIN; SELECT queen.pop('{q}', 'g')")).await.expect("a pop");
        let poll = Poll::start(http, &q, "consumerGroup=g").await;
        sql.batch_execute("ROLLBACK").await.expect("a rollback");
        http.push(&q, &[json!(3)]).await;
        assert_eq!(payloads_of(&poll.messages().await), [3], "exists: {exists}");
    }
}

#[tokio::test]
async fn push_that_creates_the_queue_wakes_waiting_pops() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let poll = Poll::start(http, &q, "").await;
    let group = Poll::start(http, &q, "consumerGroup=g").await;
    let of_partition = Poll::start_at(
        http,
        format!("/api/v1/pop/queue/{q}/partition/p?consumerGroup=p&wait=true&timeout=20000&subscriptionMode=all"),
    )
    .await;
    let item = json!({"queue": q, "partition": "p", "payload": 1});
    http.post("/api/v1/push", &json!({"items": [item]})).await.expect(201);
    assert_eq!(payloads_of(&poll.messages().await), [1]);
    assert_eq!(payloads_of(&group.messages().await), [1]);
    assert_eq!(payloads_of(&of_partition.messages().await), [1]);
}

#[tokio::test]
async fn push_in_sql_wakes_a_waiting_pop() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let sql = http.sql().await;
    for (n, call) in [
        "SELECT queen.push($1, to_jsonb($2::int))",
        "SELECT queen.push_many($1, ARRAY[to_jsonb($2::int)])",
        "SELECT queen.push_batch(json_build_array(json_build_object('queue', $1::text, 'payload', $2::int)))",
    ]
    .into_iter()
    .enumerate()
    {
        let poll = Poll::start(http, &q, "autoAck=true").await;
        sql.execute(call, &[&q, &(n as i32)]).await.expect("a push");
        assert_eq!(payloads_of(&poll.messages().await), [n], "{call}");
    }
}

#[tokio::test]
async fn push_in_a_transaction_wakes_a_waiting_pop_only_at_its_commit() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(0)]).await;
    http.pop(&q, "autoAck=true").await;
    let sql = http.sql().await;
    for call in [
        format!("SELECT queen.push('{q}', '1')"),
        format!(r#"SELECT queen.push_batch('[{{"queue": "{q}", "payload": 1}}]')"#),
    ] {
        let poll = Poll::start(http, &q, "autoAck=true").await;
        sql.batch_execute(&format!("BEGIN; {call}")).await.expect("a push");
        tokio::time::sleep(REACTION_TIME).await;
        assert!(!poll.response.is_finished(), "the push is not committed yet");
        sql.batch_execute("COMMIT").await.expect("a commit");
        assert_eq!(payloads_of(&poll.messages().await), [1]);
    }
    let poll = Poll::start(http, &q, "").await;
    sql.batch_execute(&format!("BEGIN; SELECT queen.push('{q}', '2'); ROLLBACK")).await.expect("a rollback");
    tokio::time::sleep(REACTION_TIME).await;
    assert!(!poll.response.is_finished(), "the push was rolled back");
}

#[tokio::test]
async fn transaction_over_http_wakes_a_waiting_pop() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let poll = Poll::start(http, &q, "").await;
    let push = json!({"type": "push", "queue": q, "payload": 1});
    http.post("/api/v1/transaction", &json!({"operations": [push]})).await.expect(200);
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

/// Pushes a message into a new queue and pops it. Returns the queue and the message.
async fn push_and_pop(http: &Sidecar, params: &str) -> (String, Value) {
    let q = unique_queue();
    http.push(&q, &[json!(1)]).await;
    let popped = http.pop(&q, params).await;
    (q, popped[0].clone())
}

#[tokio::test]
async fn nack_wakes_a_waiting_pop() {
    let http = shared_sidecar();
    for status in ["failed", "retry"] {
        let (q, message) = push_and_pop(http, "").await;
        let poll = Poll::start(http, &q, "").await;
        http.ack(&message, status).await;
        assert_eq!(payloads_of(&poll.messages().await), [1], "{status}");
    }
    let (q, message) = push_and_pop(http, "").await;
    let poll = Poll::start(http, &q, "").await;
    let nack = "SELECT queen.nack($1::text::uuid, $2)";
    let params: [&str; 2] = ["leaseId", "transactionId"].map(|name| message[name].as_str().unwrap());
    http.sql().await.execute(nack, &[&params[0], &params[1]]).await.expect("a nack");
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

#[tokio::test]
async fn ack_wakes_a_waiting_pop_if_messages_are_left() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1), json!(2)]).await;
    let popped = http.pop(&q, "batch=1").await;
    let poll = Poll::start(http, &q, "").await;
    http.ack(&popped[0], "completed").await;
    assert_eq!(payloads_of(&poll.messages().await), [2]);
}

#[tokio::test]
async fn release_of_a_lease_wakes_a_waiting_pop() {
    let http = shared_sidecar();
    let (q, message) = push_and_pop(http, "").await;
    let poll = Poll::start(http, &q, "").await;
    let release = "SELECT queen.release($1::text::uuid)";
    http.sql().await.execute(release, &[&message["leaseId"].as_str()]).await.expect("a release");
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

#[tokio::test]
async fn expiry_of_a_lease_wakes_a_waiting_pop() {
    let http = shared_sidecar();
    let (q, _) = push_and_pop(http, "leaseSeconds=3").await;
    let of_partition =
        Poll::start_at(http, format!("/api/v1/pop/queue/{q}/partition/Default?wait=true&timeout=20000")).await;
    assert_eq!(payloads_of(&of_partition.messages().await), [1]);
    let (q, _) = push_and_pop(http, "leaseSeconds=3").await;
    let poll = Poll::start(http, &q, "").await;
    assert_eq!(poll.messages().await[0]["deliveryAttempt"], 2);
}

#[tokio::test]
async fn end_of_a_delay_wakes_a_waiting_pop() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.configure(&q, &json!({"delayedProcessing": 1})).await;
    let began = Instant::now();
    let poll = Poll::start(http, &q, "").await;
    http.push(&q, &[json!(1)]).await;
    assert_eq!(payloads_of(&poll.messages().await), [1]);
    assert!(began.elapsed() >= Duration::from_secs(1), "not before the delay is over");
}

#[tokio::test]
async fn replay_of_a_dead_letter_wakes_a_waiting_pop() {
    let http = shared_sidecar();
    let (q, message) = push_and_pop(http, "").await;
    http.ack(&message, "dlq").await;
    let poll = Poll::start(http, &q, "").await;
    let moved = "SELECT queen.dlq_move_v1(id) FROM queen.dlq($1)";
    http.sql().await.execute(moved, &[&q]).await.expect("a move");
    let again = poll.messages().await;
    assert_eq!(payloads_of(&again), [1]);

    http.ack(&again[0], "dlq").await;
    let poll = Poll::start(http, &q, "").await;
    let part = |name: &str| again[0][name].as_str().unwrap();
    let path = format!("/api/v1/messages/{}/{}/retry", part("partitionId"), part("transactionId"));
    assert_eq!(http.post(&path, &json!({})).await.expect(200)["result"], "moved");
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

#[tokio::test]
async fn seek_backwards_wakes_a_waiting_pop() {
    let (http, q) = (shared_sidecar(), unique_queue());
    http.push(&q, &[json!(1)]).await;
    http.pop(&q, "autoAck=true&consumerGroup=g&subscriptionMode=all").await;
    let poll = Poll::start(http, &q, "consumerGroup=g").await;
    let seek = "SELECT queen.seek($1, 'g', to_timestamp => '2000-01-01')";
    http.sql().await.execute(seek, &[&q]).await.expect("a seek");
    assert_eq!(payloads_of(&poll.messages().await), [1]);
}

// With only the periodic check, the median would be half a second.
#[tokio::test]
async fn push_wakes_a_waiting_pop_without_the_periodic_check() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let mut times = Vec::new();
    for n in 0..15 {
        let poll = Poll::start(http, &q, "autoAck=true").await;
        http.push(&q, &[json!(n)]).await;
        let pushed = Instant::now();
        poll.messages().await;
        times.push(pushed.elapsed());
        tokio::time::sleep(Duration::from_millis(n * 7 % 50)).await;
    }
    times.sort();
    assert!(times[times.len() / 2] < Duration::from_millis(250), "the median is too long: {times:?}");
}

#[tokio::test]
async fn two_hundred_polls_share_a_hundred_messages_and_each_is_delivered_once() {
    let (http, q) = (shared_sidecar(), unique_queue());
    // Subscribe first: on a busy machine, the push may come before any of the polls.
    assert!(http.pop(&q, "consumerGroup=g").await.is_empty());
    let path = format!("/api/v1/pop/queue/{q}?wait=true&timeout=20000&batch=1&consumerGroup=g");
    let mut polls = JoinSet::new();
    for _ in 0..200 {
        let path = path.clone();
        polls.spawn(async move { http.get(&path).await });
    }
    tokio::time::sleep(REACTION_TIME * 3).await;
    let items: Vec<Value> =
        (0..100).map(|n| json!({"queue": q, "partition": format!("p{}", n % 50), "payload": n})).collect();
    for items in items.chunks(10) {
        http.post("/api/v1/push", &json!({ "items": items })).await.expect(201);
    }
    let mut seen = HashSet::new();
    while seen.len() < 100 {
        let response = polls.join_next().await.expect("another poll").expect("a task").expect(200);
        let messages = response["messages"].as_array().unwrap();
        assert_eq!(messages.len(), 1);
        assert!(seen.insert(messages[0]["data"].as_i64().unwrap()), "delivered twice: {messages:?}");
        assert_eq!(messages[0]["deliveryAttempt"], 1);
        assert_eq!(http.ack(&messages[0], "completed").await["success"], true);
    }
    // The clients of the other polls disconnect, so these must not claim later messages.
    polls.shutdown().await;
    tokio::time::sleep(REACTION_TIME).await;
    http.push(&q, &[json!("more")]).await;
    let popped = http.pop(&q, "consumerGroup=g&partitions=0").await;
    assert_eq!((payloads_of(&popped), &popped[0]["deliveryAttempt"]), (vec![&json!("more")], &json!(1)));
}

#[tokio::test]
async fn pops_of_disconnected_clients_claim_nothing() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let poll = raw::get(&format!("/api/v1/pop/queue/{q}?wait=true&timeout=20000&leaseSeconds=600"));
    for n in 0..5 {
        let gone: Vec<_> = (0..4).map(|_| raw::send(http, &poll)).collect();
        tokio::time::sleep(REACTION_TIME).await;
        drop(gone);
        tokio::time::sleep(REACTION_TIME).await;
        http.push(&q, &[json!(n)]).await;
        let popped = http.pop(&q, "").await;
        assert_eq!((payloads_of(&popped), &popped[0]["deliveryAttempt"]), (vec![&json!(n)], &json!(1)));
        http.ack(&popped[0], "completed").await;
    }
}

// The client disconnects while its pop waits for the database, so the pop claims the message too late.
#[tokio::test]
async fn messages_claimed_after_a_disconnect_are_released() {
    let http: &'static Sidecar = start_leaked(&[]).await;
    let sql = http.sql().await;
    for (n, wait) in ["", "&wait=true&timeout=60000"].into_iter().enumerate() {
        http.push("q", &[json!(n)]).await;
        sql.batch_execute("BEGIN; LOCK TABLE queen.cursor IN ACCESS EXCLUSIVE MODE").await.expect("a lock");
        let gone = raw::send(http, &raw::get(&format!("/api/v1/pop/queue/q?leaseSeconds=600{wait}")));
        tokio::time::sleep(REACTION_TIME).await;
        drop(gone);
        tokio::time::sleep(REACTION_TIME).await;
        sql.batch_execute("COMMIT").await.expect("no lock");
        let popped = http.pop("q", "wait=true&timeout=20000").await;
        assert_eq!(payloads_of(&popped), [n], "{wait}");
        http.ack(&popped[0], "completed").await;
    }
    http.signal(9);
}

// With `autoAck`, a claimed message is completed. If the pop ended at its timeout, no client would get the message.
#[tokio::test]
async fn auto_ack_pop_that_has_started_to_claim_ends_after_its_timeout() {
    let http: &'static Sidecar = start_leaked(&[]).await;
    let sql = http.sql().await;
    for n in 0..2 {
        http.push("q", &[json!(n)]).await;
        if n == 0 {
            // After this pop, the sidecar knows the queue.
            assert_eq!(payloads_of(&http.pop("q", "wait=true&timeout=20000&autoAck=true").await), [0]);
            continue;
        }
        sql.batch_execute("BEGIN; LOCK TABLE queen.cursor IN ACCESS EXCLUSIVE MODE").await.expect("a lock");
        let pop = tokio::spawn(http.pop("q", "wait=true&timeout=300&autoAck=true"));
        tokio::time::sleep(Duration::from_secs(4)).await;
        sql.batch_execute("COMMIT").await.expect("no lock");
        assert_eq!(payloads_of(&pop.await.unwrap()), [n]);
        assert_eq!(http.pop("q", "autoAck=true").await.len(), 0);
    }
    http.signal(9);
}

// If the clients disconnect at the moment of the push, one of them may have been sent the message. Then another client
// gets the message when the lease has expired.
#[tokio::test]
async fn message_sent_to_a_disconnecting_client_is_delivered_again() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let poll = raw::get(&format!("/api/v1/pop/queue/{q}?wait=true&timeout=20000&leaseSeconds=1"));
    for n in 0..5 {
        let gone: Vec<_> = (0..3).map(|_| raw::send(http, &poll)).collect();
        tokio::time::sleep(REACTION_TIME).await;
        let payloads = [json!(n)];
        tokio::join!(http.push(&q, &payloads), async { drop(gone) });
        let popped = http.pop(&q, "wait=true&timeout=20000").await;
        assert_eq!(payloads_of(&popped), [n]);
        http.ack(&popped[0], "completed").await;
    }
}

#[tokio::test]
async fn half_closed_client_gets_a_message_or_leaves_it_to_others() {
    let (http, q) = (shared_sidecar(), unique_queue());
    let path = format!("/api/v1/pop/queue/{q}?wait=true&timeout=3000&leaseSeconds=600");
    let mut half = raw::send(http, &raw::get(&path));
    half.shutdown(std::net::Shutdown::Write).expect("the sending side is closed");
    tokio::time::sleep(REACTION_TIME).await;
    http.push(&q, &[json!("once")]).await;
    let read = tokio::task::spawn_blocking(move || raw::read_until_closed(&mut half)).await.unwrap();
    let served = read.is_some_and(|text| text.contains("\"once\""));
    let popped = http.pop(&q, "").await;
    assert_eq!(popped.len(), usize::from(!served));
    assert!(popped.iter().all(|message| message["deliveryAttempt"] == 1));
}

#[tokio::test]
async fn waiting_pop_without_messages_ends_at_its_timeout() {
    let (http, q) = (shared_sidecar(), unique_queue());
    // The message of this queue is leased, so the polls cannot get it.
    let (busy, _) = push_and_pop(http, "leaseSeconds=600").await;
    let mut polls = JoinSet::new();
    for (q, ms) in [(&q, 1), (&q, 150), (&q, 700), (&q, 1500), (&busy, 40), (&busy, 400), (&busy, 1200)] {
        let path = format!("/api/v1/pop/queue/{q}?wait=true&timeout={ms}");
        polls.spawn(async move {
            let began = Instant::now();
            let response = http.get(&path).await;
            assert_eq!((response.status, response.text.as_str()), (204, ""), "{ms}");
            let took = began.elapsed();
            assert!(took >= Duration::from_millis(ms) && took < POLL_TIMEOUT, "{ms}: {took:?}");
        });
    }
    polls.join_all().await;
}

#[tokio::test]
async fn waiting_pops_occupy_no_database_connections() {
    // The test starts many more polls than this.
    let http: &'static Sidecar = start_leaked(&[("QUEEN_POOL_SIZE", "4")]).await;
    let mut polls = JoinSet::new();
    for n in 0..100 {
        polls.spawn(async move { http.get(&format!("/api/v1/pop/queue/parked{n}?wait=true&timeout=60000")).await });
    }
    tokio::time::sleep(REACTION_TIME * 3).await;
    for n in 0..20 {
        http.push("q", &[json!(n)]).await;
        let popped = http.pop("q", "").await;
        assert_eq!(http.ack(&popped[0], "completed").await["success"], true);
    }
    assert_eq!(polls.len(), 100);
    assert!(polls.try_join_next().is_none(), "all polls still wait");
    http.signal(9);
}

/// Starts a sidecar that is never dropped, because tasks with polls borrow it.
async fn start_leaked(environment: &[(&str, &str)]) -> &'static mut Sidecar {
    Box::leak(Box::new(sidecar_with(environment).await))
}

#[tokio::test]
async fn min_pop_wait_time_lets_the_batch_of_a_waiting_pop_fill() {
    let http = sidecar().await;
    http.configure("q", &json!({"minPopWaitTime": 1000})).await;
    http.configure("patient", &json!({"minPopWaitTime": 30_000})).await;
    for queue in ["q", "patient"] {
        http.pop(queue, "consumerGroup=g&subscriptionMode=all").await;
    }
    // The batch fills up while the pop waits, so the pop returns before `minPopWaitTime` is over.
    http.push("patient", &[json!(1)]).await;
    let began = Instant::now();
    let full = http.pop("patient", "consumerGroup=g&batch=3&wait=true&timeout=60000");
    let rest = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        http.push("patient", &[json!(2), json!(3)]).await;
    };
    let (popped, ()) = tokio::join!(full, rest);
    assert_eq!(popped.len(), 3);
    assert!(began.elapsed() < POLL_TIMEOUT, "a full batch is delivered at once");
    assert!(http.ack(&popped[2], "completed").await["success"] == true);
    // The batch does not fill up, so the pop returns when `minPopWaitTime` is over.
    http.push("q", &[json!(4)]).await;
    let began = Instant::now();
    let popped = http.pop("q", "consumerGroup=g&batch=3&wait=true&timeout=20000").await;
    assert_eq!(popped.len(), 1);
    assert!(began.elapsed() >= Duration::from_millis(900));
    // The pop's timeout is shorter than `minPopWaitTime`, so the pop returns an incomplete batch at its timeout.
    http.push("patient", &[json!(5)]).await;
    let began = Instant::now();
    let popped = http.pop("patient", "consumerGroup=g&batch=3&wait=true&timeout=500").await;
    assert_eq!(popped.len(), 1);
    http.ack(&popped[0], "completed").await;
    // The option does not apply to batches of one message, or to pops that do not wait.
    http.push("patient", &[json!(6), json!(7)]).await;
    let popped = http.pop("patient", "consumerGroup=g&batch=1&wait=true&timeout=60000").await;
    http.ack(&popped[0], "completed").await;
    assert_eq!(http.pop("patient", "consumerGroup=g&batch=3").await.len(), 1);
    assert!(began.elapsed() < POLL_TIMEOUT);
}

// Dropping the queue drops the group of the waiting pop. If the group subscribed again only when the first message of
// the new queue wakes the pop, the group would start after that message.
#[tokio::test]
async fn waiting_pop_gets_the_first_message_after_its_queue_was_dropped_and_created_again() {
    let http = sidecar().await;
    http.push("q", &[json!(1)]).await;
    let waiting = http.pop("q", "consumerGroup=new&subscriptionMode=new&wait=true&timeout=20000");
    let drop_and_push = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        http.delete("/api/v1/resources/queues/q").await.expect(200);
        let sql = http.sql().await;
        loop {
            let subscribed = "SELECT FROM queen.consumer_groups WHERE queue = 'q' AND consumer_group = 'new'";
            if !sql.query(subscribed, &[]).await.unwrap().is_empty() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        http.push("q", &[json!("first")]).await;
    };
    let (popped, ()) = tokio::join!(waiting, drop_and_push);
    assert_eq!(popped.iter().map(|m| &m["data"]).collect::<Vec<_>>(), [&json!("first")]);
}

#[tokio::test]
async fn statement_timeout_of_the_login_does_not_prevent_wakeups() {
    let http = sidecar().await;
    let sql = http.sql().await;
    http.get("/health").await.expect(200);
    let logins = "SELECT DISTINCT usename::text FROM pg_stat_activity \
                  WHERE application_name = 'queen-sidecar' AND datname = current_database()";
    let login: String = sql.query_one(logins, &[]).await.unwrap().get(0);
    sql.batch_execute(&format!("ALTER ROLE \"{login}\" SET statement_timeout = '300ms'")).await.unwrap();
    let end_sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
                        WHERE application_name = 'queen-sidecar' AND datname = current_database()";
    sql.query(end_sessions, &[]).await.unwrap();
    for n in 0..3 {
        let waiting = http.pop("q", "wait=true&timeout=20000&autoAck=true");
        let push = async {
            tokio::time::sleep(Duration::from_millis(900)).await;
            sql.execute("SELECT queen.push('q', '1')", &[]).await.unwrap();
        };
        let (popped, ()) = tokio::join!(waiting, push);
        assert_eq!(popped.len(), 1, "round {n}");
    }
    let warnings = http.log().lines().filter(|line| line.contains("cannot listen")).count();
    assert!(warnings <= 1, "{}", http.log());
}
