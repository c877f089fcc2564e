//! The comment at the top of a file in `sql/functions/`, which is the only description of its function.
//!
//! ```text
//! -- The summary. With the examples, it becomes the function's COMMENT, which queen.help shows.
//! --
//! -- Any number of paragraphs, for the reference.
//! -- - An item of a list.
//! --
//! -- Arguments:
//! --   queue  Each argument, in order. Or after the colon: "The same as in queen.seek."
//! -- Result: …
//! -- Errors: …
//! -- Example: SELECT …;
//! -- Tables: Only for readers of the source.
//! -- Locks: …
//! ```
//!
//! The reference needs only the summary and an example. The tests of the layer `docs` run the examples in the order of
//! their chapter. `markdown.rs` says which words become code and links. `docs/internals/declarations.md` describes the fields
//! `Read-only`, `Inherits` and `Test`, which come last.

use crate::fields::{Fields, comment_text};
use eyre::{Result, ensure};

const TITLES: [&str; 9] =
    ["Arguments", "Result", "Errors", "Example", "Tables", "Locks", "Read-only", "Inherits", "Test"];

pub struct Header {
    pub summary: String,
    pub fields: Fields,
}

impl Header {
    pub fn parse(script: &str) -> Result<Header> {
        let mut lines = script.lines().map_while(comment_text);
        let summary: Vec<&str> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        ensure!(
            summary.first().is_some_and(|line| line.ends_with('.') || line.contains(". ")),
            "the header's first line needs a whole sentence, because the list of queen.help shows it"
        );
        let fields = Fields::parse(lines, &TITLES)?;
        ensure!(fields.get("Example").is_some(), "the header has no example");
        Ok(Header { summary: summary.join("\n"), fields })
    }

    pub fn examples(&self) -> impl Iterator<Item = &str> {
        self.fields.all("Example")
    }

    /// Returns the name and the meaning of each argument, or `None` if the header refers to another function.
    pub fn arguments(&self) -> Option<Vec<(&str, String)>> {
        let mut lines = self.fields.get("Arguments").unwrap_or_default().lines();
        if lines.next().is_some_and(|beside_title| !beside_title.is_empty()) {
            return None;
        }
        let mut arguments: Vec<(&str, String)> = Vec::new();
        for line in lines {
            match arguments.last_mut() {
                Some((_, meaning)) if line.starts_with("   ") => *meaning += &format!(" {}", line.trim()),
                _ => {
                    let (name, meaning) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
                    arguments.push((name.trim_matches('"'), meaning.trim().to_owned()));
                }
            }
        }
        Some(arguments)
    }

    /// Returns the text of the function's `COMMENT`.
    pub fn comment(&self) -> String {
        self.examples().fold(self.summary.clone(), |comment, example| format!("{comment}\nExample: {example}"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::Header;

    #[test]
    fn the_comment_is_the_summary_with_the_examples() {
        let script = "-- Does it.\n-- Twice.\n--\n-- More.\n--\n-- Arguments:\n--   a       One\n--           line.\n\
                      --   \"to\"  Two.\n-- Example: SELECT 1;\n-- Example: SELECT 2;\n-- Locks: None.\nCREATE …\n-- Later.";
        let header = Header::parse(script).unwrap();
        assert_eq!(header.comment(), "Does it.\nTwice.\nExample: SELECT 1;\nExample: SELECT 2;");
        assert_eq!(header.fields.description.trim(), "More.");
        assert_eq!(header.arguments().unwrap(), [("a", "One line.".to_owned()), ("to", "Two.".to_owned())]);
        assert_eq!(header.fields.get("Locks"), Some("None."));
    }

    #[test]
    fn a_malformed_header_is_an_error() {
        for (script, problem) in [
            ("-- Does\n-- it.\n--\n-- Example: x", "whole sentence"),
            ("-- Does it.\n--\n-- Result: x", "no example"),
            ("-- Does it.\n--\n-- Example: x\n-- Returns: y", "Returns: y"),
        ] {
            assert!(Header::parse(script).is_err_and(|error| error.to_string().contains(problem)), "{script}");
        }
    }
}
