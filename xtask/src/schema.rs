//! Assembles the install script `queen--VERSION.sql` from the files in `sql/install.list`, in the order of that list.
//!
//! Each line of the list is a path relative to `sql/`. `functions/admin/*.sql` means all scripts of that folder, sorted by name.
//! `#` begins a comment. Each script must be in the list exactly once, so that no function is forgotten. Two kinds of
//! scripts are not in the list:
//! - `update/`, which has the parts of the update script
//! - `full/`, which has the assembled script of each version, so that reviewers see changes of the schema
//!
//! The GRANT statements of all files are moved to the end, because `90-revoke-default-rights.sql` first revokes all rights that come
//! from default privileges. `reference/` adds the comments of the functions and the list of `queen.help`, and
//! `declarations/` the lists of tables.

use crate::declarations::{self, table};
use crate::reference::{self, Catalog};
use crate::sql_files::{all_scripts, folder_scripts};
use crate::{NAME, VERSION};
use eyre::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Stops psql, because the script must be run by `CREATE EXTENSION`.
const GUARD: &str = r#"\echo Use "CREATE EXTENSION queen" to load this file. \quit"#;

fn file_name() -> String {
    format!("{NAME}--{VERSION}.sql")
}

/// Returns the install script.
pub fn assemble(root: &Path) -> Result<String> {
    let sql = root.join("sql");
    let catalog = Catalog::read(&sql)?;
    declarations::check(root, &catalog)?;
    table::complete(root, &catalog.complete(concatenate(&sql)?)?)
}

fn concatenate(sql: &Path) -> Result<String> {
    let files = listed_files(sql)?;
    let unlisted: Vec<String> = all_scripts(sql)?.into_iter().filter(|f| !files.contains(f)).collect();
    ensure!(unlisted.is_empty(), "add these files to sql/install.list: {}", unlisted.join(", "));
    let mut script = format!("{GUARD}\n");
    let mut grants = String::new();
    for file in files {
        let text = without_grants(&read(&sql.join(&file))?, &mut grants);
        script.push_str(&format!("\n-- {file}\n\n{}\n", text.trim()));
    }
    if !grants.is_empty() {
        script.push_str(&format!("\n-- GRANT statements of all files\n\n{grants}"));
    }
    Ok(script)
}

/// Returns the script without its GRANT statements, and appends these to `grants`. A GRANT statement begins at the
/// start of a line and ends with a semicolon at the end of a line. Lines inside of functions and blocks are indented.
fn without_grants(script: &str, grants: &mut String) -> String {
    let mut rest = String::with_capacity(script.len());
    let mut in_grant = false;
    for line in script.lines() {
        in_grant = in_grant || line.starts_with("GRANT ");
        let target = if in_grant { &mut *grants } else { &mut rest };
        target.push_str(line);
        target.push('\n');
        in_grant = in_grant && !line.ends_with(';');
    }
    rest
}

/// Writes the install script to `sql/full/`, the reference pages, the list of tables, and the schemas of the queue options.
pub fn write(root: &Path) -> Result<()> {
    for (path, text) in generated_files(root)? {
        fs::write(&path, text).wrap_err_with(|| format!("cannot write {}", path.display()))?;
        println!("wrote {}", path.display());
    }
    Ok(())
}

/// Fails if the install script in `sql/full/` or another generated file is outdated.
pub fn check(root: &Path) -> Result<()> {
    for (path, now) in generated_files(root)? {
        ensure!(
            fs::read_to_string(&path).is_ok_and(|text| text == now),
            "{} is outdated: run `cargo xtask schema --write` and commit the file",
            path.display()
        );
        println!("{} is current", path.display());
    }
    Ok(())
}

fn generated_files(root: &Path) -> Result<Vec<(PathBuf, String)>> {
    let sql = root.join("sql");
    let mut files = vec![(sql.join("full").join(file_name()), assemble(root)?), table::storage_page(root)?];
    files.extend(reference::files(root)?);
    Ok(files)
}

/// Returns the files of `install.list` in order, relative to `sql`.
fn listed_files(sql: &Path) -> Result<Vec<String>> {
    let list = read(&sql.join("install.list"))?;
    let mut files = Vec::new();
    let mut seen = BTreeSet::new();
    for line in list.lines() {
        let line = line.split('#').next().unwrap_or_default().trim();
        let found = match line.strip_suffix("*.sql") {
            _ if line.is_empty() => continue,
            Some(folder) => folder_scripts(sql, folder.trim_end_matches('/'))?,
            None => vec![line.to_owned()],
        };
        ensure!(!found.is_empty(), "sql/install.list: no file matches {line}");
        for file in found {
            ensure!(sql.join(&file).is_file(), "sql/install.list: sql/{file} does not exist");
            ensure!(seen.insert(file.clone()), "sql/install.list: {file} is listed twice");
            files.push(file);
        }
    }
    Ok(files)
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).wrap_err_with(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// A temporary folder `sql/` with these files.
    struct Sql(PathBuf);

    impl Sql {
        fn new(name: &str, files: &[(&str, &str)]) -> Self {
            let folder = std::env::temp_dir().join(format!("queen-xtask-{}-{name}", std::process::id()));
            for (file, text) in files {
                let path = folder.join(file);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            Self(folder)
        }

        fn error(&self) -> String {
            concatenate(&self.0).unwrap_err().to_string()
        }
    }

    impl Drop for Sql {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.0);
        }
    }

    #[test]
    fn files_are_concatenated_in_the_order_of_the_list() {
        let sql = Sql::new(
            "order",
            &[
                ("install.list", "# first\n20-b.sql\nfunctions/*.sql # all\n10-a.sql\n"),
                ("10-a.sql", "a;\n"),
                ("20-b.sql", "b;\n"),
                ("functions/z.sql", "z;"),
                ("functions/y.sql", "\ny;\n"),
                ("update/0.2.0.sql", "step;"),
                ("full/queen--0.0.9.sql", "old;"),
            ],
        );
        let script = concatenate(&sql.0).unwrap();
        let lines: Vec<&str> = script.lines().filter(|l| l.ends_with(';')).collect();
        assert!(script.starts_with(GUARD));
        assert_eq!(lines, ["b;", "y;", "z;", "a;"]);
    }

    #[test]
    fn grants_come_last() {
        let body = "DO $$\n  GRANT inner;\n$$;";
        let (one, two) = (format!("a;\nGRANT x\n   TO y;\n{body}\n"), "GRANT z TO y;\nb;");
        let sql = Sql::new("grants", &[("install.list", "1.sql\n2.sql\n"), ("1.sql", &one), ("2.sql", two)]);
        let script = concatenate(&sql.0).unwrap();
        assert!(script.contains(&format!("a;\n{body}\n")), "{script}");
        assert!(
            script.ends_with("b;\n\n-- GRANT statements of all files\n\nGRANT x\n   TO y;\nGRANT z TO y;\n"),
            "{script}"
        );
    }

    #[test]
    fn unlisted_files_are_an_error() {
        let sql = Sql::new("forgotten", &[("install.list", "a.sql\n"), ("a.sql", ""), ("x/b.sql", "")]);
        assert!(sql.error().contains("x/b.sql"), "{}", sql.error());
    }

    #[test]
    fn files_that_are_listed_twice_are_an_error() {
        let sql = Sql::new("twice", &[("install.list", "x/*.sql\nx/a.sql\n"), ("x/a.sql", "")]);
        assert!(sql.error().contains("x/a.sql is listed twice"), "{}", sql.error());
    }

    #[test]
    fn listed_files_that_do_not_exist_are_an_error() {
        let sql = Sql::new("missing", &[("install.list", "a.sql\n")]);
        assert!(sql.error().contains("sql/a.sql does not exist"), "{}", sql.error());
    }
}
