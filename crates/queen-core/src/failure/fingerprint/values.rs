//! Finds the values in an error text that are no single word with a digit, such as an email address or a path, and
//! writes a digit for each.

use super::compile;
use crate::secrets::mask::REDACTED;
use regex::{Captures, Regex};
use std::borrow::Cow;
use std::sync::LazyLock;

/// The letters and digits of addresses and paths. Other scripts stay out, because some write no space after a path.
const ALPHANUMERIC: &str = r"0-9A-Za-z\x{c0}-\x{24f}";
/// A file with one of these extensions belongs to a program, so its name is no value.
const PROGRAM_FILES: [&str; 12] = ["conf", "go", "jar", "js", "mjs", "pem", "py", "rs", "so", "toml", "ts", "yaml"];

type Replacement = fn(&Captures<'_>) -> String;

/// A URL without its scheme, or a path. The groups are the host and the query.
static PATH: LazyLock<Regex> = LazyLock::new(|| {
    let (segment, query) = (format!("[{ALPHANUMERIC}_.~%+@=-]*"), format!("[{ALPHANUMERIC}_.~%+@=&:,/-]*"));
    // The end of a file's name, as in `contract final.pdf`.
    let spaced = format!(r"(?: [{ALPHANUMERIC}_-]+\.[a-z]{{2,4}}(?-u:\b))");
    compile(&format!(
        r"(?:(://[{ALPHANUMERIC}_.:-]*)(?:/{segment})*|{segment}(?:[/\\]{segment})+{spaced}?)(\?{query})?"
    ))
});

/// A later pattern sees the digits that the earlier ones have written.
static VALUES: LazyLock<[(Regex, Replacement); 7]> = LazyLock::new(|| {
    let (local, label) = (format!("[{ALPHANUMERIC}_.+%-]+"), format!("[{ALPHANUMERIC}-]+"));
    let values: [(&str, Replacement); 7] = [
        // Whether an id or a file's name is masked depends on its characters. In a URL, the host follows the mask.
        (&format!(r"(://)?{}(?:([A-Za-z])|\.[a-z]{{2,4}}(?-u:\b))?", regex::escape(REDACTED)), |found| {
            match (found.get(1), found.get(2)) {
                (Some(_), host) => format!("://{}", host.map_or("0", |host| host.as_str())),
                (None, Some(word)) => format!("0 {}", word.as_str()),
                (None, None) => "0".to_owned(),
            }
        }),
        // PostgreSQL's keys and rows.
        (r"(\)=|Failing row contains )\((?:[^()]|\([^()]*\))*\)", |found| format!("{}(0)", &found[1])),
        // pydantic
        (r"input_value=.*?, input_type=|[0-9] validation errors?", |_| "0 ".to_owned()),
        (
            &format!(
                r"[0-9A-Fa-f]{{8}}(?:-[0-9A-Fa-f]{{4}}){{3}}-[0-9A-Fa-f]{{12}}|{local}(?:'{local})?@(?:{label}\.)+[A-Za-z]{{2,}}"
            ),
            |_| "0".to_owned(),
        ),
        (r"(?-u:\b)[a-z]{2,5}_([A-Za-z]{14,})(?-u:\b)", |found| {
            let capitals = found[0].matches(char::is_uppercase).count();
            // A name in camel case has fewer capitals, and that of a constant has more.
            let is_random = (found[1].len().div_ceil(3)..found[1].len()).contains(&capitals);
            if is_random { "0" } else { &found[0] }.to_owned()
        }),
        (PATH.as_str(), path),
        // The sign of a number.
        (r"(^|[ \t\n(\[=:,])[+-]([0-9])", |found| format!("{}{}", &found[1], &found[2])),
    ];
    values.map(|(source, replacement)| (compile(source), replacement))
});

/// Returns the text with a digit in place of each value.
pub fn replace(text: &str) -> Cow<'_, str> {
    VALUES.iter().fold(Cow::Borrowed(text), |text, (pattern, replacement)| {
        match pattern.replace_all(&text, |found: &Captures<'_>| set_apart(replacement(found), found, &text)) {
            Cow::Owned(replaced) => Cow::Owned(replaced),
            Cow::Borrowed(_) => text,
        }
    })
}

/// Returns the text of a failed request with a digit for all that follows the first name of a path. The status or the
/// failed connection is the cause, and the rest of the path can be a value without a digit, as in `/users/ada`.
pub fn shorten_paths(text: &str) -> Cow<'_, str> {
    PATH.replace_all(text, |found: &Captures<'_>| {
        let whole = found[0].trim_end_matches(['.', ':', ',']);
        let (host, query) = (found.get(1).map_or(0, |host| host.len()), found.get(2).map_or(0, |query| query.len()));
        let path = &found[0][host..found[0].len() - query];
        if (host == 0 && !path.starts_with('/')) || is_program_file(path) {
            return found[0].to_owned();
        }
        let mut kept = host;
        for segment in path.split('/').skip(1) {
            kept += 1 + segment.len();
            if !is_prefix(segment) {
                break;
            }
        }
        match whole.get(kept..) {
            None | Some("" | "/") => found[0].to_owned(),
            Some(_) => format!("{}/0{}", whole[..kept].trim_end_matches('/'), &found[0][whole.len()..]),
        }
    })
}

/// Keeps a written digit from joining the words around it in a script without spaces, which would make them an id.
fn set_apart(mut written: String, found: &Captures<'_>, text: &str) -> String {
    let is_foreign = |c: char| !c.is_ascii() && c.is_alphabetic();
    if written != found[0] {
        if written.starts_with('0') && text[..found.get_match().start()].ends_with(is_foreign) {
            written.insert(0, ' ');
        }
        if written.ends_with('0') && text[found.get_match().end()..].starts_with(is_foreign) {
            written.push(' ');
        }
    }
    written
}

/// Replaces a path that has a digit. What tells services and endpoints apart stays: the host, the first name and a
/// last word, as in `billing/v1/invoices/0/send`.
fn path(found: &Captures<'_>) -> String {
    let query = found.get(2).map_or("", |query| query.as_str());
    let whole = found[0].strip_suffix(query).unwrap_or_default();
    let (start, path) = whole.split_at(found.get(1).map(|host| host.len()).or(whole.find(['/', '\\'])).unwrap_or(0));
    let is_relative = !start.is_empty() && !start.contains(['.', ':']);
    let varies = |segment: &str| segment.contains(|c: char| c.is_ascii_digit()) && !is_version(segment);
    let segments = path.split(['/', '\\']).skip(1);
    // `HTTP/1.1`, `5/sec` and escapes such as `\u00e4` are no paths.
    let is_path = has_extension(path) || (!path.contains('\\') && (!is_relative || segments.clone().count() > 1));
    if !is_path || !(segments.clone().any(varies) || varies(query) || (is_relative && varies(start))) {
        return found[0].to_owned();
    }
    let mut kept = String::new();
    if !is_relative {
        kept.extend([start, "/"]);
        for segment in segments.take_while(|segment| !varies(segment)) {
            kept.extend([segment, "/"]);
            if !is_prefix(segment) {
                break;
            }
        }
    }
    kept.push('0');
    let last = path.trim_end_matches('.').rsplit(['/', '\\']).next().unwrap_or_default();
    let is_name = if last.contains('.') { is_program_file(last) } else { found.get(1).is_some() && !last.is_empty() };
    if is_name && !varies(last) && !kept.ends_with(&format!("/{last}/0")) {
        kept.extend(["/", last]);
    }
    // The last character can end the sentence, or begin the next part of the text.
    let end = &found[0][found[0].trim_end_matches(['.', ':', ',']).len()..];
    kept + end
}

fn is_program_file(path: &str) -> bool {
    path.trim_end_matches('.').rsplit_once('.').is_some_and(|(_, extension)| PROGRAM_FILES.contains(&extension))
}

/// Such segments come before the first name of a path.
fn is_prefix(segment: &str) -> bool {
    segment == "api" || is_version(segment)
}

fn is_version(segment: &str) -> bool {
    segment == "oauth2" || matches!(segment.as_bytes(), [b'v', b'0'..=b'9'] | [b'v', b'0'..=b'9', b'.', b'0'..=b'9'])
}

fn has_extension(path: &str) -> bool {
    path.trim_end_matches('.')
        .rsplit_once('.')
        .is_some_and(|(_, end)| end.starts_with(|c: char| c.is_ascii_alphabetic()))
}
