//! Configures OpenSSL for a login, with the certificates and keys that the files have at that time.

use crate::authorities;
use crate::encryption::{Check, Encryption, Identity, Mode};
use crate::error::InvalidSettings;
use crate::warnings::Warnings;
use crate::watched::{File, Watched};
use openssl::error::ErrorStack;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{ConnectConfiguration, Ssl, SslConnector, SslContext, SslMethod, SslRef, SslVerifyMode, SslVersion};
use openssl::x509::X509;
use std::sync::LazyLock;

/// Making a connector takes long, because it reads OpenSSL's default authorities. So it waits for a server that offers TLS.
static FOR_ANY_CERTIFICATE: LazyLock<Result<SslConnector, ErrorStack>> = LazyLock::new(|| {
    let mut builder = SslConnector::builder(SslMethod::tls_client())?;
    builder.set_verify(SslVerifyMode::NONE);
    Ok(builder.build())
});

pub struct Tls {
    encryption: Encryption,
    /// With `None`, any certificate is accepted.
    verifying: Option<Watched<SslConnector>>,
    identity: Option<Watched<Option<CertifiedKey>>>,
    pub warnings: Warnings,
}

struct CertifiedKey {
    certificate: X509,
    intermediates: Vec<X509>,
    key: PKey<Private>,
}

impl CertifiedKey {
    fn add_to(&self, ssl: &mut SslRef) -> Result<(), ErrorStack> {
        ssl.set_certificate(&self.certificate)?;
        ssl.set_private_key(&self.key)?;
        self.intermediates.iter().try_for_each(|certificate| ssl.add_chain_cert(certificate.clone()))
    }
}

impl Tls {
    pub fn new(encryption: &Encryption) -> Result<Tls, InvalidSettings> {
        let warnings = Warnings::default();
        let is_used = encryption.mode != Mode::Never;
        let verifying = (is_used && encryption.check != Check::Nothing)
            .then(|| authorities::watch(encryption.authorities.as_deref(), encryption.revocations.as_deref()))
            .transpose()?;
        if is_used && encryption.authorities.is_none() && encryption.check == Check::Authority {
            warnings.add(
                "sslmode=verify-ca with the authorities of the operating system accepts anybody's public certificate; \
                 use sslmode=verify-full, or name your own authority in sslrootcert",
            );
        }
        if is_used && verifying.is_none() && encryption.revocations.is_some() {
            warnings.add("sslcrl has no effect, because the certificate is not checked; use sslmode=verify-full");
        }
        let identity = encryption.identity.as_ref().filter(|_| is_used);
        let identity = identity.map(|identity| watch_identity(identity, &warnings)).transpose()?;
        if !encryption.allows_tls_1_2 && !encryption.allows_tls_1_3 {
            return Err(InvalidSettings("ssl_min_protocol_version is above ssl_max_protocol_version".to_owned()));
        }
        Ok(Tls { encryption: encryption.clone(), verifying, identity, warnings })
    }

    pub fn configure(&self) -> Result<ConnectConfiguration, ErrorStack> {
        let mut ssl = match &self.verifying {
            Some(connector) => connector.current().configure()?,
            None => FOR_ANY_CERTIFICATE.clone()?.configure()?,
        };
        let Encryption { check, allows_tls_1_2, allows_tls_1_3, sends_host_name, is_direct, .. } = self.encryption;
        ssl.set_verify_hostname(check == Check::AuthorityAndHost);
        ssl.set_use_server_name_indication(sends_host_name);
        ssl.set_min_proto_version(Some(if allows_tls_1_2 { SslVersion::TLS1_2 } else { SslVersion::TLS1_3 }))?;
        ssl.set_max_proto_version(Some(if allows_tls_1_3 { SslVersion::TLS1_3 } else { SslVersion::TLS1_2 }))?;
        if is_direct {
            ssl.set_alpn_protos(b"\x0apostgresql")?;
        }
        if let Some(Some(pair)) = self.identity.as_ref().map(Watched::current).as_deref() {
            pair.add_to(&mut ssl)?;
        }
        Ok(ssl)
    }
}

fn watch_identity(identity: &Identity, warnings: &Warnings) -> Result<Watched<Option<CertifiedKey>>, InvalidSettings> {
    let files = vec![File::read("sslcert", &identity.certificate), File::read("sslkey", &identity.key)];
    let first = match read_pair(&files) {
        Err(error) if identity.is_demanded => return Err(error),
        pair => pair.ok(),
    };
    // A wrong pair does not stop the start, because the server may never ask for it.
    let first = first.and_then(|pair| check_pair(pair).inspect_err(|error| warnings.add(&error.0)).ok());
    Ok(Watched::starting_with(first, files, Box::new(|files| check_pair(read_pair(files)?).map(Some))))
}

/// Takes the files of `sslcert` and `sslkey`.
fn read_pair(files: &[File]) -> Result<CertifiedKey, InvalidSettings> {
    let mut chain = files[0].certificates()?;
    // Without the empty password, OpenSSL would ask for one on the terminal.
    let key = PKey::private_key_from_pem_passphrase(files[1].bytes()?, b"")
        .map_err(|_| files[1].unreadable("it has no PEM key without a password"))?;
    Ok(CertifiedKey { certificate: chain.remove(0), intermediates: chain, key })
}

/// Refuses a pair that would fail the handshake, after which `sslmode=prefer` would go on in plain text.
fn check_pair(pair: CertifiedKey) -> Result<CertifiedKey, InvalidSettings> {
    // A renewal may replace one file after the other.
    if !pair.certificate.public_key().is_ok_and(|certified| certified.public_eq(&pair.key)) {
        return Err(InvalidSettings("sslkey is not the key of sslcert".to_owned()));
    }
    let trial = || pair.add_to(&mut *Ssl::new(&SslContext::builder(SslMethod::tls_client())?.build())?);
    trial().map_err(|stack| {
        let reason = stack.errors().first().and_then(|error| error.reason()).unwrap_or("no reason given");
        InvalidSettings(format!("OpenSSL refuses the certificate in sslcert ({reason}); issue a new one"))
    })?;
    Ok(pair)
}
