//! The side that listens: lets peers in, and hands their requests to the application.
//!
//! Everything is bounded: connections, the time to say hello, the length of frames, requests under
//! way. Reading never waits for a request to be done, so a ping is answered while a long poll
//! waits.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::connection::HELLO_MAX;
use crate::frame::{self, BODY_BYTES_MAX, Frame, HELLO_BYTES_MAX, Kind, Outgoing, Parts};
use crate::guard::{Encryption, Halves};
use crate::net::{TcpListener, TcpStream};
use crate::requests::Requests;

/// Most connections from peers: four from each of sixty others.
const CONNECTIONS_MAX: usize = 256;

/// Most answers of one connection that wait to be written.
const ANSWERS_WAITING_MAX: usize = 1_024;

/// Most answers that are written together.
const ANSWERS_AT_ONCE: usize = 64;

/// A connection on which nothing came for so long is closed: its owner pings more often.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Bytes that are read from the socket at once.
const READ_BYTES: usize = 64 << 10;

/// Wait after the system has refused to accept.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// The first byte of whoever wants an encrypted connection: the type of a handshake in TLS.
const TLS_HANDSHAKE: u8 = 22;

/// The answer to a peer that does not encrypt although it must.
const NOT_ENCRYPTED: &str = "only encrypted connections are accepted: start the connecting node \
     with --peer-cert, --peer-key and --peer-ca";

/// Decides which peers may come in.
pub trait Admission: Send + Sync + 'static {
    /// Answers the requests of one peer.
    type Handler: Handler;

    /// Decides whether a peer may come in. `hello` is empty if the peer does not speak this
    /// protocol.
    ///
    /// # Errors
    /// The refusal, in words for the other side.
    fn admit(&self, caller: &Caller, hello: &[u8]) -> Result<Admitted<Self::Handler>, String>;

    /// Called when a peer is rejected before its hello, with the reason.
    fn turned_away(&self, from: SocketAddr, reason: &str);

    /// Hears of trouble with the port, in words for an operator.
    fn trouble(&self, reason: &str);
}

/// What is known of a peer before it says anything.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Where it connects from.
    pub from: SocketAddr,
    /// As which nodes it may speak; `None` if it does not encrypt, and may say anything.
    pub nodes: Option<Vec<u64>>,
}

/// The answer to a peer that may come in.
#[derive(Debug)]
pub struct Admitted<H> {
    /// The body of the answer to its hello.
    pub welcome: Bytes,
    /// Answers its requests; `None` closes the connection after the welcome.
    pub handler: Option<H>,
}

/// Answers the requests of one peer over one connection. Dropped when the connection ends.
pub trait Handler: Send + 'static {
    /// Takes one request. No further one is read meanwhile: what takes long is left to `requests`.
    ///
    /// # Errors
    /// The request makes no sense: the connection is closed.
    fn take(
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
    /// Its number on this connection; the answer has the same.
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
    /// What the system says.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        TcpListener::bind(address).await.map(Self)
    }

    /// Takes connections, for as long as it is polled.
    pub async fn run<A: Admission>(self, admission: Arc<A>, encryption: Encryption) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            let (stream, from) = match self.0.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    admission.trouble(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_RETRY).await;
                    continue;
                }
            };
            let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
                admission.trouble("too many connections from peers: closed the newest");
                continue;
            };
            let (admission, encryption) = (Arc::clone(&admission), encryption.clone());
            connections.spawn(async move {
                if let Err(error) = enter(stream, from, &*admission, &encryption).await {
                    tracing::debug!(%from, %error, "closing a peer connection");
                }
                drop(place);
            });
        }
    }
}

/// Encrypts the connection if this node does, and goes on with it.
async fn enter(
    mut stream: TcpStream,
    from: SocketAddr,
    admission: &impl Admission,
    encryption: &Encryption,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let plain = Caller { from, nodes: None };
    let Some(guard) = &encryption.guard else {
        return serve(stream, plain, admission).await;
    };
    let mut first = [0];
    let peeked = tokio::time::timeout(HELLO_MAX, stream.peek(&mut first)).await?;
    if peeked? == 1 && first[0] != TLS_HANDSHAKE {
        if encryption.allow_plaintext {
            return serve(stream, plain, admission).await;
        }
        admission.turned_away(from, "it does not use encryption");
        let refusal = Outgoing::new(Kind::Refused, 0, NOT_ENCRYPTED);
        tokio::time::timeout(HELLO_MAX, frame::write(&mut stream, refusal)).await??;
        return hang_up(stream).await;
    }
    match tokio::time::timeout(HELLO_MAX, guard.accept(stream)).await? {
        Ok((stream, nodes)) => {
            let nodes = Some(nodes);
            serve(stream, Caller { from, nodes }, admission).await
        }
        Err(error) => {
            if let Some(reason) = guard.distrust(&error) {
                admission.turned_away(from, &reason);
            }
            Err(error)
        }
    }
}

async fn serve(
    mut stream: impl Halves,
    caller: Caller,
    admission: &impl Admission,
) -> io::Result<()> {
    let admitted = admission.admit(&caller, &hello(&mut stream).await);
    let (answer, handler) = match admitted {
        Ok(admitted) => {
            let welcome = Outgoing::new(Kind::Welcome, 0, admitted.welcome);
            (welcome, admitted.handler)
        }
        Err(reason) => (Outgoing::new(Kind::Refused, 0, reason), None),
    };
    tokio::time::timeout(HELLO_MAX, frame::write(&mut stream, answer)).await??;
    match handler {
        Some(handler) => talk(stream, handler).await,
        None => hang_up(stream).await,
    }
}

/// Closes a connection after the last answer. Reads the peer's remaining bytes first: otherwise the
/// system resets the connection, and the peer cannot read the answer.
async fn hang_up(mut stream: impl Halves) -> io::Result<()> {
    let ended = async {
        stream.shutdown().await?;
        let mut rest = stream.take(HELLO_BYTES_MAX as u64);
        tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
    };
    tokio::time::timeout(HELLO_MAX, ended).await??;
    Ok(())
}

/// The hello of a peer; empty if the first message is no hello, or does not come in time.
async fn hello<R: AsyncRead + Unpin>(stream: &mut R) -> Bytes {
    let frame = tokio::time::timeout(HELLO_MAX, frame::read(stream, HELLO_BYTES_MAX)).await;
    match frame {
        Ok(Ok(Some(frame))) if frame.kind == Kind::Hello => frame.body,
        _ => Bytes::new(),
    }
}

async fn talk(stream: impl Halves, mut handler: impl Handler) -> io::Result<()> {
    let (reader, writer) = stream.halves();
    let (answers, outgoing) = mpsc::channel(ANSWERS_WAITING_MAX);
    let mut requests = Requests::new(answers);
    let mut reader = BufReader::with_capacity(READ_BYTES, reader);
    tokio::select! {
        ended = write_all(writer, outgoing) => ended,
        ended = async {
            loop {
                let frame = tokio::time::timeout(IDLE_MAX, frame::read(&mut reader, BODY_BYTES_MAX));
                let Some(frame) = frame.await?? else {
                    return Ok(());
                };
                requests.tidy();
                take(frame, &mut handler, &mut requests).await?;
            }
        } => ended,
    }
}

async fn take(frame: Frame, handler: &mut impl Handler, requests: &mut Requests) -> io::Result<()> {
    let Frame { kind, id, body } = frame;
    match kind {
        Kind::Ping => requests.pong(),
        Kind::Cancel => requests.cancel(id),
        Kind::Request(verb) => {
            let request = Request { verb, id, body };
            return handler.take(request, requests).await;
        }
        other => {
            let reason = format!("unexpected request from a peer: {other:?}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
    }
    Ok(())
}

async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut outgoing: mpsc::Receiver<Outgoing>,
) -> io::Result<()> {
    let mut frames = Vec::with_capacity(ANSWERS_AT_ONCE);
    let mut parts = Parts::default();
    while outgoing.recv_many(&mut frames, ANSWERS_AT_ONCE).await > 0 {
        frames.drain(..).for_each(|frame| parts.push(frame));
        while parts.write_some(&mut writer).await? > 0 {}
        writer.flush().await?;
    }
    Ok(())
}
