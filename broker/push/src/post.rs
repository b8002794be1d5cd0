//! One request to an endpoint.

#[cfg_attr(simulation, path = "post/client_simulated.rs")]
mod client;

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue, USER_AGENT};
use http::{Method, Request, Response, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use millrace_trust::{ClientTls, Route, cause};

use crate::answer::shortened;
use client::Client;

/// The default `User-Agent`.
const AGENT: &str = concat!("millrace/", env!("CARGO_PKG_VERSION"));

/// Posts to the endpoints that the guard allows. Redirects are not followed.
#[derive(Clone, Debug)]
pub(crate) struct PushClient {
    /// Opened at the first request, because the system's certificates take a moment to read.
    client: Arc<OnceLock<Client>>,
    route: Route,
}

impl PushClient {
    /// Trusts the authorities of the system.
    pub(crate) fn new(route: Route) -> Self {
        let client = Arc::default();
        Self { client, route }
    }

    /// A poster that trusts only the certificates of a PEM text. It has connections of its own, so
    /// no other queue uses one that it would not have trusted.
    pub(crate) fn trusting(&self, pem: &str) -> Result<Self, String> {
        let client = client::open(&self.route, Some(&ClientTls::from_pem(pem)?));
        Ok(Self {
            client: Arc::new(client.into()),
            route: self.route.clone(),
        })
    }

    /// Sends a request, and returns the response once its head has arrived.
    ///
    /// # Errors
    /// A message that says why there is no response.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &Uri,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Response<Incoming>, String> {
        let allowed = self.route.guard.check(url);
        allowed.map_err(|closed| closed.to_string())?;
        let client = self.client.get_or_init(|| client::open(&self.route, None));

        let mut request = Request::new(Full::new(body));
        *request.method_mut() = method;
        *request.uri_mut() = url.clone();
        *request.headers_mut() = headers;
        let agent = HeaderValue::from_static(AGENT);
        request.headers_mut().entry(USER_AGENT).or_insert(agent);

        let response = async {
            match client.request(request.clone()).await {
                // The endpoint has closed a connection that was kept, as it may at any time.
                Err(error) if was_cut(&error) => client.request(request).await,
                response => response,
            }
        };
        match tokio::time::timeout(timeout, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(shortened(format!(
                "the endpoint cannot be reached: {}",
                cause(&error)
            ))),
            Err(_) => Err(format!("no response within {} s", timeout.as_secs())),
        }
    }
}

/// Whether the connection ended before there was any response.
fn was_cut(error: &(dyn Error + 'static)) -> bool {
    let causes = std::iter::successors(Some(error), |cause| (*cause).source());
    let mut causes = causes.filter_map(|cause| cause.downcast_ref::<hyper::Error>());
    causes.any(|cause| cause.is_incomplete_message() || cause.is_canceled())
}
