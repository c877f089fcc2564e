//! The form that all headers in `sql/` share: a description, and then fields such as `Example: …`.
//!
//! A field continues on indented lines.

use eyre::{OptionExt, Result, bail, ensure};

const REPEATABLE: [&str; 2] = ["Example", "Inherits"];

pub struct Fields {
    /// The lines before the first field.
    pub description: String,
    /// Title and text, in the order of the file.
    fields: Vec<(&'static str, String)>,
}

impl Fields {
    /// Reads the lines of a comment, which may have fields with these titles.
    pub fn parse<'a>(lines: impl IntoIterator<Item = &'a str>, titles: &[&'static str]) -> Result<Fields> {
        let mut description = String::new();
        let mut fields: Vec<(&'static str, String)> = Vec::new();
        for line in lines {
            let start = titles.iter().find_map(|title| Some((*title, line.strip_prefix(title)?.strip_prefix(':')?)));
            if let Some((title, text)) = start {
                let is_first = fields.iter().all(|(earlier, _)| *earlier != title);
                ensure!(is_first || REPEATABLE.contains(&title), "the header has the field `{title}:` twice");
                fields.push((title, text.trim().to_owned()));
                continue;
            }
            match fields.last_mut() {
                Some((_, text)) if line.starts_with(' ') => *text += &format!("\n{line}"),
                None if !titles.iter().any(|title| is_misspelling(line, title)) => description += &format!("{line}\n"),
                _ => bail!(
                    "this line of the header is neither indented nor a known field ({}): {line}",
                    titles.join(", ")
                ),
            }
        }
        Ok(Fields { description, fields })
    }

    pub fn get(&self, title: &'static str) -> Option<&str> {
        self.all(title).next()
    }

    pub fn all(&self, title: &'static str) -> impl Iterator<Item = &str> {
        self.fields.iter().filter(move |(found, _)| *found == title).map(|(_, text)| text.as_str())
    }

    /// Returns the text of a field on one line. `form` tells the developer what to write if it is missing.
    pub fn required(&self, title: &'static str, form: &str) -> Result<String> {
        let text = self.get(title).filter(|text| !text.is_empty());
        text.map(one_line).ok_or_eyre(format!("add this line to the header: -- {title}: {form}"))
    }
}

/// Returns whether a line begins with nearly this title. As the first field, it would otherwise pass for description.
fn is_misspelling(line: &str, title: &str) -> bool {
    let Some((written, _)) = line.split_once(':') else { return false };
    let mut missing: Vec<char> = title.to_lowercase().chars().collect();
    let mut surplus = 0;
    for letter in written.to_lowercase().chars() {
        match missing.iter().position(|wanted| *wanted == letter) {
            Some(at) => _ = missing.swap_remove(at),
            None => surplus += 1,
        }
    }
    missing.len() <= 1 && surplus <= 1
}

/// Returns the text of a line that is only a comment.
pub fn comment_text(line: &str) -> Option<&str> {
    line.strip_prefix("-- ").or((line == "--").then_some(""))
}

/// Returns the name of each object of a kind such as `TABLE`, with the lines of the comment right above its `CREATE`.
pub fn comments_above<'a>(script: &'a str, kind: &str) -> Vec<(&'a str, Vec<&'a str>)> {
    let create = format!("CREATE {kind} queen.");
    let mut objects = Vec::new();
    let mut comment = Vec::new();
    for line in script.lines() {
        if let Some(text) = comment_text(line) {
            comment.push(text);
        } else if let Some(name) = line.strip_prefix(&create).and_then(|rest| rest.split([' ', '(']).next()) {
            objects.push((name, std::mem::take(&mut comment)));
        } else {
            comment.clear();
        }
    }
    objects
}

pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TITLES: [&str; 2] = ["Dumped", "Inherits"];

    #[test]
    fn a_misspelt_or_repeated_field_is_an_error() {
        for (comment, problem) in [
            ("Inherit: a", "known field (Dumped, Inherits): Inherit: a"),
            ("Text.\ninhertis: a", "inhertis: a"),
            ("Dumped: no\nHeir of: a", "Heir of: a"),
            ("Dumped: no\nDumped: yes", "`Dumped:` twice"),
        ] {
            let fields = Fields::parse(comment.lines(), &TITLES);
            assert!(fields.is_err_and(|error| error.to_string().contains(problem)), "{comment}");
        }
    }

    #[test]
    fn a_description_may_have_a_colon() -> Result<()> {
        let fields = Fields::parse("Internal: a view.\nDumped: yes,\n  always".lines(), &TITLES)?;
        assert_eq!(fields.description, "Internal: a view.\n");
        assert_eq!(fields.required("Dumped", "")?, "yes, always");
        Ok(())
    }
}
