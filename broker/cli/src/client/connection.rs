//! Opens the connection to a broker: directly or through a proxy, with or without TLS.

use std::env;
use std::time::Duration;

use anyhow::{Result, anyhow};
use hyper::Uri;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use millrace_trust::Proxy;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Client, Payload};
use crate::failure::Usage;

/// The timeout for opening a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

impl Client {
    /// Makes the client use the proxy of `MILLRACE_PROXY`, except for `MILLRACE_NO_PROXY`.
    pub(crate) fn with_configured_proxy(mut self) -> Result<Self, Usage> {
        let [proxy, except] =
            ["MILLRACE_PROXY", "MILLRACE_NO_PROXY"].map(|name| env::var(name).unwrap_or_default());
        let proxy = Proxy::new(&proxy, &except);
        self.proxy = proxy.map_err(|why| Usage::new(format!("MILLRACE_PROXY: {why}")))?;
        Ok(self)
    }

    async fn open(&self) -> Result<TcpStream> {
        let url: Uri = self.url().parse()?;
        if self.proxy.is_used_for(&url) {
            let stream = timeout(CONNECT_TIMEOUT, self.proxy.connect(&url)).await;
            let stream = stream.map_err(|_| anyhow!("the proxy timed out connecting to {url}"))?;
            return stream.map_err(|error| anyhow!("{}: {error}; see MILLRACE_PROXY", self.url()));
        }
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(&self.authority)).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) => Err(self.connect_error(&error)),
            Err(elapsed) => Err(self.connect_error(&elapsed)),
        }
    }

    /// Takes the open connection, or opens a new one if the broker has closed it.
    pub(super) async fn connected(&mut self) -> Result<SendRequest<Payload>> {
        if let Some(mut connection) = self.connection.take()
            && connection.ready().await.is_ok()
        {
            return Ok(connection);
        }
        let stream = self.open().await?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
            tokio::spawn(driver);
            return Ok(connection);
        };
        let (host, _) = self.authority.rsplit_once(':').unwrap_or_default();
        let stream = tls.connect(host.trim_matches(['[', ']']), stream);
        let stream = timeout(CONNECT_TIMEOUT, stream).await?;
        let stream = stream.map_err(|error| self.tls_error(&error))?;
        let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        Ok(connection)
    }

    /// Builds the error for a failed TLS handshake, with advice.
    fn tls_error(&self, cause: &std::io::Error) -> anyhow::Error {
        let url = self.url();
        if millrace_trust::ClientTls::is_expired(cause) {
            return anyhow!(
                "TLS connection to {url} failed: its certificate has expired
  Replace the broker's certificate files; no restart is needed"
            );
        }
        anyhow!(
            "TLS connection to {url} failed: {cause}
  If the certificate is self-signed: --ca DATA/tls/certificate.pem, or set MILLRACE_CA
  If the broker does not use TLS: --server http://{}",
            self.authority
        )
    }

    /// Builds the error for a failed connection, with advice.
    fn connect_error(&self, cause: &dyn std::fmt::Display) -> anyhow::Error {
        let url = self.url();
        let proxy = if Proxy::is_in_environment() {
            "\n  To use the proxy of HTTPS_PROXY or HTTP_PROXY: set MILLRACE_PROXY=env"
        } else {
            ""
        };
        anyhow!(
            "cannot connect to a broker at {url}: {cause}
  Start one in another terminal: millrace serve
  If it runs elsewhere: --server http://HOST:PORT, or set MILLRACE_SERVER{proxy}"
        )
    }
}
