//! Finds credentials and card numbers in error texts and headers, and replaces them by `[REDACTED]`.
//!
//! A text that only may be a secret is masked, too, because a stored password is worse than a masked id. But paths,
//! URLs and plain words stay, because they are the evidence. Searching a text for credentials takes linear time.

pub(super) mod cards;
mod evidence;
pub(super) mod known_keys;
mod ordinary;
mod paths;
mod pattern;
mod prose;
mod quoted_data;
mod traceback;

use crate::names::{MAX_ERROR_TEXT_BYTES, clean_text};
use pattern::{Edited, Pattern, PatternMatch, Searched};
pub use quoted_data::{parameters, refused_values, stored_values};
use std::borrow::Cow;
use std::sync::LazyLock;
pub(crate) use traceback::end_of;
pub use traceback::{MAX_TRACEBACK_BYTES, traceback};

/// The text that replaces a credential.
pub const REDACTED: &str = "[REDACTED]";
/// Begins the line of a cause, which the libraries for jobs append to an error text.
pub const CAUSED_BY: &str = "\ncaused by: ";
/// Maximum number of lines of a stored error text, such as a stack trace.
pub const MAX_LINES: usize = 40;
/// How much of a stored error text is kept for its causes, if they need it.
const CAUSE_LINES: usize = 10;
const CAUSE_BYTES: usize = 1024;
/// Maximum length of an error text that is searched for credentials, in bytes. Longer texts are cut before the search.
/// The limit is higher than for a stored error text, because masking makes texts shorter.
const MAX_MASKED_BYTES: usize = 4 * MAX_ERROR_TEXT_BYTES;

/// Words that mark a name as the name of a secret, also as a part of a name such as `db_password`.
const NAMES: &str = r"passw(?:or)?[dt]|passwd|passphrase|passcode|pwd|secret|token|api[\x20_-]?key|access[\x20_-]?key|auth[_-]?key|private[\x20_-]?key|account[\x20_-]?key|shared[_-]?key|credential|session[_-]?id|sessid|signature|card[_-]?(?:number|no)|cvv2?|cvc|(?-i:ssn|Ssn|SSN)|iban";
/// Short words that mark a name as the name of a secret only if they are a whole word, because they have other meanings
/// in longer words such as `passenger`.
const SHORT_NAMES: &str = "pass|pw|pin|otp|sig|sid|jwt";

/// Patterns that match credentials.
///
/// If a pattern has groups, the first group is the name of the credential, such as `password=`, which is not masked.
/// The other groups of a pattern are opening quotes, which are kept around the replacement.
static PATTERNS: LazyLock<[Pattern; 18]> = LazyLock::new(|| {
    let name = format!(r"\b(?:[\w.-]*(?:{NAMES})[\w.-]*|(?:[\w.-]*[_.-])?(?:{SHORT_NAMES}))");
    // The value of a credential is quoted text, a text in brackets, a YAML block or a word. A text in brackets ends
    // with its line or, if the line ends with an opening bracket, at the closing bracket. `(?-i:` saves the slow
    // case folding of `\S`.
    let value = r#"(?: \[REDACTED\]
        | [bruf]{0,2} (?: (\\+["']) [^\r\n]*? (?: \\+["'] | $ ) | (""") [^"]* (?: """ | $ ) | ("") [^",;\]\r\n}]+ ""
            | (") (?: [^"\\\r\n] | \\. )* (?: " | $ ) | (') (?: [^'\\\r\n] | \\. )* (?: ' | $ ) )
        | \w{0,40} \s? (?: [\[{(] (?-i:[^\S\r\n])* [\r\n] [^\])}]* [\])}]? | [\[{(] [^\r\n]* )
        | [|>] [+-]? \s* [\r\n]+ [^\r\n]*
        | [^\s,;&"'] [^\s,;&]* )"#;
    let secret_word = format!(r#"(?i){NAMES}|(?:{SHORT_NAMES})[\\"'\s:=]"#);
    [
        // Matches private keys, up to their end marker or the end of the text.
        Pattern::new(r"(?s)-{4,5} ?BEGIN [A-Z0-9 ]*-{4,5}.*?(?:-{4,5} ?END [A-Z0-9 ]*-{4,5}|\z)"),
        // Matches HTTP headers with credentials, up to the end of the line, also if they are written as pairs or as CGI
        // variables.
        Pattern::new(
            r"(?i)(\b[\w-]*authorization|\b(?:[\w-]*[_-])?cookie2?|\bx-(?:[a-z-]*-)?(?:auth|api-key|auth-token|access-token|csrf-token|amz-security-token))\\*(?:[\x22']{1,2}\s*[:=,]|\s*[:=])\s*[^\r\n]+",
        ),
        // Matches tokens after the word `bearer`.
        Pattern::new(r"(?i)(\bbearer)\s+\S+"),
        Pattern::new(r"(?i)(\b(?:basic|digest|negotiate|apikey)\s+)[A-Za-z0-9+/._~=-]{8,}"),
        // Matches JSON web tokens.
        Pattern::new(r"\beyJ[A-Za-z0-9_-]{4,}(?:\.[A-Za-z0-9_-]*){0,4}"),
        // Matches a query with an `@`, because the next pattern would take host and path with it. A host without a dot
        // has no port here, because that could be the beginning of a password.
        Pattern::new(
            r"(\bhttps?://[A-Za-z0-9-]+(?:\.[A-Za-z0-9.-]+(?::[0-9]+)?)?/[^\s\x22'<>?@:]*\?)[^\s\x22'<>]*@[^\s\x22'<>]*",
        ),
        // Matches user and password in a URL or connection string.
        Pattern::new(r"(?i)(\b[a-z][a-z0-9+.-]*://)[^\s\x22'<>]*@"),
        Pattern::new(r"(\b[\w.+%-]{1,64}:)[^\s@:/\x22'<>()\[\]]+@").requiring(r":[^\s@:/]+@"),
        Pattern::new(r"(\bjdbc:oracle:[a-z0-9]+:)[^\s@]+@"),
        Pattern::new(r"((?:^|\s)(?:-u|--user)[\s=]+[\x22']?[^\s:\x22']+:)[^\s\x22'\[]+"),
        // Matches a secret's name and value as name=value, name: value or "name":"value". The quotes can be escaped, or
        // doubled as in CSV.
        Pattern::new(format!(
            r#"(?ix) ( {name} \\* ["']{{0,2}} \s* (?: => | := | [:=] ) \s* (?: (?:is|was) \s+ )? ) {value}"#
        ))
        .requiring(&secret_word),
        // Matches a secret's name and value as ("name", "value") or {"name": "name", "value": "value"}.
        Pattern::new(format!(
            r#"(?ix) ( {name} \\* ["'] \s* , \s* (?: \\* ["']? value \\* ["']? \s* [:=] \s* )? ) {value}"#
        ))
        .requiring(&secret_word),
        // Matches a secret's value in PostgreSQL's error texts, which have the form `Key (name)=(value)`.
        Pattern::new(format!(r"(?ix) ( \( [^()\r\n]* (?:{NAMES}) [^()\r\n]* \) = ) \( [^\r\n]*")),
        // Matches a secret's value in SQL, such as PASSWORD 'value'.
        Pattern::new(format!(
            r#"(?ix) ( (?: {name} | \bidentified\s+by ) \s+ ) (?: (") [^"\r\n]+ (?: " | $ ) | (') [^'\r\n]+ (?: ' | $ ) )"#
        )),
        // Matches a secret's value in XML: <name>value</name>.
        Pattern::new(format!(r"(?ix) ( < [\w:.-]* (?:{NAMES}) [\w:.-]* (?: \s [^<>]* )? > ) (?: <!\[CDATA\[ )? [^<]+")),
        Pattern::new(r"(?i)(--?(?:password|passwd|token|secret|api-?key)\s+)[^\s-]\S*"),
        // Matches the password among the arguments of MySQL's programs.
        Pattern::new(
            r"(\b(?:mysql|mariadb)[a-z-]*\b[^\r\n]*?[\s\x22']-p)(?:[\x22'][^\s\x22',\]][^\r\n\x22']*|[^\s\x22']+)",
        ),
        // Matches access keys of well-known services by their prefixes.
        Pattern::new(known_keys::PATTERN),
    ]
});

/// Matches an escaped ASCII character in JSON (`\u0077`) or in a URL (`%3D`).
static ESCAPED: LazyLock<Pattern> = LazyLock::new(|| Pattern::new(r"(?i)(?:\\+u00|%)([2-7][0-9a-f])"));

/// Matches long words that could be secret keys in hexadecimal or base64.
static LONG_WORDS: LazyLock<Pattern> = LazyLock::new(|| Pattern::new(r"[A-Za-z0-9+/_-]{32,}={0,2}"));

/// Replaces everything in a text that looks like a credential or a card number.
///
/// Also finds credentials with escaped characters, full-width characters or digits of other scripts. UUIDs stay
/// readable, unless a word such as `password` precedes them.
pub fn mask(text: &str) -> Cow<'_, str> {
    // Mask the whole text if a pattern does not compile, because credentials cannot be found then.
    try_mask(text).unwrap_or(Cow::Borrowed(REDACTED))
}

/// Does the work of [`mask`]. Returns `None` if a pattern does not compile.
fn try_mask(text: &str) -> Option<Cow<'_, str>> {
    let masked = mask_patterns(text)?;
    let mut decoded = to_ascii(&masked);
    // Repeat the replacement, because a character can be escaped several times. The loop ends, because each replacement
    // makes the text shorter.
    while let Cow::Owned(shorter) = ESCAPED.replace_all(&decoded, unescaped)? {
        decoded = Cow::Owned(shorter);
    }
    if let Cow::Owned(decoded) = &decoded
        && let Cow::Owned(masked_again) = mask_patterns(decoded)?
        && masked_again != *decoded
    {
        return Some(Cow::Owned(masked_again));
    }
    Some(masked)
}

/// Replaces full-width characters and decimal digits of other scripts by ASCII characters.
fn to_ascii(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || !text.chars().any(|c| ascii_of(c) != c) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(ascii_of).collect())
}

fn ascii_of(c: char) -> char {
    /// The digit zero of each script. The other digits of a script follow its zero.
    const ZEROS: [u32; 17] = [
        0x660, 0x6f0, 0x7c0, 0x966, 0x9e6, 0xa66, 0xae6, 0xb66, 0xbe6, 0xc66, 0xce6, 0xd66, 0xe50, 0xed0, 0xf20,
        0x1040, 0x17e0,
    ];
    let of = |n: u32| char::from_u32(n).unwrap_or(c);
    let digit = |from: u32| of(u32::from(b'0') + from % 10);
    match u32::from(c) {
        ..0x660 => c,
        n @ 0xff01..=0xff5e => of(n - 0xfee0),
        0x3000 => ' ',
        // Convert mathematical digits, of which Unicode has five sets of ten.
        n @ 0x1d7ce..=0x1d7ff => digit(n - 0x1d7ce),
        n => ZEROS.iter().find(|zero| (**zero..**zero + 10).contains(&n)).map_or(c, |zero| digit(n - zero)),
    }
}

fn unescaped(found: PatternMatch<'_>) -> Option<String> {
    Some(u8::from_str_radix(found.groups[1], 16).map(|n| char::from(n).to_string()).unwrap_or_default())
}

fn mask_patterns(text: &str) -> Option<Cow<'_, str>> {
    let mut masked = Edited::new(text);
    for pattern in PATTERNS.iter() {
        masked.replace(pattern, |PatternMatch { groups, after, .. }| {
            let name = groups.get(1).copied().unwrap_or_default();
            if evidence::is_no_credential(name, &groups[0][name.len()..], after) {
                return None;
            }
            let is_header = name.ends_with(char::is_alphanumeric) && !name.ends_with("-p");
            let separator = if is_header { ": " } else { "" };
            let quote = groups.iter().skip(2).copied().find(|quote| !quote.is_empty()).unwrap_or_default();
            Some(format!("{name}{separator}{quote}{REDACTED}{quote}"))
        })?;
    }
    masked.replace(&LONG_WORDS, |PatternMatch { groups, .. }| is_key(groups[0]).then(|| paths::mask(groups[0])))?;
    masked.replace(&cards::DIGITS, |PatternMatch { groups, before, .. }| {
        Some(if cards::has_card_number(groups, before) { REDACTED } else { groups[0] }.to_owned())
    })?;
    let mut masked = masked.text;
    // Mask secrets in sentences after card numbers, because this step would mask only the first group of digits in a
    // card number with spaces.
    if let Cow::Owned(changed) = prose::mask(&masked)? {
        masked = Cow::Owned(changed);
    }
    Some(masked)
}

/// Masks an error text, and cuts it to at most 40 lines and 4 KiB, so that it can be stored. A long text makes room
/// for its causes.
pub fn error_text(text: &str) -> String {
    if !text.contains(CAUSED_BY) {
        return cut(&mask_start(text), MAX_LINES, MAX_ERROR_TEXT_BYTES);
    }
    // A parameter can contain the words that begin a cause.
    let text = quoted_data::parameters(text);
    // Each part is masked by itself, because some patterns need the end of their text, and others reach to it.
    let (outer, causes) = text.split_at(text.find(CAUSED_BY).unwrap_or(text.len()));
    let causes = mask_start(causes);
    let reserved = cut(&causes, 1 + CAUSE_LINES, CAUSE_BYTES);
    let lines = MAX_LINES - reserved.matches('\n').count();
    let outer = cut(&mask_start(outer), lines, MAX_ERROR_TEXT_BYTES - reserved.len());
    cut(&(outer + &causes), MAX_LINES, MAX_ERROR_TEXT_BYTES)
}

fn cut(text: &str, max_lines: usize, max_bytes: usize) -> String {
    let end = text.match_indices('\n').nth(max_lines - 1).map_or(text.len(), |(at, _)| at);
    clean_text(&text[..end], max_bytes)
}

fn mask_start(text: &str) -> String {
    let end = text.floor_char_boundary(MAX_MASKED_BYTES);
    let mut start = &text[..end];
    if end < text.len() {
        // Remove the last word of a text that was cut, because this word could be the first half of a credential, which
        // no pattern would match.
        let boundary = start.rfind(char::is_whitespace).unwrap_or(0);
        start = &start[..boundary];
    }
    mask(&quoted_data::parameters(start)).into_owned()
}

fn is_key(word: &str) -> bool {
    let digit = word.bytes().any(|b| b.is_ascii_digit());
    let letter = word.bytes().any(|b| b.is_ascii_alphabetic());
    digit && letter && crate::id::parse_canonical(word).is_none()
}

#[cfg(test)]
mod tests;
