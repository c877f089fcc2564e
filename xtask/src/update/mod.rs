//! Generates the update scripts from the install scripts. `docs/internals/updates.md` describes the design.

pub mod statement;
mod step;

use crate::released::Release;
use eyre::{Context, Result};
use statement::{Statement, split};
use std::fs;
use std::path::Path;

/// Blocks of the install script that an update leaves out. Those for roles would grant again what an administrator has
/// revoked. All other `DO` blocks must be repeatable.
const INSTALL_ONLY: [&str; 6] =
    ["DO $guard$", "DO $roles$", "DO $actor$", "DO $publication$", "DO $backup$", "DO $installed$"];

/// Returns the script that leads from each of the releases of `queen` to `current`. `folder` is `sql/update/`.
pub fn script(folder: &Path, releases: &[Release], current: &Release) -> Result<String> {
    let versions: Vec<(&str, Vec<Statement>)> =
        releases.iter().chain([current]).map(|release| (release.version.as_str(), split(&release.script))).collect();
    let (mut catalogs, mut steps) = (Vec::new(), String::new());
    for (n, ((from, old), (to, new))) in versions.iter().zip(&versions[1..]).enumerate() {
        catalogs.push(format!("({n}, '{from}', {}, {})", routines(old), columns(old)));
        let file = folder.join(format!("{to}.sql"));
        let by_hand = if file.exists() { read(&file)? } else { String::new() };
        steps += &format!("-- To {to}.\nIF first_step <= {n} THEN\n{}END IF;\n\n", step::between(old, new, &by_hand));
    }

    let repeated = split(&current.script);
    let repeated =
        repeated.iter().filter(|s| !step::covers(s) && !INSTALL_ONLY.iter().any(|block| s.starts_with(block)));
    let (rights, objects): (Vec<_>, Vec<_>) =
        repeated.partition(|s| s.starts_with("GRANT ") || s.starts_with("DO $rights$"));
    let again = |statements: Vec<&Statement>| -> String {
        joined(&statements.iter().map(|s| s.replacing().unwrap_or(s.text.clone())).collect::<Vec<_>>())
    };
    Ok(with_checks(folder, &read(&folder.join("frame.sql"))?)?
        .replace("@VERSION@", &current.version)
        .replace("@CATALOGS@", &catalogs.join(",\n            "))
        .replace("@STEPS@", &steps)
        .replace("@INHERITED_RIGHTS@", &read(&folder.join("inherited_rights.sql"))?)
        .replace("@OBJECTS@", &again(objects))
        .replace("@RIGHTS@", &again(rights))
        .replace("@MEMBERS@", read(&folder.join("members.sql"))?.trim_end()))
}

/// Fills in the checks with which the updates of `queen` and `queen_shards` begin. `folder` is `sql/update/`.
pub fn with_checks(folder: &Path, script: &str) -> Result<String> {
    Ok(script
        .replace("@OWNERS@", &read(&folder.join("owners.sql"))?)
        .replace("@REFUSE_ROUTER@", &read(&folder.join("refuse_router.sql"))?))
}

fn routines(script: &[Statement]) -> String {
    array(script.iter().filter_map(|s| s.name_after(step::ROUTINE)).map(str::to_owned))
}

fn columns(script: &[Statement]) -> String {
    let tables = script.iter().filter_map(|s| Some((s.name_after(step::TABLE)?, s.columns())));
    array(tables.flat_map(|(table, columns)| columns.into_iter().map(move |column| format!("{table}.{column}"))))
}

fn array(names: impl Iterator<Item = String>) -> String {
    format!("'{{{}}}'::text[]", names.collect::<Vec<_>>().join(","))
}

fn joined(statements: &[String]) -> String {
    statements.iter().flat_map(|statement| [statement.as_str(), ";\n"]).collect()
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).wrap_err_with(|| format!("cannot read {}", path.display()))
}
