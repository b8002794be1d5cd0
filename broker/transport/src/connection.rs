//! The side that connects: says hello, sends requests and waits for their answers, many at a time.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior};

use crate::frame::{self, BODY_BYTES_MAX, Frame, HELLO_BYTES_MAX, Kind, Outgoing, Parts};
use crate::guard::{Encryption, Guard, Halves, Secured};
use crate::liveness::{Liveness, PING_EVERY};
use crate::net::TcpStream;
use crate::tick::next_tick;

/// How long both sides may take to know each other.
pub(crate) const HELLO_MAX: Duration = Duration::from_secs(2);

/// Longest reason of a refusal that is shown, in bytes.
const REASON_BYTES_MAX: usize = 1024;

/// Most frames of one connection that wait to be written.
const FRAMES_WAITING_MAX: usize = 256;

/// Most frames that are written together.
const FRAMES_AT_ONCE: usize = 64;

/// Bytes left to write above which writing counts as a sign of life: what is smaller fits into the
/// socket's own buffer.
const PROGRESS_BYTES: usize = 1 << 20;

/// Bytes that are read from the socket at once.
const READ_BYTES: usize = 64 << 10;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum NoConnection {
    /// Nobody answers, or not as a peer does.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// One of the two sides refuses to talk to the other: why.
    #[error("refused: {0}")]
    Refused(String),
}

/// A connection on which the peer has answered the hello.
#[derive(Debug)]
pub struct Greeted {
    stream: Stream,
    /// The answer to the hello.
    pub welcome: Bytes,
    /// Why the connection is not encrypted, although this side tried to encrypt it.
    pub unencrypted: Option<String>,
    /// Whether the connection may ping rarely while no request is open. It then takes longer to
    /// notice that the peer is gone.
    pub may_rest: bool,
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Secured(Secured),
}

/// Connects to node `to` at `address`, which is `HOST:PORT`, and says `hello`.
///
/// # Errors
/// [`NoConnection`], within two seconds.
pub async fn greet(
    address: &str,
    to: u64,
    hello: Bytes,
    encryption: &Encryption,
) -> Result<Greeted, NoConnection> {
    let greeted = async {
        match &encryption.guard {
            None => greet_plain(address, hello).await,
            Some(guard) if encryption.allow_plaintext => {
                greet_either_way(address, to, hello, &**guard).await
            }
            Some(guard) => {
                let greeted = greet_encrypted(address, to, hello, &**guard).await;
                greeted.map_err(|error| match error {
                    NoConnection::Io(error) => distrusted(&**guard, error),
                    refused => refused,
                })
            }
        }
    };
    let greeted = tokio::time::timeout(HELLO_MAX, greeted).await;
    greeted.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))
}

/// Calls it a refusal when one side does not trust the other.
fn distrusted(guard: &dyn Guard, error: io::Error) -> NoConnection {
    let reason = guard.distrust(&error);
    reason.map_or(NoConnection::Io(error), NoConnection::Refused)
}

async fn greet_plain(address: &str, hello: Bytes) -> Result<Greeted, NoConnection> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let welcome = exchange(&mut stream, hello).await?;
    Ok(Greeted {
        stream: Stream::Plain(stream),
        welcome,
        unencrypted: None,
        may_rest: false,
    })
}

async fn greet_encrypted(
    address: &str,
    to: u64,
    hello: Bytes,
    guard: &dyn Guard,
) -> Result<Greeted, NoConnection> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut stream = guard.connect(to, stream).await?;
    let welcome = exchange(&mut stream, hello).await?;
    Ok(Greeted {
        stream: Stream::Secured(stream),
        welcome,
        unencrypted: None,
        may_rest: false,
    })
}

/// Encrypts if the other side does, too.
async fn greet_either_way(
    address: &str,
    to: u64,
    hello: Bytes,
    guard: &dyn Guard,
) -> Result<Greeted, NoConnection> {
    let error = match greet_encrypted(address, to, hello.clone(), guard).await {
        Err(NoConnection::Io(error)) => error,
        done => return done,
    };
    match greet_plain(address, hello).await {
        Ok(greeted) => Ok(Greeted {
            unencrypted: guard.distrust(&error).or_else(|| Some(error.to_string())),
            ..greeted
        }),
        // The first reason is the one to mend.
        Err(_) => Err(distrusted(guard, error)),
    }
}

/// Says `hello`, and gives the answer.
async fn exchange<S: Halves>(stream: &mut S, hello: Bytes) -> Result<Bytes, NoConnection> {
    frame::write(stream, Outgoing::new(Kind::Hello, 0, hello)).await?;
    let answer = frame::read(stream, HELLO_BYTES_MAX).await?;
    let Frame { kind, body, .. } = answer
        .ok_or(io::ErrorKind::UnexpectedEof)
        .map_err(io::Error::from)?;
    match kind {
        Kind::Welcome => Ok(body),
        Kind::Refused => {
            let mut reason = String::from_utf8_lossy(&body).into_owned();
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            Err(NoConnection::Refused(reason))
        }
        other => Err(invalid(format!("unexpected response to a hello: {other:?}")).into()),
    }
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// It was not sent: it had no effect.
    Unsent,
    /// One of the two sides has too many requests under way already: it had no effect.
    Overloaded,
    /// It was sent, and nobody can tell what came of it.
    Lost,
    /// The peer could not answer it: why.
    Failed(String),
}

type Waiter = oneshot::Sender<Frame>;

/// A connection to a peer.
#[derive(Debug)]
pub struct Connection {
    frames: mpsc::Sender<Outgoing>,
    waiting: Arc<Waiting>,
    next_id: AtomicU64,
}

/// Requests that wait for their answers; `None` once the connection is closed.
#[derive(Debug)]
struct Waiting {
    answers: Mutex<Option<BTreeMap<u64, Waiter>>>,
    open: watch::Sender<bool>,
}

impl Waiting {
    fn lock(&self) -> MutexGuard<'_, Option<BTreeMap<u64, Waiter>>> {
        // The map is whole between any two statements under the lock.
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take(&self, id: u64) -> Option<Waiter> {
        self.lock().as_mut()?.remove(&id)
    }

    fn close(&self) {
        self.lock().take();
        self.open.send_replace(false);
    }
}

/// A request that was sent.
#[derive(Debug)]
pub struct Sent {
    id: u64,
    answer: oneshot::Receiver<Frame>,
    connection: Arc<Connection>,
}

impl Sent {
    /// The answer, waited for until `deadline`.
    ///
    /// # Errors
    /// [`NoAnswer::Lost`] when the connection was closed or the deadline has passed; else the peer
    /// did not do it.
    pub async fn answer(&mut self, deadline: Instant) -> Result<Bytes, NoAnswer> {
        let answer = tokio::time::timeout_at(deadline, &mut self.answer).await;
        let Ok(Ok(frame)) = answer else {
            return Err(NoAnswer::Lost);
        };
        match frame.kind {
            Kind::Reply => Ok(frame.body),
            Kind::Overloaded => Err(NoAnswer::Overloaded),
            _ => Err(NoAnswer::Failed(
                String::from_utf8_lossy(&frame.body).into_owned(),
            )),
        }
    }

    /// Asks the peer to stop working on the request. If it has finished, its answer still arrives.
    pub async fn cancel(&self) {
        let cancel = Outgoing::new(Kind::Cancel, self.id, Bytes::new());
        // A closed connection has ended its requests.
        let _ = self.connection.frames.send(cancel).await;
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        self.connection.waiting.take(self.id);
    }
}

impl Connection {
    /// Goes on where [`greet`] has ended.
    pub fn start(greeted: Greeted) -> Arc<Self> {
        let (frames, outgoing) = mpsc::channel(FRAMES_WAITING_MAX);
        let waiting = Arc::new(Waiting {
            answers: Mutex::new(Some(BTreeMap::new())),
            open: watch::Sender::new(true),
        });
        let connection = Arc::new(Self {
            frames,
            waiting: Arc::clone(&waiting),
            next_id: AtomicU64::new(1),
        });
        tokio::spawn(async move {
            let ended = match greeted.stream {
                Stream::Plain(stream) => run(stream, outgoing, &waiting, greeted.may_rest).await,
                Stream::Secured(stream) => run(stream, outgoing, &waiting, greeted.may_rest).await,
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a peer connection closed");
            }
            waiting.close();
        });
        connection
    }

    /// Sends a request whose body is `parts`, one after the other.
    ///
    /// # Errors
    /// [`NoAnswer::Unsent`] when the connection is closed, has no room before `deadline`, or the
    /// body has more than [`BODY_BYTES_MAX`] bytes.
    pub async fn send(
        self: &Arc<Self>,
        verb: u8,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<Sent, NoAnswer> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let kind = Kind::Request(verb);
        let frame = Outgoing { kind, id, parts };
        if frame.bytes() > BODY_BYTES_MAX {
            return Err(NoAnswer::Unsent);
        }
        let room = tokio::time::timeout_at(deadline, self.frames.reserve()).await;
        let Ok(Ok(room)) = room else {
            return Err(NoAnswer::Unsent);
        };
        let (answered, answer) = oneshot::channel();
        match self.waiting.lock().as_mut() {
            Some(answers) => answers.insert(id, answered),
            None => return Err(NoAnswer::Unsent),
        };
        room.send(frame);
        Ok(Sent {
            id,
            answer,
            connection: Arc::clone(self),
        })
    }

    /// Whether it is open.
    pub fn is_open(&self) -> bool {
        *self.waiting.open.borrow()
    }

    /// Ready when it is closed.
    pub async fn closed(&self) {
        let mut open = self.waiting.open.subscribe();
        let _ = open.wait_for(|open| !open).await;
    }
}

async fn run(
    stream: impl Halves,
    outgoing: mpsc::Receiver<Outgoing>,
    waiting: &Waiting,
    may_rest: bool,
) -> io::Result<()> {
    let (reader, writer) = stream.halves();
    let heard = Liveness::new();
    let is_idle = || may_rest && waiting.lock().as_ref().is_some_and(BTreeMap::is_empty);
    tokio::select! {
        ended = write_all(writer, outgoing, &heard, is_idle) => ended,
        ended = read_all(BufReader::with_capacity(READ_BYTES, reader), waiting, &heard) => ended,
        silent = heard.silence() => silent,
    }
}

async fn read_all<R: AsyncRead + Unpin>(
    mut reader: R,
    waiting: &Waiting,
    heard: &Liveness,
) -> io::Result<()> {
    while let Some(frame) = frame::read(&mut reader, BODY_BYTES_MAX).await? {
        heard.note();
        match frame.kind {
            Kind::Pong => {}
            Kind::Reply | Kind::Failed | Kind::Overloaded => {
                if let Some(answer) = waiting.take(frame.id) {
                    // The one that waited may be gone by now.
                    let _ = answer.send(frame);
                }
            }
            other => {
                return Err(invalid(format!(
                    "unexpected response from a peer: {other:?}"
                )));
            }
        }
    }
    Ok(())
}

async fn write_all<W: AsyncWrite + Unpin>(
    mut writer: W,
    mut outgoing: mpsc::Receiver<Outgoing>,
    heard: &Liveness,
    is_idle: impl Fn() -> bool,
) -> io::Result<()> {
    let mut frames = Vec::with_capacity(FRAMES_AT_ONCE);
    let mut parts = Parts::default();
    let mut pings = tokio::time::interval_at(next_tick(PING_EVERY), PING_EVERY);
    pings.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            biased;
            _ = pings.tick() => {
                if is_idle() && heard.skip_ping() {
                    continue;
                }
                parts.push(Outgoing::new(Kind::Ping, 0, Bytes::new()));
            }
            count = outgoing.recv_many(&mut frames, FRAMES_AT_ONCE) => {
                if count == 0 {
                    return Ok(());
                }
                frames.drain(..).for_each(|frame| parts.push(frame));
            }
        }
        heard.note_sent();
        loop {
            match parts.write_some(&mut writer).await? {
                0 => break,
                left if left > PROGRESS_BYTES => heard.note(),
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
        let ((_frames, outgoing), heard, began) =
            (mpsc::channel(1), Liveness::new(), Instant::now());
        tokio::select! {
            ended = write_all(writer, outgoing, &heard, || true) => panic!("{ended:?}"),
            silent = heard.silence() => assert!(silent.is_err()),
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
            let poll = Outgoing::new(Kind::Request(0), id, Bytes::new());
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
