//! `POST /v1/cluster/backup`: everything that the cluster holds, as one stream.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use millrace_gateway::http::call::Call;
use millrace_gateway::http::exchange::{Exchange, Serving};
use millrace_gateway::problem::Failure;
use millrace_gateway::response::{BYTES, Body, Response};
use millrace_service::Backup;

/// Sends a backup. `millrace backup` writes it down, and sees whether it is whole.
pub(crate) async fn take(call: Call) -> Result<Response, Failure> {
    let sending = Sending {
        backup: call.service().admin().backup(call.principal).await?,
        exchange: Arc::clone(&call.exchange),
        serving: None,
    };
    let pieces = stream::unfold(sending, |mut sending| async move {
        let piece = sending.next().await?;
        Some((piece, sending))
    });
    let mut response = Response::new(Body::Stream(Box::pin(pieces)));
    let content_type = HeaderValue::from_static(BYTES);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    Ok(response)
}

/// A backup on its way to its client.
struct Sending {
    backup: Backup,
    exchange: Arc<Exchange>,
    /// The connection serves a request as long as the backup goes on.
    serving: Option<Serving>,
}

impl Sending {
    async fn next(&mut self) -> Option<Bytes> {
        let serving = || Serving::begin(&self.exchange);
        self.serving.get_or_insert_with(serving);
        match self.backup.next().await? {
            Ok(piece) => Some(piece),
            Err(fault) => {
                tracing::error!(%fault, "a backup was aborted");
                None
            }
        }
    }
}
