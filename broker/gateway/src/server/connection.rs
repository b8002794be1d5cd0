//! A client's HTTP/1 connection. It replaces hyper's own error responses with ours, sends small
//! answers in one write, and disconnects clients that are too slow to send a head or read an
//! answer.
//!
//! hyper answers a head that it cannot read with a status and nothing else, and asks no handler.
//! Reading heads a second time, or giving hyper room for any number of headers, would cost every
//! request; looking at what begins an answer costs two comparisons.

mod preauth_head;
mod replacement;
mod stream;
mod timers;

use std::future::Future as _;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead as _, ReadBuf};
use tokio::time::Sleep;

use crate::http::exchange::{Client, Exchange};
use crate::http::preauth;
use crate::http::state::GatewayState;
use preauth_head::PreAuthHead;
use replacement::{BARE_BYTES_MAX, Replacement};
use stream::Next;
pub(crate) use stream::Stream;
use timers::{HeadTimer, Pace};

/// Answers up to so many bytes, head and body, leave in one piece: for the kernel two pieces cost
/// more than the copy.
const ONE_PIECE_BYTES_MAX: usize = 1024;

/// How long, and for how many bytes, a connection is still read after an answer that left some of
/// the request unread: what a client has sent and nobody reads would make the kernel reset the
/// connection, and the answer be lost.
const LINGER_MAX: Duration = Duration::from_secs(10);
const LINGER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The same for an unauthenticated client, who could keep the node busy with it.
const LINGER_PREAUTH_BYTES_MAX: usize = 256 * 1024;

/// The connection.
pub(crate) struct Connection {
    stream: TokioIo<Stream>,
    gateway: GatewayState,
    exchange: Arc<Exchange>,
    /// Whether hyper has flushed all that it had to say: the next bytes begin an answer, or another
    /// piece of a stream.
    is_flushed: bool,
    instead: Option<Box<Replacement>>,
    head: HeadTimer,
    preauth_head: PreAuthHead,
    /// The pace at which the client takes an answer that did not fit into the socket.
    pace: Option<Box<Pace>>,
    linger: Option<Box<Linger>>,
}

/// What is read and thrown away at the end.
struct Linger {
    bytes: usize,
    until: Pin<Box<Sleep>>,
}

impl Connection {
    pub(crate) fn new(stream: Stream, client: Client, gateway: GatewayState) -> Self {
        let head = HeadTimer::new(gateway.config());
        Self {
            stream: TokioIo::new(stream),
            gateway,
            exchange: Arc::new(Exchange::with(client)),
            is_flushed: true,
            instead: None,
            head,
            preauth_head: PreAuthHead::default(),
            pace: None,
            linger: None,
        }
    }

    /// What the connection shares with the request that it serves.
    pub(crate) fn exchange(&self) -> Arc<Exchange> {
        Arc::clone(&self.exchange)
    }

    /// Whether `bytes` are an answer of hyper's own, or the rest of one; then ours is ready to be
    /// written.
    fn takes_over(&mut self, bytes: &[u8]) -> bool {
        if self.is_flushed && bytes.len() <= BARE_BYTES_MAX {
            let is_too_large = self.preauth_head.is_too_large();
            let instead = Replacement::of(bytes, &self.gateway, is_too_large).map(Box::new);
            self.instead = instead.or(self.instead.take());
        }
        self.is_flushed = false;
        self.instead.is_some()
    }

    /// Writes our replacement answer, then reports hyper's `length` bytes as written.
    fn poll_instead(&mut self, cx: &mut Context<'_>, length: usize) -> Poll<io::Result<usize>> {
        let Some(instead) = &mut self.instead else {
            return Poll::Ready(Ok(0));
        };
        self.exchange.leave_unread();
        while !instead.rest().is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, instead.rest()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => instead.wrote(count),
            }
        }
        Poll::Ready(Ok(length))
    }

    /// Ready when the client has taken too long for its next request.
    fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut head_max = self.gateway.config().head_read_max;
        if self.exchange.client().preauth().is_some() {
            head_max = head_max.min(preauth::HEAD_READ_MAX);
        }
        self.head.poll(cx, head_max)
    }

    /// Follows the result of a write. A client that takes too long for an answer loses its
    /// connection.
    fn paced(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match (&written, &mut self.pace) {
            (Poll::Ready(Ok(bytes)), Some(pace)) => pace.wrote(*bytes),
            (Poll::Ready(_), _) => {}
            (Poll::Pending, pace) => {
                let grace = self.gateway.config().unread_max;
                let pace = pace.get_or_insert_with(|| Box::new(Pace::new(grace)));
                ready!(pace.poll(cx));
                tracing::debug!("a client read its response too slowly");
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        written
    }

    /// Tells a handler that waits when its client sends no more. hyper itself looks for that only
    /// between requests, since a client may close its half of the connection behind a request and
    /// still read the answer.
    fn watch(&self, cx: &mut Context<'_>) {
        if !self.exchange.is_watched() {
            return;
        }
        match self.stream.inner().poll_next(cx) {
            Poll::Pending => {}
            Poll::Ready(Next::Bytes) => self.exchange.unwatch(),
            Poll::Ready(Next::End) => self.exchange.leave(),
        }
    }

    /// Reads on until the client has closed, or has had time enough.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.exchange.is_unread() {
            return Poll::Ready(());
        }
        let linger = self.linger.get_or_insert_with(|| {
            let until = Box::pin(tokio::time::sleep(LINGER_MAX));
            Box::new(Linger { bytes: 0, until })
        });
        let most = match self.exchange.client().preauth() {
            Some(_) => LINGER_PREAUTH_BYTES_MAX,
            None => LINGER_BYTES_MAX,
        };
        let mut bytes = [0; 8 * 1024];
        while linger.bytes < most && linger.until.as_mut().poll(cx).is_pending() {
            let mut read = ReadBuf::new(&mut bytes);
            let result = ready!(Pin::new(self.stream.inner_mut()).poll_read(cx, &mut read));
            if result.is_err() || read.filled().is_empty() {
                break;
            }
            linger.bytes += read.filled().len();
        }
        Poll::Ready(())
    }
}

/// All of `parts` in `piece`, if they fit.
fn one_piece<'p>(parts: &[IoSlice<'_>], piece: &'p mut [u8]) -> Option<&'p [u8]> {
    let mut length = 0;
    for part in parts {
        piece
            .get_mut(length..length + part.len())?
            .copy_from_slice(part);
        length += part.len();
    }
    Some(&piece[..length])
}

impl Read for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let is_serving = this.exchange.is_serving();
        let read = match this.exchange.client().preauth() {
            Some(_) if !is_serving => {
                this.preauth_head
                    .poll_read(cx, this.stream.inner_mut(), buffer)
            }
            _ => Pin::new(&mut this.stream).poll_read(cx, buffer),
        };
        if let Poll::Ready(read) = read {
            self.head.bytes();
            return Poll::Ready(read);
        }
        // No head timeout while a request is served or answered: `paced` limits slow readers.
        if !self.is_flushed || is_serving {
            return Poll::Pending;
        }
        ready!(self.poll_head(cx));
        tracing::debug!("a client did not send a complete request in time");
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl Write for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.takes_over(bytes) {
            return self.poll_instead(cx, bytes.len());
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.paced(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // An answer without a body is one part.
        if let [bytes] = parts {
            return self.poll_write(cx, bytes);
        }
        self.is_flushed = false;
        let mut piece = [0; ONE_PIECE_BYTES_MAX];
        let written = match one_piece(parts, &mut piece) {
            Some(bytes) => Pin::new(&mut self.stream).poll_write(cx, bytes),
            None => Pin::new(&mut self.stream).poll_write_vectored(cx, parts),
        };
        self.paced(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_flushed {
            self.is_flushed = true;
            self.pace = None;
            self.head.start();
            self.preauth_head = PreAuthHead::default();
            // So that the timer wakes this task: hyper reads on when there is something to read.
            if !self.exchange.is_serving() {
                let _ = self.poll_head(cx);
            }
        }
        self.watch(cx);
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        self.poll_linger(cx).map(Ok)
    }
}
