//! Finds the sidecar's queries, in `sidecar/sql/` and in the constants of its source.

use queen_tests::sidecar_sql;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the queries by names such as `depth.sql` and `routes/jobs.rs WORKERS`. It leaves out a constant that only
/// calls one function, because that function has its own cases.
pub fn all(views: &[String]) -> BTreeMap<String, String> {
    let mut queries = BTreeMap::new();
    for file in files_below(&sidecar_sql::folder(), "sql") {
        let name = file.file_stem().expect("a name").display().to_string();
        queries.insert(format!("{name}.sql"), sidecar_sql::read(&name));
    }
    let folder = sidecar_sql::folder().with_file_name("src");
    for file in files_below(&folder, "rs") {
        let source = fs::read_to_string(&file).expect("a source file");
        let path = file.strip_prefix(&folder).expect("a file of the sidecar").display();
        for (name, text) in source.split("const ").skip(1).filter_map(string_constant) {
            let objects = objects_in(&text);
            let reads_view = views.iter().any(|view| objects.contains(&view.as_str()));
            if text.contains("SELECT") && (reads_view || objects.len() > 1) {
                queries.insert(format!("{path} {name}"), sidecar_sql::expand_macros(&text));
            }
        }
    }
    queries
}

fn files_below(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let files = paths.flat_map(|path| if path.is_dir() { files_below(&path, extension) } else { vec![path] });
    files.filter(|file| file.extension().is_some_and(|own| own == extension)).collect()
}

/// Reads the name and the first string literal of `NAME: TYPE = …;`.
fn string_constant(source: &str) -> Option<(&str, String)> {
    let (name, rest) = source.split_once(':')?;
    let (opening, rest) = rest.split_once('"').filter(|(opening, _)| !opening.contains(';'))?;
    if opening.ends_with("r#") {
        return Some((name, rest.split_once("\"#")?.0.to_owned()));
    }
    let (end, _) = rest.match_indices('"').find(|&(at, _)| !rest[..at].ends_with('\\'))?;
    Some((name, rest[..end].replace("\\\n", "\n").replace("\\n", "\n").replace("\\\"", "\"")))
}

/// Returns the functions and views that a query names. A name in quotes is a setting.
fn objects_in(query: &str) -> Vec<&str> {
    let words = query.split(|c: char| !c.is_alphanumeric() && !"_.'".contains(c));
    words.filter_map(|word| word.strip_prefix("queen.")).collect()
}
