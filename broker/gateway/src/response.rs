//! The response type of all handlers, and common media types.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::stream::BoxStream;
use hyper::body::{Frame, SizeHint};

/// An HTTP response. Except for streams, the body is complete before the head is sent, so no error
/// can occur after the status.
pub type Response = http::Response<Body>;

/// The body of a response.
pub enum Body {
    /// A complete body in memory.
    Whole(Bytes),
    /// Chunks that are sent as they are produced.
    Stream(BoxStream<'static, Bytes>),
}

impl Body {
    /// The body, unless it is a stream.
    pub fn whole(&self) -> Option<&Bytes> {
        match self {
            Self::Whole(bytes) => Some(bytes),
            Self::Stream(_) => None,
        }
    }

    /// Returns the length of a complete body, and 0 for a stream.
    pub(crate) fn len(&self) -> usize {
        self.whole().map_or(0, Bytes::len)
    }
}

impl Default for Body {
    fn default() -> Self {
        Self::Whole(Bytes::new())
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes)
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let chunk = match self.get_mut() {
            Self::Whole(bytes) if bytes.is_empty() => None,
            Self::Whole(bytes) => Some(std::mem::take(bytes)),
            Self::Stream(stream) => ready!(stream.as_mut().poll_next(cx)),
        };
        Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.whole().is_some_and(Bytes::is_empty)
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Stream(_) => SizeHint::new(),
        }
    }
}

/// Marks a response whose handler has charged it to the memory budget already.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charged;

/// The media type of most responses.
pub const JSON: &str = "application/json";

/// The media type of streams.
pub const EVENTS: &str = "text/event-stream";

/// The media type of a backup.
pub const BYTES: &str = "application/octet-stream";

/// The media type of the rows of a lookup.
pub const JSON_LINES: &str = "application/x-ndjson";

/// The media type of components.
pub const WASM: &str = "application/wasm";
