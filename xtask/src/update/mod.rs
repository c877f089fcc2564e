//! Generates the update scripts from the install scripts. `docs/internals/updates.md` describes the design.

pub mod statement;
mod step;

use crate::released::Release;
use eyre::{Context, Result, ensure};
use statement::{Statement, split};
use std::fs;
use std::path::Path;

/// Blocks of the install script that an update leaves out. Those for roles would grant again what an administrator has
/// revoked. All other `DO` blocks must be repeatable.
const INSTALL_ONLY: [&str; 6] =
    ["DO $guard$", "DO $roles$", "DO $actor$", "DO $publication$", "DO $backup$", "DO $installed$"];

/// Returns the script that leads from each of the releases of `queen` to `current`. `folder` is `sql/update/`.
pub fn of_queen(folder: &Path, releases: &[Release], current: &Release) -> Result<String> {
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
    Ok(read(&folder.join("frame.sql"))?
        .replace("@VERSION@", &current.version)
        .replace("@OWNERS@", &read(&folder.join("owners.sql"))?)
        .replace("@CATALOGS@", &catalogs.join(",\n            "))
        .replace("@STEPS@", &steps)
        .replace("@INHERITED_RIGHTS@", &read(&folder.join("inherited_rights.sql"))?)
        .replace("@OBJECTS@", &again(objects))
        .replace("@RIGHTS@", &again(rights))
        .replace("@MEMBERS@", read(&folder.join("members.sql"))?.trim_end()))
}

/// Returns the script that leads from a release of `queen_shards` to `current`: the statements that have changed.
pub fn of_shards(folder: &Path, release: &Release, current: &Release) -> Result<String> {
    let (old, new) = (split(&release.script), split(&current.script));
    // Views are replaced in place. PostgreSQL refuses this if their columns do not fit.
    let mut without_views = split(&release.script);
    let is_removed = |name: &str| new.iter().all(|s| s.name_after(step::ROUTINE) != Some(name));
    without_views
        .retain(|s| s.name_after(step::VIEW).is_none() && !s.name_after(step::ROUTINE).is_some_and(is_removed));
    let step = step::between(&without_views, &new, "");
    let is_changed = |s: &&Statement| old.iter().all(|before| before.words != s.words);
    ensure!(
        step.is_empty() && !new.iter().filter(is_changed).any(step::covers),
        "the update of queen_shards can only replace and add functions and views, but since {} a table or a signature \
         has changed, too: extend xtask/src/update/",
        release.version
    );
    let removed = old.iter().filter_map(|s| s.name_after(step::ROUTINE)).filter(|name| is_removed(name));
    let refuse_router = "DO $$ BEGIN IF EXISTS (SELECT FROM queen_shards.setup WHERE this IS NULL) THEN \
        RAISE EXCEPTION 'this database is a router, whose functions would not fit after an update' \
        USING ERRCODE = '55000', HINT = 'Update the shards, then create a new router.'; END IF; END $$";
    let mut changed = vec![refuse_router.to_owned()];
    changed.extend(removed.map(|name| format!("DROP ROUTINE {name}")));
    changed.extend(new.iter().filter(is_changed).map(|s| s.replacing().unwrap_or(s.text.clone())));
    Ok(format!(
        "\\echo Use \"ALTER EXTENSION queen_shards UPDATE\" to load this file. \\quit\n\
         SET LOCAL search_path = pg_catalog, pg_temp;\n{}{}",
        read(&folder.join("owners.sql"))?,
        joined(&changed)
    ))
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
