//! Reads a public key from PEM or from a JSON Web Key, and finds the algorithms that it can verify.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use serde_json::Value;
use std::ops::RangeInclusive;

/// The sizes of RSA keys that `jsonwebtoken` verifies.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
/// The name of each curve, its algorithm, and the bytes of a coordinate.
const CURVES: [(&str, Algorithm, usize); 2] = [("P-256", ES256, 32), ("P-384", ES384, 48)];
/// The first byte of a point that is written with both coordinates (SEC 1, 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;
const ED25519_BYTES: usize = 32;

/// A public key. Its algorithms never include HMAC, whose keys are secret.
pub struct PublicKey {
    pub key: DecodingKey,
    pub algorithms: Vec<Algorithm>,
}

/// Why a key of an issuer cannot verify tokens. The text quotes nothing of the key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unusable {
    #[error("it is not for signatures")]
    NotForSignatures,
    #[error("its kty and crv are none of RSA, EC with P-256 or P-384, and OKP with Ed25519")]
    UnknownType,
    #[error("its alg is not a signature algorithm for this type of key")]
    WrongAlgorithm,
    #[error("its member {0} is missing, is not base64, or has a wrong length")]
    BadMember(&'static str),
    #[error("it has {0} bits, but an RSA key needs 2048 to 8192")]
    RsaSize(usize),
}

impl PublicKey {
    pub fn from_pem(pem: &str) -> Option<PublicKey> {
        // Restore the line breaks, because environment files often write them as `\n`.
        let pem = pem.replace("\\r\\n", "\n").replace("\\n", "\n");
        // Accept only public keys, although `jsonwebtoken` also reads private keys and certificates.
        if !pem.contains("BEGIN PUBLIC KEY") && !pem.contains("BEGIN RSA PUBLIC KEY") {
            return None;
        }
        let readers = [DecodingKey::from_rsa_pem, DecodingKey::from_ec_pem, DecodingKey::from_ed_pem];
        let key = readers.into_iter().find_map(|read| read(pem.as_bytes()).ok())?;
        let algorithms = match key.family() {
            AlgorithmFamily::Ec => {
                let point = key.try_get_as_bytes().ok()?;
                vec![CURVES.iter().find(|(_, _, bytes)| point.len() == 1 + 2 * bytes)?.1]
            }
            family => family.algorithms().to_vec(),
        };
        Some(PublicKey { key, algorithms })
    }

    /// Reads a JSON Web Key (RFC 7518, 6). Unlike `jsonwebtoken`, it accepts the numbers as issuers really write them:
    /// with a sign byte, without leading zeros, with padding, or in the standard alphabet of base64.
    pub fn from_jwk(jwk: &Value) -> Result<PublicKey, Unusable> {
        if !is_for_signatures(jwk) {
            return Err(Unusable::NotForSignatures);
        }
        let mut public = match (jwk["kty"].as_str(), jwk["crv"].as_str()) {
            (Some("RSA"), _) => rsa(jwk),
            (Some("EC"), Some(curve)) => elliptic(jwk, curve),
            (Some("OKP"), Some("Ed25519")) => ed25519(jwk),
            _ => Err(Unusable::UnknownType),
        }?;
        if !jwk["alg"].is_null() {
            let only = jwk["alg"].as_str().and_then(algorithm);
            public.algorithms.retain(|algorithm| Some(*algorithm) == only);
        }
        if public.algorithms.is_empty() { Err(Unusable::WrongAlgorithm) } else { Ok(public) }
    }

    pub fn verifies(&self, algorithm: Algorithm) -> bool {
        self.algorithms.contains(&algorithm)
    }
}

/// Reads the `alg` of a key or a token. RFC 9864 prefers the name `Ed25519` to `EdDSA`.
pub fn algorithm(name: &str) -> Option<Algorithm> {
    if name == "Ed25519" { Some(EdDSA) } else { name.parse().ok() }
}

/// RFC 7517, 4.2 and 4.3. An empty `key_ops` counts as absent, as serializers write it for a list that was never set.
fn is_for_signatures(jwk: &Value) -> bool {
    let may_verify = match &jwk["key_ops"] {
        Value::Array(operations) => operations.is_empty() || operations.iter().any(|operation| operation == "verify"),
        other => other.is_null() || other == "verify",
    };
    may_verify && (jwk["use"].is_null() || jwk["use"] == "sig")
}

fn rsa(jwk: &Value) -> Result<PublicKey, Unusable> {
    let (modulus, exponent) = (number(jwk, "n")?, number(jwk, "e")?);
    // The library rounds the size up to whole bytes, too.
    let bits = modulus.len() * 8;
    if !RSA_BITS.contains(&bits) {
        return Err(Unusable::RsaSize(bits));
    }
    let key = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
    Ok(PublicKey { key, algorithms: AlgorithmFamily::Rsa.algorithms().to_vec() })
}

fn elliptic(jwk: &Value, curve: &str) -> Result<PublicKey, Unusable> {
    let (_, algorithm, bytes) = CURVES.into_iter().find(|(name, ..)| *name == curve).ok_or(Unusable::UnknownType)?;
    let mut point = vec![UNCOMPRESSED_POINT];
    for member in ["x", "y"] {
        let coordinate = number(jwk, member)?;
        let zeros = bytes.checked_sub(coordinate.len()).ok_or(Unusable::BadMember(member))?;
        point.extend(std::iter::repeat_n(0, zeros).chain(coordinate));
    }
    Ok(PublicKey { key: DecodingKey::from_ec_der(&point), algorithms: vec![algorithm] })
}

fn ed25519(jwk: &Value) -> Result<PublicKey, Unusable> {
    let point = bytes(jwk, "x").filter(|point| point.len() == ED25519_BYTES).ok_or(Unusable::BadMember("x"))?;
    Ok(PublicKey { key: DecodingKey::from_ed_der(&point), algorithms: vec![EdDSA] })
}

/// Returns the big-endian bytes of a positive number, without leading zeros.
fn number(jwk: &Value, member: &'static str) -> Result<Vec<u8>, Unusable> {
    let digits: Vec<u8> = bytes(jwk, member).into_iter().flatten().skip_while(|byte| *byte == 0).collect();
    if digits.is_empty() { Err(Unusable::BadMember(member)) } else { Ok(digits) }
}

fn bytes(jwk: &Value, member: &str) -> Option<Vec<u8>> {
    let text = jwk[member].as_str()?.trim_end_matches('=').replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(text).ok()
}
