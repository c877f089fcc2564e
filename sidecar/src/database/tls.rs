//! Encrypts the connections to PostgreSQL.

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_postgres_rustls::MakeRustlsConnect;

/// Which certificates of PostgreSQL the sidecar accepts. Trusted certificate authorities come from the `sslrootcert`
/// file, or by default from the operating system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trust {
    /// Accept all certificates, as libpq does with `sslmode=prefer`.
    Any,
    /// Accept certificates that a trusted authority has signed, for any host name.
    Authority(Option<PathBuf>),
    /// Accept certificates that a trusted authority has signed for the host name of the database.
    HostName(Option<PathBuf>),
}

/// Creates the TLS connector, or returns an error if the `sslrootcert` file cannot be read or has no certificate.
pub fn connector(trust: &Trust) -> Result<MakeRustlsConnect, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?;
    let authority = match trust {
        Trust::Any => None,
        Trust::HostName(file) => {
            let config = config.with_root_certificates(authorities(file.as_deref())?);
            return Ok(MakeRustlsConnect::new(config.with_no_client_auth()));
        }
        Trust::Authority(file) => {
            let authorities = Arc::new(authorities(file.as_deref())?);
            let verifier = WebPkiServerVerifier::builder_with_provider(authorities, provider.clone());
            Some(verifier.build().map_err(|e| e.to_string())?)
        }
    };
    let verifier = Arc::new(AnyHostName { authority, provider });
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    Ok(MakeRustlsConnect::new(config.with_no_client_auth()))
}

fn authorities(file: Option<&Path>) -> Result<rustls::RootCertStore, String> {
    let mut roots = rustls::RootCertStore::empty();
    let Some(file) = file else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        return Ok(roots);
    };
    let unreadable = |e: &dyn std::fmt::Display| format!("sslrootcert: cannot read {}: {e}", file.display());
    for certificate in CertificateDer::pem_file_iter(file).map_err(|e| unreadable(&e))? {
        roots.add(certificate.map_err(|e| unreadable(&e))?).map_err(|e| unreadable(&e))?;
    }
    if roots.is_empty() {
        return Err(unreadable(&"it has no certificate"));
    }
    Ok(roots)
}

/// A certificate verifier that ignores the host name. If the field `authority` is `None`, the verifier accepts all
/// certificates.
#[derive(Debug)]
struct AnyHostName {
    authority: Option<Arc<WebPkiServerVerifier>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for AnyHostName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        use rustls::CertificateError::{NotValidForName, NotValidForNameContext};
        let Some(authority) = &self.authority else { return Ok(ServerCertVerified::assertion()) };
        match authority.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // rustls checks the host name last, so a certificate that fails on its name is otherwise valid.
            Err(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &rustls::DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
