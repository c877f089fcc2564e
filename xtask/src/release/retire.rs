//! Deletes the frozen programs of older releases. What these releases have stored stays for ever.

use eyre::{Context, Result};
use std::fs;
use std::path::Path;

/// The files and folders of a release that only hold programs, their requests and their output.
const PROGRAMS: [&str; 11] = [
    "differences",
    "errors.out",
    "errors.sql",
    "examples",
    "http.jsonl.gz",
    "libraries.tar.gz",
    "library-programs.tar.gz",
    "surface.json",
    "tour.out",
    "tour.sql",
    "worker-programs.tar.gz",
];

/// `releases` has a folder for each release.
pub fn delete_programs_except(releases: &Path, last: &str) -> Result<()> {
    for release in fs::read_dir(releases)? {
        let folder = release?.path();
        if folder.ends_with(last) {
            continue;
        }
        for path in PROGRAMS.iter().map(|name| folder.join(name)).filter(|path| path.exists()) {
            let removal = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removal.wrap_err_with(|| format!("cannot delete {}", path.display()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_release_keeps_its_programs_and_each_keeps_its_data() -> Result<()> {
        let releases = std::env::temp_dir().join(format!("queen-xtask-{}-retire", std::process::id()));
        let files = ["examples/README.txt", "tour.sql", "dump.sql.gz", "push-buffer.tar.gz"];
        for release in ["1.0.0", "1.1.0"] {
            fs::create_dir_all(releases.join(release).join("examples"))?;
            files.iter().try_for_each(|file| fs::write(releases.join(release).join(file), ""))?;
        }
        delete_programs_except(&releases, "1.1.0")?;
        let kept = ["1.0.0", "1.1.0"].map(|release| files.map(|file| releases.join(release).join(file).exists()));
        fs::remove_dir_all(&releases)?;
        assert_eq!(kept, [[false, false, true, true], [true; 4]]);
        Ok(())
    }
}
