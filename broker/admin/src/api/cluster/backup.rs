//! `POST /v1/cluster/backup`: everything that the cluster holds, as one stream.

use bytes::Bytes;
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use millrace_gateway::http::call::Call;
use millrace_gateway::response::{BYTES, Response};
use millrace_service::Backup;

use crate::api::reply::{Reply, Source, streamed};

/// Sends a backup. `millrace backup` writes it down, and sees whether it is whole.
pub(crate) async fn take(call: Call) -> Reply {
    let backup = call.service().admin().backup(call.principal).await?;
    let mut response = Response::new(streamed(&call, backup));
    let content_type = HeaderValue::from_static(BYTES);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    Ok(response)
}

impl Source for Backup {
    async fn next(&mut self) -> Option<Bytes> {
        // The inherent method, which reports faults.
        match Self::next(self).await? {
            Ok(piece) => Some(piece),
            Err(fault) => {
                tracing::error!(%fault, "a backup was aborted");
                None
            }
        }
    }
}
