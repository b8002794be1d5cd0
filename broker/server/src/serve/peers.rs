//! Adapts the nodes' TLS certificates to the peer transport. Neither depends on the other.

use std::io;
use std::sync::Arc;

use millrace_transport::{Guard, Handshake, SecureStream};
use millrace_trust::PeerTls;
use tokio::net::TcpStream;

/// Encrypts connections between nodes with these certificates.
pub(super) fn guard(tls: Arc<PeerTls>) -> Arc<dyn Guard> {
    Arc::new(Certified(tls))
}

#[derive(Debug)]
struct Certified(Arc<PeerTls>);

impl Guard for Certified {
    fn connect(&self, to: u64, stream: TcpStream) -> Handshake<'_, SecureStream> {
        Box::pin(async move { Ok(Box::new(self.0.connect(to, stream).await?) as SecureStream) })
    }

    fn accept(&self, stream: TcpStream) -> Handshake<'_, (SecureStream, Vec<u64>)> {
        Box::pin(async move {
            let (stream, nodes) = self.0.accept(stream).await?;
            Ok((Box::new(stream) as SecureStream, nodes))
        })
    }

    fn distrust_reason(&self, error: &io::Error) -> Option<String> {
        PeerTls::distrust(error)
    }
}

#[cfg(test)]
mod tests;
