//! Reads the headers in `sql/functions/`. `cargo xtask schema` has checked them, and
//! `docs/internals/declarations.md` describes their fields.

use std::fs;
use std::path::Path;

pub struct Header {
    pub function: String,
    /// The path from the workspace's folder, for messages.
    pub file: String,
    /// Without the dashes of the comment.
    lines: Vec<String>,
}

impl Header {
    /// Returns the text of the first field with this title.
    pub fn field(&self, title: &str) -> Option<String> {
        let mut lines = self.lines.iter();
        let first = lines.find_map(|line| line.strip_prefix(title)?.strip_prefix(':'))?;
        let rest = lines.take_while(|line| line.starts_with(' '));
        Some(rest.fold(first.trim().to_owned(), |text, line| format!("{text}\n{line}")))
    }

    pub fn is_read_only(&self) -> bool {
        self.field("Read-only").is_some_and(|text| text == "yes")
    }
}

/// Returns the headers of all functions, sorted by name.
pub fn all() -> Vec<Header> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let entries = |folder| fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let files = entries(root.join("sql/functions")).flat_map(entries);
    let mut headers = Vec::new();
    for path in files.filter(|path| path.extension().is_some_and(|extension| extension == "sql")) {
        let script = fs::read_to_string(&path).expect("a function's file");
        let comment = script.lines().map_while(|line| line.strip_prefix("--"));
        headers.push(Header {
            function: path.file_stem().expect("a name").display().to_string(),
            file: path.strip_prefix(&root).expect("a file of the workspace").display().to_string(),
            lines: comment.map(|line| line.strip_prefix(' ').unwrap_or(line).to_owned()).collect(),
        });
    }
    headers.sort_by(|a, b| a.function.cmp(&b.function));
    headers
}
