//! An answer that is too long for the memory.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use tokio::time::timeout;

use super::Payload;

/// How long the next piece may take.
const PIECE_MAX: Duration = Duration::from_secs(120);

/// An answer that is read piece by piece.
#[derive(Debug)]
pub struct Download {
    body: Incoming,
    /// Keeps the connection open until the download is dropped.
    _connection: SendRequest<Payload>,
}

impl Download {
    pub(super) fn new(connection: SendRequest<Payload>, body: Incoming) -> Self {
        Self {
            body,
            _connection: connection,
        }
    }

    /// The next piece; `None` after the last one.
    ///
    /// # Errors
    /// The connection broke, or nothing comes any more.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            let frame = timeout(PIECE_MAX, self.body.frame()).await;
            let frame = frame.context("the download timed out")?;
            let Some(frame) = frame else {
                return Ok(None);
            };
            let frame = frame.context("the connection to the broker was lost")?;
            if let Ok(bytes) = frame.into_data() {
                return Ok(Some(bytes));
            }
        }
    }
}
