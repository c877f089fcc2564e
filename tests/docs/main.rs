//! Runs the SQL and shell examples in README.md and below docs/, with a new database for each page. Also checks the
//! relative links of every Markdown file, the source files that documents for developers name, and the pages that
//! source files name.
//!
//! - Fenced blocks tagged `sql` run in one psql session per page, as superuser. Each block tagged `sh` runs in its own
//!   shell, with the QUEEN_URL of a sidecar for the same database. `sql no-run` and `sh no-run` skip a block.
//! - The database has only the extension.
//! - A block must not fail, unless the `text` block after it contains an `ERROR`.
//! - A `text` block directly after a block is its expected output. Only words are compared, not the layout of tables.
//!   UUIDs and times are masked.
//!
//! `sessions/` has longer examples in the same form, which are only tests.

mod examples;
mod existing_queue;
mod imports;
mod links;
mod markdown;
mod mentions;
mod removed_functions;

use libtest_mimic::{Arguments, Failed};
use queen_tests::shared_cluster;
use queen_tests::timing;
use std::fs;
use std::path::Path;

fn main() {
    let arguments = Arguments::from_args();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let name_of = |document: &Path| document.strip_prefix(&root).unwrap_or(document).display().to_string();
    let mut trials = Vec::from(imports::trials());
    trials.extend([existing_queue::trial(), removed_functions::trial()]);
    for document in links::markdown_files(&root) {
        let name = name_of(&document);
        if name == "README.md" || name.starts_with("docs/") || name.starts_with("tests/docs/") {
            let document = document.clone();
            trials.push(timing::trial(name.clone(), move || run(&name, &document)));
        }
    }
    for document in links::markdown_files(&root) {
        let name = name_of(&document);
        let (root, names_sources) = (root.clone(), name == "CONTRIBUTING.md" || name.starts_with("docs/internals/"));
        trials.push(timing::trial(format!("references of {name}"), move || {
            let mut wrong = links::broken_links(&document);
            if names_sources {
                wrong.extend(links::missing_sources(&root, &document));
            }
            if wrong.is_empty() {
                Ok(())
            } else {
                Err(format!("these links or source files do not exist:\n{}", wrong.join("\n")).into())
            }
        }));
    }
    trials.push(timing::trial("references of source files", move || match mentions::broken(&root).as_slice() {
        [] => Ok(()),
        wrong => Err(format!("these pages or headings do not exist:\n{}", wrong.join("\n")).into()),
    }));
    libtest_mimic::run(&arguments, trials).exit()
}

fn run(name: &str, document: &Path) -> Result<(), Failed> {
    let blocks = markdown::blocks(&fs::read_to_string(document)?);
    if blocks.is_empty() {
        return Ok(());
    }
    let cluster = shared_cluster();
    let database = cluster.fresh_database_blocking();
    examples::failures(cluster, &database, name, &blocks)?.into_iter().next().map_or(Ok(()), |first| Err(first.into()))
}
