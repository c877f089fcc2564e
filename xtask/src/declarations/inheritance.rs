//! The field `Inherits:` of a function or a view, which becomes its rows in `sql/update/inherited_rights.sql`.

use crate::fields::{Fields, comments_above, one_line};
use crate::reference::Catalog;
use crate::sql_files::read_folder;
use crate::update::statement::{Statement, split};
use crate::{NAME, VERSION, released};
use eyre::{Context, OptionExt, Result, ensure};
use std::path::Path;

const VIEWS: &str = "sql/views";
const SOURCES: &[&str] = &["CREATE FUNCTION", "CREATE PROCEDURE", "CREATE VIEW"];

/// Sorts by version first, because an heir passes its rights on to the heirs of later versions.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Inheritance {
    /// The position of the version among all versions.
    since: usize,
    heir: String,
    source: String,
}

/// Returns the rows of `VALUES`, each with the version, the heir and the source.
pub fn rows(root: &Path, catalog: &Catalog) -> Result<String> {
    let releases = released::of(root, NAME)?;
    let versions: Vec<&str> = releases.iter().map(|release| release.version.as_str()).chain([VERSION]).collect();
    // A database keeps the grants of an object that only an earlier release has, until it is updated.
    let released: Vec<Statement> = releases.iter().flat_map(|release| split(&release.script)).collect();
    let earlier = released.iter().filter_map(|statement| statement.name_after(SOURCES)?.strip_prefix("queen."));
    let names: Vec<&str> = catalog.names().chain(earlier).collect();
    let mut all = Vec::new();
    for function in catalog.functions() {
        let found = parse(&function.name, &function.header.fields, &versions, &names);
        all.extend(found.wrap_err_with(|| function.file.clone())?);
    }
    for (view, comment) in comments_above(&read_folder(&root.join(VIEWS))?, "VIEW") {
        let found = Fields::parse(comment, &["Inherits"]).and_then(|fields| parse(view, &fields, &versions, &names));
        all.extend(found.wrap_err_with(|| format!("{VIEWS}: view {view}"))?);
    }
    all.sort();
    let rows = all.iter().map(|row| format!("('{}', '{}', '{}')", versions[row.since], row.heir, row.source));
    Ok(rows.collect::<Vec<_>>().join(",\n    "))
}

fn parse(heir: &str, fields: &Fields, versions: &[&str], names: &[&str]) -> Result<Vec<Inheritance>> {
    let mut found = Vec::new();
    for text in fields.all("Inherits").map(one_line) {
        let (sources, version) = text
            .split_once(" since ")
            .ok_or_eyre(format!("write `Inherits: {text}` in this form: -- Inherits: pop, pop_each since {VERSION}"))?;
        let since = versions.iter().position(|known| *known == version);
        let since =
            since.ok_or_eyre(format!("`Inherits:` names {version}, which is neither a release nor {VERSION}"))?;
        for source in sources.split(',').map(str::trim) {
            ensure!(names.contains(&source), "`Inherits:` names {source}, which is no function or view of any version");
            found.push(Inheritance { since, heir: heir.to_owned(), source: source.to_owned() });
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_comment(comment: &str) -> Result<Vec<Inheritance>> {
        parse("f", &Fields::parse(comment.lines(), &["Inherits"])?, &["0.9.0", "0.10.0"], &["a", "b", "c"])
    }

    #[test]
    fn rights_are_inherited_in_the_order_of_the_versions() -> Result<()> {
        let mut found = parse_comment("Inherits: a, b since 0.10.0\nInherits: c since 0.9.0")?;
        found.sort();
        assert_eq!(found.iter().map(|row| &row.source).collect::<Vec<_>>(), ["c", "a", "b"]);
        Ok(())
    }

    #[test]
    fn an_inheritance_needs_a_known_source_and_version() {
        for (comment, problem) in [
            ("Inherits: a", "in this form"),
            ("Inherits: a since 0.9", "names 0.9,"),
            ("Inherits: a, d since 0.9.0", "names d,"),
        ] {
            assert!(parse_comment(comment).is_err_and(|error| error.to_string().contains(problem)), "{comment}");
        }
    }
}
