//! The first example in the README of `queen-jobs` works as it is written, also after it has lost its connections.

use crate::support::url;
use queen_tests::libraries::{CURRENT, Program};
use queen_tests::session::Session;
use queen_tests::shared_cluster;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns the first block of a page after the heading with this language.
fn block<'a>(page: &'a str, heading: &str, language: &str) -> &'a str {
    let section = page.split_once(heading).expect(heading).1;
    let block = section.split_once(&format!("\n```{language}")).expect(language).1;
    let (_, block) = block.split_once('\n').unwrap();
    block.split_once("\n```").unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_example_works_as_it_is_written() {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let readme = fs::read_to_string(workspace.join("crates/queen-jobs/README.md")).unwrap();
    let commands = block(&readme, "## The first five minutes", "sh");
    let program = block(&readme, "## The first five minutes", "rust");

    let cluster = shared_cluster();
    let database = cluster.empty_database();
    let folder = std::env::temp_dir().join(format!("queen-first-minutes-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("main.rs"), program).unwrap();
    // `make test-install` runs the other commands, which download and compile crates.
    let psql = commands.lines().next().unwrap();
    assert!(
        Command::new("sh").args(["-c", psql]).env("DATABASE_URL", url(cluster, &database)).status().unwrap().success()
    );
    let program = Program::build(&folder.join("main.rs"), CURRENT);
    let mut hello =
        program.command().env("DATABASE_URL", url(cluster, &database)).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(hello.stdout.take().unwrap()).lines().map_while(Result::ok);
    let mut greetings: Vec<String> = lines.by_ref().filter(|line| line.starts_with("Hello")).take(2).collect();
    greetings.sort();
    assert_eq!(greetings, ["Hello, Ada!", "Hello, Grace!"]);
    let session = Session::open(cluster, &database).await;
    session.wait_for("SELECT pending + processing = 0 FROM queen.queues WHERE queue = 'greetings'").await;
    let end_sessions = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
                         WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
    session.run(end_sessions).await;
    session.run(r#"SELECT queen.push('greetings', '{"job_type": "greet", "payload": {"name": "Edsger"}}')"#).await;
    assert_eq!(lines.next().as_deref(), Some("Hello, Edsger!"));
    Command::new("kill").args(["-TERM", &hello.id().to_string()]).status().unwrap();
    assert!(hello.wait().unwrap().success());
    fs::remove_dir_all(&folder).unwrap();
    let dead_letter = "SELECT reason || ' ' || (payload ->> 'payload') FROM queen.dlq('greetings')";
    assert_eq!(session.one(dead_letter).await, r#"fatal error: the name is empty {"name": ""}"#);
}
