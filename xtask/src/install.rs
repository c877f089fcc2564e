//! Installs the extension into a PostgreSQL.

use crate::declarations::{inheritance, router};
use crate::reference::Catalog;
use crate::released::{self, Release};
use crate::{NAME, VERSION, build, postgres::Postgres, schema, update};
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
    let queen = (NAME, "queen.control", schema::assemble(root)?);
    let shards = ("queen_shards", "shards/queen_shards.control", shards_script(root)?);
    let heirs = inheritance::rows(root, &Catalog::read(&root.join("sql"))?)?;
    let updates = root.join("sql/update");
    let mut files = Vec::new();
    for (name, control, script) in [queen, shards] {
        let current = Release { version: VERSION.to_owned(), script };
        let mut releases = released::of(root, name)?;
        releases.retain(|release| release.version != VERSION);
        let from_any = match name {
            NAME => Some(update::of_queen(&updates, &releases, &current)?.replace("@HEIRS@", &heirs)),
            _ => None,
        };
        for release in &releases {
            let update = match &from_any {
                Some(script) => script.replace("@FROM@", &release.version),
                None => update::of_shards(&updates, release, &current)?,
            };
            files.push((format!("{name}--{}--{VERSION}.sql", release.version), update));
        }
        files.extend(releases.into_iter().chain([current]).map(|r| (format!("{name}--{}.sql", r.version), r.script)));
        files.push((
            format!("{name}.control"),
            fs::read_to_string(root.join(control))?.replace("@CARGO_VERSION@", VERSION),
        ));
    }
    Ok(files.into_iter().map(|(name, text)| (name, text.into_bytes())).collect())
}

/// Returns the install script of `queen_shards`: the scripts in `shards/`, in the order of their names.
pub fn shards_script(root: &Path) -> Result<String> {
    let mut files = fs::read_dir(root.join("shards"))?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "sql"));
    files.sort();
    let script = files.iter().map(fs::read_to_string).collect::<std::io::Result<Vec<_>>>()?.join("\n");
    Ok(script.replace("@RULES@", &router::rules(&Catalog::read(&root.join("sql"))?)?))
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
