//! `queen push` and `queen tail`.

use crate::cli::{DeadLetterDatabase, create_login};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Value, json};
use std::io::{BufRead, BufReader, Write};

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
    let cases: [(&[u8], &str); 5] = [
        (b"{\"secret\": 1,}", "not JSON"),
        (b"{\n}", "on one line"),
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
            .write_all(format!("\"{}\"\n", "x".repeat(10_000)).repeat(lines).as_bytes())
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
