//! Builds programs with the libraries for jobs of this checkout or of the last release, whose sources are in `tests/releases/`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError, Weak};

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

    /// As [`Self::build`], but tests that run at the same time share one build.
    pub fn shared(source: &Path, release: &str) -> Arc<Self> {
        type Build = Arc<Mutex<Weak<Program>>>;
        static BUILDS: Mutex<BTreeMap<(PathBuf, String), Build>> = Mutex::new(BTreeMap::new());
        let key = (source.to_owned(), release.to_owned());
        let build = BUILDS.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default().clone();
        let mut build = build.lock().unwrap_or_else(PoisonError::into_inner);
        let program = build.upgrade().unwrap_or_else(|| Arc::new(Self::build(source, release)));
        *build = Arc::downgrade(&program);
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
