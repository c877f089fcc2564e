//! Runs the consumers from docs/tutorial.md and docs/guides/consume.md. They book each payment exactly once, even if they
//! are killed. A payment that they cannot book becomes a dead letter and does not delay the next one.

use queen_tests::session::{Session, WAIT_TIMEOUT};
use queen_tests::shared_cluster;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

// docs/guides/consume.md links to this file.
include!("book_one.rs");

const TUTORIAL: &str = include_str!("../../docs/tutorial.md");
const CONSUMERS: &str = include_str!("../../docs/guides/consume.md");

/// Returns the document's first code block in this language that contains `word`.
fn code_block(document: &'static str, language: &str, word: &str) -> &'static str {
    document
        .split("```")
        .filter_map(|block| block.strip_prefix(&format!("{language}\n")))
        .find(|block| block.contains(word))
        .expect("a code block")
}

/// Creates a database with an account of 100, the SQL function from docs/guides/consume.md, and ten payments of 1.
async fn create_bank() -> (String, Session) {
    let db = shared_cluster().fresh_database().await;
    let session = Session::open(shared_cluster(), &db).await;
    let sql = code_block(CONSUMERS, "sql", "CREATE FUNCTION book_one");
    let end = sql.find("SELECT status FROM queen.push").expect("the example's payment");
    session.run(&sql[..end]).await;
    session.run("SELECT queen.configure('payments', '{\"retryBackoff\": \"none\"}')").await;
    pay(&session, 10).await;
    (db, session)
}

async fn pay(session: &Session, n: i32) {
    let push = "queen.push('payments', '{\"owner\": \"ada\", \"amount\": 1}')";
    session.run(&format!("SELECT count({push}) FROM generate_series(1, {n})")).await;
}

/// Pushes a payment whose amount is not a number and one of 1 that only looks like a replay, each before a valid payment of 1.
async fn pay_with_errors(session: &Session) {
    session.run("SELECT queen.push('payments', '{\"owner\": \"ada\", \"amount\": \"twenty\"}')").await;
    pay(session, 1).await;
    session
        .run(
            "SELECT queen.push('payments', '{\"owner\": \"ada\", \"amount\": 1}', transaction_id => 'dlq:1',
                               headers => '{\"x-causation-id\": \"none\"}')",
        )
        .await;
    pay(session, 1).await;
}

/// Returns the error of each dead letter, oldest first. Fails unless each has used the recommended twelve retries.
async fn dead_letter_errors(session: &Session, queue: &str) -> Vec<String> {
    let sql = format!("SELECT error, retry_count FROM queen.dlq('{queue}') ORDER BY failed_at");
    let dead_letters = session.rows(&sql).await;
    dead_letters
        .into_iter()
        .map(|row| {
            assert_eq!(row[1].as_deref(), Some("12"));
            row[0].clone().expect("an error")
        })
        .collect()
}

/// Checks the balance and the dead letters after ten valid payments and those of `pay_with_errors`.
/// The consumer writes `prefix` before the text of PostgreSQL.
async fn assert_errors_are_dead_letters(session: &Session, prefix: &str) {
    assert_eq!(balance(session).await, 113);
    let amount = "invalid input syntax for type numeric: \"twenty\"";
    let errors = dead_letter_errors(session, "payments").await;
    assert_eq!(errors.len(), 1);
    assert!(errors[0].starts_with(&format!("{prefix}{amount}")), "{errors:?}");
    assert_eq!(session.number("SELECT pending FROM queen.queues").await, 0);
}

async fn balance(session: &Session) -> i64 {
    session.number("SELECT balance FROM account").await
}

/// Lets all payments fail in another group, and replays them to all groups.
async fn replay_all(session: &Session) {
    session
        .run(
            r#"SELECT queen.configure('payments', '{"replayTo": "all"}'), queen.configure_group('payments', 'other', '{"parallel": "all"}');
               SELECT queen.nack(lease_id, transaction_id, 'e', 'dlq') FROM queen.pop('payments', 'other', batch => 1000)"#,
        )
        .await;
    let replay = "SELECT count(queen.dlq_move_v1(id)) FROM queen.dlq('payments', 'other', max_rows => 1000)";
    assert!(session.number(replay).await >= 10);
    session.run("SELECT queen.drop_consumer_group('other', 'payments')").await;
    assert!(session.number("SELECT pending FROM queen.queues").await >= 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_rust_consumer_books_each_payment_once() {
    let (db, session) = create_bank().await;
    let mut client = shared_cluster().client(&db).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_eq!(balance(&session).await, 110);
    replay_all(&session).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_eq!(balance(&session).await, 110);
    assert_eq!(session.number("SELECT pending FROM queen.queues").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_consumers_book_new_payments_that_have_the_same_cause() {
    let (db, session) = create_bank().await;
    let pay_twice_each = "SELECT queen.push('payments', '{\"owner\": \"ada\", \"amount\": 1}',
                                            headers => jsonb_build_object('x-causation-id', cause))
                            FROM unnest(ARRAY[gen_random_uuid()::text, 'order-7']) cause, generate_series(1, 2)";
    session.run(pay_twice_each).await;
    while session.one("SELECT book_one()").await == "t" {}
    assert_eq!(balance(&session).await, 114);
    session.run(pay_twice_each).await;
    let mut client = shared_cluster().client(&db).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_eq!(balance(&session).await, 118);
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_rust_consumer_files_invalid_payments_as_dead_letters() {
    let (db, session) = create_bank().await;
    pay_with_errors(&session).await;
    let mut client = shared_cluster().client(&db).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_errors_are_dead_letters(&session, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_sql_consumer_files_invalid_payments_as_dead_letters() {
    let (_, session) = create_bank().await;
    pay_with_errors(&session).await;
    while session.one("SELECT book_one()").await == "t" {}
    assert_errors_are_dead_letters(&session, "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_killed_after_any_step_books_each_payment_once() {
    let (db, session) = create_bank().await;
    let steps = [
        "BEGIN",
        "CREATE TEMP TABLE m AS SELECT * FROM queen.pop('payments', 'bookkeeping', subscription_mode => 'all')",
        "SELECT queen.process_once('bookkeeping', message_id) FROM m",
        "UPDATE account SET balance = balance + (SELECT (payload ->> 'amount')::numeric FROM m)",
        "SELECT queen.ack(partition_id, transaction_id, 'completed', 'bookkeeping', lease_id) FROM m",
        "COMMIT",
    ];
    for count in 1..=steps.len() {
        let killed = Session::open(shared_cluster(), &db).await;
        for step in &steps[..count] {
            killed.run(step).await;
        }
        session.terminate(killed.pid).await;
    }
    // Only the last consumer has committed.
    assert_eq!(balance(&session).await, 101);
    while session.one("SELECT book_one()").await == "t" {}
    assert_eq!(balance(&session).await, 110);
    replay_all(&session).await;
    while session.one("SELECT book_one()").await == "t" {}
    assert_eq!(balance(&session).await, 110);
}

/// What is lost when a connection breaks.
#[derive(Clone, Copy, PartialEq)]
enum Lost {
    Request,
    Response,
}

/// Opens a connection that breaks at the client's message number `break_at`: either this message or PostgreSQL's
/// response to it is lost. Returns `None` if the connection breaks before the session is open.
async fn connect_until_break(db: &str, break_at: usize, lost: Lost) -> Option<tokio_postgres::Client> {
    let cluster = shared_cluster();
    let socket = cluster.socket_dir().join(format!(".s.PGSQL.{}", cluster.port()));
    let server = tokio::net::UnixStream::connect(socket).await.expect("the server's socket");
    let (ours, theirs) = tokio::io::duplex(1 << 16);
    tokio::spawn(async move {
        let (mut from_client, mut to_client) = tokio::io::split(theirs);
        let (mut from_server, mut to_server) = server.into_split();
        let broken = Arc::new(AtomicBool::new(false));
        let discard = broken.clone();
        let responses = tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
                if !discard.load(SeqCst) && to_client.write_all(&buffer[..length]).await.is_err() {
                    break;
                }
            }
        });
        for n in 1.. {
            // A message has a type of one byte, its length without the type in four bytes, and its content. The first
            // message has no type.
            let mut message = vec![0; if n == 1 { 4 } else { 5 }];
            if from_client.read_exact(&mut message).await.is_err() {
                break;
            }
            let length = u32::from_be_bytes(*message.last_chunk().expect("four bytes")) as usize;
            let head = message.len();
            message.resize(head + length - 4, 0);
            if from_client.read_exact(&mut message[head..]).await.is_err() {
                break;
            }
            broken.store(n == break_at, SeqCst);
            let is_forwarded = n < break_at || lost == Lost::Response;
            if is_forwarded && to_server.write_all(&message).await.is_err() || n == break_at {
                break;
            }
        }
        // PostgreSQL runs everything that it has received, and then notices the disconnect.
        _ = to_server.shutdown().await;
        _ = responses.await;
    });
    let mut config = tokio_postgres::Config::new();
    let (client, connection) =
        config.user("postgres").dbname(db).connect_raw(ours, tokio_postgres::NoTls).await.ok()?;
    tokio::spawn(connection);
    Some(client)
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_rust_consumer_books_each_payment_once_if_its_connection_breaks() {
    let (db, session) = create_bank().await;
    pay(&session, 40).await;
    let (mut breaks, mut commits_without_response) = (0, 0);
    for lost in [Lost::Request, Lost::Response] {
        for break_at in 1.. {
            let before = balance(&session).await;
            let mut client = connect_until_break(&db, break_at, lost).await;
            let booked = match &mut client {
                Some(client) => book_one(client).await,
                None => Ok(false),
            };
            drop(client);
            let others =
                "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()";
            while session.number(others).await > 0 {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
            let change = balance(&session).await - before;
            if booked.is_ok_and(|booked| booked) {
                assert_eq!(change, 1);
                break;
            }
            breaks += 1;
            commits_without_response += change;
            assert!(change == 0 || lost == Lost::Response, "booked although message {break_at} was lost");
            assert!(break_at < 200, "the payment is never booked");
        }
    }
    assert!(breaks >= 40, "too few messages for six steps and two kinds of losses: {breaks}");
    assert!(commits_without_response >= 1, "no break lost the response to a commit");
    let mut client = shared_cluster().client(&db).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_eq!(balance(&session).await, 150);
    replay_all(&session).await;
    while book_one(&mut client).await.expect("a booking") {}
    assert_eq!(balance(&session).await, 150);
}

/// Returns a command that runs this Python program with `DATABASE_URL`. Needs `make python-packages`.
fn python(program: &str, db: &str) -> Command {
    let cluster = shared_cluster();
    let url = format!("host={} port={} user=postgres dbname={db}", cluster.socket_dir().display(), cluster.port());
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../target/python/bin/python"));
    command.args(["-c", program]).env("DATABASE_URL", url);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_python_consumer_books_each_payment_once() {
    let (db, session) = create_bank().await;
    for _ in 0..2 {
        let mut program = python(code_block(CONSUMERS, "python", "def book_one"), &db);
        let output = program.output().expect("python");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(balance(&session).await, 110);
        replay_all(&session).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_python_consumer_files_invalid_payments_as_dead_letters() {
    let (db, session) = create_bank().await;
    pay_with_errors(&session).await;
    let mut program = python(code_block(CONSUMERS, "python", "def book_one"), &db);
    let output = program.output().expect("python");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_errors_are_dead_letters(&session, "InvalidTextRepresentation: ").await;
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn payment_that_kills_its_consumer_becomes_a_dead_letter_if_the_pop_commits_first() {
    let (db, session) = create_bank().await;
    session
        .run(
            "SELECT queen.configure('payments', '{\"maxDeliveries\": 3, \"leaseTime\": 1}');
             CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS
                 $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); PERFORM pg_sleep(60); END $$;
             CREATE TRIGGER die BEFORE UPDATE ON account FOR EACH ROW WHEN (new.balance - old.balance = 666)
                 EXECUTE FUNCTION die();
             SELECT queen.push('payments', '{\"owner\": \"ada\", \"amount\": 666}')",
        )
        .await;
    pay(&session, 1).await;
    let program = code_block(CONSUMERS, "python", "autocommit: the pop");
    let (mut killed, begun) = (0, Instant::now());
    while balance(&session).await < 111 {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "the next payment is not booked");
        let mut program = python(program, &db);
        killed += i32::from(!program.output().expect("python").status.success());
    }
    assert_eq!(killed, 3);
    assert_eq!(session.rows("SELECT reason FROM queen.dlq('payments')").await, [[Some("max_deliveries".to_owned())]]);
}

/// Creates a database with two orders, the SQL function from the tutorial, and a message for each order. An invalid
/// message comes before them.
async fn create_shop() -> (String, Session) {
    let db = shared_cluster().fresh_database().await;
    let session = Session::open(shared_cluster(), &db).await;
    session.run(code_block(TUTORIAL, "sql", "CREATE TABLE shop_order")).await;
    let sql = code_block(TUTORIAL, "sql", "CREATE FUNCTION bill_one");
    session.run(&sql[..sql.find("SELECT bill_one()").expect("the example's call")]).await;
    session.run("INSERT INTO shop_order VALUES (1, 'ada'), (2, 'ada')").await;
    session.run("SELECT queen.configure('orders', '{\"retryBackoff\": \"none\"}')").await;
    session
        .run("SELECT queen.push('orders', jsonb_build_object('order', o)) FROM unnest(ARRAY['one', '1', '2']) o")
        .await;
    (db, session)
}

const BILLED: &str = "SELECT count(*) FROM shop_order WHERE state = 'billed'";

#[tokio::test(flavor = "multi_thread")]
async fn sql_consumer_of_the_tutorial_files_an_invalid_order_as_a_dead_letter() {
    let (_, session) = create_shop().await;
    while session.one("SELECT bill_one()").await == "t" {}
    assert_eq!(session.number(BILLED).await, 2);
    assert_eq!(dead_letter_errors(&session, "orders").await, ["invalid input syntax for type integer: \"one\""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_python_consumer_files_an_invalid_order_as_a_dead_letter_and_bills_later_ones() {
    let (db, session) = create_shop().await;
    let mut program = python(code_block(CONSUMERS, "python", "def bill_one"), &db);
    let mut consumer = program.spawn().expect("python");
    let wait_until_billed = async |orders| {
        let begun = Instant::now();
        while session.number(BILLED).await < orders && begun.elapsed() < WAIT_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    wait_until_billed(2).await;
    session.run("INSERT INTO shop_order VALUES (3, 'ada'); SELECT queen.push('orders', '{\"order\": 3}')").await;
    wait_until_billed(3).await;
    // Later orders do not wait for the retries of the invalid one.
    session.wait_for("SELECT dead_letters > 0 FROM queen.queues WHERE queue = 'orders'").await;
    let ended_early = consumer.try_wait().expect("the consumer's state");
    consumer.kill().expect("end the consumer");
    consumer.wait().expect("the consumer's exit status");
    assert_eq!(ended_early, None);
    assert_eq!(session.number(BILLED).await, 3);
    let errors = dead_letter_errors(&session, "orders").await;
    assert!(
        errors.len() == 1
            && errors[0].starts_with("InvalidTextRepresentation: invalid input syntax for type integer: \"one\""),
        "{errors:?}"
    );
}
