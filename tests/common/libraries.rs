//! Builds programs with the libraries for jobs of any release, whose sources are in `tests/releases/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Stands for the libraries of this checkout, in place of a release.
pub const CURRENT: &str = "current";

const TESTS: &str = env!("CARGO_MANIFEST_DIR");

/// A program in Python, Rust or TypeScript. Dropping it removes its files.
pub struct Program {
    folder: PathBuf,
}

impl Program {
    /// Builds the program with this main file. One in TypeScript needs a `package.json` and a `tsconfig.json` beside it.
    pub fn build(source: &Path, release: &str) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name = format!("{release}-{}-{}", std::process::id(), NUMBER.fetch_add(1, Relaxed));
        let program = Self { folder: Path::new(TESTS).join("../target/libraries").join(name) };
        // A killed test with the same process id may have left it.
        let _ = fs::remove_dir_all(&program.folder);
        fs::create_dir_all(&program.folder).expect("a folder in target/");
        let output = Command::new(format!("{TESTS}/../target/python/bin/python"))
            .arg(format!("{TESTS}/common/build_with_library.py"))
            .arg(release)
            .args([source, &program.folder])
            .output()
            .expect("this test needs Python packages: make python-packages");
        assert!(
            output.status.success(),
            "cannot build {} with the library of {release}:\n{}{}",
            source.display(),
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr),
        );
        program
    }

    /// Returns the command that starts the program. Signals to its process reach the program.
    pub fn command(&self) -> Command {
        Command::new(self.folder.join("program"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}
