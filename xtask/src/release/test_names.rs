//! Finds the tests of the last release that are gone. Such a test may have guarded a promise, so each needs a reason.

use crate::{NAME, released};
use eyre::{Context, OptionExt, Result, ensure};
use std::collections::HashMap;
use std::fs;
use std::path::Path;

/// The list in the last release's folder, and the reasons in its folder `differences`.
pub const FILE: &str = "tests.txt";

/// Returns a line for each test of the checkout: its file, a space and its name.
pub fn list(root: &Path) -> Result<String> {
    let mut lines = String::new();
    for file in &super::tracked_files(root, &[])? {
        // A file that is deleted or binary has no tests.
        let Ok(text) = fs::read_to_string(root.join(file)) else { continue };
        lines.extend(names_in(file, &text).iter().map(|name| format!("{file} {name}\n")));
    }
    Ok(lines)
}

fn last_release(root: &Path) -> Result<String> {
    Ok(released::of(root, NAME)?.pop().ok_or_eyre("there is no release")?.version)
}

/// Prints the tests that are gone, and fails unless each has a reason.
pub fn check(root: &Path) -> Result<()> {
    let release = last_release(root)?;
    let folder = root.join("tests/releases").join(&release);
    let before = fs::read_to_string(folder.join(FILE)).wrap_err_with(|| format!("{release} has no {FILE}"))?;
    let reasons = fs::read_to_string(folder.join("differences").join(FILE)).unwrap_or_default();
    let gone = gone(&before, &list(root)?);
    println!("{} tests of {release} are gone", gone.len());
    for test in &gone {
        println!("{test}\n    {}", reason_for(test, &reasons).unwrap_or("NO REASON"));
    }
    ensure!(
        gone.iter().all(|test| reason_for(test, &reasons).is_some()),
        "bring each test back, or list it in tests/releases/{release}/differences/{FILE}, below a line \"# Step: HEADING\""
    );
    Ok(())
}

/// A test that has moved to another file is not gone.
fn gone<'a>(before: &'a str, now: &str) -> Vec<&'a str> {
    fn name(line: &str) -> &str {
        line.split_once(' ').map_or(line, |(_, name)| name)
    }
    let mut missing: HashMap<&str, i32> = HashMap::new();
    for (list, change) in [(before, 1), (now, -1)] {
        list.lines().for_each(|line| *missing.entry(name(line)).or_default() += change);
    }
    before.lines().filter(|line| missing[name(line)] > 0 && !now.lines().any(|other| other == *line)).collect()
}

fn reason_for<'a>(test: &str, reasons: &'a str) -> Option<&'a str> {
    let paragraph = reasons.split("\n\n").find(|paragraph| paragraph.lines().any(|line| line == test))?;
    paragraph.lines().next()?.strip_prefix("# ")
}

fn names_in<'a>(file: &'a str, text: &'a str) -> Vec<&'a str> {
    let function = |line: &'a str, keyword: &str| line.split_once(keyword)?.1.split(['(', '<']).next();
    let lines = text.lines().map(str::trim);
    match file.rsplit_once('.').map_or("", |(_, extension)| extension) {
        "rs" => {
            let mut is_marked = false;
            let test = |line: &'a str| {
                is_marked |= ["#[test]", "#[tokio::test", "#[queen_tests::on_"].iter().any(|m| line.starts_with(m));
                let name = function(line, "fn ").filter(|_| !line.starts_with("//"))?;
                // The workers' suite has a harness of its own.
                let is_case = file.starts_with("tests/workers/") && line.starts_with("pub async fn ");
                (std::mem::take(&mut is_marked) || (is_case && text.contains(&format!("\n{line}")))).then_some(name)
            };
            lines.filter_map(test).collect()
        }
        "py" => lines.filter_map(|line| function(line, "def ")).filter(|name| name.starts_with("test_")).collect(),
        "ts" | "mjs" | "js" => {
            let title = |line: &'a str| {
                let rest = line.strip_prefix("test(").or(line.strip_prefix("async "))?;
                rest.split(rest.chars().next().filter(|quote| "\"'`".contains(*quote))?).nth(1)
            };
            lines.filter_map(title).collect()
        }
        "sql" => file.strip_prefix("tests/sql/").into_iter().collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_found_in_each_language() {
        let rust = "fn helper() {}\n#[test]\n#[should_panic]\nfn a() {}\nfn other() {}\n#[queen_tests::on_both_engines]\nasync fn b() {}";
        assert_eq!(names_in("x.rs", rust), ["a", "b"]);
        assert_eq!(names_in("tests/workers/x.rs", "\npub async fn c(l: L) {}\n    pub async fn method() {}"), ["c"]);
        assert_eq!(names_in("x.py", "def helper():\nasync def test_d(queue):"), ["test_d"]);
        assert_eq!(
            names_in("x.mjs", "test(\"e's\", f)\nasync function g() {}\n  async \"h\"(browser) {"),
            ["e's", "h"]
        );
        assert_eq!(names_in("tests/sql/tour.sql", ""), ["tour.sql"]);
    }

    #[test]
    fn a_moved_test_is_not_gone_and_a_namesake_replaces_none() {
        let (before, now) = ("a.rs moved\na.rs twin\nb.rs twin\na.rs old\n", "c.rs moved\nb.rs twin\na.rs new\n");
        assert_eq!(gone(before, now), ["a.rs twin", "a.rs old"]);
    }

    #[test]
    fn a_listed_test_needs_a_reason_above_it() {
        let reasons =
            ["a.rs one", "a.rs two", "a.rs on"].map(|test| reason_for(test, "# Why.\na.rs one\n\na.rs two\n"));
        assert_eq!(reasons, [Some("Why."), None, None]);
    }
}
