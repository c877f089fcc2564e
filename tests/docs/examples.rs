//! Runs the examples of a page, and compares their output with the page.

use crate::markdown::{self, Block, Language};
use libtest_mimic::Failed;
use queen_tests::sidecar::Sidecar;
use queen_tests::{Cluster, compare};
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Separates the outputs of the blocks.
const SEPARATOR: &str = "=====8<=====";

/// Runs the blocks of the page `name`, and describes each one that fails or prints something else than the page says.
pub fn failures(
    cluster: &'static Cluster,
    database: &str,
    name: &str,
    blocks: &[Block],
) -> Result<Vec<String>, Failed> {
    let output = psql(cluster, database, blocks)?;
    let outputs: Vec<&str> = output.split(&format!("{SEPARATOR}\n")).collect();
    let mut failures = Vec::new();
    for (block, output) in blocks.iter().zip(&outputs) {
        let place = format!("{name}:{}", block.line);
        match &block.expected {
            Some(expected) if words(expected) != words(output) => {
                let diff = compare::diff(&normalize(expected), &normalize(output));
                failures.push(format!("{place}: the output differs\n{diff}"));
            }
            None if output.lines().any(is_error) => failures.push(format!("{place} fails\n{}\n{output}", block.code)),
            _ => {}
        }
    }
    if outputs.len() <= blocks.len() {
        let line = blocks.get(outputs.len() - 1).map_or(0, |block| block.line);
        failures.push(format!("{name}:{line} ends psql's session\n{output}"));
    }
    Ok(failures)
}

/// Runs all blocks in one psql session and returns the output, with a separator after each block.
fn psql(cluster: &'static Cluster, database: &str, blocks: &[Block]) -> Result<String, Failed> {
    let scripts = Scripts::new(blocks)?;
    let has_shell = blocks.iter().any(|block| block.language == Language::Shell);
    let sidecar = has_shell.then(|| Sidecar::start(cluster, database));
    let mut script = String::from("\\pset footer on\n");
    for (n, block) in blocks.iter().enumerate() {
        match block.language {
            Language::Sql => script.push_str(&block.code),
            // psql runs the shell script, so that its output is in the right place.
            Language::Shell => {
                let file = scripts.file(n);
                script.push_str(&format!("\\echo `sh -eu {} 2>&1 || echo \"ERROR: exit status $?\"`", file.display()));
            }
        }
        script.push_str(&format!("\n\\echo {SEPARATOR}\n"));
    }
    // The shell redirects errors into the pipe of the results.
    let command = cluster.psql_command(database);
    let mut child = std::process::Command::new("sh")
        .args(["-c", r#"exec "$@" 2>&1"#, "sh"])
        .arg(command.get_program())
        .args(command.get_args())
        .arg("-q")
        .env("LC_ALL", "C.UTF-8")
        .env("PGTZ", "UTC")
        .env("QUEEN_URL", sidecar.as_ref().map_or("", |sidecar| sidecar.url()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut stdin = child.stdin.take().ok_or("psql has no stdin")?;
    let writer = std::thread::spawn(move || stdin.write_all(script.as_bytes()));
    let output = child.wait_with_output()?;
    // Writing fails if psql ended early. Its output contains the reason.
    let _ = writer.join();
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A temporary folder with a file for each shell block.
struct Scripts(PathBuf);

impl Scripts {
    fn new(blocks: &[Block]) -> std::io::Result<Scripts> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let folder = format!("queen-docs-{}-{}", std::process::id(), COUNT.fetch_add(1, Relaxed));
        let scripts = Scripts(std::env::temp_dir().join(folder));
        fs::create_dir(&scripts.0)?;
        for (n, block) in blocks.iter().enumerate().filter(|(_, block)| block.language == Language::Shell) {
            fs::write(scripts.file(n), format!("{}\n", block.code))?;
        }
        Ok(scripts)
    }

    fn file(&self, n: usize) -> PathBuf {
        self.0.join(format!("{n}.sh"))
    }
}

impl Drop for Scripts {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}

fn is_error(line: &str) -> bool {
    ["ERROR:", "FATAL:", "PANIC:", "invalid command"].iter().any(|mark| line.starts_with(mark))
}

/// Returns the words of an output, which are compared.
fn words(text: &str) -> Vec<String> {
    normalize(text).split_whitespace().map(ToOwned::to_owned).collect()
}

/// Masks UUIDs and times, and removes table borders, empty lines and repeated spaces.
fn normalize(text: &str) -> String {
    let mut lines = String::new();
    for line in compare::mask_uuids(text).lines() {
        let border = line.contains("--") && line.chars().all(|c| matches!(c, '-' | '+' | ' '));
        if !border && !line.trim().is_empty() {
            let words: Vec<&str> = line.split_whitespace().collect();
            lines.push_str(&markdown::mask_times(&words.join(" ")));
            lines.push('\n');
        }
    }
    lines
}
