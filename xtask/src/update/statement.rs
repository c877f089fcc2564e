//! Splits a SQL script into statements, and tells what each of them does.

/// A statement without its semicolon, and without the comments outside of its quotes.
pub struct Statement {
    pub text: String,
    /// The same with single spaces, for comparisons.
    pub words: String,
}

impl Statement {
    pub fn starts_with(&self, prefix: &str) -> bool {
        self.words.starts_with(prefix)
    }

    /// Returns the name that follows one of these beginnings, such as `queen.push` after `CREATE FUNCTION`.
    pub fn name_after(&self, beginnings: &[&str]) -> Option<&str> {
        let rest = beginnings.iter().find_map(|words| self.words.strip_prefix(words)?.strip_prefix(' '))?;
        rest.split([' ', '(']).next()
    }

    /// Returns the arguments and the result of a function or procedure.
    pub fn signature(&self) -> String {
        // A name needs quotes once PostgreSQL makes it a keyword, but stays the same name.
        self.words.split(" LANGUAGE ").next().unwrap_or_default().replace('"', "")
    }

    /// Returns the items in the first pair of parentheses, such as parameters or columns.
    pub fn list(&self) -> Vec<&str> {
        let list = self.words.split_once('(').map_or("", |(_, list)| list);
        let (mut depth, mut start, mut in_string, mut items) = (0, 0, false, Vec::new());
        for (at, c) in list.char_indices() {
            match c {
                '\'' => in_string = !in_string,
                _ if in_string => {}
                '(' => depth += 1,
                ')' if depth > 0 => depth -= 1,
                ',' | ')' if depth == 0 => {
                    items.push(list[start..at].trim());
                    start = at + 1;
                    if c == ')' {
                        break;
                    }
                }
                _ => {}
            }
        }
        items.retain(|item| !item.is_empty());
        items
    }

    /// Returns the names of the columns that a `CREATE TABLE` lists.
    pub fn columns(&self) -> Vec<&str> {
        let names = self.list().into_iter().filter_map(|item| item.split_whitespace().next());
        // Constraints begin with a keyword, which the scripts write in upper case.
        names.filter(|name| !name.starts_with(char::is_uppercase)).map(|name| name.trim_matches('"')).collect()
    }

    /// Returns the statement in the form that replaces an existing object, or `None` if it has no such form.
    pub fn replacing(&self) -> Option<String> {
        self.name_after(&["CREATE FUNCTION", "CREATE PROCEDURE", "CREATE AGGREGATE", "CREATE VIEW", "CREATE TRIGGER"])
            .map(|_| self.text.replacen("CREATE", "CREATE OR REPLACE", 1))
    }
}

pub fn split(script: &str) -> Vec<Statement> {
    let mut statements = Vec::new();
    let mut text = String::new();
    let mut rest = script;
    while let Some(first) = rest.chars().next() {
        let is_comment = rest.starts_with("--") || rest.starts_with("\\echo");
        let length = match first {
            _ if is_comment => rest.find('\n').unwrap_or(rest.len()),
            '\'' | '"' => quoted_length(rest, &rest[..1]),
            '$' => dollar_tag(rest).map_or(1, |tag| quoted_length(rest, tag)),
            _ => first.len_utf8(),
        };
        let token;
        (token, rest) = rest.split_at(length);
        if token == ";" {
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            statements.push(Statement { text: text.trim().to_owned(), words });
            text.clear();
        } else if !is_comment {
            text.push_str(token);
        }
    }
    statements
}

/// Returns the `$tag$` or `$$` with which `text` begins.
fn dollar_tag(text: &str) -> Option<&str> {
    let end = 1 + text[1..].find(|c: char| !c.is_ascii_alphabetic() && c != '_')?;
    text[end..].starts_with('$').then(|| &text[..=end])
}

fn quoted_length(text: &str, quote: &str) -> usize {
    text[quote.len()..].find(quote).map_or(text.len(), |inside| inside + 2 * quote.len())
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn semicolons_in_quotes_and_comments_end_no_statement() {
        let script = "\\echo a; b\nA 'it''s;' -- it's; a comment\n  \"b;\";\nDO $x$ $$;$$ -- kept;\n $1; $x$;\n";
        let words: Vec<String> = split(script).into_iter().map(|statement| statement.words).collect();
        assert_eq!(words, ["A 'it''s;' \"b;\"", "DO $x$ $$;$$ -- kept; $1; $x$"]);
    }

    #[test]
    fn columns_are_listed_without_constraints() {
        let script =
            "CREATE TABLE t (a numeric(3, 1), \"b\" text DEFAULT ',)', CONSTRAINT k UNIQUE (a, b)) WITH (x = 1);
                      CREATE TABLE u () INHERITS (t);";
        let tables = split(script);
        assert_eq!(tables[0].columns(), ["a", "b"]);
        assert!(tables[1].columns().is_empty());
    }
}
