//! The header of each table, and what follows from it: the tables of a dump, the triggers that notice a restore, the
//! tables that `hold_reason` waits for, and the list in `storage.md`.

use crate::fields::{Fields, comments_above, one_line};
use crate::reference::markdown::{self, Markdown};
use crate::reference::{PART_END, page, read};
use crate::released::{self, Release};
use crate::sql_files::{folder_scripts, read_folder};
use crate::update::statement::{Statement, split};
use crate::{NAME, VERSION};
use eyre::{Context, Result, bail, ensure};
use std::path::{Path, PathBuf};

const TABLES: &str = "sql/tables";
/// Includes the files of the tables in the library, which finds missing indexes and added columns by them.
const LAYOUTS: &str = "src/pg/rows/table_layout.rs";
const PART_BEGIN: &str = "<!-- `cargo xtask schema --write` generates this part from sql/tables. -->\n";

struct Table {
    name: String,
    /// The first sentence of its description.
    summary: String,
    bounded_by: String,
    dumped: Dumped,
}

#[derive(PartialEq)]
enum Dumped {
    No,
    /// Background work waits until a restore has loaded the table.
    Awaited,
    NotAwaited,
}

impl Table {
    fn parse(name: &str, comment: Vec<&str>) -> Result<Table> {
        let fields = Fields::parse(comment, &["Bounded by", "Dumped"])?;
        let description = one_line(&fields.description);
        ensure!(!description.is_empty(), "say what its rows are, in a comment right above CREATE TABLE");
        Ok(Table {
            name: name.to_owned(),
            summary: description.split(". ").next().unwrap_or_default().trim_end_matches('.').to_owned(),
            bounded_by: fields.required("Bounded by", "WHAT LIMITS ITS SIZE")?,
            dumped: match fields.required("Dumped", "yes (if its rows must survive a restore), or no")?.as_str() {
                "no" => Dumped::No,
                "yes" => Dumped::Awaited,
                "yes, but not awaited" => Dumped::NotAwaited,
                other => bail!(r#"`Dumped:` must be "yes", "no" or "yes, but not awaited", not "{other}""#),
            },
        })
    }
}

fn parse_all(script: &str) -> Result<Vec<Table>> {
    let parse = |(name, comment)| Table::parse(name, comment).wrap_err_with(|| format!("{TABLES}: table {name}"));
    comments_above(script, "TABLE").into_iter().map(parse).collect()
}

fn check_included(root: &Path, layouts: &str) -> Result<()> {
    for file in folder_scripts(root, TABLES)? {
        ensure!(layouts.contains(&file), "add {file} to TABLE_DEFINITIONS in {LAYOUTS}");
    }
    Ok(())
}

/// Fills the lists of tables into the install script.
pub fn complete(root: &Path, script: &str) -> Result<String> {
    check_included(root, &read(&root.join(LAYOUTS))?)?;
    fill_in(script, &parse_all(&read_folder(&root.join(TABLES))?)?, &released::of(root, NAME)?)
}

fn fill_in(script: &str, tables: &[Table], releases: &[Release]) -> Result<String> {
    let mut dumped = Vec::new();
    for create in split(script) {
        let Some(name) = create.name_after(&["CREATE TABLE", "CREATE UNLOGGED TABLE"]) else { continue };
        let Some(table) = tables.iter().find(|table| name.strip_prefix("queen.") == Some(&table.name)) else {
            bail!("declare {name} in {TABLES}, on a line that begins with `CREATE TABLE queen.`");
        };
        if table.dumped != Dumped::No {
            dumped.push(table.name.clone());
            dumped.extend(identity_columns(&create).map(|column| format!("{}_{column}_seq", table.name)));
        }
    }
    let awaited = tables.iter().filter(|table| table.dumped == Dumped::Awaited);
    let awaited: Vec<&str> = awaited.map(|table| table.name.as_str()).collect();
    Ok(script
        .replace("@DUMPED@", &format!("'{}'", dumped.join("',\n    '")))
        .replace("@DUMPED_BY_RELEASE@", &rows_by_first_dump(dumped.iter().map(String::as_str).collect(), releases))
        .replace("@RESTORE_TRIGGERS@", &awaited.iter().copied().map(restore_trigger).collect::<Vec<_>>().join("\n"))
        .replace("@AWAITED_TABLES@", &rows_by_first_dump(awaited, releases)))
}

fn identity_columns(create: &Statement) -> impl Iterator<Item = &str> {
    create.list().into_iter().filter(|item| item.contains(" AS IDENTITY")).filter_map(|item| item.split(' ').next())
}

/// The condition leaves out queen's own inserts, also those during a COPY into an application's table.
fn restore_trigger(table: &str) -> String {
    format!(
        r#"CREATE TRIGGER note_restore BEFORE INSERT ON queen.{table} FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();"#
    )
}

/// Returns a row of `VALUES` for each version, with the tables that it was the first to dump.
fn rows_by_first_dump(mut tables: Vec<&str>, releases: &[Release]) -> String {
    tables.sort_unstable();
    let mut versions: Vec<(&str, Vec<&str>)> = Vec::new();
    for release in releases {
        let mut statements = split(&release.script);
        statements.retain(|statement| statement.words.contains("pg_extension_config_dump"));
        let is_dumped = |table: &str| statements.iter().any(|list| list.words.contains(&format!("'{table}'")));
        versions.push((&release.version, tables.extract_if(.., |table| is_dumped(table)).collect()));
    }
    versions.push((VERSION, tables));
    let rows = versions.iter().filter(|(_, tables)| !tables.is_empty()).map(|(version, tables)| {
        format!("('{{{}}}'::int[], '{{{}}}'::text[])", version.replace('.', ","), tables.join(", "))
    });
    rows.collect::<Vec<_>>().join(",\n                       ")
}

/// Returns the path and the current text of `storage.md`.
pub fn storage_page(root: &Path) -> Result<(PathBuf, String)> {
    let text = Markdown { headings: Vec::new() };
    let rows = parse_all(&read_folder(&root.join(TABLES))?)?.into_iter().map(|table| {
        let dumped = if table.dumped == Dumped::No { "no" } else { "yes" };
        vec![
            format!("`{}`", table.name),
            text.inline(&table.summary),
            text.inline(&table.bounded_by),
            dumped.to_owned(),
        ]
    });
    let list = markdown::table(&["table", "content", "what limits its size", "in a dump"], rows);
    page(root.join("docs/internals/storage.md"), PART_BEGIN, &list, Some(PART_END))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, dumped: &str, columns: &str) -> String {
        format!("-- Rows.\n-- Bounded by: age\n-- Dumped: {dumped}\nCREATE TABLE queen.{name} ({columns});\n")
    }

    #[test]
    fn each_table_is_listed_with_what_bounds_it() -> Result<()> {
        let (_, page) = storage_page(&crate::root())?;
        assert!(page.contains("| `segment` | Stored messages | the retention options of the queue | yes |"));
        Ok(())
    }

    #[test]
    fn the_library_must_include_each_file_of_tables() -> Result<()> {
        let root = crate::root();
        let layouts = read(&root.join(LAYOUTS))?;
        let without_flows = check_included(&root, &layouts.replace("flows.sql", ""));
        assert!(without_flows.is_err_and(|error| error.to_string().contains("add sql/tables/flows.sql")));
        check_included(&root, &layouts)
    }

    #[test]
    fn dumps_and_restores_follow_the_headers_of_tables() -> Result<()> {
        let script = [
            table("old", "yes", ""),
            table("new", "yes", "id bigint GENERATED ALWAYS AS IDENTITY"),
            table("busy", "yes, but not awaited", ""),
            table("cache", "no", ""),
        ]
        .concat();
        let released = "CREATE TABLE queen.new (); SELECT pg_extension_config_dump('old');".to_owned();
        let releases = [Release { version: "0.0.1".to_owned(), script: released }];
        let filled = |list: &str| -> Result<String> {
            Ok(one_line(&fill_in(&format!("{script}{list}"), &parse_all(&script)?, &releases)?[script.len()..]))
        };
        assert_eq!(filled("@DUMPED@")?, "'old', 'new', 'new_id_seq', 'busy'");
        assert_eq!(filled("@RESTORE_TRIGGERS@")?, one_line(&["old", "new"].map(restore_trigger).join(" ")));
        let awaited = "('{0,0,1}'::int[], '{old}'::text[]), ('{NOW}'::int[], '{new}'::text[])";
        assert_eq!(filled("@AWAITED_TABLES@")?, awaited.replace("NOW", &VERSION.replace('.', ",")));
        assert_eq!(filled("@DUMPED_BY_RELEASE@")?, filled("@AWAITED_TABLES@")?.replace("new", "busy, new, new_id_seq"));
        assert!(filled("CREATE TABLE queen.elsewhere ();").is_err());
        Ok(())
    }

    #[test]
    fn an_incomplete_table_is_refused_with_the_line_to_add() {
        for (right, wrong, problem) in [
            ("-- Rows.\n", "", "say what its rows are"),
            ("-- Bounded by: age\n", "", "table t: add this line to the header: -- Bounded by:"),
            ("-- Dumped: no\n", "", "table t: add this line to the header: -- Dumped:"),
            ("Dumped: no", "Dumped: never", "not \"never\""),
        ] {
            let tables = parse_all(&table("t", "no", "").replace(right, wrong));
            assert!(tables.is_err_and(|error| format!("{error:#}").contains(problem)), "{problem}");
        }
    }
}
