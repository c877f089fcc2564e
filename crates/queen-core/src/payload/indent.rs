//! Indents JSON without parsing it, so that every number, key and escape stays as it is.

/// Deeper values get no further indentation, so that the result stays small.
const MAX_INDENTED_DEPTH: usize = 20;

/// Writes a JSON text with each value on a line of its own. Each line ends with a line break.
pub fn indent(json: &str) -> String {
    let mut out = String::with_capacity(json.len() * 2);
    let begin_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth.min(MAX_INDENTED_DEPTH)));
    };
    let (mut depth, mut has_opened, mut in_string, mut is_escaped) = (0_usize, false, false, false);
    for c in json.chars() {
        if in_string {
            (in_string, is_escaped) = (is_escaped || c != '"', !is_escaped && c == '\\');
            out.push(c);
            continue;
        }
        if c.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(c, '}' | ']');
        depth = depth.saturating_sub(usize::from(closes));
        // An empty object or array stays on one line.
        if closes != has_opened {
            begin_line(&mut out, depth);
        }
        has_opened = matches!(c, '{' | '[');
        depth += usize::from(has_opened);
        in_string = c == '"';
        out.push(c);
        match c {
            ':' => out.push(' '),
            ',' => begin_line(&mut out, depth),
            _ => {}
        }
    }
    out.push('\n');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_space_between_tokens_changes() {
        let json = "{\"z\" :12345678901234567890123,\r\n\"a\":[1.10,{}],\"a\":\"x\\\\\",\"b\":\"\\\", {\\ud83d\"}";
        let lines = [
            "{",
            "  \"z\": 12345678901234567890123,",
            "  \"a\": [",
            "    1.10,",
            "    {}",
            "  ],",
            "  \"a\": \"x\\\\\",",
            "  \"b\": \"\\\", {\\ud83d\"",
            "}\n",
        ];
        assert_eq!(indent(json), lines.join("\n"));
    }

    #[test]
    fn a_deep_payload_grows_only_by_a_factor() {
        let deep = format!("{}{}", "[".repeat(10_000), "]".repeat(10_000));
        assert!(indent(&deep).len() < deep.len() * 43);
    }
}
