//! Checks what a document refers to: relative links with their anchors, and names of source files.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Documents for developers name source files relative to one of these folders.
const SOURCE_ROOTS: [&str; 6] = ["", "src", "sidecar/src", "crates/queen-core/src", "tests", "docs"];

/// Returns the Markdown files among [`files`].
pub fn markdown_files(folder: &Path) -> Vec<PathBuf> {
    files(folder).into_iter().filter(|file| file.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Returns every file below `folder`, but not those in hidden folders, `target` and `node_modules`.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in folder.read_dir().expect("list a folder") {
            let path = entry.expect("list a folder").path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if path.is_dir() {
                if !name.starts_with('.') && name != "target" && name != "node_modules" {
                    folders.push(path);
                }
            } else {
                files.push(path);
            }
        }
    }
    files.sort();
    files
}

/// Returns the relative links of `document` whose target does not exist, as `line: target`.
pub fn broken_links(document: &Path) -> Vec<String> {
    let text = fs::read_to_string(document).expect("read a document");
    let folder = document.parent().expect("a document is in a folder");
    let mut anchors_of: HashMap<PathBuf, HashSet<String>> = HashMap::new();
    let mut broken = Vec::new();
    for (line, target) in links(&text) {
        let (path, anchor) = target.split_once('#').unwrap_or((&target, ""));
        let file = if path.is_empty() { document.to_owned() } else { folder.join(path) };
        let target_exists = file.exists()
            && (anchor.is_empty()
                || anchors_of
                    .entry(file.clone())
                    .or_insert_with(|| anchors(&fs::read_to_string(&file).unwrap_or_default()))
                    .contains(anchor));
        if !target_exists {
            broken.push(format!("{line}: {target}"));
        }
    }
    broken
}

/// Returns the source files and folders that `document` names in code spans and that do not exist, as `line: name`.
pub fn missing_sources(root: &Path, document: &Path) -> Vec<String> {
    let text = fs::read_to_string(document).expect("read a document");
    let mut missing = Vec::new();
    for (line, prose) in prose(&text) {
        for span in prose.split('`').skip(1).step_by(2).filter(|span| is_source(span)) {
            if !SOURCE_ROOTS.iter().any(|folder| root.join(folder).join(span).exists()) {
                missing.push(format!("{line}: {span}"));
            }
        }
    }
    missing
}

/// Returns whether a code span names a source file (`broker/claim.rs`) or a folder (`src/pg/`).
fn is_source(span: &str) -> bool {
    let is_path =
        span.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c)) && !span.starts_with(['/', '.']);
    is_path && [".rs", ".sql", ".md", "/"].iter().any(|end| span.ends_with(end))
}

/// Returns the lines outside fenced blocks, numbered from 1.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_block = false;
    text.lines().enumerate().filter_map(move |(number, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        (!in_block && !is_fence).then_some((number + 1, line))
    })
}

/// Returns the targets of all links that are not web addresses, with their lines.
fn links(text: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (number, line) in prose(text) {
        for target in line.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target) {
            if !target.contains("://") {
                links.push((number, target.to_owned()));
            }
        }
    }
    links
}

/// Returns the anchors that GitHub gives the headings of a document.
pub fn anchors(text: &str) -> HashSet<String> {
    let mut anchors = HashSet::new();
    let headings = prose(text).filter_map(|(_, line)| {
        let title = line.trim_start_matches('#');
        (title.len() < line.len()).then_some(title).and_then(|title| title.strip_prefix(' '))
    });
    for heading in headings {
        let anchor = anchor(heading);
        let repeated = (1..).map(|n| format!("{anchor}-{n}"));
        let unused = std::iter::once(anchor.clone()).chain(repeated).find(|anchor| !anchors.contains(anchor));
        anchors.extend(unused);
    }
    anchors
}

/// Returns the anchor of the first heading with this text.
pub fn anchor(heading: &str) -> String {
    let title = heading.trim().to_lowercase();
    let characters = title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | ' '));
    characters.map(|c| if c == ' ' { '-' } else { c }).collect()
}
