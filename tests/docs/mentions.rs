//! Checks the pages that source files name, in messages, comments, alerts and units.

use crate::links;
use std::fs;
use std::path::Path;

/// Released files never change, so they name the pages of their time.
const FROZEN: [&str; 3] = ["sql/full", "sql/shards/full", "tests/releases"];

/// The Markdown files that a benchmark and the build of the site write.
const OUTPUTS: [&str; 2] = ["report.md", "schemas.md"];

/// A page that a line names.
#[derive(Debug)]
struct Mention<'a> {
    /// The end of the page's path.
    page: &'a str,
    anchor: Option<String>,
}

/// Returns the mentions below `root` whose page or heading does not exist, as `file:line: mention`.
pub fn broken(root: &Path) -> Vec<String> {
    let pages = links::markdown_files(root);
    let exists = |mention: &Mention| {
        pages.iter().filter(|page| page.ends_with(mention.page)).any(|page| {
            let anchors = || links::anchors(&fs::read_to_string(page).expect("read a document"));
            mention.anchor.as_ref().is_none_or(|anchor| anchors().contains(anchor))
        })
    };
    let is_output = |mention: &Mention| OUTPUTS.iter().any(|output| Path::new(mention.page).ends_with(output));
    let mut broken = Vec::new();
    for file in links::files(root).iter().filter(|file| !pages.contains(file)) {
        let name = file.strip_prefix(root).expect("a file below the root");
        if FROZEN.iter().any(|folder| name.starts_with(folder)) {
            continue;
        }
        // Pictures and archives are not text.
        let Ok(text) = fs::read_to_string(file) else { continue };
        for (number, line) in (1..).zip(text.lines()) {
            let missing = mentions(line).into_iter().filter(|mention| !is_output(mention) && !exists(mention));
            broken.extend(missing.map(|mention| format!("{}:{number}: {mention:?}", name.display())));
        }
    }
    broken
}

/// Returns the pages that a line names. A heading follows the page after `#`, or precedes it: `"Heading" in PAGE`.
fn mentions(line: &str) -> Vec<Mention<'_>> {
    let is_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    let mut mentions = Vec::new();
    for (stem_end, extension) in line.match_indices(".md") {
        let (before, after) = (&line[..stem_end], &line[stem_end + extension.len()..]);
        if !before.ends_with(is_name) || after.starts_with(is_name) {
            continue;
        }
        let lead = before.trim_end_matches(|c| is_name(c) || matches!(c, '/' | '.'));
        let path = &line[lead.len()..stem_end + extension.len()];
        // An installed page has the folder of its package in front.
        let page = path.rfind("docs/").map_or(path.trim_start_matches(['.', '/']), |start| &path[start..]);
        let anchor = after.strip_prefix('#').and_then(|rest| rest.split(|c| !is_name(c)).next()).map(str::to_owned);
        let heading = lead.trim_end_matches('`').strip_suffix("\" in ").and_then(|lead| lead.rsplit('"').next());
        mentions.push(Mention { page, anchor: anchor.or(heading.map(links::anchor)) });
    }
    mentions
}
