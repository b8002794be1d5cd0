//! The interface through which the application provides encryption. This crate does not handle
//! certificates.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::net::TcpStream;

/// A bidirectional byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin> Duplex for T {}

/// An encrypted connection.
pub type SecureStream = Box<dyn Duplex>;

/// The future of a handshake between two nodes.
pub type Handshake<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Encrypts connections between nodes, and authenticates the peer.
pub trait Guard: fmt::Debug + Send + Sync + 'static {
    /// Encrypts an outgoing connection, and verifies that the peer is node `to`. If `to` is 0, any
    /// node of the cluster is accepted.
    fn connect(&self, to: u64, stream: TcpStream) -> Handshake<'_, SecureStream>;

    /// Encrypts an incoming connection. Returns the stream, and the node ids that the peer may
    /// claim.
    fn accept(&self, stream: TcpStream) -> Handshake<'_, (SecureStream, Vec<u64>)>;

    /// If `error` means that one side does not trust the other, returns an explanation for an
    /// operator.
    fn distrust_reason(&self, error: &io::Error) -> Option<String>;
}

/// The encryption settings for connections between nodes.
#[derive(Clone, Debug, Default)]
pub struct Encryption {
    /// Encrypts connections. Without it, all connections are plaintext.
    pub guard: Option<Arc<dyn Guard>>,
    /// Whether to accept peers that do not encrypt. An attacker between two nodes can then force
    /// them to use plaintext.
    pub allow_plaintext: bool,
}

pub(crate) trait ReadHalf: AsyncRead + Send + Unpin {}
impl<T: AsyncRead + Send + Unpin> ReadHalf for T {}

pub(crate) trait WriteHalf: AsyncWrite + Send + Unpin {}
impl<T: AsyncWrite + Send + Unpin> WriteHalf for T {}

/// A connection that can be split into a reader and a writer.
pub(crate) trait SplitStream: AsyncRead + AsyncWrite + Send + Unpin {
    fn split_stream(self) -> (impl ReadHalf, impl WriteHalf);
}

impl SplitStream for TcpStream {
    fn split_stream(self) -> (impl ReadHalf, impl WriteHalf) {
        self.into_split()
    }
}

// Implemented for every lifetime, because the compiler loses the `'static` bound inside a task.
impl SplitStream for Box<dyn Duplex + '_> {
    fn split_stream(self) -> (impl ReadHalf, impl WriteHalf) {
        tokio::io::split(self)
    }
}
