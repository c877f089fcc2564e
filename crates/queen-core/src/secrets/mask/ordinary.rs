//! The words that are taken for the rest of a sentence, and not for a secret.

#[rustfmt::skip]
/// Ordinary words that often follow keywords such as `password`, sorted. A word with a hyphen is compared as two words.
pub const ORDINARY: &[&str] = &[
    "a", "about", "absent", "accepts", "access", "according", "account", "after", "again", "against", "age",
    "algorithm", "all", "allowed", "allows", "already", "also", "an", "and", "any", "appears", "are", "aren",
    "argument", "as", "associated", "at", "attempt", "attempts", "audience", "auth", "authenticated", "authentication",
    "authority", "authorization", "available", "bad", "based", "be", "because", "been", "before", "begins", "being",
    "belongs", "between", "blank", "body", "both", "bucket", "but", "by", "cache", "can", "cannot", "change",
    "changed", "check", "checks", "claim", "claims", "client", "column", "config", "configuration", "configured",
    "constraint", "contained", "contains", "could", "couldn", "count", "created", "credentials", "database", "decode",
    "decoded", "decoding", "deleted", "denied", "did", "didn", "differ", "differs", "disabled", "do", "does", "doesn",
    "don", "duplicate", "during", "each", "either", "empty", "encoding", "encryption", "endpoint", "ends", "error",
    "errors", "every", "exceeded", "exception", "exchange", "exhausted", "exist", "exists", "exp", "expired",
    "expires", "expiry", "failed", "fails", "failure", "fetch", "field", "file", "flow", "for", "forbidden", "format",
    "found", "from", "generation", "given", "got", "grant", "granted", "had", "has", "hash", "hasn", "have", "haven",
    "header", "here", "http", "https", "id", "identifier", "if", "ignored", "in", "included", "incorrect", "input",
    "instead", "into", "introspection", "invalid", "is", "isn", "issued", "issuer", "it", "its", "just", "key", "keys",
    "last", "leaked", "left", "length", "like", "limit", "limits", "list", "loaded", "lock", "locked", "login",
    "longer", "lookup", "lost", "malformed", "manager", "match", "matched", "matches", "may", "mechanism", "mismatch",
    "mismatched", "missing", "more", "must", "name", "needed", "never", "new", "no", "none", "not", "nothing", "now",
    "null", "number", "of", "ok", "old", "on", "once", "only", "or", "out", "over", "page", "parameter", "parse",
    "parsing", "pem", "per", "permission", "policy", "position", "present", "problem", "prompt", "protected",
    "provided", "provider", "query", "quota", "read", "reason", "received", "redacted", "refresh", "refreshed",
    "refused", "rejected", "remaining", "renewal", "renewed", "request", "requested", "required", "requires", "reset",
    "response", "retry", "revoked", "rotated", "rotation", "rule", "rules", "scope", "scopes", "screen", "see", "sent",
    "server", "service", "set", "should", "shouldn", "sign", "signature", "signed", "signing", "since", "size", "so",
    "specified", "starts", "still", "store", "stored", "string", "supplied", "supported", "table", "than", "that",
    "the", "their", "then", "there", "they", "this", "to", "too", "true", "ttl", "type", "unauthorized", "unavailable",
    "undefined", "under", "unexpected", "unknown", "unset", "unsupported", "until", "unused", "update", "updated",
    "use", "used", "user", "using", "valid", "validation", "validator", "value", "values", "verification", "verify",
    "version", "via", "violates", "was", "wasn", "weak", "were", "weren", "when", "where", "which", "while", "who",
    "will", "with", "within", "without", "won", "would", "wrong", "yet", "you", "your",
];

pub fn is_ordinary(word: &str) -> bool {
    const NAMES: [&str; 9] = ["api", "jwt", "passphrase", "passwd", "password", "pwd", "secret", "session", "token"];
    let word = word.to_ascii_lowercase();
    let word = word.as_str();
    // Single letters, `ll`, `re` and `ve` are ordinary, because they are the ends of words such as `isn't` and `we've`.
    word.len() <= 1
        || matches!(word, "ll" | "re" | "ve")
        || ORDINARY.binary_search(&word).is_ok()
        || NAMES.contains(&word.strip_suffix('s').unwrap_or(word))
}
