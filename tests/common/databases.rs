//! Finds the databases of the shared cluster whose tests have ended. Each takes 9 MB, often of memory.

use std::cell::RefCell;
use std::sync::Mutex;

/// The newest unused databases stay, because their sessions may still be ending, and a drop would wait for them.
const KEPT: usize = 4;

static UNUSED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The databases of a test.
#[derive(Default)]
struct Owned(Vec<String>);

impl Drop for Owned {
    fn drop(&mut self) {
        UNUSED.lock().unwrap_or_else(|e| e.into_inner()).append(&mut self.0);
    }
}

thread_local! {
    /// `None` in a thread that may end before its test.
    static OWNED: RefCell<Option<Owned>> = RefCell::new(is_thread_of_test().then(Owned::default));
}

/// Rust's harness gives each test a thread with its name, such as `lease::a_lease_ends`.
fn is_thread_of_test() -> bool {
    std::thread::current().name().is_some_and(|name| name.contains("::"))
}

/// Runs a test of another harness, and lets its databases be dropped afterwards.
pub fn dropping_afterwards<T>(test: impl FnOnce() -> T) -> T {
    owning(Some(Owned::default()), test)
}

/// Creates databases that several tests share.
pub fn keeping<T>(create: impl FnOnce() -> T) -> T {
    owning(None, create)
}

fn owning<T>(owned: Option<Owned>, work: impl FnOnce() -> T) -> T {
    let before = OWNED.replace(owned);
    let result = work();
    OWNED.set(before);
    result
}

/// Returns the OID with which a test's database is created. Its name is a letter and a number.
pub(crate) fn oid_of(database: &str) -> u32 {
    1_000_000_000 + database[1..].parse::<u32>().expect("the database of a test")
}

pub(crate) fn drop_after_test(database: &str) {
    OWNED.with_borrow_mut(|owned| owned.iter_mut().for_each(|owned| owned.0.push(database.to_owned())));
}

pub(crate) fn take_unused() -> Vec<String> {
    let mut unused = UNUSED.lock().unwrap_or_else(|e| e.into_inner());
    let old = unused.len().saturating_sub(KEPT);
    unused.drain(..old).collect()
}
