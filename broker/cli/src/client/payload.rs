//! The body of a request.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use indicatif::ProgressBar;
use serde_json::Value;

/// The bytes that are sent between two updates of the progress bar.
const CHUNK_BYTES: usize = 64 * 1024;

/// A request body of known length, with an optional progress bar.
#[derive(Debug)]
pub struct Payload {
    rest: Bytes,
    progress: Option<ProgressBar>,
}

impl Payload {
    /// Creates an empty body.
    pub fn empty() -> Self {
        Self::bytes(Bytes::new())
    }

    /// Creates a body from raw bytes.
    pub fn bytes(bytes: impl Into<Bytes>) -> Self {
        Self {
            rest: bytes.into(),
            progress: None,
        }
    }

    /// Creates a body with the compact JSON of `value`.
    pub fn json(value: &Value) -> Self {
        Self::bytes(value.to_string())
    }

    /// Advances this progress bar, whose length is in bytes, while the body is sent.
    pub fn with_progress(mut self, progress: ProgressBar) -> Self {
        self.progress = Some(progress);
        self
    }

    pub(super) fn remaining_bytes(&self) -> Bytes {
        self.rest.clone()
    }

    pub(super) fn progress_bar(&self) -> Option<ProgressBar> {
        self.progress.clone()
    }
}

impl Body for Payload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        let length = if self.progress.is_some() {
            CHUNK_BYTES.min(self.rest.len())
        } else {
            self.rest.len()
        };
        let chunk = self.rest.split_to(length);
        if let Some(progress) = &self.progress {
            progress.inc(length as u64);
        }
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
