//! Golden tests: psql runs each `*.sql` file of this folder in a new database. Its output, with statements and errors,
//! must equal the `*.out` file of the same name.
//!
//! `UPDATE_EXPECT=1` replaces the `*.out` files: read the difference before you commit it. UUIDs are masked. Do not
//! print
//! times, process ids or sizes, because they are not masked.

mod checkup;

use libtest_mimic::{Arguments, Failed, Trial};
use queen_tests::timing;
use queen_tests::{compare, shared_cluster};
use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};

fn main() {
    let arguments = Arguments::from_args();
    let trials = scripts().into_iter().map(|script| {
        let name = script.file_stem().unwrap_or_default().to_string_lossy();
        timing::trial(name.into_owned(), move || run(&script))
    });
    let mut trials: Vec<Trial> = trials.collect();
    trials.push(timing::trial("errors_has_every_sqlstate", has_every_sqlstate));
    let checkups: [(&str, fn()); 4] = [
        ("checkup::each_statement_ends_its_finding", checkup::each_statement_ends_its_finding),
        (
            "checkup::a_trigger_with_the_rights_of_its_caller_is_mended_too",
            checkup::a_trigger_with_the_rights_of_its_caller_is_mended_too,
        ),
        (
            "checkup::a_value_that_overrides_the_recommended_defaults_is_a_decision",
            checkup::a_value_that_overrides_the_recommended_defaults_is_a_decision,
        ),
        ("checkup::a_tenant_sees_and_mends_only_its_own_queues", checkup::a_tenant_sees_and_mends_only_its_own_queues),
    ];
    for (name, test) in checkups {
        trials.push(timing::trial(name, move || {
            test();
            Ok(())
        }));
    }
    libtest_mimic::run(&arguments, trials).exit()
}

fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("sql");
    let mut scripts: Vec<PathBuf> = folder
        .read_dir()
        .expect("list tests/sql")
        .map(|entry| entry.expect("list tests/sql").path())
        .filter(|path| path.extension().is_some_and(|e| e == "sql"))
        .collect();
    scripts.sort();
    scripts
}

fn run(script: &Path) -> Result<(), Failed> {
    let cluster = shared_cluster();
    let database = cluster.fresh_database_blocking();
    // Results and errors go to the same file, so that errors appear below their statements.
    let mut output = tempfile()?;
    let status = cluster
        .psql_command(&database)
        .args(["-a", "-q"])
        .stdin(File::open(script)?)
        .stdout(output.try_clone()?)
        .stderr(output.try_clone()?)
        .status()?;
    let mut text = String::new();
    output.rewind()?;
    output.read_to_string(&mut text)?;
    if !status.success() {
        return Err(format!("psql ended early: {status}\n{text}").into());
    }
    let expected = script.with_extension("out");
    Ok(compare::expect_file(&expected, &compare::mask_uuids(&text))?)
}

/// Checks that `errors.out` contains the SQLSTATE of every error that SQL can cause.
fn has_every_sqlstate() -> Result<(), Failed> {
    use queen_core::error::ErrorKind;
    let output = include_str!("errors.out");
    let is_not_caused_by_sql = |kind| {
        matches!(
            kind,
            // These occur over HTTP, before an update, or because of a defect.
            ErrorKind::VersionMismatch | ErrorKind::LimitExceeded | ErrorKind::Internal
        )
    };
    for kind in ErrorKind::ALL {
        let is_in_output = output.contains(&format!("ERROR:  {}\n", kind.sqlstate()));
        if is_in_output == is_not_caused_by_sql(*kind) {
            return Err(format!("{kind:?} ({}): in errors.out: {is_in_output}", kind.sqlstate()).into());
        }
    }
    Ok(())
}

/// Opens a temporary file that is deleted when it is closed.
fn tempfile() -> std::io::Result<File> {
    static COUNT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    let n = COUNT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let path = std::env::temp_dir().join(format!("queen-sql-{}-{n}", std::process::id()));
    let file = File::options().read(true).append(true).create_new(true).open(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}
