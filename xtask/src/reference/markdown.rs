//! Turns the plain text of headers and comments into Markdown.
//!
//! JSON in brackets and words that look like identifiers (`lease_id`, `retryLimit`, `queen.tenant`) become code, like
//! text in backticks and a list item's term before its colon. `queen.pop` and `docs/concepts.md` become links.

const LINE_WIDTH: usize = 120;

pub struct Markdown<'a> {
    /// The functions and views that have a heading in the reference.
    pub headings: Vec<&'a str>,
}

impl Markdown<'_> {
    /// Converts paragraphs and lists. Each becomes one line.
    pub fn blocks(&self, text: &str) -> String {
        let block = |paragraph: &str| {
            let lines: Vec<&str> = paragraph.lines().map(str::trim).collect();
            let joined = lines.join("\n");
            let mut parts = joined.split("\n- ").map(|part| part.replace('\n', " "));
            let start = self.inline(&parts.next().unwrap_or_default());
            let items: String = parts.map(|item| self.list_item(&item)).collect();
            if items.is_empty() { format!("{start}\n\n") } else { format!("{start}\n\n{items}\n") }
        };
        text.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()).map(block).collect()
    }

    fn list_item(&self, item: &str) -> String {
        match item.split_once(": ").filter(|(term, _)| term.chars().all(|c| c.is_ascii_lowercase())) {
            Some((term, meaning)) => format!("- `{term}`: {}\n", self.inline(meaning)),
            None => format!("- {}\n", self.inline(item)),
        }
    }

    pub fn inline(&self, text: &str) -> String {
        let (mut converted, mut rest) = (String::new(), text);
        while let Some(first) = rest.chars().next() {
            let length = match first {
                '`' => rest[1..].find('`').map_or(1, |inside| inside + 2),
                '{' | '[' => bracket_length(rest),
                _ if first.is_ascii_alphanumeric() || first == '_' => word_length(rest),
                _ => first.len_utf8(),
            };
            let token;
            (token, rest) = rest.split_at(length);
            converted += &self.token(token);
        }
        converted
    }

    fn token(&self, token: &str) -> String {
        let is_camel_case = token.starts_with(char::is_lowercase) && token.contains(char::is_uppercase);
        if let Some(name) = token.strip_prefix("queen.").filter(|name| self.headings.contains(name)) {
            format!("[`{name}`](#{name})")
        } else if let Some(page) = token.strip_prefix("docs/") {
            let target = page.strip_prefix("reference/").map_or(format!("../{page}"), str::to_owned);
            let title = page.rsplit(['/', '#']).next().unwrap_or(page).trim_end_matches(".md").replace('-', " ");
            format!("[{title}]({target})")
        } else if token.starts_with('`') {
            token.to_owned()
        } else if token.starts_with(['{', '[']) || token.starts_with("queen.") || token.contains('_') || is_camel_case {
            format!("`{token}`")
        } else {
            token.replace('<', "\\<").replace('*', "\\*").replace('$', "\\$")
        }
    }
}

/// Returns the length of the word at the start of `text`. A word can be a path, or a name with dots.
fn word_length(text: &str) -> usize {
    let marks = if text.starts_with("docs/") { "_./#-" } else { "_." };
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !marks.contains(c)).unwrap_or(text.len());
    text[..end].trim_end_matches('.').len()
}

/// Returns the length up to and with the bracket that closes the one at the start of `text`.
fn bracket_length(text: &str) -> usize {
    let mut depth = 0;
    let closes = |c: char| {
        depth += i32::from(matches!(c, '{' | '[')) - i32::from(matches!(c, '}' | ']'));
        depth == 0
    };
    text.find(closes).map_or(1, |at| at + 1)
}

/// Returns a table, or nothing without rows.
pub fn table(titles: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let line = |cells: Vec<String>| {
        format!("| {} |\n", cells.iter().map(|cell| cell.replace('|', "\\|")).collect::<Vec<_>>().join(" | "))
    };
    let rows: String = rows.into_iter().map(line).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("| {} |\n|{}\n{rows}\n", titles.join(" | "), " --- |".repeat(titles.len()))
}

/// Returns the names as code, separated by commas.
pub fn code_list(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    names.into_iter().map(|name| format!("`{}`", name.as_ref())).collect::<Vec<_>>().join(", ")
}

/// Returns an indented code block, in which long lines are broken after commas.
pub fn code_block(code: &str) -> String {
    let mut block = String::from("    ");
    for part in code.split_inclusive(", ") {
        let used = block.rsplit('\n').next().unwrap_or_default().len();
        if used + part.len() > LINE_WIDTH {
            block = format!("{}\n        ", block.trim_end());
        }
        block += part;
    }
    block + "\n\n"
}

/// Returns a link to a heading of the same reference.
pub fn heading_link(text: &str, heading: &str) -> String {
    format!("[{text}]({})", anchor(heading))
}

/// Returns the anchor that GitHub gives a heading, with its `#`.
pub fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | ' '));
    format!("#{}", kept.collect::<String>().to_lowercase().replace(' ', "-"))
}

#[cfg(test)]
mod tests {
    use super::Markdown;

    #[test]
    fn identifiers_and_json_become_code_and_known_names_become_links() {
        let markdown = Markdown { headings: vec!["pop"] };
        assert_eq!(
            markdown.inline("__QUEUE_MODE__, {\"a\": [b_c]}, `d_e <f>`, <g>, queen.tenant, queen.pop."),
            "`__QUEUE_MODE__`, `{\"a\": [b_c]}`, `d_e <f>`, \\<g>, `queen.tenant`, [`pop`](#pop)."
        );
        assert_eq!(
            markdown.inline("docs/concepts.md, docs/reference/options.md#queue-options."),
            "[concepts](../concepts.md), [queue options](options.md#queue-options)."
        );
    }

    #[test]
    fn a_list_can_follow_a_paragraph_directly() {
        let markdown = Markdown { headings: Vec::new() };
        assert_eq!(markdown.blocks("A\n b:\n  - c\n    d\n  - e: f\n\nF.\n"), "A b:\n\n- c d\n- `e`: f\n\nF.\n\n");
    }
}
