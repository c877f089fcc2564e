//! Turns panics of the user's code into errors, and describes where an error has come from.

use std::any::Any;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::error::Error;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

/// A panic that was caught.
#[derive(Debug, thiserror::Error)]
#[error("panic: {text}")]
pub(crate) struct Panic {
    text: String,
    origin: Option<Origin>,
}

/// What only a panic hook can learn about a panic.
#[derive(Debug)]
struct Origin {
    text: String,
    location: String,
    backtrace: Backtrace,
}

thread_local! {
    static LAST_PANIC: Cell<Option<Origin>> = const { Cell::new(None) };
}

/// Adds a panic hook that remembers the location, and then calls the program's own hook.
pub(crate) fn remember_locations() {
    static INSTALLED: Once = Once::new();
    // A panicking thread must not set the hook.
    if std::thread::panicking() {
        return;
    }
    INSTALLED.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let origin = panic.location().map(|location| Origin {
                text: text_of(panic.payload()),
                location: location.to_string(),
                backtrace: Backtrace::capture(),
            });
            _ = LAST_PANIC.try_with(|last| last.set(origin));
            previous(panic);
        }));
    });
}

fn text_of(value: &(dyn Any + Send)) -> String {
    let text = value.downcast_ref::<&str>().copied().or_else(|| value.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("without a text").to_owned()
}

/// Calls a function of the user.
pub(crate) fn catch<T>(function: impl FnOnce() -> T) -> Result<T, Panic> {
    panic::catch_unwind(AssertUnwindSafe(function)).map_err(Panic::new)
}

impl Panic {
    /// Call it right after the panic was caught, in the same thread.
    pub fn new(value: Box<dyn Any + Send>) -> Self {
        let text = text_of(&*value);
        // `resume_unwind` calls no hook, so the last panic of this thread can be another one.
        let origin = LAST_PANIC.try_with(Cell::take).ok().flatten().filter(|origin| origin.text == text);
        // Dropping the value can panic again.
        if let Err(another) = panic::catch_unwind(AssertUnwindSafe(|| drop(value))) {
            std::mem::forget(another);
        }
        Self { text, origin }
    }

    /// Returns the location, and the backtrace if `RUST_BACKTRACE` has asked for one.
    pub fn traceback(&self) -> Option<String> {
        let Origin { location, backtrace, .. } = self.origin.as_ref()?;
        Some(match backtrace.status() {
            BacktraceStatus::Captured => format!("panicked at {location}\n{backtrace}"),
            _ => format!("panicked at {location}"),
        })
    }
}

/// The broker keeps the last 16 KiB, but here the beginning matters most.
const MAX_BYTES: usize = 16_000;
/// An error can be its own source.
const MAX_SOURCES: usize = 32;
const CAUSED_BY: &str = "caused by: ";
/// What precedes a quoted value in the errors of PostgreSQL and serde, with the opening quote.
const BEFORE_VALUE: [&str; 8] =
    [": \"", "value \"", "string \"", "integer `", "point `", "character `", "boolean `", "variant `"];

/// Returns the location of a panic, or an error with its sources and its backtrace. `None` if the error's text says all.
pub(crate) fn traceback_of(error: &(dyn Error + 'static)) -> Option<String> {
    let mut text = match error.downcast_ref::<Panic>() {
        Some(panic) => panic.traceback()?,
        None => catch(|| describe(error)).ok()??,
    };
    text.truncate(text.floor_char_boundary(MAX_BYTES));
    Some(text)
}

/// Appends the sources in a traceback that the error's text lacks. It takes only their first lines, because PostgreSQL
/// quotes the failing row in a later one.
pub(crate) fn with_sources(text: &str, traceback: Option<&str>) -> String {
    let sources = traceback.unwrap_or_default().lines().filter_map(|line| line.strip_prefix(CAUSED_BY));
    sources.fold(text.to_owned(), |text, source| {
        let shown = without_value(source);
        if text.contains(source) || text.contains(&shown) { text } else { format!("{text}: {shown}") }
    })
}

/// Cuts an error's text before a quoted value, which can come from the payload. The names of columns and constraints stay.
fn without_value(text: &str) -> String {
    let quotes = BEFORE_VALUE.iter().filter_map(|before| Some(text.find(before)? + before.len() - 1));
    let Some(quote) = quotes.min() else { return text.to_owned() };
    // PostgreSQL gives this reason after the value.
    let reason = text[quote + 1..].rfind("\" is out of range").map_or("", |end| &text[quote + end + 2..]);
    format!("{}[REDACTED]{reason}", &text[..quote])
}

/// Returns the sources of an error from the outside in, each once.
pub(crate) fn sources(error: &dyn Error) -> impl Iterator<Item = &(dyn Error + 'static)> {
    let mut seen = Vec::new();
    std::iter::successors(error.source(), |&source| source.source()).take(MAX_SOURCES).take_while(move |&source| {
        // A source can have the address of the error that contains it, so its type must be compared too.
        let is_new = !seen.iter().any(|&earlier| std::ptr::eq(earlier, source));
        seen.push(source);
        is_new
    })
}

fn describe(error: &dyn Error) -> Option<String> {
    let lines: Vec<String> =
        sources(error).map(|source| format!("{CAUSED_BY}{source}")).chain(backtrace(error)).collect();
    (!lines.is_empty()).then(|| format!("{error}\n{}", lines.join("\n")))
}

/// Stable Rust cannot ask an error for its backtrace, so this looks in its `Debug` text. The rest of that text is left out,
/// because it can contain the payload.
fn backtrace(error: &dyn Error) -> Option<String> {
    // The form of anyhow.
    if let Some((_, frames)) = format!("{error:?}").rsplit_once("\nStack backtrace:\n") {
        return Some(frames.to_owned());
    }
    // The form of a field of the type `Backtrace`.
    let fields = format!("{error:#?}");
    let frames: Vec<&str> = fields.lines().map(str::trim).filter(|line| line.starts_with("{ fn: ")).collect();
    (!frames.is_empty()).then(|| frames.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BoxError;

    #[test]
    fn an_error_without_a_source_has_no_traceback() {
        assert_eq!(traceback_of(&*BoxError::from("no rate")), None);
    }

    #[test]
    fn a_source_is_cut_before_a_value_that_serde_quotes() {
        #[derive(Debug, serde::Deserialize)]
        enum Plan {
            Free,
        }
        let errors =
            [r#""Ada \" é""#, "4111", "41.11", "true"].map(|json| serde_json::from_str::<()>(json).unwrap_err());
        for (error, kind) in errors.iter().zip(["string", "integer", "floating point", "boolean"]) {
            assert_eq!(without_value(&error.to_string()), format!("invalid type: {kind} [REDACTED]"));
        }
        let error = serde_json::from_str::<Plan>(r#""Ada""#).unwrap_err();
        assert_eq!(without_value(&error.to_string()), "unknown variant [REDACTED]");
        assert_eq!(without_value("missing field `plan` at line 1"), "missing field `plan` at line 1");
    }

    #[test]
    fn a_source_that_another_text_contains_is_not_repeated() {
        let traceback = Some("caused by: no date: bad syntax: \"x\"\ncaused by: bad syntax: \"x\"");
        assert_eq!(with_sources("no rate", traceback), "no rate: no date: bad syntax: [REDACTED]");
        assert_eq!(with_sources("no date: bad syntax: \"x\"", traceback), "no date: bad syntax: \"x\"");
    }

    #[test]
    fn an_error_of_anyhow_keeps_its_sources_and_its_backtrace() {
        // Only a variable turns backtraces on, so the test starts itself again.
        if std::env::var_os("RUST_LIB_BACKTRACE").is_none_or(|value| value != "1") {
            let mut test = std::process::Command::new(std::env::current_exe().unwrap());
            let output = test.arg("an_error_of_anyhow").env("RUST_LIB_BACKTRACE", "1").output().unwrap();
            let report = String::from_utf8_lossy(&output.stdout);
            return assert!(report.contains("ok. 1 passed"), "{report}");
        }
        let error = BoxError::from(anyhow::anyhow!("the disk is gone").context("no rate"));
        let text = traceback_of(&*error).unwrap();
        assert!(text.starts_with("no rate\ncaused by: the disk is gone\n"), "{text}");
        assert!(text.contains("an_error_of_anyhow"), "{text}");
    }
}
