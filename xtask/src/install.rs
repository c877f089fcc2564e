//! Installs the extension into a PostgreSQL.

use crate::declarations::inheritance;
use crate::reference::Catalog;
use crate::released::{self, Release};
use crate::{NAME, VERSION, build, postgres::Postgres, schema, shards, update};
use eyre::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};

pub fn run(root: &Path, postgres: &Postgres, profile: &str) -> Result<()> {
    let library = build::library(root, postgres, profile)?;
    let destdir = std::env::var_os("DESTDIR").map(PathBuf::from);
    let below_destdir = |folder: &Path| match &destdir {
        Some(destdir) => destdir.join(folder.strip_prefix("/").unwrap_or(folder)),
        None => folder.to_path_buf(),
    };
    let libdir = below_destdir(&postgres.libdir);
    let extensiondir = below_destdir(&postgres.extensiondir);
    replace_file(&libdir, &format!("{NAME}.so"), &fs::read(library)?)?;
    for (name, bytes) in extension_files(root)? {
        replace_file(&extensiondir, &name, &bytes)?;
    }
    println!(
        "installed {NAME} {VERSION} ({profile}) for PostgreSQL {} in {} and {}",
        postgres.major,
        libdir.display(),
        extensiondir.display()
    );
    Ok(())
}

/// Returns the files of PostgreSQL's `extension` folder for `queen` and `queen_shards`: the control files, the install
/// scripts of all versions, and a script that leads from each release to this version.
pub fn extension_files(root: &Path) -> Result<Vec<(String, Vec<u8>)>> {
    let current = Release { version: VERSION.to_owned(), script: schema::assemble(root)? };
    let mut releases = released::of(root, NAME)?;
    releases.retain(|release| release.version != VERSION);
    let heirs = inheritance::rows(root, &Catalog::read(&root.join("sql"))?)?;
    let from_any = update::script(&root.join("sql/update"), &releases, &current)?.replace("@HEIRS@", &heirs);
    let control = fs::read_to_string(root.join("queen.control"))?.replace("@CARGO_VERSION@", VERSION);

    let mut files = shards::extension_files(root)?;
    for Release { version, .. } in &releases {
        files.push((format!("{NAME}--{version}--{VERSION}.sql"), from_any.replace("@FROM@", version)));
    }
    files.extend(releases.into_iter().chain([current]).map(|r| (format!("{NAME}--{}.sql", r.version), r.script)));
    files.push((format!("{NAME}.control"), control));
    Ok(files.into_iter().map(|(name, text)| (name, text.into_bytes())).collect())
}

/// Writes a new file, and renames it over the old one. So a running PostgreSQL keeps the library that it has loaded,
/// and no program can read an incomplete file.
fn replace_file(folder: &Path, name: &str, bytes: &[u8]) -> Result<()> {
    let new = folder.join(format!(".{name}.{}", std::process::id()));
    let path = folder.join(name);
    fs::create_dir_all(folder)
        .and_then(|()| fs::write(&new, bytes))
        .and_then(|()| fs::rename(&new, &path))
        .wrap_err_with(|| {
            format!(
                "cannot write {}; set DESTDIR, or run `make package` and install the package with sudo",
                path.display()
            )
        })
}
