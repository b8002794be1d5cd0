//! The server side: admits peers, and passes their requests to the application.
//!
//! The number of connections, the handshake time, the frame size and the requests in flight are all
//! bounded. Reading does not wait for spawned requests, so pings get a response even during a long
//! poll.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::connection::HANDSHAKE_TIMEOUT;
use crate::frame::{
    self, BODY_BYTES_MAX, Frame, HELLO_BYTES_MAX, Kind, OutgoingFrame, WriteBuffer,
};
use crate::guard::{Encryption, SplitStream};
use crate::net::{TcpListener, TcpStream};
use crate::requests::Requests;

/// The most connections from peers: enough for four from each of sixty nodes.
const CONNECTIONS_MAX: usize = 256;

/// The capacity of a connection's queue of outgoing responses.
const RESPONSES_QUEUED_MAX: usize = 1_024;

/// The most responses that are written together.
const RESPONSES_AT_ONCE: usize = 64;

/// A connection is closed after this long without a frame. A live client pings more often.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;

/// The delay after a failed `accept`.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// The refusal for a plaintext peer when encryption is required.
const NOT_ENCRYPTED: &str = "only encrypted connections are accepted: start the connecting node \
     with --peer-cert, --peer-key and --peer-ca";

/// Decides which peers may connect.
pub trait Admission: Send + Sync + 'static {
    /// Handles the requests of one admitted peer.
    type Handler: Handler;

    /// Admits or refuses a peer. `hello` is empty if the peer does not speak this protocol.
    ///
    /// # Errors
    /// The reason for the refusal, which is sent to the peer.
    fn admit(&self, caller: &Caller, hello: &[u8]) -> Result<AdmittedPeer<Self::Handler>, String>;

    /// Called when a peer is rejected before its hello, with the reason.
    fn on_rejected(&self, from: SocketAddr, reason: &str);

    /// Called when a connection cannot be accepted, with a description for an operator.
    fn on_accept_error(&self, reason: &str);
}

/// The identity of a peer, as known before its hello.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The peer's address.
    pub from: SocketAddr,
    /// The node ids that the peer may claim. `None` for a plaintext peer, which may claim any.
    pub nodes: Option<Vec<u64>>,
}

/// The decision to admit a peer.
#[derive(Debug)]
pub struct AdmittedPeer<H> {
    /// The body of the response to its hello.
    pub welcome: Bytes,
    /// Handles its requests. `None` closes the connection after the welcome.
    pub handler: Option<H>,
}

/// Handles the requests on one connection. It is dropped when the connection ends.
pub trait Handler: Send + 'static {
    /// Handles one request. No further frame is read until this returns, so slow work must be
    /// spawned on `requests`.
    ///
    /// # Errors
    /// The request is invalid. The connection is then closed.
    fn handle(
        &mut self,
        request: Request,
        requests: &mut Requests,
    ) -> impl Future<Output = io::Result<()>> + Send;
}

/// A request of a peer.
#[derive(Debug)]
pub struct Request {
    /// The number of the request's kind.
    pub verb: u8,
    /// Identifies the request on this connection. The response has the same id.
    pub id: u64,
    /// The body of the request.
    pub body: Bytes,
}

/// The port at which peers connect.
pub struct Listener(TcpListener);

impl Listener {
    /// Listens on `address`.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        TcpListener::bind(address).await.map(Self)
    }

    /// Accepts and serves connections until the future is dropped.
    pub async fn run<A: Admission>(self, admission: Arc<A>, encryption: Encryption) {
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            let (stream, from) = match self.0.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    admission.on_accept_error(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
                admission.on_accept_error("too many connections from peers: closed the newest");
                continue;
            };

            let admission = Arc::clone(&admission);
            let encryption = encryption.clone();
            connections.spawn(async move {
                if let Err(error) = accept_connection(stream, from, &*admission, &encryption).await
                {
                    tracing::debug!(%from, %error, "closing a peer connection");
                }
                drop(permit);
            });
        }
    }
}

/// Negotiates encryption, and then serves the connection.
async fn accept_connection(
    mut stream: TcpStream,
    from: SocketAddr,
    admission: &impl Admission,
    encryption: &Encryption,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let plaintext_caller = Caller { from, nodes: None };
    let Some(guard) = &encryption.guard else {
        return serve(stream, plaintext_caller, admission).await;
    };

    let mut first_byte = [0];
    let peek = stream.peek(&mut first_byte);
    let peeked_len = tokio::time::timeout(HANDSHAKE_TIMEOUT, peek).await??;
    let is_plaintext = peeked_len == 1 && first_byte[0] != TLS_HANDSHAKE;
    if is_plaintext {
        if encryption.allow_plaintext {
            return serve(stream, plaintext_caller, admission).await;
        }
        admission.on_rejected(from, "it does not use encryption");
        let refusal = OutgoingFrame::new(Kind::Refused, 0, NOT_ENCRYPTED);
        tokio::time::timeout(HANDSHAKE_TIMEOUT, frame::write(&mut stream, refusal)).await??;
        return close_gracefully(stream).await;
    }

    match tokio::time::timeout(HANDSHAKE_TIMEOUT, guard.accept(stream)).await? {
        Ok((stream, nodes)) => {
            let nodes = Some(nodes);
            serve(stream, Caller { from, nodes }, admission).await
        }
        Err(error) => {
            if let Some(reason) = guard.distrust_reason(&error) {
                admission.on_rejected(from, &reason);
            }
            Err(error)
        }
    }
}

/// Reads the peer's hello, the frame that identifies it. Handles its requests if it is admitted.
async fn serve(
    mut stream: impl SplitStream,
    caller: Caller,
    admission: &impl Admission,
) -> io::Result<()> {
    let admitted = admission.admit(&caller, &read_hello(&mut stream).await);
    let (response, handler) = match admitted {
        Ok(admitted) => {
            let welcome = OutgoingFrame::new(Kind::Welcome, 0, admitted.welcome);
            (welcome, admitted.handler)
        }
        Err(reason) => (OutgoingFrame::new(Kind::Refused, 0, reason), None),
    };
    tokio::time::timeout(HANDSHAKE_TIMEOUT, frame::write(&mut stream, response)).await??;
    match handler {
        Some(handler) => handle_requests(stream, handler).await,
        None => close_gracefully(stream).await,
    }
}

/// Closes a connection after the last response. Reads the peer's remaining bytes first, because
/// otherwise the kernel resets the connection before the peer can read the response.
async fn close_gracefully(mut stream: impl SplitStream) -> io::Result<()> {
    let shutdown = async {
        stream.shutdown().await?;
        let mut rest = stream.take(HELLO_BYTES_MAX as u64);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    tokio::time::timeout(HANDSHAKE_TIMEOUT, shutdown).await??;
    Ok(())
}

/// Reads the peer's hello. Returns an empty body if the first frame is not a hello, or is late.
async fn read_hello<R: AsyncRead + Unpin>(stream: &mut R) -> Bytes {
    let frame = tokio::time::timeout(HANDSHAKE_TIMEOUT, frame::read(stream, HELLO_BYTES_MAX)).await;
    match frame {
        Ok(Ok(Some(frame))) if frame.kind == Kind::Hello => frame.body,
        _ => Bytes::new(),
    }
}

async fn handle_requests(stream: impl SplitStream, mut handler: impl Handler) -> io::Result<()> {
    let (reader, writer) = stream.split_stream();
    let (responder, outgoing) = mpsc::channel(RESPONSES_QUEUED_MAX);
    let mut requests = Requests::new(responder);
    let mut reader = BufReader::with_capacity(READ_BYTES, reader);
    tokio::select! {
            result = write_all(writer, outgoing) => result,
            result = async {
                loop {
                    let frame = frame::read(&mut reader, BODY_BYTES_MAX);
                    let Some(frame) = tokio::time::timeout(IDLE_TIMEOUT, frame).await?? else {
                        return Ok(());
                    };
                    requests.reap_finished();
    dispatch(frame, &mut handler, &mut requests).await?;
                }
            } => result,
        }
}

async fn dispatch(
    frame: Frame,
    handler: &mut impl Handler,
    requests: &mut Requests,
) -> io::Result<()> {
    let Frame { kind, id, body } = frame;
    match kind {
        Kind::Ping => requests.pong(),
        Kind::Cancel => requests.cancel(id),
        Kind::Request(verb) => {
            let request = Request { verb, id, body };
            return handler.handle(request, requests).await;
        }
        other => {
            let reason = format!("unexpected request from a peer: {other:?}");
            return Err(frame::invalid(reason));
        }
    }
    Ok(())
}

async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut outgoing: mpsc::Receiver<OutgoingFrame>,
) -> io::Result<()> {
    let mut frames = Vec::with_capacity(RESPONSES_AT_ONCE);
    let mut buffer = WriteBuffer::default();
    while outgoing.recv_many(&mut frames, RESPONSES_AT_ONCE).await > 0 {
        frames.drain(..).for_each(|frame| buffer.push(frame));
        while buffer.write_some(&mut writer).await? > 0 {}
        writer.flush().await?;
    }
    Ok(())
}
