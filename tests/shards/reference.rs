//! Runs the examples of `tests/docs/sessions/sql.md` through a router.

#[path = "../docs/markdown.rs"]
mod markdown;

use crate::{DATABASE, Setup};
use markdown::{Language, blocks, mask_times};
use queen_tests::compare;
use queen_tests::defaults;
use std::io::Write;
use std::process::{Command, Stdio};

/// Queues that the examples use in one call, which therefore must be on the same shard.
const TOGETHER: &str = "{orders,orders.repair,refunds,shop.orders,shop.invoices}";

#[tokio::test(flavor = "multi_thread")]
async fn examples_of_the_reference_have_the_same_results() {
    defaults::pin_original("With shards, make either call on each shard");
    let setup =
        Setup::of((0..4).map(|_| queen_tests::Cluster::start_with(&[queen_tests::NO_BACKGROUND_WORKER])).collect());
    setup.router.psql(DATABASE, &format!("SELECT queen.place(q, 2) FROM unnest('{TOGETHER}'::text[]) q"));
    let examples: Vec<_> = blocks(include_str!("../docs/sessions/sql.md"))
        .into_iter()
        .filter(|block| matches!(block.language, Language::Sql))
        .collect();
    let mut script = String::from("\\pset footer on\n\\set SHOW_CONTEXT never\n");
    for example in &examples {
        // Commit each statement, because a router refuses to push after a statement that has written.
        let lines = example.code.lines().filter(|line| !line.starts_with("BEGIN;") && !line.starts_with("COMMIT;"));
        script.extend(lines.flat_map(|line| [line, "\n"]));
        script.push_str("\\echo =====8<=====\n");
    }
    let output = tokio::task::block_in_place(|| psql(&setup, script));
    let outputs: Vec<&str> = output.split("=====8<=====\n").collect();
    assert_eq!(outputs.len(), examples.len() + 1, "{output}");
    let refused = "SELECT 'queen.' || name || '(' FROM queen_shards.rule WHERE kind = 'refused'";
    let refused = setup.router.psql(DATABASE, refused);
    for (example, output) in examples.iter().zip(outputs) {
        if refused.lines().any(|function| example.code.contains(function)) {
            assert!(output.contains("cannot run through a router"), "{output}");
            continue;
        }
        match &example.expected {
            Some(expected) => {
                // A router refuses services, and its help says so.
                let expected = &expected.replace("Roles: queen_consumer, queen_service", "Roles: queen_consumer");
                assert_eq!(words(output), words(expected), "tests/docs/sessions/sql.md:{}\n{output}", example.line)
            }
            None => assert!(!output.contains("ERROR:"), "tests/docs/sessions/sql.md:{}\n{output}", example.line),
        }
    }
}

fn psql(setup: &Setup, script: String) -> String {
    let command = setup.router.psql_command(DATABASE);
    // The shell redirects errors to the place of the results.
    let mut psql = Command::new("sh")
        .args(["-c", r#"exec "$@" 2>&1"#, "sh"])
        .arg(command.get_program())
        .args(command.get_args())
        .arg("-q")
        .env("PGTZ", "UTC")
        .env("PGOPTIONS", "-c client_min_messages=warning")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("psql");
    let mut stdin = psql.stdin.take().expect("piped");
    std::thread::spawn(move || stdin.write_all(script.as_bytes()));
    String::from_utf8_lossy(&psql.wait_with_output().expect("psql").stdout).into_owned()
}

/// Returns the words of an output, without ids, times and the borders of tables.
fn words(text: &str) -> Vec<String> {
    let masked = compare::mask_uuids(text);
    let lines = masked.lines().filter(|line| !line.chars().all(|c| matches!(c, '-' | '+' | ' ')));
    // A router puts the function and the shard before a warning.
    let lines = lines.map(|line| line.rfind("WARNING:").map_or(line, |start| &line[start..]));
    lines.flat_map(|line| mask_times(line).split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect()
}
