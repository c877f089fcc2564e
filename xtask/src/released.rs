//! The install scripts of the released versions. `sql/released.sha256` lists them, oldest first, with their hashes.

use eyre::{Context, OptionExt, Result, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

const LIST: &str = "sql/released.sha256";

/// One version of an extension.
pub struct Release {
    pub version: String,
    /// Its install script.
    pub script: String,
}

/// Returns the released versions of an extension, oldest first.
pub fn of(root: &Path, extension: &str) -> Result<Vec<Release>> {
    let list = fs::read_to_string(root.join(LIST)).wrap_err_with(|| format!("cannot read {LIST}"))?;
    let mut releases = Vec::new();
    for line in list.lines() {
        let (_, path) = line.split_once("  ").ok_or_eyre(format!("{LIST}: not a line of sha256sum: {line}"))?;
        let name = path.rsplit('/').next().unwrap_or(path);
        if let Some(version) = name.strip_prefix(&format!("{extension}--")).and_then(|n| n.strip_suffix(".sql")) {
            let script = fs::read_to_string(root.join(path)).wrap_err_with(|| format!("cannot read {path}"))?;
            releases.push(Release { version: version.to_owned(), script });
        }
    }
    Ok(releases)
}

/// Adds scripts to the list, so that they cannot change any more.
pub fn add(root: &Path, scripts: &[&str]) -> Result<()> {
    let output = Command::new("sha256sum").args(scripts).current_dir(root).output().wrap_err("cannot run sha256sum")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim_end());
    let list = [fs::read(root.join(LIST))?, output.stdout].concat();
    fs::write(root.join(LIST), list).wrap_err_with(|| format!("cannot write {LIST}"))
}

/// Fails if a released script has changed.
pub fn check(root: &Path) -> Result<()> {
    let output = Command::new("sha256sum")
        .args(["--check", "--quiet", "--strict", LIST])
        .current_dir(root)
        .output()
        .wrap_err("cannot run sha256sum")?;
    ensure!(
        output.status.success(),
        "a released script never changes: restore it, and put the change into a new version\n{}",
        String::from_utf8_lossy(&output.stdout).trim_end()
    );
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_script_is_named() {
        let root = std::env::temp_dir().join(format!("queen-xtask-{}-released", std::process::id()));
        fs::create_dir_all(root.join("sql")).unwrap();
        let hash_of_nothing = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        fs::write(root.join(LIST), format!("{hash_of_nothing}  queen--1.0.0.sql\n")).unwrap();
        fs::write(root.join("queen--1.0.0.sql"), "").unwrap();
        check(&root).unwrap();
        fs::write(root.join("queen--1.0.0.sql"), " ").unwrap();
        let error = check(&root).unwrap_err().to_string();
        fs::remove_dir_all(&root).unwrap();
        assert!(error.contains("queen--1.0.0.sql: FAILED"), "{error}");
    }
}
