//! `queen push` and `queen tail`.

use crate::cli::{DeadLetterDatabase, create_login};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};

#[tokio::test(flavor = "multi_thread")]
async fn lines_come_back_as_they_were_written() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let [producer, viewer] = ["queen_producer", "queen_viewer"].map(|role| create_login(&[role]));
    let lines = [
        r#"{"of": {"id": 18446744073709551617.0}, "n": 1.10}"#,
        r#"{"n": "C:\\é\u0000", "of": {"id": "18446744073709551617"}}"#,
    ];
    let saved: Vec<u8> =
        format!("\u{feff}{}", lines.join("\r\n \r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(db.run(&producer, &["push", "q", "--key-from", "of.id"], &saved).expect(0), "messages stored: 2\n");
    let tail = ["tail", "q", "--key", "18446744073709551617", "--payloads"];
    assert_eq!(db.run(&viewer, &tail, b"").expect(0), lines.join("\n") + "\n");
    let repeated = db.run(&producer, &["push", "q", "-", "--id-from", "of.id"], &saved);
    assert_eq!(repeated.expect(0), "messages stored: 1; duplicates: 1\n");
    assert!(db.run(&viewer, &["push", "q"], b"1").err.contains("GRANT queen_producer"));
    assert!(db.run(&producer, &tail, b"").err.contains("GRANT queen_viewer"));
    assert_eq!(shared_cluster().psql(&db.database, "SELECT count(*) FROM queen.consumer_groups").trim(), "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_line_is_named_and_nothing_is_stored() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    // Several statements come before it.
    let good = format!("{}\n\n", json!({"k": 1, "text": "x".repeat(10_000)})).repeat(250);
    let cases: [(&[u8], &str); 6] = [
        (b"{\"secret\": 1,}", "not JSON"),
        (b"{\n\"k\": 1,\n secret}", "at line 503 column 2"),
        (br#"{"k": "a \\"secret\\""}"#, "psql -At"),
        (b"\"secr\xe9t\"", "UTF-8"),
        (b"{\"secret\": 1}", "member `k`"),
        (br#"{"k": "\n"}"#, "partition"),
    ];
    for (bad, cause) in cases {
        let result = db.run("postgres", &["push", "q", "--key-from", "k"], &[good.as_bytes(), bad].concat());
        result.expect(2);
        assert!(
            result.err.starts_with("queen: line 501: ") && result.err.contains(cause) && !result.err.contains("secr"),
            "{result:?}"
        );
    }
    assert_eq!(db.run("postgres", &["tail", "q"], b"").expect(0), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_memory_of_a_push_does_not_grow_with_its_input() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let mut push = db.start("postgres", &["push", "q"]);
    let [early, late] = [400, 2000].map(|lines| {
        push.stdin
            .as_mut()
            .unwrap()
            .write_all(format!("\"{0}\"\n[\n  \"{0}\"\n]\n", "x".repeat(10_000)).repeat(lines / 2).as_bytes())
            .unwrap();
        let status = std::fs::read_to_string(format!("/proc/{}/status", push.id())).unwrap();
        status.split("VmHWM:").nth(1).unwrap().split_whitespace().next().unwrap().parse::<i64>().unwrap()
    });
    assert_eq!(push.wait_with_output().unwrap().stdout, b"messages stored: 2400\n");
    assert!(late - early < 10_000, "{early} kB, and then {late} kB");
}

#[tokio::test(flavor = "multi_thread")]
async fn tail_follows_redacts_and_prints_no_control_characters() {
    let db = DeadLetterDatabase::create(0, json!({"deadLetterPayload": "redact", "redactionAllow": ["$.text"]})).await;
    let push = |text: &str| {
        _ = db.run("postgres", &["push", "q"], json!({"text": text, "card": "4111"}).to_string().as_bytes()).expect(0)
    };
    let odd = "\u{1b}[2J\u{9b}\u{7f}\u{202e}\u{e0041}";
    ["older", odd].into_iter().for_each(push);
    let mut tail = db.start("postgres", &["tail", "q", "-f", "-n", "1"]);
    let mut lines = BufReader::new(tail.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next().unwrap();
    push("newer");
    let second = lines.next().unwrap();
    tail.kill().unwrap();
    assert!(String::from_utf8_lossy(&tail.wait_with_output().unwrap().stderr).contains("redacted"));
    for (line, text) in [(first, odd), (second, "newer")] {
        assert!(line.chars().all(|c| matches!(c, ' '..='~')), "{line:?}");
        assert_eq!(
            serde_json::from_str::<Value>(&line).unwrap()["payload"],
            json!({"text": text, "card": "[REDACTED]"})
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn indented_events_of_several_kinds_are_stored_whole_under_their_keys() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let events = [
        ("order-7", include_str!("events/cloudevents.json")),
        ("cus_7", include_str!("events/stripe.json")),
        ("4711", include_str!("events/github.json")),
        ("arn:aws:s3:::invoices", include_str!("events/eventbridge.json")),
        ("9007199254740993", include_str!("events/debezium.json")),
        ("first", r#"{"before": {"id": 2}, "after": {"id": "first"}}"#),
        ("member", r#"{"subject": "", "resources": {"0": "member"}}"#),
        ("rest", r#"{"resources": []}"#),
    ];
    let file = events.map(|(_, event)| event).concat().replace('\n', "\r\n");
    let mut push = vec!["push", "q"];
    for path in ["subject", "data.object.customer", "repository.id", "resources.0", "after.id", "before.id"] {
        push.extend(["--key-from", path]);
    }
    let last_line = format!("line {}: ", file.lines().count());
    let refused = db.run("postgres", &push, file.as_bytes());
    refused.expect(2);
    assert!(refused.err.contains(&last_line) && refused.err.contains("add --key"), "{refused:?}");
    push.extend(["--key", "rest"]);
    let pushed = db.run("postgres", &push, file.as_bytes());
    assert_eq!(pushed.expect(0), "messages stored: 8\n");
    assert!(pushed.err.contains(&last_line) && pushed.err.lines().count() == 1, "{pushed:?}");
    let sql = shared_cluster().client(&db.database).await;
    for (key, event) in events {
        let stored = sql.query_one("SELECT payload_text FROM queen.messages('q', $1)", &[&key]).await.unwrap();
        assert_eq!(stored.get::<_, &str>(0), event.trim_end());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn push_warns_once_of_the_lines_of_tail_and_of_redacted_values() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    db.run("postgres", &["push", "q"], r#"{"error": "the card \"[REDACTED]\" is refused"}"#.repeat(2).as_bytes())
        .expect(0);
    let lines = db.run("postgres", &["tail", "q"], b"").out;
    let payloads = db.run("postgres", &["tail", "q", "--payloads"], b"").out;
    let similar = r#"{"id": 1, "createdAt": 2, "payload": ["partition", "offset", "headers"]}"#.repeat(2);
    for (input, expected) in [(lines, [1, 1]), (payloads, [0, 1]), (similar, [0, 0])] {
        let pushed = db.run("postgres", &["push", "copy"], input.as_bytes());
        assert_eq!(pushed.expect(0), "messages stored: 2\n");
        assert_eq!(["line of queen tail", "[REDACTED]"].map(|words| pushed.err.matches(words).count()), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn push_warns_once_of_the_records_of_dead_letters() {
    let db = DeadLetterDatabase::create(2, json!({})).await;
    let printed = |arguments: &[&str]| db.queen("postgres", arguments).expect(0).to_owned();
    let list = printed(&["list", "--json"]);
    let record = serde_json::from_str::<Value>(&list).unwrap()["records"][0].take();
    let id = record["id"].as_str().unwrap();
    let similar =
        json!({"record": {"fingerprint": 1}, "records": [], "id": ["failedAt", "failureClass", "payloadHash"]});
    for (input, messages, warnings) in [
        (printed(&["export"]), 2, 1),
        (list, 1, 1),
        (record.to_string(), 1, 1),
        (printed(&["show", id, "--json", "--payload"]), 1, 1),
        (printed(&["show", id, "--payload-only"]), 1, 0),
        (similar.to_string(), 1, 0),
    ] {
        let pushed = db.run("postgres", &["push", "copy"], input.as_bytes());
        assert_eq!(pushed.expect(0), format!("messages stored: {messages}\n"));
        assert_eq!(pushed.err.matches("queen dlq replay").count(), warnings, "{input}");
        assert_eq!(pushed.err.lines().count(), warnings, "{pushed:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tail_warns_if_bare_payloads_include_replays() {
    let db = DeadLetterDatabase::create(2, json!({"deadLetterPayload": "redact"})).await;
    let tail = || db.run("postgres", &["tail", "q", "--payloads"], b"");
    assert!(!tail().err.contains("replays"));
    let plan = [&["plan", "--queue", "q", "--canary", "2", "--json"], &crate::cli::REASON_OPTIONS[..]].concat();
    let planned = db.queen("postgres", &plan).json();
    db.queen("postgres", &["run", planned["planId"].as_str().unwrap()]).expect(0);
    let result = tail();
    assert_eq!(result.expect(0).lines().count(), 4);
    assert_eq!(result.err.matches("replays of dead letters").count(), 1, "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_stores_nothing_and_says_so_unless_it_is_ignored() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let interrupted = |disposition: libc::sighandler_t| {
        let mut command = db.command("postgres", &["push", "q"]);
        // SAFETY: `signal` is async-signal-safe.
        unsafe {
            command.pre_exec(move || {
                libc::signal(libc::SIGINT, disposition);
                Ok(())
            })
        };
        let mut push = command.spawn().unwrap();
        // This is more than a pipe holds, so the command has begun to read.
        let input = format!("\"{}\"\n", "x".repeat(10_000)).repeat(150);
        push.stdin.as_mut().unwrap().write_all(input.as_bytes()).unwrap();
        // SAFETY: the child has not been waited for, so the id still belongs to it.
        unsafe { libc::kill(push.id() as i32, libc::SIGINT) };
        // This closes the pipe, as the end of an interrupted writer does.
        push.wait_with_output().unwrap()
    };
    let ended = interrupted(libc::SIG_DFL);
    assert_eq!(ended.status.signal(), Some(libc::SIGINT));
    assert!(String::from_utf8_lossy(&ended.stderr).contains("nothing was stored"), "{ended:?}");
    assert_eq!(db.run("postgres", &["tail", "q"], b"").expect(0), "");
    assert_eq!(interrupted(libc::SIG_IGN).stdout, b"messages stored: 150\n");
}
