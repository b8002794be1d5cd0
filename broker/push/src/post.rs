//! One request to an endpoint.

#[cfg_attr(simulation, path = "post/client_simulated.rs")]
mod client;

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue, USER_AGENT};
use http::{Method, Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use millrace_trust::Guard;

use crate::answer::shortened;
use client::Client;

/// The default `User-Agent`.
const AGENT: &str = concat!("millrace/", env!("CARGO_PKG_VERSION"));

/// Posts to the endpoints that the guard allows. Redirects are not followed.
#[derive(Clone, Debug)]
pub(crate) struct Poster {
    client: Client,
    guard: Guard,
}

impl Poster {
    pub(crate) fn new(guard: Guard) -> Self {
        let client = client::open(guard.clone());
        Self { client, guard }
    }

    /// Sends a request, and gives the head of the answer.
    ///
    /// # Errors
    /// Why there is no answer, in words.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &Uri,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response<Incoming>, String> {
        self.guard.check(url).map_err(|closed| closed.to_string())?;
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = url.clone();
        *request.headers_mut() = headers;
        let agent = HeaderValue::from_static(AGENT);
        request.headers_mut().entry(USER_AGENT).or_insert(agent);
        let answer = async {
            match self.client.request(request.clone()).await {
                // The endpoint has closed a connection that was kept, as it may at any time.
                Err(error) if was_cut(&error) => self.client.request(request).await,
                answer => answer,
            }
        };
        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(cause(&error)),
            Err(_) => Err(format!("no answer within {} s", timeout.as_secs())),
        }
    }
}

/// Whether the connection ended before there was any answer.
fn was_cut(error: &(dyn Error + 'static)) -> bool {
    let causes = std::iter::successors(Some(error), |cause| (*cause).source());
    let mut causes = causes.filter_map(|cause| cause.downcast_ref::<hyper::Error>());
    causes.any(|cause| cause.is_incomplete_message() || cause.is_canceled())
}

/// The message for a failed request, with the innermost cause of the error.
fn cause(error: &dyn Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    let cause = causes
        .last()
        .map_or_else(|| error.to_string(), ToString::to_string);
    shortened(format!("the endpoint cannot be reached: {cause}"))
}
