//! Encryption, as the application provides it: this crate knows no certificates.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::net::TcpStream;

/// A connection with two directions.
pub trait Duplex: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + fmt::Debug + Send + Unpin> Duplex for T {}

/// A connection whose bytes are encrypted on their way.
pub type Secured = Box<dyn Duplex>;

/// The future of a handshake between two nodes.
pub type Handshake<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// Encrypts connections between nodes, and knows who is at the other end.
pub trait Guard: fmt::Debug + Send + Sync + 'static {
    /// Encrypts a connection that this node has made, if node `to` is at the other end. With 0, any
    /// node of the cluster may be there.
    fn connect(&self, to: u64, stream: TcpStream) -> Handshake<'_, Secured>;

    /// Encrypts a connection that another node has made, and tells as which nodes that one may
    /// speak.
    fn accept(&self, stream: TcpStream) -> Handshake<'_, (Secured, Vec<u64>)>;

    /// Why one side does not trust the other, in words for an operator, if an error of a connection
    /// means that.
    fn distrust(&self, error: &io::Error) -> Option<String>;
}

/// Whether connections between nodes are encrypted.
#[derive(Clone, Debug, Default)]
pub struct Encryption {
    /// Encrypts them; without one, nothing is encrypted.
    pub guard: Option<Arc<dyn Guard>>,
    /// Whether nodes that do not encrypt are talked to, too. Whoever is between two nodes can then
    /// keep them from encrypting.
    pub allow_plaintext: bool,
}

/// A connection that is read and written at the same time.
pub(crate) trait Halves: AsyncRead + AsyncWrite + Send + Unpin {
    fn halves(
        self,
    ) -> (
        impl AsyncRead + Send + Unpin,
        impl AsyncWrite + Send + Unpin,
    );
}

impl Halves for TcpStream {
    fn halves(
        self,
    ) -> (
        impl AsyncRead + Send + Unpin,
        impl AsyncWrite + Send + Unpin,
    ) {
        self.into_split()
    }
}

// For every lifetime, since the compiler forgets in a task that it is `'static`.
impl Halves for Box<dyn Duplex + '_> {
    fn halves(
        self,
    ) -> (
        impl AsyncRead + Send + Unpin,
        impl AsyncWrite + Send + Unpin,
    ) {
        tokio::io::split(self)
    }
}
