//! Mutual TLS between the nodes of a cluster. The cluster's CA signs the certificates of both
//! sides, and each certificate names its node's number.

mod any_node;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::ServerName;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{AlertDescription, CertificateError, ClientConfig, Error, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::certificate;
use crate::files::follow;

/// The files (PEM) with which a node authenticates itself, and verifies other nodes.
#[derive(Clone, Debug)]
pub struct PeerFiles {
    /// Its certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The key of the certificate.
    pub key: PathBuf,
    /// The CA certificate of the cluster. The file has two during a rotation.
    pub authority: PathBuf,
}

impl PeerFiles {
    /// The node numbers in the certificate.
    ///
    /// # Errors
    /// A message that names the unusable file.
    pub fn nodes(&self) -> Result<Vec<u64>, String> {
        let (chain, _) = certificate::identity(&self.certificate, &self.key)?;
        Ok(certificate::nodes(&chain[0]))
    }
}

/// Encrypts the connections of one node to the others.
pub struct PeerTls {
    node: u64,
    files: PeerFiles,
    current: Mutex<Arc<LoadedConfig>>,
}

/// The configuration from the last successful load of the files.
struct LoadedConfig {
    client: Arc<ClientConfig>,
    /// Like `client`, but accepts every node of the cluster.
    any_node: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
    expires: Option<u64>,
    /// Ignores the rest of the chain, which the other side may not need.
    leaf: Option<crate::Certificate>,
}

impl PeerTls {
    /// Reads the files of node `node`.
    ///
    /// # Errors
    /// A message that describes the problem with the files; also when the certificate is for
    /// another node.
    pub fn load(node: u64, files: PeerFiles) -> Result<Self, String> {
        let current = Mutex::new(Arc::new(read(node, &files)?));
        Ok(Self {
            node,
            files,
            current,
        })
    }

    /// Performs the client's side of the TLS handshake with node `to`. With 0, every node of the
    /// cluster is accepted.
    ///
    /// # Errors
    /// When the handshake fails; [`PeerTls::distrust`] recognizes a failed verification. If the
    /// peer rejects this node, the error may come only with the first read.
    pub async fn connect(
        &self,
        to: u64,
        stream: TcpStream,
    ) -> io::Result<impl AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin + 'static> {
        let name = ServerName::try_from(certificate::node_name(to)).map_err(io::Error::other)?;
        let current = self.current();
        let config = Arc::clone(if to == 0 {
            &current.any_node
        } else {
            &current.client
        });
        TlsConnector::from(config).connect(name, stream).await
    }

    /// Performs the server's side of the TLS handshake, and returns the node numbers in the peer's
    /// certificate.
    ///
    /// # Errors
    /// When the handshake fails; [`PeerTls::distrust`] recognizes a failed verification.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> io::Result<(
        impl AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin + 'static,
        Vec<u64>,
    )> {
        let config = Arc::clone(&self.current().server);
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let shown = stream.get_ref().1.peer_certificates();
        let nodes = shown.and_then(<[_]>::first).map(certificate::nodes);
        let nodes = nodes.filter(|nodes| !nodes.is_empty());
        let nodes = nodes.ok_or_else(|| {
            let reason =
                "its certificate is not a node certificate: it has no name node-N.millrace";
            io::Error::other(Error::General(reason.to_owned()))
        })?;
        Ok((stream, nodes))
    }

    /// If a connection failed because either side rejected the other's certificate, returns why.
    #[must_use]
    pub fn distrust(error: &io::Error) -> Option<String> {
        let error = error.get_ref()?.downcast_ref::<Error>()?;
        Some(match error {
            Error::InvalidCertificate(wrong) => describe(wrong),
            Error::AlertReceived(AlertDescription::CertificateExpired) => {
                "it says that the certificate of this node has expired".to_owned()
            }
            Error::AlertReceived(alert) => {
                format!("it does not trust the certificate of this node ({alert:?})")
            }
            Error::InvalidMessage(_) => "it does not speak TLS".to_owned(),
            Error::General(reason) => reason.clone(),
            other => other.to_string(),
        })
    }

    /// When the certificate expires, in seconds since 1970, if that can be read.
    #[must_use]
    pub fn expires(&self) -> Option<u64> {
        self.current().expires
    }

    /// Reloads the files whenever they change; new connections use them. Invalid files are ignored.
    /// `on_reload` gets the result of each reload. Never returns.
    pub async fn follow(self: Arc<Self>, on_reload: impl Fn(Result<(), String>)) {
        let PeerFiles {
            certificate,
            key,
            authority,
        } = &self.files;
        follow(&[certificate, key, authority], || self.reload(), on_reload).await;
    }

    fn reload(&self) -> Result<(), String> {
        let loaded = read(self.node, &self.files)?;
        let mut current = self.current.lock();
        certificate::check_replacement(
            &self.files.certificate,
            current.leaf.as_ref(),
            loaded.leaf.as_ref(),
        )?;
        *current = Arc::new(loaded);
        Ok(())
    }

    fn current(&self) -> Arc<LoadedConfig> {
        Arc::clone(&self.current.lock())
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PeerTls").field(&self.files).finish()
    }
}

/// Describes the error without the current time, so that the log can drop repeated messages.
fn describe(wrong: &CertificateError) -> String {
    match wrong {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet: compare the clocks".to_owned()
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "its certificate was not issued by this node's CA (--peer-ca)".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, .. } => {
            format!("its certificate is not for {}", expected.to_str())
        }
        other => format!("its certificate cannot be used: {other}"),
    }
}

fn read(node: u64, files: &PeerFiles) -> Result<LoadedConfig, String> {
    let (chain, key) = certificate::identity(&files.certificate, &files.key)?;
    if !certificate::nodes(&chain[0]).contains(&node) {
        let file = files.certificate.display();
        let name = certificate::node_name(node);
        return Err(format!("{file}: the certificate is not for {name}"));
    }

    let roots = certificate::roots(&files.authority)?;
    let provider = Arc::new(aws_lc_rs::default_provider());
    let key_error = |error: Error| format!("{}: {error}", files.key.display());

    let nodes = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider.clone());
    let nodes = nodes.build().map_err(|error| error.to_string())?;
    let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])
        .map_err(key_error)?
        .with_client_cert_verifier(nodes)
        .with_single_cert(chain.clone(), key.clone_key())
        .map_err(key_error)?;

    let verifier = any_node::verifier(Arc::clone(&roots), Arc::clone(&provider))?;
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])
        .map_err(key_error)?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain.clone(), key)
        .map_err(key_error)?;

    // Sessions are not resumed, so that each connection is verified against the current files.
    server.send_tls13_tickets = 0;
    client.resumption = Resumption::disabled();

    let mut any_node = client.clone();
    any_node.dangerous().set_certificate_verifier(verifier);
    Ok(LoadedConfig {
        any_node: Arc::new(any_node),
        client: Arc::new(client),
        server: Arc::new(server),
        expires: certificate::expires(&chain),
        leaf: certificate::read(&chain[0]),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    use tempfile::TempDir;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::{Authority, new_key};

    /// Writes a CA `NAME.pem`, and certificates that it signs for nodes 1 and 2.
    fn write(dir: &Path, name: &str) {
        let until = SystemTime::now() + Duration::from_secs(3_600);
        let (key, file) = (new_key().unwrap(), dir.join(format!("{name}.pem")));
        fs::write(&file, Authority::certificate(&key, until).unwrap()).unwrap();
        let authority = Authority::load(&file, &key).unwrap();
        for node in 1..=2 {
            let key = new_key().unwrap();
            let certificate = authority.certify(node, &[], &key, until).unwrap();
            fs::write(dir.join(format!("{node}.pem")), certificate).unwrap();
            fs::write(dir.join(format!("{node}-key.pem")), key).unwrap();
        }
    }

    fn load(dir: &Path, node: u64, authority: &str) -> Result<PeerTls, String> {
        let files = PeerFiles {
            certificate: dir.join(format!("{node}.pem")),
            key: dir.join(format!("{node}-key.pem")),
            authority: dir.join(authority),
        };
        PeerTls::load(node, files)
    }

    /// Whether node 1 can talk to node 2.
    async fn talk(one: &PeerTls, two: &PeerTls) -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let dialled = async {
            let stream = TcpStream::connect(address).await?;
            let mut stream = one.connect(2, stream).await?;
            stream.write_all(b"hello").await?;
            stream.flush().await?;
            let mut answer = [0; 5];
            stream.read_exact(&mut answer).await
        };
        let accepted = async {
            let (stream, _) = listener.accept().await?;
            let (mut stream, nodes) = two.accept(stream).await?;
            assert_eq!(nodes, [1]);
            let mut said = [0; 5];
            stream.read_exact(&mut said).await?;
            stream.write_all(&said).await?;
            stream.flush().await
        };
        let (dialled, accepted) = tokio::join!(dialled, accepted);
        dialled.and(accepted)
    }

    #[tokio::test(start_paused = true)]
    async fn new_files_are_used_and_bad_ones_change_nothing() {
        let dir = TempDir::new().unwrap();
        write(dir.path(), "old");
        let one = Arc::new(load(dir.path(), 1, "old.pem").unwrap());
        let two = load(dir.path(), 2, "old.pem").unwrap();
        talk(&one, &two).await.unwrap();
        let results = Arc::new(Mutex::new(Vec::new()));
        let (followed, recorded) = (Arc::clone(&one), Arc::clone(&results));
        tokio::spawn(followed.follow(move |read| recorded.lock().push(read.is_ok())));
        tokio::time::sleep(Duration::from_secs(1)).await;

        fs::copy(dir.path().join("2-key.pem"), dir.path().join("1-key.pem")).unwrap();
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(*results.lock(), [false], "the key of another certificate");
        talk(&one, &two).await.unwrap();

        // During a rotation of the CA, nodes trust both.
        write(dir.path(), "new");
        let both = ["old.pem", "new.pem"].map(|file| fs::read(dir.path().join(file)).unwrap());
        fs::write(dir.path().join("both.pem"), both.concat()).unwrap();
        let new = load(dir.path(), 2, "both.pem").unwrap();
        let refused = talk(&one, &new).await.expect_err("not trusted yet");
        assert!(PeerTls::distrust(&refused).is_some(), "{refused}");
        fs::copy(dir.path().join("both.pem"), dir.path().join("old.pem")).unwrap();
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(*results.lock(), [false, true]);
        talk(&one, &new).await.unwrap();
        talk(&one, &two)
            .await
            .expect_err("it trusts the old authority alone");
    }

    #[test]
    fn a_certificate_of_another_node_is_refused_at_once() {
        let dir = TempDir::new().unwrap();
        write(dir.path(), "ca");
        fs::copy(dir.path().join("2.pem"), dir.path().join("1.pem")).unwrap();
        let refused = load(dir.path(), 1, "ca.pem").expect_err("with the key of node 1");
        assert!(refused.contains("the key does not belong"), "{refused}");
        fs::copy(dir.path().join("2-key.pem"), dir.path().join("1-key.pem")).unwrap();
        let refused = load(dir.path(), 1, "ca.pem").expect_err("that of node 2");
        assert!(refused.contains("is not for node-1.millrace"), "{refused}");
    }
}
