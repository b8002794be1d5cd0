//! A client's HTTP/1 connection. It replaces hyper's own error responses with problem documents,
//! sends small responses in one write, and disconnects clients that are too slow to send a head or
//! to read a response.
//!
//! When hyper cannot parse a head, it sends a bare status without calling a handler. Parsing heads
//! twice, or lifting hyper's header limit, would slow down every request. Detecting the bare
//! response as it is written costs only two comparisons.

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
use replacement::{HYPER_RESPONSE_BYTES_MAX, Replacement};
use stream::PeekedInput;
pub(crate) use stream::Stream;
use timers::{HeadTimer, ReadRateTimer};

/// Responses up to this size, including the head, are copied into one buffer. That is cheaper than
/// a vectored write.
const COALESCE_BYTES_MAX: usize = 1024;

/// Limits on draining a connection after a response that left part of the request unread. Closing a
/// socket with unread input resets the connection, and the client would lose the response.
const LINGER_MAX: Duration = Duration::from_secs(10);
const LINGER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The byte limit for unauthenticated clients, who could otherwise keep the node busy.
const LINGER_PREAUTH_BYTES_MAX: usize = 256 * 1024;

/// The I/O object that hyper reads and writes.
pub(crate) struct Connection {
    stream: TokioIo<Stream>,
    gateway: GatewayState,
    exchange: Arc<Exchange>,
    /// Whether hyper has flushed all output, so that the next write begins a response or a chunk of
    /// a stream.
    is_flushed: bool,
    replacement: Option<Box<Replacement>>,
    head_timer: HeadTimer,
    preauth_head: PreAuthHead,
    /// Set while a response does not fit into the socket's buffer.
    read_rate: Option<Box<ReadRateTimer>>,
    linger: Option<Box<Linger>>,
}

/// The progress of draining the connection before it is closed.
struct Linger {
    bytes: usize,
    until: Pin<Box<Sleep>>,
}

impl Connection {
    pub(crate) fn new(stream: Stream, client: Client, gateway: GatewayState) -> Self {
        let head_timer = HeadTimer::new(gateway.config());
        Self {
            stream: TokioIo::new(stream),
            gateway,
            exchange: Arc::new(Exchange::new(client)),
            is_flushed: true,
            replacement: None,
            head_timer,
            preauth_head: PreAuthHead::default(),
            read_rate: None,
            linger: None,
        }
    }

    /// Returns the state that the connection shares with its requests.
    pub(crate) fn exchange(&self) -> Arc<Exchange> {
        Arc::clone(&self.exchange)
    }

    /// Whether `bytes` belong to one of hyper's own error responses. If so, prepares its
    /// replacement.
    fn intercepts(&mut self, bytes: &[u8]) -> bool {
        if self.is_flushed && bytes.len() <= HYPER_RESPONSE_BYTES_MAX {
            let is_too_large = self.preauth_head.is_too_large();
            if let Some(replacement) = Replacement::new(bytes, &self.gateway, is_too_large) {
                self.replacement = Some(Box::new(replacement));
            }
        }
        self.is_flushed = false;
        self.replacement.is_some()
    }

    /// Writes the replacement response, and then reports hyper's `length` bytes as written.
    fn poll_replacement(&mut self, cx: &mut Context<'_>, length: usize) -> Poll<io::Result<usize>> {
        let Some(replacement) = &mut self.replacement else {
            return Poll::Ready(Ok(0));
        };
        self.exchange.mark_request_unread();
        while !replacement.rest().is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, replacement.rest()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => replacement.record_written(count),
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
        self.head_timer.poll(cx, head_max)
    }

    /// Passes on the result of a write, or fails if the client reads the response too slowly.
    fn check_read_rate(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        match (&written, &mut self.read_rate) {
            (Poll::Ready(Ok(bytes)), Some(read_rate)) => read_rate.record_written(*bytes),
            (Poll::Ready(_), _) => {}
            (Poll::Pending, read_rate) => {
                let grace = self.gateway.config().unread_max;
                let read_rate =
                    read_rate.get_or_insert_with(|| Box::new(ReadRateTimer::new(grace)));
                ready!(read_rate.poll(cx));
                tracing::debug!("a client read its response too slowly");
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        written
    }

    /// Notifies a waiting handler when its client stops sending. With `half_close`, hyper checks
    /// for EOF only between requests.
    fn watch_for_eof(&self, cx: &mut Context<'_>) {
        if !self.exchange.is_watched() {
            return;
        }
        match self.stream.inner().poll_peek(cx) {
            Poll::Pending => {}
            Poll::Ready(PeekedInput::Bytes) => self.exchange.unwatch(),
            Poll::Ready(PeekedInput::End) => self.exchange.mark_closed(),
        }
    }

    /// Discards input until the client closes the connection, or a linger limit is reached.
    fn poll_linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.exchange.is_request_unread() {
            return Poll::Ready(());
        }
        let linger = self.linger.get_or_insert_with(|| {
            let until = Box::pin(tokio::time::sleep(LINGER_MAX));
            Box::new(Linger { bytes: 0, until })
        });
        let bytes_max = match self.exchange.client().preauth() {
            Some(_) => LINGER_PREAUTH_BYTES_MAX,
            None => LINGER_BYTES_MAX,
        };
        let mut bytes = [0; 8 * 1024];
        while linger.bytes < bytes_max && linger.until.as_mut().poll(cx).is_pending() {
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

/// Copies `parts` into `buffer`. Returns `None` if they do not fit.
fn coalesce<'p>(parts: &[IoSlice<'_>], buffer: &'p mut [u8]) -> Option<&'p [u8]> {
    let mut length = 0;
    for part in parts {
        buffer
            .get_mut(length..length + part.len())?
            .copy_from_slice(part);
        length += part.len();
    }
    Some(&buffer[..length])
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
            self.head_timer.record_read();
            return Poll::Ready(read);
        }
        // The head timeout is off while a request is served. `check_read_rate` limits slow readers.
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
        if self.intercepts(bytes) {
            return self.poll_replacement(cx, bytes.len());
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_read_rate(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A response without a body is one part.
        if let [bytes] = parts {
            return self.poll_write(cx, bytes);
        }
        self.is_flushed = false;
        let mut buffer = [0; COALESCE_BYTES_MAX];
        let written = match coalesce(parts, &mut buffer) {
            Some(bytes) => Pin::new(&mut self.stream).poll_write(cx, bytes),
            None => Pin::new(&mut self.stream).poll_write_vectored(cx, parts),
        };
        self.check_read_rate(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_flushed {
            self.is_flushed = true;
            self.read_rate = None;
            self.head_timer.start();
            self.preauth_head = PreAuthHead::default();
            // Registers this task with the timer. hyper does not poll for reads again until input
            // arrives.
            if !self.exchange.is_serving() {
                let _ = self.poll_head(cx);
            }
        }
        self.watch_for_eof(cx);
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        self.poll_linger(cx).map(Ok)
    }
}
