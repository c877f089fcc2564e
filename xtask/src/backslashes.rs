//! Finds SQL literals whose meaning depends on `standard_conforming_strings`.
//!
//! PostgreSQL reads scripts and the bodies of functions with the session's setting. So a backslash may only stand in
//! `E'…'`, which always means the same.

use crate::schema;
use eyre::{Result, ensure};
use std::fs;
use std::path::Path;

/// Fails if the install scripts, the steps of the update or the sidecar's queries have such a literal.
pub fn check(root: &Path) -> Result<()> {
    let mut scripts = vec![("sql/".to_owned(), schema::assemble(root)?)];
    for folder in ["sql/update", "sql/shards", "sidecar/sql"] {
        for entry in fs::read_dir(root.join(folder))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "sql") {
                scripts.push((path.display().to_string(), fs::read_to_string(&path)?));
            }
        }
    }
    let found: Vec<String> = scripts
        .iter()
        .flat_map(|(name, script)| offenders(script).into_iter().map(move |literal| format!("{name}: {literal}")))
        .collect();
    ensure!(found.is_empty(), "write these literals as E'…', with doubled backslashes:\n{}", found.join("\n"));
    Ok(())
}

/// Returns the ordinary literals that contain a backslash. What stands between dollar quotes counts as SQL.
fn offenders(script: &str) -> Vec<&str> {
    let bytes = script.as_bytes();
    let (mut found, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        at += match &bytes[at..] {
            [b'-', b'-', ..] => script[at..].find('\n').unwrap_or(bytes.len()),
            [b'\'', ..] => {
                let word_before = script[..at].rsplit(|c: char| !c.is_alphanumeric() && c != '_').next();
                let has_escapes = word_before.is_some_and(|word| word.eq_ignore_ascii_case("e"));
                let literal = literal(&script[at..], has_escapes);
                if !has_escapes && literal.contains('\\') {
                    found.push(literal);
                }
                literal.len()
            }
            _ => 1,
        };
    }
    found
}

/// Returns the literal with which `text` begins.
fn literal(text: &str, has_escapes: bool) -> &str {
    let mut at = 1;
    loop {
        at += match text.as_bytes().get(at..).unwrap_or_default() {
            [] => return text,
            [b'\'', b'\'', ..] => 2,
            [b'\\', ..] if has_escapes => 2,
            [b'\'', ..] => return &text[..=at],
            _ => 1,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ordinary_literals_with_a_backslash_are_found() {
        let script = "\\echo x\n-- it's '\\a'\nSELECT E'\\'', e'a''\\\\', 'b', $$ x LIKE'\\_' $$, 'it''s \\d' -- end";
        assert_eq!(offenders(script), [r"'\_'", r"'it''s \d'"]);
    }

    #[test]
    fn no_literal_of_the_project_depends_on_standard_conforming_strings() -> Result<()> {
        check(&crate::root())
    }
}
