//! Reads the request heads of unauthenticated clients, which have a lower size limit.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncRead as _, ReadBuf};

use super::Stream;
use crate::http::preauth::HEAD_BYTES_MAX;

/// Maximum size of one read.
const STEP_BYTES: usize = 4 * 1024;

/// Ends a head with a NUL byte, which is invalid there, so that hyper refuses the request.
const INVALID_HEAD_END: &[u8] = b"\0\r\n\r\n";

/// Counts the bytes of the current request head.
#[derive(Default)]
pub(super) struct PreAuthHead {
    bytes: usize,
}

impl PreAuthHead {
    pub(super) fn is_too_large(&self) -> bool {
        self.bytes > HEAD_BYTES_MAX
    }

    /// Reads from `stream`. Beyond the size limit, hyper gets [`INVALID_HEAD_END`] instead, and the
    /// connection replaces hyper's error response with a 431 problem.
    pub(super) fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut Stream,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let mut bytes = [0; STEP_BYTES];
        let capacity = buffer.remaining().min(bytes.len());
        let mut read = ReadBuf::new(&mut bytes[..capacity]);
        ready!(Pin::new(stream).poll_read(cx, &mut read))?;
        self.bytes += read.filled().len();
        let is_too_large = self.is_too_large();
        buffer.put_slice(if is_too_large {
            INVALID_HEAD_END
        } else {
            read.filled()
        });
        Poll::Ready(Ok(()))
    }
}
