//! Starts TLS with `postgres-openssl`, and names the certificate that OpenSSL has refused.

use crate::tls::Tls;
use openssl::nid::Nid;
use openssl::x509::X509StoreContextRef;
use postgres_openssl::{TlsConnector, TlsStream};
use std::convert::Infallible;
use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_postgres::Socket;
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};

/// OpenSSL's `X509_V_ERR_…` for a missing issuer, a wrong signature, and a self-signed certificate that is not trusted.
const UNKNOWN_AUTHORITY: [i32; 6] = [2, 7, 18, 19, 20, 21];
/// `X509_V_ERR_HOSTNAME_MISMATCH` and `X509_V_ERR_IP_ADDRESS_MISMATCH`
const WRONG_HOST: [i32; 2] = [62, 64];

pub struct Handshakes(pub Arc<Tls>);

pub struct Handshake {
    pub tls: Arc<Tls>,
    pub host: String,
}

impl MakeTlsConnect<Socket> for Handshakes {
    type Stream = TlsStream<Socket>;
    type TlsConnect = Handshake;
    type Error = Infallible;

    /// The driver also calls this for a login that will not use TLS, so the work waits for the handshake.
    fn make_tls_connect(&mut self, host: &str) -> Result<Handshake, Infallible> {
        Ok(Handshake { tls: self.0.clone(), host: host.to_owned() })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for Handshake {
    type Stream = TlsStream<S>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Result<TlsStream<S>, Self::Error>> + Send>>;

    fn connect(self, socket: S) -> Self::Future {
        Box::pin(async move {
            let mut ssl = self.tls.configure()?;
            // A final dot only tells the resolver that the name is complete. No certificate has it.
            let name = self.host.strip_suffix('.').unwrap_or(&self.host);
            let refusal = Arc::new(OnceLock::new());
            let (mode, host, noted) = (ssl.verify_mode(), name.to_owned(), refusal.clone());
            if !mode.is_empty() {
                ssl.set_verify_callback(mode, move |is_accepted, context| {
                    if !is_accepted {
                        noted.get_or_init(|| reason(context, &host));
                    }
                    is_accepted
                });
            }
            // The error's text has its causes already.
            TlsConnector::new(ssl, name).connect(socket).await.map_err(|error| match refusal.get() {
                Some(reason) => format!("invalid peer certificate: {reason}").into(),
                None => error.to_string().into(),
            })
        })
    }
}

fn reason(context: &X509StoreContextRef, host: &str) -> String {
    let error = context.error();
    let name = context.current_cert().and_then(|refused| refused.subject_name().entries_by_nid(Nid::COMMONNAME).next());
    // The name can come from a stranger, so it is printed with escapes.
    let name = format!("CN={}", name.map(|name| String::from_utf8_lossy(name.data().as_slice())).unwrap_or_default());
    let advice = match error.as_raw() {
        code if UNKNOWN_AUTHORITY.contains(&code) => {
            "; no known authority has signed it, so name the root authority in sslrootcert, and let the server send \
             any intermediate one"
                .to_owned()
        }
        code if WRONG_HOST.contains(&code) => format!(
            "; it is not valid for the host {host}; connect by a name that it has, or use sslmode=verify-ca with sslrootcert"
        ),
        _ => String::new(),
    };
    format!("{name:?}: {error}{advice}")
}
