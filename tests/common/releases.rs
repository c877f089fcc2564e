//! The released versions, and their frozen files in `tests/releases/`.

use std::path::{Path, PathBuf};

/// Returns the released versions that are older than this build, oldest first.
pub fn older() -> Vec<&'static str> {
    let scripts = include_str!("../../released.sha256").lines().filter_map(|line| line.split_once("/queen--"));
    let versions = scripts.map(|(_, file)| file.trim_end_matches(".sql"));
    let versions: Vec<&str> = versions.filter(|&version| version != env!("CARGO_PKG_VERSION")).collect();
    assert!(versions.len() >= 2, "{versions:?}");
    versions
}

pub fn frozen(release: &str, file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases").join(release).join(file)
}
