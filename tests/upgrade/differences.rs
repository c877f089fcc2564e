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

/// Returns the lines of `surface.txt` whose object none of their steps names.
fn lines_of_unnamed_objects<'a>(list: &'a str, changelog: &str) -> Vec<&'a str> {
    let section = changelog.split("\n## ").nth(1).expect("a section");
    let text_of = |step: &str| {
        let text = section.split_once(&format!("#### {step}\n")).map_or("", |(_, text)| text);
        format!("{step} {}", text.split("\n###").next().unwrap_or_default())
    };
    let unnamed = |paragraph: &'a str| {
        let steps: String = paragraph.lines().filter_map(|line| line.strip_prefix("# Step: ")).map(text_of).collect();
        let is_named = move |object: &str| {
            let name = object.trim_start_matches("queen.");
            steps.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == name)
        };
        let entries = paragraph.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
        entries.filter(move |line| !line.split(": ").nth(1).is_some_and(&is_named))
    };
    list.split("\n\n").flat_map(unnamed).collect()
}

#[test]
fn the_step_of_a_changed_object_names_it() {
    let list = fs::read_to_string(frozen(last_release(), "differences/surface.txt")).unwrap_or_default();
    assert_eq!(lines_of_unnamed_objects(&list, CHANGELOG), [""; 0]);

    let changelog = "# Changes\n\n## 2.0.0\n\n#### A\n\nCall `queen.push_many`.\n\n#### `pop` is gone\n\n";
    let list = "# Step: A\nf: push_many: x\nf: push: x\nf: pop: x\n\n# Step: `pop` is gone\nf: pop: x\n";
    assert_eq!(lines_of_unnamed_objects(list, changelog), ["f: push: x", "f: pop: x"]);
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
