//! Streams a response that may not fit into memory.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use tokio::time::timeout;

use super::Payload;

/// The longest wait for the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);

/// A response body that is read chunk by chunk.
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

    /// Returns the next chunk, or `None` after the last.
    ///
    /// # Errors
    /// When the connection is lost or times out.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            let frame = timeout(CHUNK_TIMEOUT, self.body.frame()).await;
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
