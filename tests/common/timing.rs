//! Notes how long each test takes, in the file that `QUEEN_TEST_TIMES` names. Rust's harness tells that only on nightly.

use libtest_mimic::{Failed, Trial};
use std::cell::OnceCell;
use std::io::Write;
use std::time::Instant;

/// Writes a line with the seconds, the layer and the test when it is dropped.
struct Stopwatch {
    test: String,
    begun: Instant,
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let Some(path) = std::env::var_os("QUEEN_TEST_TIMES") else { return };
        let layer = std::env::var("QUEEN_TEST_LAYER").unwrap_or_default();
        let line = format!("{:7.2} s  {layer} {}\n", self.begun.elapsed().as_secs_f64(), self.test);
        let file = std::fs::File::options().create(true).append(true).open(path);
        file.and_then(|mut file| file.write_all(line.as_bytes())).expect("the list of times");
    }
}

/// Times the running test until its end. Rust's harness gives each test a thread with its name.
pub(crate) fn begin() {
    thread_local!(static OF_THREAD: OnceCell<Stopwatch> = const { OnceCell::new() });
    if let Some(test) = std::thread::current().name().filter(|name| *name != "main" && !name.starts_with("tokio-")) {
        OF_THREAD.with(|cell| _ = cell.get_or_init(|| Stopwatch { test: test.to_owned(), begun: Instant::now() }));
    }
}

/// Returns a timed test for a layer with a harness of its own, whose threads have no names.
pub fn trial(name: impl Into<String>, test: impl FnOnce() -> Result<(), Failed> + Send + 'static) -> Trial {
    let name = name.into();
    Trial::test(name.clone(), move || {
        let _stopwatch = Stopwatch { test: name, begun: Instant::now() };
        test()
    })
}
