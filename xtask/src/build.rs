//! Builds the extension's library and the sidecar, queen's HTTP server.

use crate::{NAME, postgres::Postgres};
use eyre::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the library for this PostgreSQL, and returns its path.
pub fn library(root: &Path, postgres: &Postgres, profile: &str) -> Result<PathBuf> {
    let target = target(root)?;
    // Build only this package with explicit features. In a build of several packages, cargo would unite their features.
    let status = cargo()
        .current_dir(root)
        .env("PGRX_PG_CONFIG_PATH", &postgres.config)
        // make sets this one, too, and pgrx is compiled again whenever it changes.
        .env("PG_CONFIG", &postgres.config)
        // pgrx formats its bindings, which only helps their readers. The official images of Rust have no rustfmt.
        .envs((!has_rustfmt(root)).then_some(("RUSTFMT", "true")))
        .env("CARGO_TARGET_DIR", &target)
        .args(["build", "--lib", "-p", NAME, "--no-default-features"])
        .arg(format!("--features=pg{}", postgres.major))
        .args(["--profile", profile])
        .status()
        .wrap_err("cannot run cargo")?;
    ensure!(status.success(), "the build for PostgreSQL {} failed", postgres.major);
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(target.join(folder).join(format!("lib{NAME}.so")))
}

/// Returns cargo without the variables that `cargo run` has set for this program. The build script of ring watches them,
/// so pgrx would be compiled again whenever this build follows a direct one.
fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

/// Runs the program, because rustup has one of this name even if the component is missing.
fn has_rustfmt(root: &Path) -> bool {
    let program = std::env::var_os("RUSTFMT").unwrap_or("rustfmt".into());
    Command::new(program).current_dir(root).arg("--version").output().is_ok_and(|output| output.status.success())
}

/// Builds the sidecar, and returns its path.
pub fn sidecar(root: &Path) -> Result<PathBuf> {
    let target = target(root)?;
    let status = cargo()
        .current_dir(root)
        .env("CARGO_TARGET_DIR", &target)
        .args(["build", "--release", "-p", "queen-sidecar"])
        .status()
        .wrap_err("cannot run cargo")?;
    ensure!(status.success(), "the build of the sidecar failed");
    Ok(target.join("release").join(NAME))
}

/// Returns the absolute path of cargo's target folder.
pub fn target(root: &Path) -> Result<PathBuf> {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or(root.join("target"), PathBuf::from);
    Ok(std::path::absolute(target)?)
}
