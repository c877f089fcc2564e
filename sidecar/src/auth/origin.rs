//! Checks who has issued a token, and for which application. A valid signature does not say that, because one key
//! often signs for many applications, and the key of a public issuer for all of its customers (RFC 8725, 3.8 and 3.9).

use super::config::AuthConfig;
use super::one_or_list;
use super::refusal::Refusal;
use super::role_claim::texts;
use serde_json::{Map, Value};

pub struct Origin {
    issuers: Expected,
    audiences: Expected,
}

enum Expected {
    NotSet,
    /// The setting is `*`.
    Any,
    OneOf(Vec<String>),
}

impl Expected {
    fn read(variable: &str, text: Option<&str>) -> Result<Expected, String> {
        match text.unwrap_or_default() {
            "" => Ok(Expected::NotSet),
            "*" => Ok(Expected::Any),
            text => one_or_list::read(variable, text).map(Expected::OneOf),
        }
    }
}

impl Origin {
    /// `public_key` is the variable that gives a public key, if one does. The sidecar cannot tell whose key that is.
    pub fn new(config: &AuthConfig, public_key: Option<&str>) -> Result<Origin, String> {
        let issuers = Expected::read("JWT_ISSUER", config.jwt_issuer.as_deref())?;
        let audiences = Expected::read("JWT_AUDIENCE", config.jwt_audience.as_deref())?;
        let (key, missing) = match (public_key, &issuers, &audiences) {
            (Some(key), Expected::NotSet, Expected::NotSet) => (key, "JWT_ISSUER and JWT_AUDIENCE"),
            (Some(key), Expected::NotSet, _) => (key, "JWT_ISSUER"),
            (Some(key), _, Expected::NotSet) => (key, "JWT_AUDIENCE"),
            _ => return Ok(Origin { issuers, audiences }),
        };
        Err(format!(
            "{key} needs {missing}, because an issuer's key also signs tokens for other applications and customers; \
             give the value that your tokens have, a JSON list of values, or * to accept any"
        ))
    }

    pub fn check(&self, claims: &Map<String, Value>) -> Result<(), Refusal> {
        let has = |values: &[String], claim: &str| values.iter().any(|value| value == claim);
        if let Expected::OneOf(issuers) = &self.issuers
            && !claims.get("iss").and_then(Value::as_str).is_some_and(|iss| has(issuers, iss))
        {
            return Err(Refusal::InvalidIssuer);
        }
        let aud = claims.get("aud");
        match &self.audiences {
            // RFC 7519, 4.1.3
            Expected::NotSet if texts(aud).any(|aud| !aud.is_empty()) => Err(Refusal::UnexpectedAudience),
            // Cognito's access tokens have no `aud`. Beside an `aud`, `client_id` only says who asked for the token.
            Expected::OneOf(own) if !texts(aud.or_else(|| claims.get("client_id"))).any(|aud| has(own, aud)) => {
                Err(Refusal::InvalidAudience)
            }
            _ => Ok(()),
        }
    }
}
