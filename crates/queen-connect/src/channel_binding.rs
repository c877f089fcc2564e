//! Computes `tls-server-end-point` of RFC 5929, with which a login proves which certificate the client has seen.

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use x509_cert::der::oid::{ObjectIdentifier, db::rfc5912 as id};
use x509_cert::der::{AnyRef, Decode, TagNumber, Tagged};
use x509_cert::spki::AlgorithmIdentifierOwned;

/// Hashes a certificate with the hash function of its signature. Ed25519 has none.
pub fn certificate_hash(der: &[u8]) -> Option<Vec<u8>> {
    let certificate = x509_cert::Certificate::from_der(der).ok()?;
    let signature = certificate.signature_algorithm();
    let algorithm = if signature.oid == id::ID_RSASSA_PSS { hash_of_pss(signature)? } else { signature.oid };
    Some(match algorithm {
        // The RFC replaces these weak functions.
        id::ID_SHA_1 | id::SHA_1_WITH_RSA_ENCRYPTION | id::MD_5_WITH_RSA_ENCRYPTION => Sha256::digest(der).to_vec(),
        id::ID_SHA_224 | id::SHA_224_WITH_RSA_ENCRYPTION | id::ECDSA_WITH_SHA_224 => Sha224::digest(der).to_vec(),
        id::ID_SHA_256 | id::SHA_256_WITH_RSA_ENCRYPTION | id::ECDSA_WITH_SHA_256 => Sha256::digest(der).to_vec(),
        id::ID_SHA_384 | id::SHA_384_WITH_RSA_ENCRYPTION | id::ECDSA_WITH_SHA_384 => Sha384::digest(der).to_vec(),
        id::ID_SHA_512 | id::SHA_512_WITH_RSA_ENCRYPTION | id::ECDSA_WITH_SHA_512 => Sha512::digest(der).to_vec(),
        _ => return None,
    })
}

/// RSA-PSS has the function in its parameter 0, whose default is SHA-1 (RFC 4055).
fn hash_of_pss(signature: &AlgorithmIdentifierOwned) -> Option<ObjectIdentifier> {
    let parameters: Vec<AnyRef<'_>> = signature.parameters.as_ref()?.decode_as().ok()?;
    match parameters.first().filter(|parameter| parameter.tag().number() == TagNumber(0)) {
        Some(hash) => Some(AlgorithmIdentifierOwned::from_der(hash.value()).ok()?.oid),
        None => Some(id::ID_SHA_1),
    }
}
