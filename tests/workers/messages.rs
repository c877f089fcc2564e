//! Messages that no library of today would enqueue.

use crate::Language;
use crate::process::wait_for;
use crate::scene::{BRIEF_WAIT, QUEUE, Scene, task, with};
use queen_tests::session::quote;
use serde_json::json;

/// What must become of a message.
enum Fate {
    /// A dead letter with this code.
    Dead(&'static str),
    /// It runs, or the worker makes it a dead letter. Parsers differ in what they can read.
    RunsOrDead,
}

/// Pushes each message between two healthy jobs. A message is its id, its payload and its headers, in which `JOB` stands
/// for the members of a healthy job.
async fn check(language: Language, messages: &[(&str, &str, &str, Fate)]) {
    let scene = Scene::new(language).await;
    let mut worker = scene.ready_worker(json!({"unknown_jobs_wait": BRIEF_WAIT})).await;
    for (id, payload, headers, fate) in messages {
        let members = format!(r#""job_type": "task", "payload": {{"id": "{id}", "runs": ["done"]}}"#);
        let payload = payload.replace("JOB", &members);
        let odd =
            format!(r#"{{"queue": "{QUEUE}", "transactionId": "{id}", "payload": {payload}, "headers": {headers}}}"#);
        let neighbours = [format!("before {id}"), format!("after {id}")];
        let items = format!("[{}, {odd}, {}]", task(&neighbours[0], &["done"]), task(&neighbours[1], &["done"]));
        scene.session.run(&format!("SELECT queen.push_batch_json({})", quote(&items))).await;
        wait_for(&format!("the message `{id}` to be settled"), async || {
            assert_eq!(worker.status(), None, "the message `{id}` has ended the worker");
            scene.unsettled().await == 0
        })
        .await;
        assert_eq!(neighbours.map(|id| scene.attempts(&id)), [[1], [1]], "the neighbours of `{id}`");
        let dead = format!(
            "SELECT error_code FROM queen.dlq('{QUEUE}', jsonb_payload => false) WHERE transaction_id = '{id}'"
        );
        let (code, runs) = (scene.session.one(&dead).await, scene.attempts(id).len());
        match fate {
            Fate::Dead(expected) => assert_eq!((&*code, runs), (*expected, 0), "{id}"),
            Fate::RunsOrDead => {
                assert!(
                    matches!((&*code, runs), ("", 1) | ("malformed_envelope" | "decode_error", 0)),
                    "{id}: {code} {runs}"
                );
            }
        }
    }
    worker.stop().await;
}

pub async fn a_message_that_is_no_job_becomes_a_dead_letter(language: Language) {
    const MALFORMED: Fate = Fate::Dead("malformed_envelope");
    let long_name = format!(r#"{{"job_type": "{}", "payload": {{}}}}"#, "é".repeat(100_000));
    let messages = [
        ("text", r#""hello""#, "{}", MALFORMED),
        ("null", "null", "{}", MALFORMED),
        ("array", r#"["task", {}]"#, "{}", MALFORMED),
        ("event", r#"{"order": 1}"#, "{}", MALFORMED),
        ("number as name", r#"{"job_type": 1, "payload": {}}"#, "{}", MALFORMED),
        ("unknown name", r#"{"job_type": "fax", "payload": {}}"#, "{}", Fate::Dead("no_handler")),
        ("empty name", r#"{"job_type": "", "payload": {}}"#, "{}", Fate::Dead("no_handler")),
        ("long name", &long_name, "{}", Fate::Dead("no_handler")),
        ("NUL in the name", r#"{"job_type": "a\u0000b", "payload": {}}"#, "{}", Fate::Dead("no_handler")),
        ("no arguments", r#"{"job_type": "task", "payload": {}}"#, "{}", Fate::Dead("decode_error")),
    ];
    check(language, &messages).await;
}

pub async fn odd_numbers_and_characters_do_not_end_a_worker(language: Language) {
    let digits = format!(r#"{{JOB, "n": {}}}"#, "9".repeat(5000));
    let late = format!(r#"{{JOB, "enqueued_at_ms": -{}}}"#, "9".repeat(400));
    let messages = [
        ("1e5000 in the headers", "{JOB}", r#"{"n": 1e5000}"#),
        ("1e999999 in the headers", "{JOB}", r#"{"n": 1e999999}"#),
        ("1e5000", r#"{JOB, "n": 1e5000}"#, "{}"),
        ("5000 digits", &digits, "{}"),
        ("huge attempt", r#"{JOB, "attempt": 4294967295, "deferrals": 4294967295}"#, "{}"),
        ("huge age", &late, "{}"),
        ("NUL", r#"{JOB, "correlation_id": "\u0000"}"#, "{}"),
        ("half a surrogate pair", r#"{JOB, "correlation_id": "\ud83d"}"#, "{}"),
        ("NUL in the headers", "{JOB}", r#"{"a": "\u0000"}"#),
        ("half a surrogate pair in the headers", "{JOB}", r#"{"a": "\ud83d"}"#),
        ("odd headers of queen", "{JOB}", r#"{"x-causation-id": [1], "traceparent": 7}"#),
    ];
    check(language, &messages.map(|(id, payload, headers)| (id, payload, headers, Fate::RunsOrDead))).await;
}

pub async fn deep_and_huge_messages_do_not_end_a_worker(language: Language) {
    // Too deep for the parsers of most languages, and too deep for that of PostgreSQL.
    let [deep, deeper] = [3000, 100_000].map(|levels| "[".repeat(levels) + &"]".repeat(levels));
    let huge = format!("\"{}\"", "x".repeat(8 << 20));
    let messages = [
        ("deep", &*format!(r#"{{JOB, "more": {deep}}}"#), "{}"),
        ("deep arguments", &format!(r#"{{"job_type": "task", "payload": {deep}}}"#), "{}"),
        ("deep headers", "{JOB}", &format!(r#"{{"more": {deep}}}"#)),
        ("deeper", &format!(r#"{{JOB, "more": {deeper}}}"#), "{}"),
        ("deeper headers", "{JOB}", &format!(r#"{{"more": {deeper}}}"#)),
        ("huge", &format!(r#"{{JOB, "more": {huge}}}"#), "{}"),
        ("huge headers", "{JOB}", &format!(r#"{{"more": {huge}}}"#)),
    ];
    check(language, &messages.map(|(id, payload, headers)| (id, payload, headers, Fate::RunsOrDead))).await;
}

pub async fn a_huge_error_is_cut_in_the_log(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.ready_worker(json!({})).await;
    scene.push([task("a", &["flood", "done"])]).await;
    scene.event("done", "a").await;
    worker.stop().await;
    let log = worker.log();
    assert!(log.contains("no rate no rate") && log.len() < 300_000, "{} bytes", log.len());
}

pub async fn jobs_and_queues_of_release_0_1_0_work(language: Language) {
    let scene = Scene::new(language).await;
    let options = json!({"parallel": "all", "maxDeliveries": 15, "deadLetterTo": ".dead", "deadlines": true});
    scene.session.run(&format!("SELECT queen.configure_json('{QUEUE}', '{options}')")).await;
    let body =
        |id: &str, more| with(json!({"job_type": "task", "payload": {"id": id, "runs": ["fail", "done"]}}), more);
    let of_queuey = json!({
        "job_id": "67e55044-10b1-426f-9247-bb680e5fe0c8", "queue": QUEUE, "attempt": 2, "deferrals": 1, "priority": 10,
        "enqueued_at_ms": 1_700_000_000_000_u64,
    });
    for (body, arguments) in [
        (body("plain", json!({})), ""),
        (
            body("correlated", json!({"correlation_id": "c"})),
            r#", headers => '{"x-deadline": "2999-01-01T00:00:00Z"}'"#,
        ),
        (body("unique", json!({})), ", 'ada', transaction_id => 'sync', unique_until => 'settled'"),
        (body("scheduled", json!({})), ", 'ada', delay => '0.1 s', timer_key => 'sync'"),
        (body("queuey", of_queuey), ""),
    ] {
        scene.session.run(&format!("SELECT queen.push('{QUEUE}', {}{arguments})", quote(&body.to_string()))).await;
    }
    let _worker = scene.worker(json!({}));
    for (id, attempts) in
        [("plain", [1, 2]), ("correlated", [1, 2]), ("unique", [1, 2]), ("scheduled", [1, 2]), ("queuey", [2, 3])]
    {
        scene.event("done", id).await;
        assert_eq!(scene.attempts(id), attempts, "{id}");
    }
    scene.settled().await;
    scene.assert_no_dead_letter().await;
}
