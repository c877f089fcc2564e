//! What a release has offered to programs still works: its surface, the examples of its documents, and its golden
//! tests. A program for 0.0.1 gets the switch.

use crate::{examples, frozen, markdown, releases, try_check};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, SUPERUSER, compare, defaults, shared_cluster};
use std::fs;
use std::process::Command;

fn database_for(cluster: &Cluster, release: &str) -> String {
    let database = cluster.database_with_defaults(defaults::ORIGINAL);
    cluster.psql(&database, &format!("SELECT queen.set_compatibility('{release}')"));
    database
}

/// Returns the call of `use_defaults` in the release's README, if it has one.
fn recommended_call(release: &str) -> Option<String> {
    let readme = fs::read_to_string(frozen(release, "examples").join("README.txt")).ok()?;
    readme.lines().find(|line| line.contains("queen.use_defaults(")).map(str::to_owned)
}

/// Up to 0.6.0, only the guides and the concepts were recorded with the recommended defaults.
fn was_recorded_with_defaults(release: &str, file: &str) -> bool {
    let is_later = releases().into_iter().skip_while(|&older| older != "0.6.0").skip(1).any(|later| later == release);
    is_later || file.starts_with("docs-guides-") || file.starts_with("docs-concepts.")
}

/// Compares the differences from a release with the file that lists them. There, a line that begins with `# ` gives the
/// reason for the lines below it.
fn assert_listed(release: &str, file: &str, found: &str) {
    let listed = fs::read_to_string(frozen(release, "differences").join(file)).unwrap_or_default();
    let has_reasons = listed.split("\n\n").all(|entry| entry.is_empty() || entry.starts_with("# "));
    assert!(has_reasons, "{release}/differences/{file}: each paragraph begins with its reason");
    let lines = |text: &str| -> String {
        text.lines().filter(|line| !line.is_empty() && !line.starts_with("# ")).flat_map(|line| [line, "\n"]).collect()
    };
    let (listed, found) = (lines(&listed), lines(found));
    assert!(listed == found, "{release}/differences/{file}\n{}", compare::diff(&listed, &found));
}

/// Leaves out the parts of a diff that are equal.
fn changed_lines(diff: &str) -> String {
    let is_change =
        |line: &&str| ![" ", "@@", "--- expected", "+++ actual"].iter().any(|start| line.starts_with(start));
    diff.lines().filter(is_change).flat_map(|line| [line, "\n"]).collect()
}

#[test]
fn nothing_of_a_recorded_surface_is_gone() {
    for release in releases() {
        let (database, surface) = (database_for(shared_cluster(), release), frozen(release, "surface.json"));
        let (_, output) = try_check("compat", &database, &["--strict", "--surface", surface.to_str().expect("a path")]);
        assert_listed(release, "surface.txt", &output);
    }
}

/// No list of differences can excuse this.
#[test]
fn public_types_and_result_columns_are_frozen() {
    let surface = frozen(releases().pop().expect("a release"), "surface.json");
    let (database, arguments) =
        (shared_cluster().fresh_database_blocking(), ["--surface", surface.to_str().expect("a path")]);
    crate::check("frozen", &database, &arguments);

    shared_cluster().psql(
        &database,
        "ALTER TYPE queen.dead_letter ADD ATTRIBUTE more text;
         UPDATE pg_proc SET proargnames = proargnames || '{more}', proargmodes = proargmodes || '{o}',
                            proallargtypes = proallargtypes || 'text'::regtype::oid WHERE oid = 'queen.keep_rate'::regproc",
    );
    let (passed, output) = try_check("frozen", &database, &arguments);
    assert!(!passed && output.contains("types: dead_letter ") && output.contains("functions: keep_rate "), "{output}");
}

#[test]
fn the_examples_of_the_documents_print_the_same() {
    for release in queen_tests::releases::with_programs_to_run() {
        // The examples create roles, which belong to the cluster.
        let cluster: &'static Cluster = Box::leak(Box::new(Cluster::start_with(&[NO_BACKGROUND_WORKER])));
        let mut pages: Vec<_> = fs::read_dir(frozen(release, "examples")).expect("examples").flatten().collect();
        pages.sort_by_key(fs::DirEntry::file_name);
        if cluster.psql(SUPERUSER, "SELECT count(*) FROM pg_available_extensions WHERE name = 'plproxy'") == "0" {
            queen_tests::report_missing_program("The examples with a router need PL/Proxy.");
            pages.retain(|page| !fs::read_to_string(page.path()).expect("a page").contains("queen_shards"));
        }
        let run = |page: &fs::DirEntry| {
            let blocks = markdown::blocks(&fs::read_to_string(page.path()).expect("a page"));
            let name = page.file_name().into_string().expect("a name");
            let database = database_for(cluster, release);
            let needs_call = was_recorded_with_defaults(release, &name) && !examples::choose_defaults(&blocks);
            if let Some(call) = recommended_call(release).filter(|_| needs_call) {
                cluster.psql(&database, &call);
            }
            examples::failures(cluster, &database, &name, &blocks).expect("psql").concat()
        };
        assert_listed(release, "examples.txt", &changed_lines(&pages.iter().map(run).collect::<String>()));
        assert_eq!(queen_tests::defects(&cluster.log()), [""; 0]);
    }
}

/// The layer shards needs PL/Proxy, so it does not run on every version of PostgreSQL. This test does.
#[test]
fn a_database_can_become_a_shard() {
    let database = shared_cluster().fresh_database_blocking();
    shared_cluster().psql(&database, "CREATE EXTENSION queen_shards; SELECT queen_shards.set_shard(0, shards => 2)");
}

#[test]
fn the_golden_tests_print_the_same() {
    for release in releases() {
        // One of the errors is that of this limit, which binds SQL only if it is set.
        let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER, ("queen.timer_horizon_days", "90")]);
        let run = |script: &str| {
            let database = database_for(&cluster, release);
            if let Some(call) = recommended_call(release).filter(|_| was_recorded_with_defaults(release, script)) {
                cluster.psql(&database, &call);
            }
            // The output was recorded with this setting.
            cluster.psql(&database, &format!("ALTER DATABASE {database} SET queen.default_parallel = 'none'"));
            let psql = cluster.psql_command(&database);
            let output = Command::new("sh")
                .args(["-c", r#"exec "$@" -aq 2>&1"#, "sh"])
                .arg(psql.get_program())
                .args(psql.get_args())
                .env("LC_ALL", "C.UTF-8")
                .stdin(fs::File::open(frozen(release, &format!("{script}.sql"))).expect("a script"))
                .output()
                .expect("psql");
            let expected = fs::read_to_string(frozen(release, &format!("{script}.out"))).expect("its output");
            (expected, compare::mask_uuids(&String::from_utf8_lossy(&output.stdout)))
        };
        let (expected, actual) = run("tour");
        assert_listed(release, "tour.txt", &changed_lines(&compare::diff(&expected, &actual)));

        // Errors may be reworded, so only their SQLSTATEs count.
        let states = |output: &str| -> Vec<String> {
            output
                .lines()
                .filter_map(|l| l.strip_prefix("ERROR:  "))
                .filter(|s| s.len() == 5)
                .map(str::to_owned)
                .collect()
        };
        let (expected, actual) = run("errors");
        assert!(states(&expected).len() > 40);
        assert_eq!(states(&actual), states(&expected), "{}", compare::diff(&expected, &actual));
    }
}
