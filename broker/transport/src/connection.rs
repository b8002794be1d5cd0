//! The client side of a connection: sends the *hello*, a first frame that identifies this node, and
//! then multiplexes requests and their responses.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior};

use crate::frame::{
    self, BODY_BYTES_MAX, Frame, HELLO_BYTES_MAX, Kind, OutgoingFrame, WriteBuffer, invalid,
};
use crate::guard::{Encryption, Guard, SecureStream, SplitStream};
use crate::liveness::{Liveness, PING_INTERVAL};
use crate::net::TcpStream;
use crate::tick::next_tick;

/// The time limit for the handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// A refusal's reason is truncated to this many bytes.
const REASON_BYTES_MAX: usize = 1024;

/// The capacity of a connection's queue of outgoing frames.
const FRAMES_QUEUED_MAX: usize = 256;

/// The most frames that are written together.
const FRAMES_AT_ONCE: usize = 64;

/// While more than this many bytes are left to write, each successful write proves that the peer is
/// alive. Less could fit into the socket's own buffer.
const PROGRESS_BYTES: usize = 1 << 20;

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;

/// The reason why a connection could not be established.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The peer is unreachable, or does not speak this protocol.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// One side refused the other, for the given reason.
    #[error("refused: {0}")]
    Refused(String),
}

/// A connection on which the peer has accepted the hello.
#[derive(Debug)]
pub struct GreetedStream {
    stream: Stream,
    /// The peer's response to the hello.
    pub welcome: Bytes,
    /// Why the connection is not encrypted, although this side tried to encrypt it.
    pub unencrypted: Option<String>,
    /// Whether the connection may ping less often while no request is open. It then takes longer to
    /// detect a dead peer.
    pub may_idle: bool,
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Encrypted(SecureStream),
}

/// Connects to node `to` at `address` (`HOST:PORT`), and sends `hello`.
///
/// # Errors
/// [`ConnectError`], within two seconds.
pub async fn greet(
    address: &str,
    to: u64,
    hello: Bytes,
    encryption: &Encryption,
) -> Result<GreetedStream, ConnectError> {
    let handshake = async {
        match &encryption.guard {
            None => greet_plain(address, hello).await,
            Some(guard) if encryption.allow_plaintext => {
                greet_with_fallback(address, to, hello, &**guard).await
            }
            Some(guard) => match greet_encrypted(address, to, hello, &**guard).await {
                Err(ConnectError::Io(error)) => Err(classify_error(&**guard, error)),
                outcome => outcome,
            },
        }
    };
    let outcome = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    outcome.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
}

/// Converts `error` to a refusal if it means that one side does not trust the other.
fn classify_error(guard: &dyn Guard, error: io::Error) -> ConnectError {
    let reason = guard.distrust_reason(&error);
    reason.map_or(ConnectError::Io(error), ConnectError::Refused)
}

async fn greet_plain(address: &str, hello: Bytes) -> Result<GreetedStream, ConnectError> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let welcome = exchange(&mut stream, hello).await?;
    Ok(GreetedStream {
        stream: Stream::Plain(stream),
        welcome,
        unencrypted: None,
        may_idle: false,
    })
}

async fn greet_encrypted(
    address: &str,
    to: u64,
    hello: Bytes,
    guard: &dyn Guard,
) -> Result<GreetedStream, ConnectError> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut stream = guard.connect(to, stream).await?;
    let welcome = exchange(&mut stream, hello).await?;
    Ok(GreetedStream {
        stream: Stream::Encrypted(stream),
        welcome,
        unencrypted: None,
        may_idle: false,
    })
}

/// Tries an encrypted connection, and falls back to plaintext.
async fn greet_with_fallback(
    address: &str,
    to: u64,
    hello: Bytes,
    guard: &dyn Guard,
) -> Result<GreetedStream, ConnectError> {
    let error = match greet_encrypted(address, to, hello.clone(), guard).await {
        Err(ConnectError::Io(error)) => error,
        outcome => return outcome,
    };
    match greet_plain(address, hello).await {
        Ok(greeted) => Ok(GreetedStream {
            unencrypted: guard
                .distrust_reason(&error)
                .or_else(|| Some(error.to_string())),
            ..greeted
        }),
        // Report the first error, because that is the one to fix.
        Err(_) => Err(classify_error(guard, error)),
    }
}

/// Sends `hello`, and returns the peer's welcome.
async fn exchange<S: SplitStream>(stream: &mut S, hello: Bytes) -> Result<Bytes, ConnectError> {
    frame::write(stream, OutgoingFrame::new(Kind::Hello, 0, hello)).await?;
    let response = frame::read(stream, HELLO_BYTES_MAX).await?;
    let Some(Frame { kind, body, .. }) = response else {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    };
    match kind {
        Kind::Welcome => Ok(body),
        Kind::Refused => {
            let mut reason = String::from_utf8_lossy(&body).into_owned();
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            Err(ConnectError::Refused(reason))
        }
        other => Err(invalid(format!("unexpected response to a hello: {other:?}")).into()),
    }
}

/// The reason why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// The request was not sent, and had no effect.
    Unsent,
    /// One side has too many requests in flight. The request had no effect.
    Overloaded,
    /// The request was sent, and its outcome is unknown.
    Lost,
    /// The peer failed to handle the request, for the given reason.
    Failed(String),
}

type Waiter = oneshot::Sender<Frame>;

/// A connection to a peer.
#[derive(Debug)]
pub struct Connection {
    frames: mpsc::Sender<OutgoingFrame>,
    in_flight: Arc<InFlight>,
    next_id: AtomicU64,
}

/// The requests that are waiting for a response.
#[derive(Debug)]
struct InFlight {
    /// Keyed by request id. `None` once the connection is closed.
    waiters: Mutex<Option<BTreeMap<u64, Waiter>>>,
    open: watch::Sender<bool>,
}

impl InFlight {
    fn take(&self, id: u64) -> Option<Waiter> {
        self.waiters.lock().as_mut()?.remove(&id)
    }

    fn close(&self) {
        self.waiters.lock().take();
        self.open.send_replace(false);
    }
}

/// A request that was sent. Dropping it discards the response.
#[derive(Debug)]
pub struct PendingRequest {
    id: u64,
    response: oneshot::Receiver<Frame>,
    connection: Arc<Connection>,
}

impl PendingRequest {
    /// Waits for the response until `deadline`.
    ///
    /// # Errors
    /// [`RequestError::Lost`] if the connection closed or the deadline passed. Otherwise, the error
    /// that the peer reported.
    pub async fn response(&mut self, deadline: Instant) -> Result<Bytes, RequestError> {
        let response = tokio::time::timeout_at(deadline, &mut self.response).await;
        let Ok(Ok(frame)) = response else {
            return Err(RequestError::Lost);
        };
        match frame.kind {
            Kind::Reply => Ok(frame.body),
            Kind::Overloaded => Err(RequestError::Overloaded),
            _ => Err(RequestError::Failed(
                String::from_utf8_lossy(&frame.body).into_owned(),
            )),
        }
    }

    /// Asks the peer to stop working on the request. If it has already finished, its response still
    /// arrives.
    pub async fn cancel(&self) {
        let cancel = OutgoingFrame::new(Kind::Cancel, self.id, Bytes::new());
        // If the connection is closed, the peer has already dropped the request.
        let _ = self.connection.frames.send(cancel).await;
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.connection.in_flight.take(self.id);
    }
}

impl Connection {
    /// Spawns the task that reads and writes the connection that [`greet`] established.
    pub fn start(greeted: GreetedStream) -> Arc<Self> {
        let (frames, outgoing) = mpsc::channel(FRAMES_QUEUED_MAX);
        let in_flight = Arc::new(InFlight {
            waiters: Mutex::new(Some(BTreeMap::new())),
            open: watch::Sender::new(true),
        });
        let connection = Arc::new(Self {
            frames,
            in_flight: Arc::clone(&in_flight),
            next_id: AtomicU64::new(1),
        });
        tokio::spawn(async move {
            let outcome = match greeted.stream {
                Stream::Plain(stream) => run(stream, outgoing, &in_flight, greeted.may_idle).await,
                Stream::Encrypted(stream) => {
                    run(stream, outgoing, &in_flight, greeted.may_idle).await
                }
            };
            if let Err(error) = outcome {
                tracing::debug!(%error, "a peer connection closed");
            }
            in_flight.close();
        });
        connection
    }

    /// Sends a request whose body is the concatenation of `parts`.
    ///
    /// # Errors
    /// [`RequestError::Unsent`] if the connection is closed, its queue stays full until `deadline`,
    /// or the body exceeds [`BODY_BYTES_MAX`].
    pub async fn send(
        self: &Arc<Self>,
        verb: u8,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<PendingRequest, RequestError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let kind = Kind::Request(verb);
        let frame = OutgoingFrame { kind, id, parts };
        if frame.bytes() > BODY_BYTES_MAX {
            return Err(RequestError::Unsent);
        }

        let permit = tokio::time::timeout_at(deadline, self.frames.reserve()).await;
        let Ok(Ok(permit)) = permit else {
            return Err(RequestError::Unsent);
        };

        let (waiter, response) = oneshot::channel();
        match self.in_flight.waiters.lock().as_mut() {
            Some(waiters) => waiters.insert(id, waiter),
            None => return Err(RequestError::Unsent),
        };
        permit.send(frame);
        Ok(PendingRequest {
            id,
            response,
            connection: Arc::clone(self),
        })
    }

    /// Returns whether the connection is still open.
    pub fn is_open(&self) -> bool {
        *self.in_flight.open.borrow()
    }

    /// Waits until the connection is closed.
    pub async fn closed(&self) {
        let mut open = self.in_flight.open.subscribe();
        let _ = open.wait_for(|open| !open).await;
    }
}

/// Reads and writes frames until the connection closes or the peer falls silent.
async fn run(
    stream: impl SplitStream,
    outgoing: mpsc::Receiver<OutgoingFrame>,
    in_flight: &InFlight,
    may_idle: bool,
) -> io::Result<()> {
    let (reader, writer) = stream.split_stream();
    let liveness = Liveness::new();
    let is_idle = || {
        may_idle
            && in_flight
                .waiters
                .lock()
                .as_ref()
                .is_some_and(BTreeMap::is_empty)
    };
    let reader = BufReader::with_capacity(READ_BYTES, reader);
    tokio::select! {
        outcome = write_all(writer, outgoing, &liveness, is_idle) => outcome,
        outcome = read_all(reader, in_flight, &liveness) => outcome,
        timeout = liveness.silence() => timeout,
    }
}

async fn read_all<R: AsyncRead + Unpin>(
    mut reader: R,
    in_flight: &InFlight,
    liveness: &Liveness,
) -> io::Result<()> {
    while let Some(frame) = frame::read(&mut reader, BODY_BYTES_MAX).await? {
        liveness.record_alive();
        match frame.kind {
            Kind::Pong => {}
            Kind::Reply | Kind::Failed | Kind::Overloaded => {
                if let Some(waiter) = in_flight.take(frame.id) {
                    // The caller may have stopped waiting.
                    let _ = waiter.send(frame);
                }
            }
            other => {
                let reason = format!("unexpected response from a peer: {other:?}");
                return Err(invalid(reason));
            }
        }
    }
    Ok(())
}

/// Writes the queued frames, and periodic pings.
async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut outgoing: mpsc::Receiver<OutgoingFrame>,
    liveness: &Liveness,
    is_idle: impl Fn() -> bool,
) -> io::Result<()> {
    let mut frames = Vec::with_capacity(FRAMES_AT_ONCE);
    let mut buffer = WriteBuffer::default();
    let mut pings = tokio::time::interval_at(next_tick(PING_INTERVAL), PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Skip);

    loop {
        tokio::select! {
            biased;
            _ = pings.tick() => {
                if is_idle() && liveness.skip_ping() {
                    continue;
                }
                buffer.push(OutgoingFrame::new(Kind::Ping, 0, Bytes::new()));
            }
            count = outgoing.recv_many(&mut frames, FRAMES_AT_ONCE) => {
                if count == 0 {
                    return Ok(());
                }
                frames.drain(..).for_each(|frame| buffer.push(frame));
            }
        }

        liveness.record_sent();
        loop {
            match buffer.write_some(&mut writer).await? {
                0 => break,
                remaining if remaining > PROGRESS_BYTES => liveness.record_alive(),
                _ => {}
            }
        }
        writer.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::SILENCE_MAX;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_pings_rarely_and_still_notices_a_dead_peer() {
        let (writer, mut reader) = tokio::io::duplex(1 << 16);
        let ((_frames, outgoing), liveness, began) =
            (mpsc::channel(1), Liveness::new(), Instant::now());
        tokio::select! {
            outcome = write_all(writer, outgoing, &liveness, || true) => panic!("{outcome:?}"),
            timeout = liveness.silence() => assert!(timeout.is_err()),
        }
        assert!((5..=6).contains(&began.elapsed().as_secs()));
        let mut pings = 0;
        while frame::read(&mut reader, 0).await.unwrap().is_some() {
            pings += 1;
        }
        assert!((3..=5).contains(&pings), "{pings}");
    }

    #[tokio::test]
    async fn a_connection_that_sends_all_the_time_still_pings() {
        let (writer, mut reader) = tokio::io::duplex(1 << 16);
        let (frames, outgoing) = mpsc::channel(1);

        tokio::spawn(async move { write_all(writer, outgoing, &Liveness::new(), || false).await });
        for id in 0..20 {
            let poll = OutgoingFrame::new(Kind::Request(0), id, Bytes::new());
            assert!(frames.send(poll).await.is_ok());
            let frame = frame::read(&mut reader, BODY_BYTES_MAX).await;
            if frame.unwrap().unwrap().kind == Kind::Ping {
                return;
            }
            tokio::time::sleep(SILENCE_MAX / 20).await;
        }
        panic!("no ping before the peer counts as silent");
    }
}
