//! Reads a certificate, and says what it allows.

use crate::refusal::Refusal;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use std::fmt;
use std::net::IpAddr;
use std::sync::LazyLock;
use x509_cert::TbsCertificate;
use x509_cert::der::asn1::BitString;
use x509_cert::der::oid::db::{rfc4519::COMMON_NAME, rfc5280::ID_KP_SERVER_AUTH};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{AnyRef, Decode, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;

pub static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| aws_lc_rs::default_provider().signature_verification_algorithms);

type Algorithm<'a> = &'a dyn SignatureVerificationAlgorithm;

/// The envelope of a certificate or of a revocation list.
#[derive(Debug, PartialEq)]
pub struct Signed {
    pub content: Vec<u8>,
    algorithm: AlgorithmIdentifierOwned,
    signature: BitString,
}

impl Signed {
    pub fn read(der: &[u8]) -> Option<Signed> {
        let [content, algorithm, signature] = Vec::<AnyRef<'_>>::from_der(der).ok()?[..] else { return None };
        Some(Signed {
            content: content.to_der().ok()?,
            algorithm: algorithm.decode_as().ok()?,
            signature: signature.decode_as().ok()?,
        })
    }

    pub fn is_by(&self, signer: &Certificate) -> bool {
        ALGORITHMS.all.iter().any(|algorithm| {
            is_algorithm(&self.algorithm, &algorithm.signature_alg_id())
                && signer.has_signed(*algorithm, &self.content, self.signature.raw_bytes())
        })
    }
}

#[derive(Debug, PartialEq)]
pub struct Certificate {
    signed: Signed,
    fields: TbsCertificate,
}

impl Certificate {
    pub fn read(der: &CertificateDer<'_>) -> Option<Certificate> {
        let signed = Signed::read(der)?;
        Some(Certificate { fields: TbsCertificate::from_der(&signed.content).ok()?, signed })
    }

    pub fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'static>> {
        self.fields.subject_public_key_info().to_der().ok().map(Into::into)
    }

    pub fn issuer(&self) -> &Name {
        self.fields.issuer()
    }

    /// In DER.
    pub fn serial_number(&self) -> Option<Vec<u8>> {
        self.fields.serial_number().to_der().ok()
    }

    /// In seconds since 1970.
    pub fn valid_until(&self) -> u64 {
        self.fields.validity().not_after.to_unix_duration().as_secs()
    }

    /// As in libpq, the common name counts only if no alternative name has the kind of the host: a name or an address.
    pub fn names_host(&self, host: &ServerName<'_>) -> bool {
        let Ok(names) = self.fields.get_extension::<SubjectAltName>() else { return false };
        let (text, mut has_kind_of_host) = (host.to_str(), false);
        let address = text.parse().ok().map(|address| match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        });
        let matches = |name: &str| match name.strip_prefix("*.") {
            Some(domain) => {
                address.is_none() && text.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
            }
            None => name.eq_ignore_ascii_case(&text),
        };
        for name in names.map(|(_, names)| names.0).unwrap_or_default() {
            match name {
                GeneralName::DnsName(name) if matches(name.as_str()) => return true,
                GeneralName::IpAddress(bytes) if address.as_deref() == Some(bytes.as_bytes()) => return true,
                GeneralName::DnsName(_) => has_kind_of_host |= address.is_none(),
                GeneralName::IpAddress(_) => has_kind_of_host |= address.is_some(),
                _ => {}
            }
        }
        let mut attributes = self.fields.subject().iter();
        let common_name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
        !has_kind_of_host && common_name.is_some_and(|name| str::from_utf8(name.value.value()).is_ok_and(matches))
    }

    /// Returns whether the key of this certificate has made a signature.
    pub fn has_signed(&self, algorithm: Algorithm<'_>, message: &[u8], signature: &[u8]) -> bool {
        let key = self.fields.subject_public_key_info();
        is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
            && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
    }

    pub fn has_issued(&self, subject: &Self) -> bool {
        subject.fields.issuer() == self.fields.subject() && subject.signed.is_by(self)
    }

    /// Such a certificate does not count for a `pathlen`.
    pub fn is_self_issued(&self) -> bool {
        self.fields.issuer() == self.fields.subject()
    }

    /// Checks that the certificate is valid now, may serve a TLS server, and has no unknown restriction.
    pub fn check_usable(&self, now: UnixTime) -> Result<(), Refusal> {
        const UNDERSTOOD: [ObjectIdentifier; 4] =
            [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
        self.check_dates(now)?;
        self.check_purpose()?;
        let is_unknown = |extension: &Extension| extension.critical && !UNDERSTOOD.contains(&extension.extn_id);
        self.require(
            !self.has_name_constraints() && !self.extensions().iter().any(is_unknown),
            Refusal::UnknownRestriction,
        )
    }

    pub fn check_dates(&self, now: UnixTime) -> Result<(), Refusal> {
        self.require(now.as_secs() <= self.valid_until(), Refusal::Expired)?;
        self.require(
            self.fields.validity().not_before.to_unix_duration().as_secs() <= now.as_secs(),
            Refusal::NotValidYet,
        )
    }

    pub fn check_purpose(&self) -> Result<(), Refusal> {
        let purposes = self.fields.get_extension::<ExtendedKeyUsage>();
        let serves =
            purposes.is_ok_and(|found| found.is_none_or(|(_, purposes)| purposes.0.contains(&ID_KP_SERVER_AUTH)));
        self.require(serves, Refusal::WrongPurpose)
    }

    /// Checks that the certificate may sign a chain that has `below` more authorities.
    pub fn check_authority(&self, below: usize) -> Result<(), Refusal> {
        let Ok(Some((_, constraints))) = self.fields.get_extension::<BasicConstraints>() else {
            return Err(Refusal::NoAuthority(self.to_string()));
        };
        self.require(constraints.ca && self.allows(KeyUsage::key_cert_sign), Refusal::NoAuthority)?;
        self.require(constraints.path_len_constraint.is_none_or(|most| below <= most.into()), Refusal::TooLong)
    }

    /// OpenSSL lets a root sign without `basicConstraints`, if it is of version 1 or its `keyUsage` says so.
    pub fn is_root_without_constraints(&self) -> bool {
        let has_usage = self.has(KeyUsage::OID) && self.allows(KeyUsage::key_cert_sign);
        self.is_self_issued() && !self.has(BasicConstraints::OID) && (self.extensions().is_empty() || has_usage)
    }

    pub fn may_sign_lists(&self) -> bool {
        self.allows(KeyUsage::crl_sign)
    }

    pub fn has_name_constraints(&self) -> bool {
        self.has(NameConstraints::OID)
    }

    fn allows(&self, usage: fn(&KeyUsage) -> bool) -> bool {
        self.fields.get_extension::<KeyUsage>().is_ok_and(|found| found.is_none_or(|(_, usages)| usage(&usages)))
    }

    fn has(&self, id: ObjectIdentifier) -> bool {
        self.extensions().iter().any(|extension| extension.extn_id == id)
    }

    fn require(&self, condition: bool, refusal: fn(String) -> Refusal) -> Result<(), Refusal> {
        if condition { Ok(()) } else { Err(refusal(self.to_string())) }
    }

    fn extensions(&self) -> &[Extension] {
        self.fields.extensions().map_or(&[], Vec::as_slice)
    }
}

/// Prints the subject, with control characters escaped, because it can come from a stranger.
impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut subject = String::new();
        // `to_string` would panic at a name that cannot be printed.
        _ = fmt::write(&mut subject, format_args!("{}", self.fields.subject()));
        write!(f, "{subject:?}")
    }
}

/// rustls identifies an algorithm by the content of its DER sequence.
fn is_algorithm(identifier: &AlgorithmIdentifierOwned, content: &[u8]) -> bool {
    let parts = identifier.oid.to_der().and_then(|oid| Ok([oid, identifier.parameters.to_der()?].concat()));
    parts.is_ok_and(|parts| parts == content)
}
