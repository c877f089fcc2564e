//! Releases the workspace's version, and begins the next one. `docs/internals/updates.md` lists what a release freezes.

mod examples;
mod retire;
mod version;

use crate::postgres::Postgres;
use crate::{NAME, VERSION, install, released, schema};
use eyre::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The scripts that write into a release's folder, which is their argument.
const FREEZERS: [&str; 3] =
    ["tests/upgrade/freeze-data.sh", "tests/upgrade/freeze-libraries.sh", "tests/upgrade/record-http.sh"];
const GOLDEN_FILES: [&str; 4] = ["tour.sql", "tour.out", "errors.sql", "errors.out"];
const UNRELEASED: &str = " (unreleased)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tests {
    Run,
    HavePassed,
}

/// Makes two commits: the release, with its tag, and the start of the version `next`. Pushes nothing.
pub fn run(root: &Path, postgres: &Postgres, next: &str, tests: Tests) -> Result<()> {
    version::require_later(next)?;
    let steps = Steps { root, postgres };
    steps.check_checkout()?;
    if tests == Tests::Run {
        steps.run("make", &["lint", "test-long", "test-versions"])?;
    }
    let begun_at = steps.git(&["rev-parse", "--short", "HEAD"])?;
    let undo = || format!("the release is incomplete; to try again, run: git reset --hard {begun_at} && git clean -fd");
    steps.freeze().wrap_err_with(undo)?;
    let release = steps.commit(&format!("Release {VERSION}")).wrap_err_with(undo)?;
    steps.begin(next).wrap_err_with(undo)?;
    steps.commit(&format!("Begin {next}")).wrap_err_with(undo)?;
    steps.git(&["tag", &format!("v{VERSION}"), &release])?;
    println!("{VERSION} is frozen and tagged, and {next} has begun.");
    // GitHub starts no workflow for a push of more than three tags, which `--tags` could be.
    println!("Run `make test-all`, then `git push --atomic origin HEAD v{VERSION}`.");
    Ok(())
}

struct Steps<'a> {
    root: &'a Path,
    postgres: &'a Postgres,
}

impl Steps<'_> {
    fn check_checkout(&self) -> Result<()> {
        let changed = self.git(&["status", "--porcelain"])?;
        ensure!(changed.is_empty(), "commit or remove these changes first:\n{changed}");
        let is_released = released::of(self.root, NAME)?.iter().any(|release| release.version == VERSION);
        let is_tagged = !self.git(&["tag", "--list", &format!("v{VERSION}")])?.is_empty();
        ensure!(
            !is_released && !is_tagged,
            "{VERSION} is in sql/released.sha256 or has a tag, so it is released already"
        );
        let heading = format!("## {VERSION}{UNRELEASED}");
        ensure!(self.changelog()?.contains(&heading), "CHANGELOG.md has no section \"{heading}\"");
        version::check(self.root)?;
        released::check(self.root)?;
        schema::check(self.root)
    }

    fn freeze(&self) -> Result<()> {
        let root = self.root;
        install::run(root, self.postgres, "quick")?;
        released::add(root, &[&format!("sql/full/{NAME}--{VERSION}.sql")])?;

        let folder = format!("tests/releases/{VERSION}");
        let frozen = root.join(&folder);
        examples::freeze(root, &frozen.join("examples"))?;
        for file in GOLDEN_FILES {
            fs::copy(root.join("tests/sql").join(file), frozen.join(file))?;
        }
        for script in FREEZERS {
            self.run(&root.join(script).to_string_lossy(), &[&folder])?;
        }
        Ok(fs::write(root.join("CHANGELOG.md"), self.changelog()?.replacen(UNRELEASED, "", 1))?)
    }

    fn begin(&self, next: &str) -> Result<()> {
        // Not in the release's own commit, whose tests run the programs of the release before it.
        retire::delete_programs_except(&self.root.join("tests/releases"), VERSION)?;
        version::raise(self.root, next)?;
        let heading = format!("## {VERSION}\n");
        let changelog = self.changelog()?.replacen(&heading, &format!("## {next}{UNRELEASED}\n\n{heading}"), 1);
        fs::write(self.root.join("CHANGELOG.md"), changelog)?;
        // This program has the old version compiled in.
        self.run(&std::env::var("CARGO").unwrap_or("cargo".to_owned()), &["xtask", "schema", "--write"])
    }

    /// Returns the id of the new commit.
    fn commit(&self, subject: &str) -> Result<String> {
        self.git(&["add", "--all"])?;
        self.git(&["commit", "--message", subject])?;
        self.git(&["rev-parse", "HEAD"])
    }

    fn changelog(&self) -> Result<String> {
        fs::read_to_string(self.root.join("CHANGELOG.md")).wrap_err("cannot read CHANGELOG.md")
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<()> {
        let status = Command::new(program)
            .args(arguments)
            .current_dir(self.root)
            .env("PG_CONFIG", &self.postgres.config)
            .env("PGRX_PG_CONFIG_PATH", &self.postgres.config)
            .status()
            .wrap_err_with(|| format!("cannot run {program}"))?;
        ensure!(status.success(), "`{program} {}` failed", arguments.join(" "));
        Ok(())
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        let output = Command::new("git").args(arguments).current_dir(self.root).output().wrap_err("cannot run git")?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "`git {}` failed: {}", arguments.join(" "), error.trim_end());
        Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    }
}

/// Returns the files in git that match one of the patterns, or all of them.
fn tracked_files(root: &Path, patterns: &[&str]) -> Result<Vec<String>> {
    let git = Command::new("git").args(["ls-files", "-z"]).args(patterns).current_dir(root).output();
    let git = git.wrap_err("cannot run git")?;
    ensure!(git.status.success(), "`git ls-files` failed");
    Ok(String::from_utf8(git.stdout)?.split_terminator('\0').map(String::from).collect())
}
