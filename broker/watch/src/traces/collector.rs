//! The connection to a collector.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use millrace_trust::{ClientTls, Guard, Proxy, Route};
use opentelemetry_http::{HttpClient, HttpError};
use tokio::runtime::Handle;

/// How long a collector may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// So much is read of an answer, which says little.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Sends spans over HTTP. The operator names the address, so any may be asked.
#[derive(Clone, Debug)]
pub(super) struct Collector {
    client: millrace_trust::HttpClient,
    runtime: Handle,
    is_away: Arc<AtomicBool>,
}

impl Collector {
    pub(super) fn new(runtime: Handle, proxy: Proxy) -> Self {
        let guard = Guard::allowing_all();
        Self {
            client: millrace_trust::HttpClient::new(&Route { guard, proxy }, &ClientTls::system()),
            runtime,
            is_away: Arc::default(),
        }
    }

    async fn send(self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let answer = async {
            let (head, body) = self
                .client
                .request(request.map(Full::new))
                .await?
                .into_parts();
            let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        let answer = tokio::time::timeout(ANSWER_MAX, answer).await;
        let answer = answer.unwrap_or_else(|late| Err(late.into()));
        self.tell(&answer);
        answer
    }

    /// Logs when the collector goes away, and when it is there again.
    fn tell(&self, answer: &Result<Response<Bytes>, HttpError>) {
        let problem = match answer {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("it returned {}", response.status())),
            Err(error) => Some(millrace_trust::cause(&**error)),
        };
        let was_away = self.is_away.swap(problem.is_some(), Ordering::Relaxed);
        match problem {
            Some(problem) if !was_away => {
                tracing::warn!(problem, "cannot send spans to the trace collector");
            }
            None if was_away => tracing::info!("the trace collector accepts spans again"),
            _ => {}
        }
    }
}

#[async_trait]
impl HttpClient for Collector {
    /// Called by the thread of the SDK, which knows nothing of our runtime.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.runtime.spawn(self.clone().send(request)).await?
    }
}
