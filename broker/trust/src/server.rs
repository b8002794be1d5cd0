//! The server's side of TLS, with a certificate and key that can be reloaded.

use std::collections::HashSet;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::Secured;
use crate::certificate;
use crate::files::follow;
use crate::revocations::Revocations;

/// How long a client may take for the TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// The files of a server's TLS configuration.
#[derive(Clone, Debug)]
pub struct ServerFiles {
    /// The certificate chain (PEM).
    pub certificate: PathBuf,
    /// Its key (PEM).
    pub key: PathBuf,
    /// The CAs for client certificates (PEM). Without them, no client is asked for a certificate.
    pub client_authority: Option<PathBuf>,
    /// Revocation lists for client certificates (PEM), if any.
    pub client_revocations: Option<PathBuf>,
}

/// A server's TLS configuration, loaded from files.
pub struct ServerTls {
    files: ServerFiles,
    current: Mutex<LoadedConfig>,
}

/// The configuration from the last successful load of the files.
struct LoadedConfig {
    config: Arc<ServerConfig>,
    expires: Option<u64>,
    /// Ignores the rest of the chain, which the other side may not need.
    leaf: Option<crate::Certificate>,
    /// The [`crate::Certificate::id`] of each revoked client certificate.
    revoked: HashSet<String>,
}

impl ServerTls {
    /// Reads the files.
    ///
    /// # Errors
    /// A message that describes the problem with the files.
    pub fn load(files: ServerFiles) -> Result<Self, String> {
        let current = Mutex::new(read(&files)?);
        Ok(Self { files, current })
    }

    /// Performs the TLS handshake with a client. A client certificate is optional.
    ///
    /// # Errors
    /// When the client does not use TLS, times out, offers no supported parameters, or presents an
    /// untrusted certificate.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Secured> {
        let config = Arc::clone(&self.current.lock().config);
        let accepted = TlsAcceptor::from(config).accept(stream);
        let accepted = tokio::time::timeout(HANDSHAKE_MAX, accepted).await;
        let stream = accepted.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        Ok(Secured(stream))
    }

    /// Whether the certificate of a client was revoked, by its [`crate::Certificate::id`].
    #[must_use]
    pub fn has_revoked(&self, certificate: &str) -> bool {
        self.current.lock().revoked.contains(certificate)
    }

    /// When the certificate expires, in seconds since 1970, if that can be read.
    #[must_use]
    pub fn expires(&self) -> Option<u64> {
        self.current.lock().expires
    }

    /// Reloads the files whenever they change. Invalid files are ignored. `on_reload` gets the
    /// result of each reload. Never returns.
    pub async fn follow(self: Arc<Self>, on_reload: impl Fn(Result<(), String>)) {
        let ServerFiles {
            certificate,
            key,
            client_authority,
            client_revocations,
        } = &self.files;
        let files = [certificate, key].into_iter().chain(client_authority);
        let files = files.chain(client_revocations);
        let files: Vec<_> = files.map(PathBuf::as_path).collect();
        follow(&files, || self.reload(), on_reload).await;
    }

    fn reload(&self) -> Result<(), String> {
        let loaded = read(&self.files)?;
        let mut current = self.current.lock();
        certificate::check_replacement(
            &self.files.certificate,
            current.leaf.as_ref(),
            loaded.leaf.as_ref(),
        )?;
        *current = loaded;
        Ok(())
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServerTls").field(&self.files).finish()
    }
}

fn read(files: &ServerFiles) -> Result<LoadedConfig, String> {
    let (chain, secret) = certificate::identity(&files.certificate, &files.key)?;
    let expires = certificate::expires(&chain);
    let leaf = certificate::read(&chain[0]);
    let provider = Arc::new(aws_lc_rs::default_provider());

    let Revocations { lists, revoked } = match &files.client_revocations {
        Some(file) => Revocations::read(file)?,
        None => Revocations::default(),
    };
    let clients: Arc<dyn ClientCertVerifier> = match &files.client_authority {
        Some(file) => {
            let roots = certificate::roots(file)?;
            let clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
            // With several CAs, some may have no revocation list.
            let clients = clients
                .with_crls(lists)
                .only_check_end_entity_revocation()
                .allow_unknown_revocation_status();
            let clients = clients.allow_unauthenticated().build();
            clients.map_err(|error| match (error, &files.client_revocations) {
                (VerifierBuilderError::InvalidCrl(why), Some(lists)) => format!(
                    "{}: a revocation list cannot be used ({why:?}): it must be version 2, \
                     which `openssl ca -gencrl` creates if its configuration has a `crlnumber`",
                    lists.display()
                ),
                (error, _) => format!("{}: {error}", file.display()),
            })?
        }
        None => WebPkiClientVerifier::no_client_auth(),
    };

    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_client_cert_verifier(clients)
        .with_single_cert(chain, secret);
    let mut config = config.map_err(|error| format!("{}: {error}", files.key.display()))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(LoadedConfig {
        config: Arc::new(config),
        expires,
        leaf,
        revoked,
    })
}

/// Generates a self-signed certificate for these names and addresses. Returns it and its key, both
/// as PEM.
///
/// # Errors
/// When a name is not valid in a certificate.
pub fn self_signed(names: Vec<String>) -> Result<(String, String), String> {
    let made = rcgen::generate_simple_self_signed(names).map_err(|error| error.to_string())?;
    Ok((made.cert.pem(), made.signing_key.serialize_pem()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::time::SystemTime;

    use tempfile::TempDir;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::{Authority, Certificate, ClientTls, new_key};

    const DAY: Duration = Duration::from_secs(24 * 3_600);

    /// Creates a CA, and a certificate for ann that expires at `until`.
    fn write(dir: &Path, authority: &str, until: SystemTime) -> PathBuf {
        let key = new_key().unwrap();
        let file = dir.join(format!("{authority}.pem"));
        if !file.exists() {
            let certificate = Authority::certificate(&key, SystemTime::now() + DAY).unwrap();
            fs::write(&file, certificate).unwrap();
            fs::write(dir.join(authority), &key).unwrap();
        }
        let own = fs::read_to_string(dir.join(authority)).unwrap();
        let authority = Authority::load(&file, &own).unwrap();
        let made = authority.certify_client("millrace:user/ann", "ann", &key, until);
        let file = dir.join("ann.pem");
        fs::write(&file, made.unwrap() + &key).unwrap();
        file
    }

    /// What the server sees of a client with this certificate.
    async fn seen(
        server: &ServerTls,
        ca: &Path,
        own: Option<&Path>,
    ) -> io::Result<Option<Certificate>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut client = ClientTls::new(Some(ca)).unwrap();
        if let Some(own) = own {
            client = client.with_certificate(own).unwrap();
        }
        let stream = TcpStream::connect(listener.local_addr()?).await?;
        let talk = async {
            let mut stream = client.connect("localhost", stream).await?;
            stream.write_all(b"x").await?;
            stream.read_u8().await
        };
        let accept = async {
            let (stream, _) = listener.accept().await?;
            let mut stream = server.accept(stream).await?;
            let byte = stream.read_u8().await?;
            stream.write_all(&[byte]).await?;
            stream.flush().await?;
            Ok(stream.certificate())
        };
        tokio::join!(talk, accept).1
    }

    #[tokio::test]
    async fn clients_may_show_a_certificate_of_their_authority_and_no_other() {
        let dir = TempDir::new().unwrap();
        let dir = dir.path();
        let (certificate, key) = self_signed(vec!["localhost".to_owned()]).unwrap();
        let files = ServerFiles {
            certificate: dir.join("server.pem"),
            key: dir.join("server-key.pem"),
            client_authority: Some(dir.join("users.pem")),
            client_revocations: None,
        };
        fs::write(&files.certificate, certificate).unwrap();
        fs::write(&files.key, key).unwrap();
        let later = SystemTime::now() + DAY;
        let ann = write(dir, "users", later);
        let ca = files.certificate.clone();
        let server = ServerTls::load(files).unwrap();
        assert_eq!(seen(&server, &ca, None).await.unwrap(), None);
        let shown = seen(&server, &ca, Some(&ann)).await.unwrap().unwrap();
        assert_eq!(shown.common_name.as_deref(), Some("ann"));
        assert_eq!(shown.uris, ["millrace:user/ann"]);
        let expired = write(dir, "users", SystemTime::now() - Duration::from_secs(60));
        seen(&server, &ca, Some(&expired)).await.unwrap_err();
        let foreign = write(dir, "others", later);
        seen(&server, &ca, Some(&foreign)).await.unwrap_err();
    }

    #[tokio::test]
    async fn a_revoked_certificate_is_refused() {
        let dir = TempDir::new().unwrap();
        let dir = dir.path();
        let (certificate, key) = self_signed(vec!["localhost".to_owned()]).unwrap();
        let files = ServerFiles {
            certificate: dir.join("server.pem"),
            key: dir.join("server-key.pem"),
            client_authority: Some(dir.join("users.pem")),
            client_revocations: Some(dir.join("revoked.pem")),
        };
        fs::write(&files.certificate, certificate).unwrap();
        fs::write(&files.key, key).unwrap();
        let (later, ca) = (SystemTime::now() + DAY, files.certificate.clone());
        let stolen = fs::read(write(dir, "users", later)).unwrap();
        let own = write(dir, "users", later);
        let lost = dir.join("lost.pem");
        fs::write(&lost, stolen).unwrap();
        let key = fs::read_to_string(dir.join("users")).unwrap();
        let authority = Authority::load(&dir.join("users.pem"), &key).unwrap();
        let list = files.client_revocations.clone().unwrap();
        fs::write(&list, authority.revoke(&list, &[]).unwrap()).unwrap();
        let server = ServerTls::load(files.clone()).unwrap();
        let shown = seen(&server, &ca, Some(&lost)).await.unwrap().unwrap();
        assert!(!server.has_revoked(&shown.id));
        fs::write(&list, authority.revoke(&list, &[lost.as_path()]).unwrap()).unwrap();
        // A second list keeps the entries of the first.
        fs::write(&list, authority.revoke(&list, &[]).unwrap()).unwrap();
        let server = ServerTls::load(files).unwrap();
        assert!(server.has_revoked(&shown.id));
        seen(&server, &ca, Some(&lost)).await.unwrap_err();
        let shown = seen(&server, &ca, Some(&own)).await.unwrap().unwrap();
        assert!(!server.has_revoked(&shown.id));
    }
}
