//! The places where the workspace's version is written by hand.

use crate::VERSION;
use eyre::{Context, OptionExt, Result, ensure};
use std::fs;
use std::path::Path;

/// Files, each with a text in which `{}` is the version.
const PLACES: [(&str, &str); 12] = [
    ("Cargo.toml", "[workspace.package]\nversion = \"{}\""),
    ("Cargo.toml", "path = \"crates/queen-connect\", version = \"{}\""),
    ("Cargo.toml", "path = \"crates/queen-cron\", version = \"{}\""),
    ("clients/python/pyproject.toml", "\nversion = \"{}\""),
    ("clients/python/src/queen_jobs/_worker/heartbeat.py", "\"python {}\""),
    ("clients/typescript/package.json", "\"version\": \"{}\""),
    ("clients/typescript/package-lock.json", "\"queen-jobs\",\n  \"version\": \"{}\""),
    ("clients/typescript/package-lock.json", "\"queen-jobs\",\n      \"version\": \"{}\""),
    ("clients/typescript/src/worker/heartbeat.ts", "VERSION = \"{}\""),
    ("docker/cloudnative-pg.yml", "queen-files:{}-"),
    ("docker/cloudnative-pg.yml", "version: \"{}\""),
    ("tests/sql/harness.out", "| {} "),
];
/// Cargo's lock files that have crates of the workspace.
const LOCK_FILES: [&str; 3] = ["Cargo.lock", "tests/fuzz/Cargo.lock", "benches/jobs/libraries/Cargo.lock"];

/// Fails unless `next` is a version after this one.
pub fn require_later(next: &str) -> Result<()> {
    let numbers = |version: &str| -> Option<[u32; 3]> {
        let number = |part: &str| part.parse().ok().filter(|n: &u32| n.to_string() == part);
        version.split('.').map(number).collect::<Option<Vec<_>>>()?.try_into().ok()
    };
    let later =
        numbers(next).ok_or_eyre(format!("\"{next}\" is not a version: write three numbers, as in {VERSION}"))?;
    ensure!(
        Some(later) > numbers(VERSION),
        "this releases {VERSION}: name the version that begins after it, not {next}"
    );
    Ok(())
}

/// Fails if a place does not have the version.
pub fn check(root: &Path) -> Result<()> {
    raised(root, VERSION).map(drop)
}

pub fn raise(root: &Path, next: &str) -> Result<()> {
    raised(root, next)?.into_iter().try_for_each(|(file, text)| Ok(fs::write(root.join(file), text)?))
}

/// Returns each file as it is with the version `next`.
fn raised(root: &Path, next: &str) -> Result<Vec<(&'static str, String)>> {
    let read = |file: &str| fs::read_to_string(root.join(file)).wrap_err_with(|| format!("cannot read {file}"));
    let mut files = Vec::new();
    for places in PLACES.chunk_by(|a, b| a.0 == b.0) {
        let mut text = read(places[0].0)?;
        for (file, place) in places {
            let now = place.replace("{}", VERSION);
            ensure!(text.matches(&now).count() == 1, "{file} must have the workspace's version once, as {now:?}");
            text = text.replace(&now, &place.replace("{}", next));
        }
        files.push((places[0].0, text));
    }
    for file in LOCK_FILES {
        let now = format!("\nversion = \"{VERSION}\"\n");
        let text = read(file)?;
        // A package without a source is one of this repository.
        let is_ours = |package: &str| package.contains(&now) && !package.contains("\nsource = ");
        ensure!(text.split("\n\n").any(is_ours), "{file} has no crate of the version {VERSION}");
        let raise = |package: &str| match is_ours(package) {
            true => package.replace(&now, &format!("\nversion = \"{next}\"\n")),
            false => package.to_owned(),
        };
        files.push((file, text.split_inclusive("\n\n").map(raise).collect()));
    }
    Ok(files)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_next_version_is_three_numbers_after_this_one() {
        require_later("99.0.10").unwrap();
        for wrong in [VERSION, "0.0.9", "99.0", "v99.0.0", "99.0.0-rc1", "99.00.1", "99.+1.0", ""] {
            assert!(require_later(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_place_has_the_version_and_gets_the_next() {
        for (file, text) in raised(&crate::root(), "99.0.0").unwrap() {
            let before = fs::read_to_string(crate::root().join(file)).unwrap();
            assert_ne!(text, before, "{file}");
            assert_eq!(text.replace("99.0.0", VERSION), before, "{file}");
            let old_crate = |package: &&str| package.contains("name = \"queen") && package.contains(VERSION);
            assert_eq!(text.split("\n\n").find(old_crate), None, "{file}");
        }
    }
}
