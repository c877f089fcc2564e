//! The extension `queen_shards`, which only lets the shards of 0.8.0 and earlier be updated and restored.

use crate::reference::read;
use crate::{released, update};
use eyre::Result;
use std::path::Path;

const NAME: &str = "queen_shards";
/// It does not follow the version of queen. The control file names it, too.
const VERSION: &str = "0.9.0";

/// Returns the control file, the install scripts of all versions, and a script that leads from each to the last.
pub fn extension_files(root: &Path) -> Result<Vec<(String, String)>> {
    let folder = root.join("sql/shards");
    let update = update::with_checks(&root.join("sql/update"), &read(&folder.join("update.sql"))?)?;
    let mut files = vec![
        (format!("{NAME}.control"), read(&folder.join("queen_shards.control"))?),
        (format!("{NAME}--{VERSION}.sql"), read(&folder.join("install.sql"))?),
    ];
    for release in released::of(root, NAME)? {
        files.push((format!("{NAME}--{}--{VERSION}.sql", release.version), update.clone()));
        files.push((format!("{NAME}--{}.sql", release.version), release.script));
    }
    Ok(files)
}
