//! Reads and writes the headers of a message, which are a JSON object. Values of headers are copied byte for byte.

use crate::secrets::mask::{REDACTED, mask};
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// When queen copies a dead letter to another queue, this header contains the reason why the message became a dead
/// letter.
pub const DEATH_REASON: &str = "x-death-reason";
/// When queen copies a dead letter to another queue, this header contains the name of the original queue.
pub const ORIGINAL_QUEUE: &str = "x-original-queue";
/// When queen copies a dead letter to another queue, this header contains how often the original message was delivered.
pub const ATTEMPTS: &str = "x-attempts";
/// When queen copies a dead letter to another queue, this header contains the id of the original message.
pub const ORIGINAL_MESSAGE_ID: &str = "x-original-message-id";
/// Header that counts how often a message has been replayed.
pub const REPLAY_HOPS: &str = "x-replay-hops";
/// Header with the trace context of a message, as defined by the W3C.
pub const TRACEPARENT: &str = "traceparent";

/// The headers of a message, in the order in which the producer has sent them. The name of a header can occur several
/// times.
#[derive(Debug, Default)]
pub struct Headers<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Headers<'a> {
    /// Parses a JSON object. Returns `None` if the text is not a JSON object, or if a name is not valid Unicode.
    pub fn parse(json: &'a str) -> Option<Self> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Vec<(String, &'de RawValue)>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut members = Vec::new();
                while let Some(member) = map.next_entry::<String, &'de RawValue>()? {
                    members.push(member);
                }
                Ok(members)
            }
        }
        let mut reader = serde_json::Deserializer::from_str(json);
        serde::de::Deserializer::deserialize_map(&mut reader, Members).ok().map(Self)
    }

    /// Returns the value of a header, or its JSON text if the value is not a string. If the name occurs several times,
    /// returns the last value.
    pub fn get(&self, name: &str) -> Option<String> {
        self.last_value(|other| other == name)
    }

    /// Like [`Self::get`], for a name in any case, as in HTTP.
    pub fn get_in_any_case(&self, name: &str) -> Option<String> {
        self.last_value(|other| other.eq_ignore_ascii_case(name))
    }

    fn last_value(&self, has_name: impl Fn(&str) -> bool) -> Option<String> {
        let (_, raw) = self.0.iter().rev().find(|(name, _)| has_name(name))?;
        Some(serde_json::from_str(raw.get()).unwrap_or_else(|_| raw.get().to_owned()))
    }

    /// Returns the headers as a JSON object in which the headers in `members` replace headers with the same name.
    pub fn with(&self, members: &[(&str, String)]) -> String {
        let kept = self.0.iter().filter(|(name, _)| members.iter().all(|(n, _)| n != name));
        let kept = kept.map(|(name, raw)| (name.as_str(), Cow::Borrowed(raw.get())));
        let added = members.iter().map(|(name, text)| (*name, Cow::Owned(quoted(text))));
        object(kept.chain(added))
    }

    /// Like [`Self::with`], for one header whose value is any JSON.
    pub fn with_json(self, name: &str, json: &str) -> String {
        let kept = self.without(name);
        let kept = kept.0.iter().map(|(name, raw)| (name.as_str(), Cow::Borrowed(raw.get())));
        object(kept.chain([(name, Cow::Borrowed(json))]))
    }

    /// Removes a header.
    pub fn without(mut self, name: &str) -> Self {
        self.0.retain(|(other, _)| other != name);
        self
    }

    /// Returns the headers as a JSON object without credentials. Replaces the whole value of a header such as
    /// `authorization`, whose name says that it contains a credential. In other headers, replaces only the credentials.
    /// If a value with credentials is not a string, replaces the whole value.
    pub fn redacted(&self) -> String {
        object(self.0.iter().map(|(name, raw)| {
            let shown = if matches!(mask(name), Cow::Owned(_)) { REDACTED } else { name.as_str() };
            if is_credential(name) {
                return (shown, Cow::Owned(quoted(REDACTED)));
            }
            let text: Option<String> = serde_json::from_str(raw.get()).ok();
            if name == TRACEPARENT && text.as_deref().is_some_and(is_traceparent) {
                return (shown, Cow::Borrowed(raw.get()));
            }
            let value = match text.as_deref().map(mask) {
                Some(Cow::Owned(masked)) => Cow::Owned(quoted(&masked)),
                Some(Cow::Borrowed(_)) => Cow::Borrowed(raw.get()),
                None if matches!(mask(raw.get()), Cow::Owned(_)) => Cow::Owned(quoted(REDACTED)),
                None => Cow::Borrowed(raw.get()),
            };
            (shown, value)
        }))
    }
}

/// Returns whether a header has the value `true` or `"true"`.
pub fn is_on(headers: Option<&str>, name: &str) -> bool {
    headers.and_then(Headers::parse).and_then(|headers| headers.get(name)).is_some_and(|value| value == "true")
}

/// Returns whether two messages have the same headers, apart from their traces.
pub fn are_alike(one: Option<&str>, other: Option<&str>) -> bool {
    let read = |headers: Option<&str>| {
        let mut members: serde_json::Map<_, _> = serde_json::from_str(headers.unwrap_or("{}")).ok()?;
        members.retain(|name, _| ![TRACEPARENT, "tracestate", "x-new-trace"].contains(&name.as_str()));
        Some(members)
    };
    read(one).is_some_and(|one| Some(one) == read(other))
}

/// Returns whether a value has exactly the form of W3C's Trace Context. Masking would take its digits for a credential.
pub fn is_traceparent(value: &str) -> bool {
    value.split('-').map(str::len).eq([2, 32, 16, 2])
        && value.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f' | b'-'))
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn object<'a>(members: impl Iterator<Item = (&'a str, Cow<'a, str>)>) -> String {
    let members: Vec<String> = members.map(|(name, raw)| format!("{}:{raw}", quoted(name))).collect();
    format!("{{{}}}", members.join(","))
}

/// Returns whether the name of a header, such as `authorization`, says that its value is a credential.
pub fn is_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let parts = [
        "authorization",
        "cookie",
        "api-key",
        "apikey",
        "access-key",
        "private-key",
        "account-key",
        "shared-key",
        "token",
        "secret",
        "password",
        "passwd",
        "passphrase",
        "passcode",
        "pwd",
        "credential",
        "session",
        "signature",
    ];
    let words = ["auth", "pass", "pw", "pin", "otp", "sig", "sid", "jwt", "dsn", "cvv", "cvv2", "cvc", "ssn", "iban"];
    parts.iter().any(|part| name.contains(part)) || name.split(['-', '.']).any(|word| words.contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_replaces_headers_by_name_and_copies_the_others() {
        let headers = Headers::parse(r#"{"h" : 1.50, "x-attempts":"2","x-attempts":"3"}"#).unwrap();
        assert_eq!(headers.get("x-attempts").as_deref(), Some("3"));
        assert_eq!(headers.get("h").as_deref(), Some("1.50"));
        assert_eq!(headers.get("none"), None);
        assert_eq!(
            headers.with(&[(ATTEMPTS, "4".to_owned()), (DEATH_REASON, "a \"b\"".to_owned())]),
            r#"{"h":1.50,"x-attempts":"4","x-death-reason":"a \"b\""}"#
        );
        assert_eq!(Headers::default().with(&[(ATTEMPTS, "1".to_owned())]), r#"{"x-attempts":"1"}"#);
        assert!(Headers::parse("[1]").is_none());
    }

    #[test]
    fn redacted_removes_credentials_found_by_name_or_by_form() {
        let headers = Headers::parse(
            r#"{"Authorization":"x1","Set-Cookie":["x2"],"X_Api_Key":"x3","url":"http://a:x4@h","n":7,"o":{"password":"x5"},"ok":"fine","AKIAIOSFODNN7EXAMPLE":1,"db-pwd":"x6","X-Access-Key":"x7","pass":"x8","x-auth":"x9","s":"{\"p\\u0061ssword\":\"y1\"}","kv":{"name":"password","value":"y2"},"compass":"north"}"#,
        )
        .unwrap();
        let redacted = headers.redacted();
        for secret in ["x1", "x2", "x3", "x4", "x5", "x6", "x7", "x8", "x9", "y1", "y2", "AKIA"] {
            assert!(!redacted.contains(secret), "{redacted}");
        }
        assert!(redacted.contains(r#""compass":"north""#));
        assert!(redacted.contains(r#""ok":"fine""#) && redacted.contains(r#""n":7"#));
        let again = Headers::parse(&redacted).unwrap().redacted();
        assert_eq!(again, redacted);
    }
}
