//! [`Stream`]: a client's connection, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use millrace_trust::Secured;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Largest payload of a TLS record with a `close_notify` alert, in bytes: the alert's two bytes and
/// the overhead of encryption. No request is that short.
const CLOSE_NOTIFY_BYTES_MAX: u16 = 26;

pub(crate) enum Stream {
    Plain(TcpStream),
    Secured(Box<Secured>),
}

/// The kind of input that is waiting on a connection.
pub(super) enum PeekedInput {
    /// The client has closed, or is about to.
    End,
    /// Another request.
    Bytes,
}

impl Stream {
    /// Peeks at the waiting input without consuming it.
    pub(super) fn poll_peek(&self, cx: &mut Context<'_>) -> Poll<PeekedInput> {
        let mut bytes = [0; 5];
        let mut read = ReadBuf::new(&mut bytes);
        let (stream, is_secured) = match self {
            Self::Plain(stream) => (stream, false),
            Self::Secured(stream) => (stream.plain(), true),
        };
        stream.poll_peek(cx, &mut read).map(|peeked| match peeked {
            Ok(1..) if !is_secured => PeekedInput::Bytes,
            Ok(5..) if record_length(read.filled()) > CLOSE_NOTIFY_BYTES_MAX => PeekedInput::Bytes,
            _ => PeekedInput::End,
        })
    }
}

/// Returns the payload length from the five-byte header of a TLS record.
fn record_length(head: &[u8]) -> u16 {
    head.last_chunk()
        .map_or(0, |length| u16::from_be_bytes(*length))
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Secured(stream) => Pin::new(&mut **stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Secured(stream) => Pin::new(&mut **stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Secured(stream) => Pin::new(&mut **stream).poll_write_vectored(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Secured(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Secured(stream) => Pin::new(&mut **stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Secured(stream) => Pin::new(&mut **stream).poll_shutdown(cx),
        }
    }
}
