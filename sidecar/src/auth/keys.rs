//! Selects the key with which the signature of a token is checked.
//!
//! Never uses a public key as an HMAC secret, because any client could then sign its own tokens.

use super::config::{AcceptedAlgorithms, AuthConfig};
use super::jwks::PublishedKeys;
use super::refusal::Refusal;
use jsonwebtoken::Algorithm::{self, EdDSA, HS256, HS384, HS512, RS256, RS384, RS512};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use std::time::Duration;

/// The sidecar warns if the HMAC secret has fewer bytes than this, because attackers could guess it (RFC 7518, 3.2).
const MIN_SECRET_BYTES: usize = 32;

pub struct Keys {
    accepted: Vec<Algorithm>,
    secret: Option<DecodingKey>,
    public: Option<DecodingKey>,
    published: Option<PublishedKeys>,
}

impl Keys {
    pub fn new(config: &AuthConfig) -> Result<Keys, String> {
        let mut accepted = accepted(config.jwt_algorithm);
        let accepts_public_keys = accepted.iter().any(|algorithm| algorithm.family() != AlgorithmFamily::Hmac);
        let not_empty = |text: &&str| !text.is_empty() && accepts_public_keys;
        let secret = config.jwt_secret.as_deref().and_then(|secret| DecodingKey::from_secret(secret.as_bytes()).ok());
        let pem = config.jwt_public_key.as_deref().map(str::trim).filter(not_empty);
        let public = pem.map(|pem| public_key(pem, &accepted)).transpose()?;
        let url = config.jwt_jwks_url.as_deref().map(str::trim).filter(not_empty);
        let timeout = Duration::from_millis(config.jwt_jwks_timeout_ms.into());
        let refresh_interval = Duration::from_secs(config.jwt_jwks_refresh_interval.into());
        let published = url.map(|url| PublishedKeys::new(url, timeout, refresh_interval)).transpose()?;
        accepted.retain(|algorithm| match algorithm.family() {
            AlgorithmFamily::Hmac => secret.is_some(),
            family => published.is_some() || public.as_ref().is_some_and(|key| key.family() == family),
        });
        if accepted.is_empty() {
            return Err(format!("JWT_ENABLED is set, but there is no key: {}", how_to_add_key(config.jwt_algorithm)));
        }
        let is_short = config.jwt_secret.as_ref().is_some_and(|secret| secret.len() < MIN_SECRET_BYTES);
        if is_short && accepted.iter().any(|algorithm| algorithm.family() == AlgorithmFamily::Hmac) {
            tracing::warn!("JWT_SECRET has fewer than {MIN_SECRET_BYTES} bytes and can be guessed from a token");
        }
        Ok(Keys { accepted, secret, public, published })
    }

    /// Returns the key that verifies a token with this algorithm and key id.
    pub async fn find(&self, algorithm: Algorithm, id: Option<&str>) -> Result<DecodingKey, Refusal> {
        if !self.accepted.contains(&algorithm) {
            return Err(Refusal::UnsupportedAlgorithm);
        }
        if algorithm.family() == AlgorithmFamily::Hmac {
            return self.secret.clone().ok_or(Refusal::UnsupportedAlgorithm);
        }
        let public = self.public.clone().filter(|key| key.family() == algorithm.family());
        match (&self.published, public) {
            (Some(published), None) => published.find(algorithm, id).await,
            (Some(published), Some(public)) if id.is_some() => {
                Ok(published.find(algorithm, id).await.unwrap_or(public))
            }
            (_, public) => public.ok_or(Refusal::UnsupportedAlgorithm),
        }
    }
}

fn accepted(setting: AcceptedAlgorithms) -> Vec<Algorithm> {
    match setting {
        AcceptedAlgorithms::Hs256 => vec![HS256],
        AcceptedAlgorithms::Hs384 => vec![HS384],
        AcceptedAlgorithms::Hs512 => vec![HS512],
        // `JWT_ALGORITHM=RS256` also accepts RS384 and RS512, for compatibility with the broker Queen MQ.
        AcceptedAlgorithms::Rs256 => vec![RS256, RS384, RS512],
        AcceptedAlgorithms::Rs384 => vec![RS384],
        AcceptedAlgorithms::Rs512 => vec![RS512],
        AcceptedAlgorithms::EdDsa => vec![EdDSA],
        AcceptedAlgorithms::Auto => vec![HS256, HS384, HS512, RS256, RS384, RS512, EdDSA],
    }
}

fn how_to_add_key(setting: AcceptedAlgorithms) -> &'static str {
    match setting {
        AcceptedAlgorithms::Hs256 | AcceptedAlgorithms::Hs384 | AcceptedAlgorithms::Hs512 => {
            "set JWT_SECRET, or set JWT_ALGORITHM to RS256, EdDSA or auto for public keys"
        }
        AcceptedAlgorithms::Auto => "set JWT_SECRET, JWT_PUBLIC_KEY or JWT_JWKS_URL",
        _ => "set JWT_PUBLIC_KEY or JWT_JWKS_URL",
    }
}

fn public_key(pem: &str, accepted: &[Algorithm]) -> Result<DecodingKey, String> {
    // Restore the line breaks of the PEM key, because environment files often write them as `\n`.
    let pem = pem.replace("\\n", "\n");
    // Accept only public keys, although `jsonwebtoken` also reads private keys and certificates.
    let is_public = pem.contains("BEGIN PUBLIC KEY") || pem.contains("BEGIN RSA PUBLIC KEY");
    let readers = [DecodingKey::from_rsa_pem, DecodingKey::from_ed_pem].into_iter().filter(|_| is_public);
    readers
        .filter_map(|read| read(pem.as_bytes()).ok())
        .find(|key| accepted.iter().any(|algorithm| algorithm.family() == key.family()))
        .ok_or_else(|| "JWT_PUBLIC_KEY is not the PEM of a public key for JWT_ALGORITHM".to_owned())
}
