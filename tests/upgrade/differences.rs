//! The lists of what today's build does differently from the last release, in that release's folder `differences`.
//!
//! A list has paragraphs. Each begins with a line `# Step: HEADING`, which names an upgrade step in the newest section of
//! the changelog. Further lines with `# ` are comments.

use crate::{frozen, last_release};
use queen_tests::compare;
use std::fs;

const CHANGELOG: &str = include_str!("../../CHANGELOG.md");

/// Returns the lines of a list that are not comments.
pub fn listed(file: &str) -> String {
    entries(&fs::read_to_string(frozen(last_release(), "differences").join(file)).unwrap_or_default())
}

fn entries(text: &str) -> String {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with("# ")).flat_map(|line| [line, "\n"]).collect()
}

pub fn assert_listed(file: &str, found: &str) {
    let (listed, found) = (listed(file), entries(found));
    assert!(listed == found, "{}/differences/{file}\n{}", last_release(), compare::diff(&listed, &found));
}

/// Returns the lines that name no step of the changelog's newest section, although they should.
fn lines_without_step<'a>(list: &'a str, changelog: &str) -> Vec<&'a str> {
    let section = changelog.split("\n## ").nth(1).expect("a section");
    let steps: Vec<&str> = section.lines().filter_map(|line| line.strip_prefix("#### ")).collect();
    let claims = |paragraph: &'a str| {
        let lines = paragraph.lines().filter(|line| !line.is_empty()).enumerate();
        lines.filter(|(n, line)| *n == 0 || line.starts_with("# Step:")).map(|(_, line)| line)
    };
    let names_a_step = |line: &str| line.strip_prefix("# Step: ").is_some_and(|step| steps.contains(&step));
    list.split("\n\n").flat_map(claims).filter(|line| !names_a_step(line)).collect()
}

#[test]
fn each_difference_names_an_upgrade_step() {
    for list in fs::read_dir(frozen(last_release(), "differences")).into_iter().flatten() {
        let path = list.expect("a list").path();
        let text = fs::read_to_string(&path).expect("a list");
        assert_eq!(lines_without_step(&text, CHANGELOG), [""; 0], "{path:?} names no step of CHANGELOG.md here");
    }
}

#[test]
fn only_a_step_of_the_newest_section_explains_a_difference() {
    let changelog = "# Changes\n\n## 2.0.0\n\n#### New\n\n## 1.0.0\n\n#### Old\n";
    let list = "# Step: New\n# Why.\na\n\n# Step: New\n# Step: Old\nb\n\n# Why.\nc\n\nd\n";
    assert_eq!(lines_without_step(list, changelog), ["# Step: Old", "# Why.", "d"]);
}
