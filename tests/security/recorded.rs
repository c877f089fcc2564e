//! Reads `surface.txt`, the record of who may use what. The tests take the expected rights from there, and not from the
//! `GRANT` statements that they test.

use std::fs;
use std::path::{Path, PathBuf};

pub fn file() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("security/surface.txt")
}

pub struct Surface(String);

impl Surface {
    pub fn read() -> Surface {
        Surface(fs::read_to_string(file()).expect("surface.txt"))
    }

    /// Returns the names of the objects of a kind, such as `view` or `internal table`.
    pub fn names(&self, kind: &str) -> Vec<&str> {
        let objects = self.0.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(" queen."));
        objects.filter_map(|object| object.split('(').next()).collect()
    }

    /// Returns whether a function or procedure is granted to the role, or to one of which it is a member.
    pub fn may_call(&self, role: &str, function: &str) -> bool {
        let starts = ["function", "procedure"].map(|kind| format!("{kind} queen.{function}("));
        let Some(line) = self.0.lines().find(|line| starts.iter().any(|start| line.starts_with(start))) else {
            panic!(
                "tests/security/surface.txt lacks queen.{function}: `make t L=security F=surface_txt` shows the line"
            );
        };
        line.rsplit_once(" TO ").is_some_and(|(_, grantees)| grantees.split(' ').any(|to| self.has_role(role, to)))
    }

    fn has_role(&self, member: &str, role: &str) -> bool {
        let start = format!("role {member} IN ");
        let parents = self.0.lines().find_map(|line| line.strip_prefix(&start)).unwrap_or_default();
        member == role || parents.split_whitespace().any(|parent| self.has_role(parent, role))
    }
}
