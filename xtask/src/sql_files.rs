//! Lists the scripts below `sql/`.

use eyre::{Context, Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns all scripts that must be in `install.list`.
pub fn all_scripts(sql: &Path) -> Result<BTreeSet<String>> {
    let mut scripts = BTreeSet::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        scripts.extend(folder_scripts(sql, &folder)?);
        for path in folder_entries(&sql.join(&folder))? {
            let name = relative_path(sql, &path)?;
            if path.is_dir() && !["full", "shards", "update"].contains(&name.as_str()) {
                folders.push(name);
            }
        }
    }
    Ok(scripts)
}

/// Returns the scripts of one folder, sorted by name. Leaves out subfolders.
pub fn folder_scripts(sql: &Path, folder: &str) -> Result<Vec<String>> {
    let mut scripts = Vec::new();
    for path in folder_entries(&sql.join(folder))? {
        let name = relative_path(sql, &path)?;
        if path.is_file() && name.ends_with(".sql") {
            scripts.push(name);
        }
    }
    scripts.sort();
    Ok(scripts)
}

/// Returns the text of all scripts of one folder, in the order of their names.
pub fn read_folder(folder: &Path) -> Result<String> {
    let read = |file: &String| fs::read_to_string(folder.join(file)).wrap_err_with(|| format!("cannot read {file}"));
    folder_scripts(folder, "")?.iter().map(read).collect()
}

fn folder_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    fs::read_dir(folder)
        .wrap_err_with(|| format!("cannot list {}", folder.display()))?
        .map(|entry| Ok(entry?.path()))
        .collect()
}

fn relative_path(sql: &Path, path: &Path) -> Result<String> {
    match path.strip_prefix(sql)?.to_str() {
        Some(name) => Ok(name.to_owned()),
        None => bail!("not UTF-8: {}", path.display()),
    }
}
