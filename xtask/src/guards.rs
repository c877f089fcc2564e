//! Checks that no error of PostgreSQL can jump over the extension's destructors, and that no new callback runs while a
//! process exits. A part of `cargo xtask layers`. "Interrupts" in `docs/internals/postgresql.md` has the reasons.
//!
//! pgrx guards each function in `pg_sys`. The names below are the ways around that, in its version 0.20.2.

use crate::rust_paths::used_paths;
use proc_macro2::{Delimiter, TokenStream, TokenTree};

struct Rule {
    names: &'static [&'static str],
    /// The only files, below `src/pg/`, that may use them.
    owners: &'static [&'static str],
    advice: &'static str,
}

/// What the paths into pgrx may not contain.
const OF_PGRX: [Rule; 5] = [
    Rule {
        names: &["warning", "notice", "info", "log", "debug1", "debug2", "debug3", "debug4", "debug5"],
        owners: &[],
        advice: "it holds off a cancel while it waits for the client; use the macros of pg::process::report",
    },
    Rule {
        names: &["ereport", "ereport_domain", "ErrorReport", "PgLogLevel"],
        owners: &["process/error.rs"],
        advice: "it holds off a cancel below ERROR; use pg::process::error::fail, or pg::process::report",
    },
    Rule {
        names: &["psprintf", "appendStringInfo", "errmsg_internal", "errdetail_internal", "table_index_build_scan"],
        owners: &[],
        advice: "pgrx guards neither variadic functions nor calls through pointers",
    },
    Rule {
        names: &["PgTryBuilder"],
        owners: &["process/error.rs", "process/subtransaction.rs"],
        advice: "it can swallow a cancel; use pg::process::error::catch, or a subtransaction",
    },
    Rule { names: &["prelude", "*"], owners: &[], advice: "it hides the other names from this check" },
];

/// What no code may contain.
const ANYWHERE: [Rule; 4] = [
    Rule {
        names: &[FOREIGN_BLOCK],
        owners: &["process/unbound.rs", "process/error.rs"],
        advice: "its functions have no guard; declare them in pg::process::unbound",
    },
    Rule {
        names: &["tts_ops", "rd_indam", "rd_tableam", "fn_addr"],
        owners: &["rows/table_shape.rs"],
        advice: "a call through a pointer has no guard; call the function of pg_sys that wraps it",
    },
    Rule { names: &["catch_unwind"], owners: &[], advice: "it can swallow a cancel; use pg::process::error::catch" },
    Rule {
        names: &[
            "RegisterXactCallback",
            "RegisterSubXactCallback",
            "RegisterResourceReleaseCallback",
            "MemoryContextRegisterResetCallback",
            "before_shmem_exit",
            "on_shmem_exit",
            "on_proc_exit",
        ],
        owners: &["commit/transaction.rs", "calls/cursor_openers.rs", "shared/waiters.rs"],
        advice: "the callback also runs while the process exits; let it ask interrupts::is_exiting, and add its file \
                 to xtask/src/guards.rs",
    },
];

const FOREIGN_BLOCK: &str = "an extern block";

/// Returns a line for each broken rule in a file of the extension.
pub fn problems(file: &str, text: &str) -> Vec<String> {
    // The check of the layers reports a file that cannot be read.
    let (Ok(paths), Ok(tokens)) = (used_paths(text), text.parse()) else { return Vec::new() };
    let of_pgrx = paths.into_iter().filter(|path| path.segments.iter().any(|part| part == "pgrx" || part == "pg_sys"));
    let of_pgrx: Vec<_> =
        of_pgrx.flat_map(|path| path.segments.into_iter().map(move |name| (path.line, name))).collect();
    let mut problems = Vec::new();
    for (rules, names) in [(&OF_PGRX[..], of_pgrx), (&ANYWHERE[..], words(tokens))] {
        for (line, name) in names {
            let is_owner = |rule: &&Rule| file.strip_prefix("src/pg/").is_some_and(|own| rule.owners.contains(&own));
            let broken = rules.iter().filter(|rule| rule.names.contains(&name.as_str()) && !is_owner(rule));
            problems.extend(broken.map(|rule| format!("{file}:{line}: {name} is not allowed here: {}", rule.advice)));
        }
    }
    problems
}

/// Returns each identifier and each [`FOREIGN_BLOCK`] with its line, also within macros.
fn words(tokens: TokenStream) -> Vec<(usize, String)> {
    let (mut words_so_far, mut follows_extern) = (Vec::new(), false);
    for token in tokens {
        let line = token.span().start().line;
        match &token {
            TokenTree::Ident(word) => words_so_far.push((line, word.to_string())),
            TokenTree::Group(block) if follows_extern && block.delimiter() == Delimiter::Brace => {
                words_so_far.push((line, FOREIGN_BLOCK.to_owned()));
            }
            TokenTree::Group(group) => words_so_far.extend(words(group.stream())),
            // The name of the ABI can stand between `extern` and its block.
            TokenTree::Literal(_) => continue,
            TokenTree::Punct(_) => {}
        }
        follows_extern = matches!(&token, TokenTree::Ident(word) if word == "extern");
    }
    words_so_far
}

#[cfg(test)]
mod tests {
    use super::problems;

    #[test]
    fn each_way_around_the_guard_is_reported() {
        for code in [
            r#"fn f() { pgrx::warning!("a") }"#,
            "use pgrx::{error, notice as tell};",
            "use pgrx::prelude::Spi;",
            "fn f() { assert!(pg_sys::ereport!(LOG, c, m)) }",
            "use pgrx::pg_sys::panic::ErrorReport;",
            "fn f() { pgrx::PgTryBuilder::new(g).execute() }",
            r#"fn f() { unsafe extern "C-unwind" { fn g(); } }"#,
            "unsafe extern { fn g(); }",
            "fn f() { (*(*slot).tts_ops).clear }",
            "fn f() { pg_sys::RegisterXactCallback(g) }",
        ] {
            let found = problems("src/pg/rows/table.rs", &format!("\n{code}"));
            assert!(matches!(&found[..], [one] if one.starts_with("src/pg/rows/table.rs:2: ")), "{code}: {found:?}");
        }
    }

    #[test]
    fn guarded_code_and_the_owner_of_a_name_pass() {
        let code = r#"
            // pgrx::warning!
            unsafe extern "C-unwind" fn hook(handler: extern "C" fn()) { report::warning!("a"); pgrx::error!("tts_ops") }
        "#;
        assert_eq!(problems("src/pg/rows/table.rs", code), [""; 0]);
        assert_eq!(problems("src/pg/process/unbound.rs", r#"unsafe extern "C" { fn g(); }"#), [""; 0]);
    }
}
