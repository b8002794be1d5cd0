//! The client's side of TLS.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::certificate;
use crate::named::Named;

/// A client's TLS configuration: the CAs that it trusts, and the certificate that it presents.
#[derive(Clone)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Trusts the certificates of a PEM file; without one, those that the system trusts.
    ///
    /// # Errors
    /// A message that describes the problem with the file.
    pub fn new(authority: Option<&Path>) -> Result<Self, String> {
        Ok(Self(Arc::new(config_of(authority)?)))
    }

    /// Trusts the system's CAs. `SSL_CERT_FILE` and `SSL_CERT_DIR` override them.
    #[must_use]
    pub fn system() -> Self {
        Self(Arc::new(config(system_roots())))
    }

    pub(crate) fn config(&self) -> ClientConfig {
        ClientConfig::clone(&self.0)
    }

    /// Trusts only the certificates in a PEM text.
    ///
    /// # Errors
    /// A message that describes the problem without quoting the text.
    pub fn from_pem(pem: &str) -> Result<Self, String> {
        if pem.contains("PRIVATE KEY") {
            return Err("has a private key: give only the certificates".to_owned());
        }
        let pem = pem.trim_start_matches('\u{feff}');
        let certificates: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let certificates = certificates.ok().filter(|all| !all.is_empty());
        let certificates = certificates
            .ok_or("must be PEM certificates, starting with -----BEGIN CERTIFICATE-----")?;
        let mut roots = RootCertStore::empty();
        for (at, certificate) in certificates.iter().enumerate() {
            let added = roots.add(certificate.clone());
            added.map_err(|_| format!("certificate {} is damaged", at + 1))?;
        }
        Ok(Self(Arc::new(trusting(certificates, Arc::new(roots))?)))
    }

    /// Adds a client certificate from a PEM file, which must also contain its key.
    ///
    /// # Errors
    /// A message that describes the problem with the file.
    pub fn with_certificate(self, file: &Path) -> Result<Self, String> {
        let (chain, key) = certificate::identity(file, file)?;
        let own = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider());
        let own = own.map_err(|error| format!("{}: {error}", file.display()))?;
        let mut config = Arc::unwrap_or_clone(self.0);
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own));
        Ok(Self(Arc::new(config)))
    }

    /// Performs the TLS handshake with the server of this name or address.
    ///
    /// # Errors
    /// When the server is not trusted, or does not support TLS.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<impl AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin + 'static> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.0))
            .connect(name, stream)
            .await
    }

    /// Returns whether [`Self::connect`] failed because the server's certificate has expired.
    #[must_use]
    pub fn is_expired(error: &io::Error) -> bool {
        use rustls::CertificateError::{Expired, ExpiredContext};

        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        matches!(
            cause,
            Some(rustls::Error::InvalidCertificate(
                Expired | ExpiredContext { .. }
            ))
        )
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls")
    }
}

/// A configuration that trusts the certificates of a PEM file; without one, those that the system
/// trusts.
fn config_of(authority: Option<&Path>) -> Result<ClientConfig, String> {
    match authority {
        Some(file) => trusting(certificate::chain(file)?, certificate::roots(file)?)
            .map_err(|error| format!("{}: {error}", file.display())),
        None => Ok(config(system_roots())),
    }
}

/// A configuration that trusts only these certificates, as authorities or as a server's own.
fn trusting(
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
) -> Result<ClientConfig, String> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let others = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
    let named = Named {
        certificates,
        others: others.map_err(|error| error.to_string())?,
    };
    let mut config = config(RootCertStore::empty());
    config.dangerous().set_certificate_verifier(Arc::new(named));
    Ok(config)
}

/// TLS 1.2 and 1.3.
fn config(roots: RootCertStore) -> ClientConfig {
    ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the cryptography has the suites of both versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn system_roots() -> RootCertStore {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (trusted, _) = roots.add_parsable_certificates(found.certs);
    if trusted == 0 {
        tracing::warn!(
            "this system has no CA certificates, so no https endpoint can be reached: install its \
             ca-certificates, or set SSL_CERT_FILE"
        );
    }
    roots
}
