//! The [defaults](../../docs/reference/defaults.md) of a test's databases: the recommended ones, unless the test pins others.

use queen_core::defaults::Defaults;
use std::cell::Cell;
use std::sync::LazyLock;

pub const RECOMMENDED: &str = Defaults::RECOMMENDED.version();
/// Stands in place of a version for a database that has never called `use_defaults`.
pub const ORIGINAL: &str = "original";

/// Replaces the recommended defaults for a whole run. The tests in Python, TypeScript and the browser get theirs in it, too.
pub const VARIABLE: &str = "QUEEN_TEST_DEFAULTS";

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
const PAGES: [&str; 2] = ["reference/defaults.md", "older-versions/older-defaults.md"];

thread_local! {
    static PINNED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Gives these defaults to the databases that the running test creates from now on, outside of spawned tasks.
/// `row` quotes the row of the manual's page that explains why the test needs them.
pub fn pin(version: &'static str, row: &str) {
    let pages = PAGES.map(|page| std::fs::read_to_string(format!("{DOCS}/{page}")).expect("a page about defaults"));
    assert!(pages.concat().contains(row), "{PAGES:?} do not say \"{row}\", so the difference may be a fault");
    println!("this test has the defaults {version}, because of: {row}");
    PINNED.set(Some(version));
}

/// As [`pin`], with the original defaults.
pub fn pin_original(row: &str) {
    pin(ORIGINAL, row);
}

pub(crate) fn unpin() {
    PINNED.set(None);
}

/// Returns the defaults of a test that pins none.
pub fn of_run() -> &'static str {
    static CHOSEN: LazyLock<Option<String>> = LazyLock::new(|| std::env::var(VARIABLE).ok());
    CHOSEN.as_deref().unwrap_or(RECOMMENDED)
}

/// Returns the defaults of the running test.
pub fn current() -> &'static str {
    PINNED.get().unwrap_or_else(of_run)
}

/// Returns the value for the defaults of the running test, where the original ones differ in a detail.
pub fn by_defaults<T>(original: T, later: T) -> T {
    if current() == ORIGINAL { original } else { later }
}

/// Returns the statement that chooses these defaults.
pub fn statement(version: &str) -> String {
    let argument = if version == ORIGINAL { "NULL".to_owned() } else { format!("'{version}'") };
    format!("SELECT queen.use_defaults({argument})")
}

/// Returns the statement for a test that needs the recommended defaults, also in a run with other ones.
pub fn recommended() -> String {
    statement(RECOMMENDED)
}

/// Returns the statements for a test that installs the extension itself.
pub fn installation() -> String {
    format!("CREATE EXTENSION queen; {}", statement(current()))
}
