//! What the last release has offered to programs still works: its surface, the examples of its documents, and its golden
//! tests.

use crate::differences::{assert_listed, listed};
use crate::{examples, frozen, last_release, markdown, try_check};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, compare, shared_cluster};
use std::fs;
use std::process::Command;

const USE_DEFAULTS: &str = "queen.use_defaults(";

/// Returns a database that is set up as the release's README says.
fn database_of_readme(cluster: &Cluster) -> String {
    let database = cluster.fresh_database_blocking();
    let readme = fs::read_to_string(frozen(last_release(), "examples/README.txt")).expect("the README");
    if let Some(call) = readme.lines().find(|line| line.contains(USE_DEFAULTS)) {
        cluster.psql(&database, call);
    }
    database
}

/// Leaves out the parts of a diff that are equal.
fn changed_lines(diff: &str) -> String {
    let is_change =
        |line: &&str| ![" ", "@@", "--- expected", "+++ actual"].iter().any(|start| line.starts_with(start));
    diff.lines().filter(is_change).flat_map(|line| [line, "\n"]).collect()
}

#[test]
fn nothing_of_a_recorded_surface_is_gone() {
    let (database, surface) = (shared_cluster().fresh_database_blocking(), frozen(last_release(), "surface.json"));
    let (has_run, output) = try_check("compat", &database, &["--surface", surface.to_str().expect("a path")]);
    assert!(has_run, "{output}");
    assert_listed("surface.txt", &output);
}

/// `differences/pages.txt` lists the pages whose whole subject is gone.
#[test]
fn the_examples_of_the_documents_print_the_same() {
    // The examples create roles, which belong to the cluster.
    let cluster: &'static Cluster = Box::leak(Box::new(Cluster::start_with(&[NO_BACKGROUND_WORKER])));
    let folder = frozen(last_release(), "examples");
    let files = fs::read_dir(&folder).expect("examples").flatten();
    let mut pages: Vec<String> = files.map(|file| file.file_name().into_string().expect("a name")).collect();
    pages.sort();
    for gone in listed("pages.txt").lines() {
        pages.remove(pages.iter().position(|page| page == gone).expect(gone));
    }
    let run = |page: &String| {
        let text = fs::read_to_string(folder.join(page)).expect("a page");
        let database =
            if text.contains(USE_DEFAULTS) { cluster.fresh_database_blocking() } else { database_of_readme(cluster) };
        examples::failures(cluster, &database, page, &markdown::blocks(&text)).expect("psql").concat()
    };
    assert_listed("examples.txt", &changed_lines(&pages.iter().map(run).collect::<String>()));
    assert_eq!(queen_tests::defects(&cluster.log()), [""; 0]);
}

#[test]
fn the_golden_tests_print_the_same() {
    // One of the errors is that of this limit, which binds SQL only if it is set.
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER, ("queen.timer_horizon_days", "90")]);
    let run = |script: &str| {
        let database = database_of_readme(&cluster);
        // The output was recorded with this setting.
        cluster.psql(&database, &format!("ALTER DATABASE {database} SET queen.default_parallel = 'none'"));
        let psql = cluster.psql_command(&database);
        let output = Command::new("sh")
            .args(["-c", r#"exec "$@" -aq 2>&1"#, "sh"])
            .arg(psql.get_program())
            .args(psql.get_args())
            .env("LC_ALL", "C.UTF-8")
            .stdin(fs::File::open(frozen(last_release(), &format!("{script}.sql"))).expect("a script"))
            .output()
            .expect("psql");
        let expected = fs::read_to_string(frozen(last_release(), &format!("{script}.out"))).expect("its output");
        (expected, compare::mask_uuids(&String::from_utf8_lossy(&output.stdout)))
    };
    let (expected, actual) = run("tour");
    assert_listed("tour.txt", &changed_lines(&compare::diff(&expected, &actual)));

    // Errors may be reworded, so only their SQLSTATEs count.
    let states = |output: &str| -> String {
        let states = output.lines().filter(|line| line.strip_prefix("ERROR:  ").is_some_and(|state| state.len() == 5));
        states.flat_map(|line| [line, "\n"]).collect()
    };
    let (expected, actual) = run("errors");
    assert!(states(&expected).lines().count() > 40);
    println!("{}", compare::diff(&expected, &actual));
    assert_listed("errors.txt", &changed_lines(&compare::diff(&states(&expected), &states(&actual))));
}
