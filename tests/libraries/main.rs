//! Programs that were written for the job libraries of the last release work with today's libraries, and the libraries
//! of that release work with today's extension. `programs/` has the programs that the next release freezes.
//!
//! A program gets a new database in `DATABASE_URL`, checks its own results, and has one argument:
//!
//! - `check` uses what the library offers.
//! - `enqueue` leaves jobs of all kinds, and `work` runs them.

mod python_package;
mod rollout;
mod sixty_days;

use libtest_mimic::{Arguments, Failed};
use queen_tests::libraries::{CURRENT, Program};
use queen_tests::releases::{grant_singly, last as last_release};
use queen_tests::timing;
use queen_tests::{SUPERUSER, shared_cluster};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The folder and the main file of each program. The slowest come first.
const LANGUAGES: [(&str, &str); 3] = [("rust", "main.rs"), ("python", "main.py"), ("typescript", "main.ts")];

fn unpack_program(release: &str, language: &str, library: &str) -> Result<PathBuf, Failed> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("library-programs").join(release).join(library);
    let _ = std::fs::remove_dir_all(folder.join(language));
    std::fs::create_dir_all(&folder)?;
    let archive = format!("{TESTS}/releases/{release}/library-programs.tar.gz");
    if !Command::new("tar").args(["-xzf", &archive, language]).current_dir(&folder).status()?.success() {
        return Err(format!("cannot unpack {archive}, which tests/upgrade/freeze-libraries.sh writes").into());
    }
    Ok(folder.join(language))
}

/// Makes the edits that upgrade steps ask for. Each is a line `LANGUAGE/FILE: OLD => NEW` of `differences/programs.txt`,
/// and replaces each OLD. It is for today's library, and for that of the release too if it begins with `both `.
fn follow_upgrade_steps(release: &str, language: &str, library: &str, folder: &Path) -> Result<(), Failed> {
    let list = std::fs::read_to_string(format!("{TESTS}/releases/{release}/differences/programs.txt"));
    let list = list.unwrap_or_default();
    let lines = list.lines().filter_map(|line| line.strip_prefix("both ").or((library == CURRENT).then_some(line)));
    for line in lines.filter_map(|line| line.strip_prefix(language)?.strip_prefix('/')) {
        let parts = line.split_once(": ").and_then(|(file, edit)| Some((folder.join(file), edit.split_once(" => ")?)));
        let (path, (old, new)) = parts.ok_or_else(|| format!("not an edit: {line}"))?;
        let source = std::fs::read_to_string(&path)?;
        assert!(source.contains(old), "{line}");
        std::fs::write(path, source.replace(old, new))?;
    }
    Ok(())
}

fn url(database: &str, login: &str) -> String {
    let (host, port) = (shared_cluster().socket_dir().display(), shared_cluster().port());
    format!("postgresql:///{database}?user={login}&host={host}&port={port}")
}

/// A program with the library of one release.
struct Build {
    program: Program,
    language: &'static str,
    version: &'static str,
}

impl Build {
    fn new(source: &Path, language: &'static str, release: &'static str) -> Self {
        let version = if release == CURRENT { env!("CARGO_PKG_VERSION") } else { release };
        Self { program: Program::build(source, release), language, version }
    }

    fn run(&self, argument: &str, database: &str) -> Result<(), Failed> {
        self.run_as(SUPERUSER, argument, database)
    }

    fn run_as(&self, login: &str, argument: &str, database: &str) -> Result<(), Failed> {
        let output = self.program.command().arg(argument).env("DATABASE_URL", url(database, login)).output()?;
        if output.status.success() {
            return Ok(());
        }
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        Err(format!("`{argument}` has failed with the library of {}:\n{stdout}{stderr}", self.version).into())
    }

    fn check(&self) -> Result<(), Failed> {
        let database = shared_cluster().fresh_database_blocking();
        self.check_as(SUPERUSER, &database)
    }

    /// Checks in a database whose migration calls `use_defaults`.
    fn check_after_use_defaults(&self) -> Result<(), Failed> {
        let database = shared_cluster().fresh_database_blocking();
        shared_cluster().psql(&database, "SELECT queen.use_defaults('0.7')");
        self.check_as(SUPERUSER, &database)
    }

    /// Checks in an updated database, as a login that got each right of the release's `queen_admin` by itself.
    fn check_with_single_grants_of(&self, release: &str) -> Result<(), Failed> {
        let (cluster, database) = (shared_cluster(), shared_cluster().empty_database());
        let login = format!("login_{database}");
        cluster.psql(&database, &format!("CREATE EXTENSION queen VERSION '{release}'"));
        cluster.psql(&database, &grant_singly("queen_admin", &login));
        cluster.psql(&database, &format!("ALTER DATABASE {database} OWNER TO {login}; ALTER EXTENSION queen UPDATE"));
        self.check_as(&login, &database)
    }

    fn check_as(&self, login: &str, database: &str) -> Result<(), Failed> {
        self.run_as(login, "check", database)?;
        // A program that finds another library, or runs nothing, must not pass.
        let used = shared_cluster().psql(database, "SELECT DISTINCT library FROM queen.workers");
        assert_eq!(used, format!("{} {}", self.language, self.version));
        Ok(())
    }

    fn enqueue_for(&self, worker: &Self) -> Result<(), Failed> {
        let database = shared_cluster().fresh_database_blocking();
        self.run("enqueue", &database)?;
        worker.run("work", &database)
    }
}

fn frozen_program_works(release: &'static str, language: &'static str, main: &str) -> Result<(), Failed> {
    let upgraded = unpack_program(release, language, CURRENT)?;
    follow_upgrade_steps(release, language, CURRENT, &upgraded)?;
    let new = Build::new(&upgraded.join(main), language, CURRENT);
    new.check_after_use_defaults()?;
    new.check_with_single_grants_of(release)?;
    let frozen = unpack_program(release, language, release)?;
    follow_upgrade_steps(release, language, release, &frozen)?;
    let old = Build::new(&frozen.join(main), language, release);
    old.check()?;
    old.check_after_use_defaults()?;
    old.enqueue_for(&new)?;
    new.enqueue_for(&old)
}

fn next_program_works(language: &'static str, main: &str) -> Result<(), Failed> {
    let build = Build::new(&Path::new(TESTS).join("libraries/programs").join(language).join(main), language, CURRENT);
    build.check()?;
    build.enqueue_for(&build)
}

/// Returns the language of a trial, unless it also reads the library of another.
fn only_library_of(trial: &str) -> Option<&str> {
    match trial.split_once("::")? {
        (_, "test_capabilities") => None,
        ("python_package" | "rollout" | "sixty_days", _) => Some("python"),
        (language, _) => Some(language),
    }
}

fn main() -> ExitCode {
    let mut trials = Vec::new();
    for (language, main) in LANGUAGES {
        let name = format!("{language}::the_program_of_the_last_release_works_with_its_library_and_with_ours");
        trials.push(timing::trial(name, move || frozen_program_works(last_release(), language, main)));
        let name = format!("{language}::the_program_for_the_next_release_works");
        trials.push(timing::trial(name, move || next_program_works(language, main)));
    }
    trials.extend(rollout::trials());
    trials.extend(sixty_days::trials());
    trials.extend(python_package::trials());
    trials.retain(|trial| !only_library_of(trial.name()).is_some_and(queen_tests::has_passed));
    // It takes longest, and would otherwise run alone at the end.
    trials.sort_by_key(|trial| trial.name() != "python_package::test_examples");
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
