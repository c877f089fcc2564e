//! Builds, installs, packages and releases the extension.
//!
//! ```text
//! cargo xtask schema                           print the install script
//! cargo xtask schema --write | --check         write or check sql/full/, the reference in docs/ and the options' schemas
//! cargo xtask http-schemas                     print the site's page with the schemas of the HTTP API
//! cargo xtask layers                           check which module uses which, and the guards: layers.rs, guards.rs
//! cargo xtask install [PG_CONFIG] [PROFILE]    build the extension, and install it into a PostgreSQL
//! cargo xtask package [PG_CONFIG]              make a release build as .tar.gz and .deb in target/package/
//! cargo xtask release NEXT [--tested]          release this version, and begin the version NEXT
//! ```
//!
//! `PG_CONFIG` selects the PostgreSQL. Its default is the environment variable `PGRX_PG_CONFIG_PATH`, or else
//! `pg_config`. The default `PROFILE` is `release`. With `DESTDIR`, `install` writes below that folder.
//! `--tested` leaves out the long tests, for a commit that has passed them.

mod backslashes;
mod build;
mod declarations;
mod documents;
mod fields;
mod guards;
mod install;
mod layers;
mod licences;
mod package;
mod postgres;
mod raw_numbers;
mod reference;
mod release;
mod released;
mod rust_paths;
mod schema;
mod shards;
mod sql_files;
mod update;

use eyre::{Result, bail};
use postgres::Postgres;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The extension's name: of the crate, the library, the control file and the scripts.
const NAME: &str = "queen";

/// The version of the extension, which is that of the workspace.
const VERSION: &str = env!("CARGO_PKG_VERSION");

const USAGE: &str = "usage: cargo xtask schema [--write | --check]
       cargo xtask http-schemas
       cargo xtask layers
       cargo xtask install [PG_CONFIG] [PROFILE]
       cargo xtask package [PG_CONFIG]
       cargo xtask release NEXT_VERSION [--tested]";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let root = root();
    match args.as_slice() {
        ["schema"] => print!("{}", schema::assemble(&root)?),
        ["schema", "--write"] => schema::write(&root).and_then(|()| released::check(&root))?,
        ["schema", "--check"] => {
            released::check(&root)?;
            backslashes::check(&root)?;
            schema::check(&root)?
        }
        ["http-schemas"] => print!("{}", reference::http_schemas(&root)?),
        ["layers"] => layers::check(&root)?,
        ["install", rest @ ..] if rest.len() <= 2 => {
            install::run(&root, &Postgres::find(rest.first().copied())?, rest.get(1).copied().unwrap_or("release"))?
        }
        ["package", rest @ ..] if rest.len() <= 1 => package::run(&root, &Postgres::find(rest.first().copied())?)?,
        ["release", next] => release::run(&root, &Postgres::find(None)?, next, release::Tests::Run)?,
        ["release", next, "--tested"] | ["release", "--tested", next] => {
            release::run(&root, &Postgres::find(None)?, next, release::Tests::HavePassed)?
        }
        _ => bail!("{USAGE}"),
    }
    Ok(())
}

/// Returns the folder of the workspace. Reads it at run time, because two checkouts may share a target folder, and then
/// this program may have been compiled in the other one.
fn root() -> PathBuf {
    let xtask = std::env::var_os("CARGO_MANIFEST_DIR").map_or(env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    xtask.parent().map_or(xtask.clone(), Path::to_path_buf)
}
