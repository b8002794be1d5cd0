//! The HTTP client that sends spans to a collector.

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

/// The time limit for a collector's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The size limit of a response's body.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Sends spans over HTTP. Every address is allowed, because the operator configures it.
#[derive(Clone, Debug)]
pub(super) struct Collector {
    client: millrace_trust::HttpClient,
    runtime: Handle,
    is_failing: Arc<AtomicBool>,
}

impl Collector {
    pub(super) fn new(runtime: Handle, proxy: Proxy) -> Self {
        let guard = Guard::allowing_all();
        Self {
            client: millrace_trust::HttpClient::new(&Route { guard, proxy }, &ClientTls::system()),
            runtime,
            is_failing: Arc::default(),
        }
    }

    async fn send(self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let exchange = async {
            let response = self.client.request(request.map(Full::new)).await?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        let timed_result = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await;
        let result = timed_result.unwrap_or_else(|elapsed| Err(elapsed.into()));
        self.log_availability(&result);
        result
    }

    /// Logs once when the collector starts failing, and once when it recovers.
    fn log_availability(&self, result: &Result<Response<Bytes>, HttpError>) {
        let problem = match result {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("it returned {}", response.status())),
            Err(error) => Some(millrace_trust::cause(&**error)),
        };
        let was_failing = self.is_failing.swap(problem.is_some(), Ordering::Relaxed);
        match problem {
            Some(problem) if !was_failing => {
                tracing::warn!(problem, "cannot send spans to the trace collector");
            }
            None if was_failing => tracing::info!("the trace collector accepts spans again"),
            _ => {}
        }
    }
}

#[async_trait]
impl HttpClient for Collector {
    /// The SDK calls this on its own thread, so the request is spawned on the broker's runtime.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.runtime.spawn(self.clone().send(request)).await?
    }
}
