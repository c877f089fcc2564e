//! Describes where the error of a failed attempt has come from.

use crate::panic::{self, Panic};
use std::error::Error;

/// The broker keeps the last 16 KiB, but here the beginning matters most.
const MAX_BYTES: usize = 16_000;
/// An error can be its own source.
const MAX_SOURCES: usize = 32;

/// Returns the location of a panic, or an error with its sources and its backtrace. `None` if the error's text says all.
pub(crate) fn of(error: &(dyn Error + 'static)) -> Option<String> {
    let mut text = match error.downcast_ref::<Panic>() {
        Some(panic) => panic.traceback()?,
        None => panic::catch(|| describe(error)).ok()??,
    };
    text.truncate(text.floor_char_boundary(MAX_BYTES));
    Some(text)
}

fn describe(error: &dyn Error) -> Option<String> {
    let sources = std::iter::successors(error.source(), |&source| source.source()).take(MAX_SOURCES);
    let lines: Vec<String> = sources.map(|source| format!("caused by: {source}")).chain(backtrace(error)).collect();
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
        assert_eq!(of(&*BoxError::from("no rate")), None);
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
        let text = of(&*error).unwrap();
        assert!(text.starts_with("no rate\ncaused by: the disk is gone\n"), "{text}");
        assert!(text.contains("an_error_of_anyhow"), "{text}");
    }
}
