//! Finds the numbers and the quoted texts that name a cause, and so belong in its fingerprint.

use super::{compile, normalize, values};
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

static STATUS: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        r#"(?i:status(?:[ _]?code)?|response code|\bhttp(?:/[0-9.]+| ?error)?)"?(?:[ :=(] ?| [=(] ?)([1-5][0-9]{2})\b"#,
        // Not `returned 500 rows`.
        r"(?:error '|returned |responded with |answered )([45][0-9]{2})(?: [A-Z(]|[:)\n]|\.?$)",
        // aiohttp
        r"\b([45][0-9]{2}), message='",
    ];
    compile(&format!("(?-u){}", forms.join("|")))
});

/// The signs of a failed request that [`STATUS`] lacks: a status before its phrase, and a failed connection.
static FAILED_REQUEST: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        r"\b[45][0-9]{2} [A-Z][a-z]",
        r"(?i:connection (?:refused|reset|aborted|timed out)|error sending request)",
        r"ECONNREFUSED|ECONNRESET|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|Max retries exceeded",
    ];
    compile(&format!("(?-u){}", forms.join("|")))
});

/// A quoted text that is itself an error's message: behind a numeric code, as MySQL's drivers have it, or as the field
/// `error` of an API's answer.
static MESSAGES: LazyLock<Regex> = LazyLock::new(|| {
    let quoted = r#"(?:'((?:[^'\\\n]|\\.)+)'|"((?:[^"\\\n]|\\.)+)"|\\"([^"\\\n]+)\\")"#;
    let forms = [
        // Behind the exception's type. The tuple of a `KeyError` is a key.
        format!(r"(?:KeyError: \(|(?:Error|Exception)[:)] \(-?[0-9]+, b?{quoted})"),
        format!(r#"[{{,][ \n]*(?:\\?["'])?error(?:\\?["'])?: ?{quoted}"#),
    ];
    compile(&forms.join("|"))
});

/// Each of these names comes from a program or a schema. A text that can also be data, such as that of a `KeyError`,
/// is missing here, because it would give one cause many fingerprints.
static NAMES: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        // PostgreSQL, without the schema, which can be a customer's.
        r#"(?:constraint|column|relation) "(?:[^"\n.]*\.)?([^"\n]+)""#,
        // Python and JavaScript
        r"(?:has no attribute |No module named |\((?:reading|setting) )'([^'\n]+)'",
        r"(?:NameError: name |cannot import name |local variable |keyword argument |(?:positional|keyword-only) arguments?: )'([^'\n]+)'",
        // Django's own messages, which it quotes as a whole.
        r"ValidationError: (?:\{'[^'\n]+': )?\['(?:“[^”\n]*”([^“'\n]+)|((?:Enter|Ensure|This field) [^“'\n]+))",
        // serde and Prisma
        r"(?:missing field |Argument |on the fields: \()`([^`\n]+)`",
        // zod, and the answers of many APIs. Other codes can be those of countries or coupons.
        r#"["']code["']: ?["']([a-z][a-z.]{4,}|[A-Za-z.]+_[A-Za-z_.]+)["']|"path": ?\[[^\]]*"([^"\n]+)"[ \n]*\]"#,
        // The hosts that requests, httpx and Go quote.
        r#"(?:\(host='|for url 'https?://|(?:Get|Post|Put|Patch|Delete|Head) "https?://)([0-9A-Za-z_.-]+)"#,
    ];
    compile(&forms.join("|"))
});

/// Returns the HTTP status codes and the names in an error text, each once.
pub fn find(text: &str) -> BTreeSet<String> {
    let normalized = |name: &str| normalize(&values::replace(name));
    // Whether Python escapes a quote depends on the other characters of the text.
    let messages =
        first_groups(&MESSAGES, text).map(|text| normalized(&text.replace("\\'", "'").replace("\\\"", "\"")));
    let names = first_groups(&NAMES, text).map(normalized).chain(messages).filter(|name| name != "#");
    first_groups(&STATUS, text).map(str::to_owned).chain(names).collect()
}

/// Returns whether the text has an HTTP status, or tells of a failed connection.
pub fn is_failed_request(text: &str) -> bool {
    STATUS.is_match(text) || FAILED_REQUEST.is_match(text)
}

fn first_groups<'t>(pattern: &'t Regex, text: &'t str) -> impl Iterator<Item = &'t str> {
    pattern.captures_iter(text).filter_map(|found| Some(found.iter().skip(1).flatten().next()?.as_str()))
}
