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
    ];
    compile(&format!("(?-u){}", forms.join("|")))
});

/// Each of these names comes from a program or a schema. A text that can also be data, such as that of a `KeyError`,
/// is missing here, because it would give one cause many fingerprints.
static NAMES: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        // PostgreSQL, without the schema, which can be a customer's.
        r#"(?:constraint|column|relation) "(?:[^"\n.]*\.)?([^"\n]+)""#,
        // Python and JavaScript
        r"(?:has no attribute |No module named |\((?:reading|setting) )'([^'\n]+)'",
        // Django's own messages, which it quotes as a whole.
        r"ValidationError: (?:\{'[^'\n]+': )?\['(?:“[^”\n]*”([^“'\n]+)|((?:Enter|Ensure|This field) [^“'\n]+))",
        // serde and Prisma
        r"(?:missing field |Argument |on the fields: \()`([^`\n]+)`",
        // zod, and the answers of many APIs. Other codes can be those of countries or coupons.
        r#""code": ?"([a-z][a-z.]{4,}|[A-Za-z.]+_[A-Za-z_.]+)"|"path": ?\[[^\]]*"([^"\n]+)"[ \n]*\]"#,
        // The hosts that requests, httpx and Go quote.
        r#"(?:\(host='|for url 'https?://|(?:Get|Post|Put|Patch|Delete|Head) "https?://)([0-9A-Za-z_.-]+)"#,
    ];
    compile(&forms.join("|"))
});

/// Returns the HTTP status codes and the names in an error text, each once.
pub fn find(text: &str) -> BTreeSet<String> {
    let names = first_groups(&NAMES, text).map(|name| normalize(&values::replace(name))).filter(|name| name != "#");
    first_groups(&STATUS, text).map(str::to_owned).chain(names).collect()
}

fn first_groups<'t>(pattern: &'t Regex, text: &'t str) -> impl Iterator<Item = &'t str> {
    pattern.captures_iter(text).filter_map(|found| Some(found.iter().skip(1).flatten().next()?.as_str()))
}
